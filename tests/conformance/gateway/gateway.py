#!/usr/bin/env python3
"""Sends the requests of requests.txt to two servers and compares statuses, headers and bodies.

  kit up --program REFERENCE -- gateway.py --server ETCD [--requests FILE]

The servers run one after the other, each fresh and at the same addresses, so that their IDs are equal too. Bodies are
compared as parsed JSON, including the order of fields. Exit code 1 if anything differs.
"""

import argparse
import base64
import http.client
import json
import os
import re
import socket
import struct
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../kit/python"))
from kit import Members  # noqa: E402

HERE = os.path.dirname(os.path.abspath(__file__))
ANSWER_SECONDS_MAX = 20
# These headers depend on the time, on the body's formatting, or on the client's key.
HEADERS_IGNORED = {"date", "content-length", "sec-websocket-accept"}
LINE = re.compile(r"((?:[0-9]+|~\S+|=\w+) )*([A-Z]+) (\S+)((?: \[[A-Za-z-]+: ?[^\]]*\])*) ?(.*)")


class Server:
    def __init__(self, members):
        self.port = int(members.urls[0].rpartition(":")[2])

    def ask(self, method, path, headers, body, lines):
        """Returns the status, the headers, and the whole body or its first lines."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=ANSWER_SECONDS_MAX)
        try:
            connection.putrequest(method, path, skip_accept_encoding=True)
            for name, value in headers:
                connection.putheader(name, value.encode())
            connection.putheader("Content-Length", str(len(body.encode())))
            connection.endheaders(body.encode())
            answer = connection.getresponse()
            read = answer.read() if lines is None else b"".join(answer.readline() for _ in range(lines))
            return answer.status, answer.getheaders(), read
        finally:
            connection.close()

    def talk(self, path, headers, texts, count):
        """Like `ask`, but over WebSocket: sends text messages and reads the given number of messages."""
        with socket.create_connection(("127.0.0.1", self.port), ANSWER_SECONDS_MAX) as connection:
            key = base64.b64encode(os.urandom(16)).decode()
            fields = [("Host", "localhost"), ("Upgrade", "websocket"), ("Connection", "Upgrade"),
                      ("Sec-WebSocket-Version", "13"), ("Sec-WebSocket-Key", key), *headers]
            head = "".join(f"{name}: {value}\r\n" for name, value in fields)
            connection.sendall(f"GET {path} HTTP/1.1\r\n{head}\r\n".encode())
            stream = connection.makefile("rb")
            status = int(stream.readline().split()[1])
            answered = http.client.parse_headers(stream).items()
            for text in texts:
                payload = text.encode()
                size = struct.pack(">BH", 0x80 | 126, len(payload))
                connection.sendall(b"\x81" + size + bytes(4) + payload)
            read = [self.text(stream) for _ in range(count)]
            return status, answered, b"\n".join(read) + b"\n"

    @staticmethod
    def text(stream):
        first, size = stream.read(2)
        if size == 126:
            size, = struct.unpack(">H", stream.read(2))
        return bytes([first]) + b" " + stream.read(size) if first != 0x81 else stream.read(size)


def without(value, fields):
    """Returns the value without `fields`, with objects as lists of pairs. If member IDs are left out, the order of
    members is ignored too, since it follows those unpredictable IDs."""
    if isinstance(value, dict):
        return [(name, without(item, fields)) for name, item in value.items() if name not in fields]
    if not isinstance(value, list):
        return value
    items = [without(item, fields) for item in value]
    drawn = "ID" in fields and any(isinstance(item, dict) and "ID" in item for item in value)
    return sorted(items, key=repr) if drawn else items


def meaning(body, fields):
    # Go's protobuf library picks a space or a no-break space here, depending on a hash of the binary.
    body = body.replace("proto:\u00a0".encode(), b"proto: ")
    try:
        return [without(json.loads(line), fields) for line in body.splitlines()]
    except ValueError:
        return body


def run(server, requests):
    """Returns the server's response to each line."""
    tokens, answers = {}, []
    for line in requests:
        line = re.sub(r"\$(\w+)", lambda found: tokens.get(found[1], found[0]), line)
        found = LINE.fullmatch(line)
        if not found:
            sys.exit(f"gateway: no request: {line}")
        marks = line[:found.start(2)].split()
        lines = next((int(mark) for mark in marks if mark.isdigit()), None)
        fields = {field for mark in marks if mark[0] == "~" for field in mark[1:].split(",")}
        method, path, headers, body = found[2], found[3], found[4], found[5]
        headers = [tuple(re.split(": ?", header, maxsplit=1)) for header in re.findall(r"\[([^\]]*)\]", headers)]
        body = re.sub(r"(?<!\\)\\([nt])(?![0-9a-f]{4})", lambda c: {"n": "\n", "t": "\t"}[c[1]], body)
        try:
            if method == "SOCKET":
                status, head, read = server.talk(path, headers, body.split(" | "), lines)
            else:
                status, head, read = server.ask(method, path, headers, body, lines)
        except (OSError, http.client.HTTPException) as error:
            answers.append(repr(error))
            continue
        for name in (mark[1:] for mark in marks if mark[0] == "="):
            tokens[name] = json.loads(read)["token"]
        head = sorted((name.lower(), value) for name, value in head if name.lower() not in HEADERS_IGNORED)
        answers.append((status, head, meaning(read, fields)))
    return answers


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--server", required=True)
    parser.add_argument("--requests", default=os.path.join(HERE, "requests.txt"))
    given = parser.parse_args()
    with open(given.requests, encoding="utf-8") as file:
        requests = [line.rstrip("\n") for line in file if line.strip() and not line.startswith("#")]
    members = Members()
    expected = run(Server(members), requests)
    members.start_afresh(0, given.server)
    answers = run(Server(members), requests)
    wrong = 0
    for line, theirs, ours in zip(requests, expected, answers, strict=True):
        if theirs != ours:
            wrong += 1
            print(f"{line}\n  reference: {theirs}\n  server:    {ours}")
    if wrong:
        sys.exit(f"gateway: {wrong} of {len(requests)} requests are answered differently")
    print(f"{len(requests)} requests are answered alike")


if __name__ == "__main__":
    main()
