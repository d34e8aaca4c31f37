"""Compares the message boundaries, headers and trailers of a server with Go etcd's. allowed.toml lists the intended differences.

It needs a network namespace of its own, and `kit` on the PATH. It writes each server's shapes and log into the directory.
"""

import argparse
import contextlib
import json
import re
import socket
import ssl
import sys
import tomllib
from pathlib import Path
from random import Random

import kit
from kit import certificates
from kit.cluster import Cluster
from scenarios import GATEWAY_SCENARIOS, SCENARIOS
from transports import Grpc, Http, WebSocket

# With TLS, Go serves gRPC through its HTTP server, unless HTTP has a port of its own, as in `split-tls`.
ROUTES = ["plain", "tls", "split-tls", "proxy", "proxy-tls"]
# The values of --quorate-front-threads.
LAYOUTS = {"main-loop": -1, "threads": 2}
CLIENT_PORT = 2379
# The port of the proxy, or that of HTTP in `split-tls`.
OTHER_PORT = 2381


class Session:
    """A new member, which the calls reach by one route."""

    def __init__(self, program, route, directory, cleanup, flags):
        cluster = cleanup.enter_context(contextlib.closing(Cluster(program, directory, 0)))
        [member] = cluster.plan(1, "unsafe-no-fsync=true", *([] if cluster.is_go else flags))
        self.is_ours = not cluster.is_go
        self.transports = [Grpc, Http, WebSocket] if route in ("plain", "tls") else [Grpc]
        self.calls = {}

        certificate = directory / "server.crt"
        key = certificates.issue(certificate, authority=directory / "ca.crt")
        tls_flags = [f"--cert-file={certificate}", f"--key-file={key}"] if route.endswith("tls") else []
        tls = ssl.create_default_context(cafile=directory / "ca.crt") if tls_flags else None

        has_proxy = route.startswith("proxy")
        self.endpoint = ((member.host, OTHER_PORT if has_proxy else CLIENT_PORT), tls)
        self.gateway = ((member.host, OTHER_PORT if route == "split-tls" else CLIENT_PORT), None if has_proxy else tls)
        if tls and not has_proxy:
            url = f"https://{member.host}:{CLIENT_PORT}"
            member.set(f"listen-client-urls={url}", f"advertise-client-urls={url}", *tls_flags)
        if route == "split-tls":
            member.set(f"listen-client-http-urls=https://{member.host}:{OTHER_PORT}")
        cluster.launch()

        if has_proxy:
            words = ["grpc-proxy", "start", f"--endpoints={member.url}", f"--listen-addr={member.host}:{OTHER_PORT}",
                     "--advertise-client-url=", *tls_flags]
            cleanup.callback(kit.Exact(program, words, cluster.log, directory=directory).kill)
            kit.until("the proxy listens", self.is_listening)

    def is_listening(self):
        with socket.socket() as probe:
            return probe.connect_ex(self.endpoint[0]) == 0

    def write(self, method, request):
        """Makes a call whose shape is not compared, and returns its response."""
        with contextlib.closing(Http(*self.gateway, method)) as call:
            call.start([request])
            responses = call.take()
        assert responses, call.shape
        return responses[0]

    def open(self, name, transport, method, requests, **options):
        call = self.calls[f"{transport.name} {name}"] = transport(*self.endpoint, method)
        call.start(requests, **options)
        return call

    def open_all(self, name, method, requests, **options):
        """Opens the call on each transport on which Go serves it."""
        transports = [transport for transport in self.transports if transport.serves(method)]
        return [self.open(name, transport, method, requests, **options) for transport in transports]


def record(program, options, label, *flags):
    """Runs the scenarios, and returns the shape of each call."""
    with contextlib.ExitStack() as cleanup:
        session = Session(program, options.route, options.dir / label, cleanup, flags)
        for scenario in SCENARIOS + (GATEWAY_SCENARIOS if Http in session.transports else []):
            scenario(session, Random(f"{options.seed} {scenario.__name__}"))
            for call in session.calls.values():
                call.close()

    shapes = {name: call.shape for name, call in session.calls.items()}
    (options.dir / f"{label}.json").write_text(json.dumps(shapes, indent=2))
    return shapes, session.is_ours


def compare(expected, actual, allowed):
    """Returns a paragraph for each difference that is not allowed, and for each allowed one that is gone."""
    found = [{"call": call, "aspect": aspect, "go": go.get(aspect, ""), "ours": actual[call].get(aspect, "")}
             for call, go in expected.items() for aspect in go | actual[call] if go.get(aspect, "") != actual[call].get(aspect, "")]

    def covers(entry, difference):
        return all(re.fullmatch(entry[name], text) for name, text in difference.items())

    unlisted = {}
    for difference in found:
        if not any(covers(entry, difference) for entry in allowed):
            unlisted.setdefault("{aspect}\n  Go:    {go}\n  ours:  {ours}".format(**difference), []).append(difference["call"])

    gone = [entry for entry in allowed if not any(covers(entry, difference) for difference in found)]
    return [*(f"{text}\n  calls: {', '.join(calls)}" for text, calls in unlisted.items()),
            *(f"no longer differs, so remove it from allowed.toml: {entry['call']}, {entry['aspect']}" for entry in gone)]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    for name in "--reference", "--server", "--dir":
        parser.add_argument(name, type=lambda text: Path(text).absolute(), required=True)
    parser.add_argument("--route", choices=ROUTES, required=True)
    parser.add_argument("--seed", type=int, default=0)
    options = parser.parse_args()

    entries = tomllib.loads(Path(__file__).with_name("allowed.toml").read_text()).get("difference", [])
    allowed = [entry for entry in entries if options.route in entry["routes"]]
    expected, _ = record(options.reference, options, "reference")
    failures = [f"Go does not respond: {call}" for call, shape in expected.items() if shape.get("end") == "silence"]

    layouts = {}
    for layout, threads in LAYOUTS.items():
        actual, is_ours = record(options.server, options, layout, f"quorate-front-threads={threads}")
        for text in compare(expected, actual, allowed if is_ours else []):
            layouts.setdefault(text, []).append(layout)

    failures += [f"[{', '.join(names)}] {text}" for text, names in layouts.items()]
    print(*failures, f"{len(expected)} calls, {len(failures)} failures", sep="\n")
    return bool(failures)


if __name__ == "__main__":
    sys.exit(main())
