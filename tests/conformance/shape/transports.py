"""One call on a socket of its own, over gRPC, HTTP/1.1 or WebSocket.

A call reads only while a scenario takes its responses, so a scenario makes a late reader by taking them late.
"""

import contextlib
import itertools
import json
import socket
import struct

import hpack
from messages import RENEW, WATCH, from_json, from_protobuf, to_json, to_protobuf

# A server counts as silent after this many seconds without a byte.
PATIENCE = 30


class Call:
    """`shape` collects the compared aspects of the response. `size` is the number of bytes in the last gRPC message."""

    protocol = "http/1.1"

    def __init__(self, address, tls, method):
        self.method = method
        self.shape = {}
        self.size = 0
        self.responses = self.receive_until_end()

        self.socket = socket.create_connection(address, PATIENCE)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            tls.set_alpn_protocols([self.protocol])
            self.socket = tls.wrap_socket(self.socket, server_hostname=address[0])
        self.file = self.socket.makefile("rb")

    def close(self):
        self.file.close()
        self.socket.close()

    def take(self, count=None):
        """Returns the next responses, or fewer if the call ends."""
        return list(itertools.islice(self.responses, count))

    def read(self, size):
        data = self.file.read(size)
        if len(data) < size:
            raise EOFError
        return data

    def receive_until_end(self):
        try:
            self.shape["end"] = yield from self.receive()
        except TimeoutError:
            self.shape["end"] = "silence"
        except (EOFError, ConnectionError):
            self.shape["end"] = "closed connection"


class Grpc(Call):
    name = "grpc"
    protocol = "h2"

    DATA, HEADERS, RST_STREAM, SETTINGS, PING, WINDOW_UPDATE = 0, 1, 3, 4, 6, 8
    END_STREAM = ACK = 1
    END_HEADERS = 4
    INITIAL_WINDOW_SIZE = 4
    DEFAULT_WINDOW = 65535
    FRAME_BYTES_MAX = 16384

    @staticmethod
    def serves(_):
        return True

    def start(self, requests, *, is_complete=True, headers=None, window=DEFAULT_WINDOW):
        """`window` is the stream's flow-control window in bytes."""
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        self.send_frame(self.SETTINGS, 0, 0, struct.pack(">HI", self.INITIAL_WINDOW_SIZE, window))
        self.send_frame(self.WINDOW_UPDATE, 0, 0, struct.pack(">I", 1 << 30))

        fields = {":method": "POST", ":scheme": "http" if type(self.socket) is socket.socket else "https",
                  ":path": self.method.grpc_path, ":authority": "localhost", "content-type": "application/grpc", "te": "trailers"}
        self.send_frame(self.HEADERS, self.END_HEADERS, 1, hpack.Encoder().encode(fields | (headers or {})))

        bodies = [to_protobuf(request, self.method.request) for request in requests]
        data = b"".join(struct.pack(">BI", 0, len(body)) + body for body in bodies)
        assert len(data) <= self.FRAME_BYTES_MAX
        self.send_frame(self.DATA, self.END_STREAM if is_complete else 0, 1, data)

    def send_frame(self, kind, flags, stream, body=b""):
        self.socket.sendall(len(body).to_bytes(3) + struct.pack(">BBI", kind, flags, stream) + body)

    def receive(self):
        decoder = hpack.Decoder()
        pending = bytearray()
        while True:
            size, kind, flags, _ = struct.unpack(">3sBBI", self.read(9))
            body = self.read(int.from_bytes(size))

            if kind in (self.SETTINGS, self.PING) and not flags & self.ACK:
                self.send_frame(kind, self.ACK, 0, body if kind == self.PING else b"")
            elif kind == self.RST_STREAM:
                return f"RST_STREAM {int.from_bytes(body)}"
            elif kind == self.HEADERS:
                # The order counts, because eetcd matches the whole list.
                fields = [f"{name}: {'*' if name == 'date' else value}".strip() for name, value in decoder.decode(body)]
                self.shape["trailers" if "headers" in self.shape else "headers"] = " | ".join(fields)
            elif kind == self.DATA and not body:
                self.shape["empty frames"] = "some"
            elif kind == self.DATA:
                self.send_frame(self.WINDOW_UPDATE, 0, 1, struct.pack(">I", len(body)))
                pending += body
                yield from self.drain(pending)

            if kind in (self.DATA, self.HEADERS) and flags & self.END_STREAM:
                return "END_STREAM inside a message" if pending else "END_STREAM"

    def drain(self, pending):
        while len(pending) >= (end := 5 + int.from_bytes(pending[1:5])):
            message = bytes(pending[5:end])
            del pending[:end]
            if pending:
                self.shape["boundaries"] = "messages share a frame"
            self.size = len(message)
            yield from_protobuf(message, self.method.response)


class Gateway(Call):
    """A piece is an HTTP chunk or a WebSocket frame."""

    def send_head(self, verb, headers):
        self.pending = bytearray()
        lines = [f"{verb} {self.method.json_path} HTTP/1.1", "Host: localhost", *(f"{name}: {value}" for name, value in headers.items())]
        self.socket.sendall("\r\n".join([*lines, "", ""]).encode())

    def read_line(self):
        if not (line := self.file.readline()):
            raise EOFError
        return line.decode().strip()

    def read_fields(self, label):
        fields = {}
        while line := self.read_line():
            name, _, value = line.partition(": ")
            fields[name.lower()] = value
            # Dates and the white space of JSON vary.
            shown = f"{name}: *" if name.lower() in ("date", "content-length") else line
            aspect = f"{label} {name.lower()}"
            self.shape[aspect] = f"{self.shape[aspect]} | {shown}" if aspect in self.shape else shown
        return fields

    def read_head(self):
        self.shape["status"] = self.read_line()
        return self.read_fields("header")

    def parse(self, piece):
        """Yields the messages that end in this piece. No string of these messages has a brace."""
        lines = [line for line in piece.split(b"\n") if line.strip()]
        if len(lines) > 1:
            self.shape["joined messages"] = "some"

        for line in lines:
            self.pending += line
            if not line.rstrip().endswith(b"}") or self.pending.count(b"{") != self.pending.count(b"}"):
                self.shape["boundaries"] = "a message is cut"
                continue

            message = json.loads(self.pending)
            self.pending.clear()
            if "error" in message or "code" in message:
                self.shape["error"] = json.dumps(message)
            else:
                yield from_json(message.get("result", message), self.method.response)


class Http(Gateway):
    name = "http"

    @staticmethod
    def serves(method):
        return method.json_path is not None

    def start(self, requests, *, headers=None, **_):
        body = b"\n".join(map(to_json, requests))
        self.send_head("POST", {"Content-Length": len(body)} | (headers or {}))
        # A server may refuse a large request before its end.
        with contextlib.suppress(OSError):
            self.socket.sendall(body)

    def half_close(self):
        # The method of a TLS socket would stop decrypting.
        socket.socket.shutdown(self.socket, socket.SHUT_WR)

    def receive(self):
        if length := self.read_head().get("content-length"):
            yield from self.parse(self.read(int(length)))
        else:
            while size := int(self.read_line(), 16):
                yield from self.parse(self.read(size + 2)[:-2])
            self.read_fields("trailer")
        return f"end of the body after {bytes(self.pending[:80])}" if self.pending else "end of the body"


class WebSocket(Gateway):
    name = "websocket"

    TEXT, CLOSE, PING, PONG = 1, 8, 9, 10
    FINAL = MASKED = 0x80

    @staticmethod
    def serves(method):
        """For other calls, Go waits for the end of the request, which a WebSocket cannot signal."""
        return method in (WATCH, RENEW)

    def start(self, requests, **_):
        self.send_head("GET", {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": 13,
                               "Sec-WebSocket-Key": "MDEyMzQ1Njc4OWFiY2RlZg=="})
        self.read_head()
        for request in requests:
            self.send_frame(self.TEXT, to_json(request))

    def send_frame(self, kind, body):
        """The mask is zero, which leaves the body as it is."""
        size = bytes([self.MASKED | len(body)]) if len(body) < 126 else struct.pack(">BH", self.MASKED | 126, len(body))
        self.socket.sendall(bytes([self.FINAL | kind]) + size + bytes(4) + body)

    def receive(self):
        """Yields a pong as a response."""
        while True:
            first, size = self.read(2)
            body = self.read(size if size < 126 else int.from_bytes(self.read(2 if size == 126 else 8)))

            if first == self.FINAL | self.CLOSE:
                return f"close frame {int.from_bytes(body[:2])}"
            if first == self.FINAL | self.PONG:
                yield {"pong": body}
                continue

            if first != self.FINAL | self.TEXT:
                self.shape["frames"] = "not all are final text frames"
            yield from self.parse(body)
