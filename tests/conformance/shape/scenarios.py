"""The scenarios. Each takes a `Session` of shape.py and a random generator, and leaves its results in the shapes of its calls."""

import hashlib
import math
import time
import zlib

import messages as m
from transports import Grpc, Http, WebSocket

# Quorate's limit, in bytes, for a watch response with several revisions.
BATCH_BYTES_MAX = 1 << 20
# A late reader gives the server this many seconds to fill the buffers. A slower server makes the test weaker, and does not fail it.
LATENESS = 0.3


def prefix(name):
    return {"key": name + b"/", "range_end": name + b"0"}


def draw(random, least, most):
    """Returns a size. Each order of magnitude is equally likely."""
    return round(math.exp(random.uniform(math.log(least), math.log(most))))


def put(random, key, least, most):
    return {"key": key, "value": random.randbytes(draw(random, least, most))}


def summary(pairs):
    checksum = 0
    for pair in pairs:
        checksum = zlib.crc32(pair.get("key", b"") + pair.get("value", b""), checksum)
    return f"{len(pairs)} pairs with the checksum {checksum:08x}"


class Watcher:
    """Watches a prefix with previous values. Every revision from its start must have an event for it."""

    def __init__(self, session, name, transport, keys, **options):
        self.is_ours = session.is_ours
        self.pairs = []
        self.revision = 0
        self.call = session.open(name, transport, m.WATCH, [{"create_request": keys | {"prev_kv": True}}], is_complete=False, **options)
        assert self.call.take(1)[0]["created"]

    def read_until(self, revision):
        while self.revision < revision and (response := next(self.call.responses, None)):
            revisions = [event["kv"]["mod_revision"] for event in response["events"]]
            self.pairs += [pair for event in response["events"] for pair in event.values()]
            if revisions[0] <= self.revision:
                self.call.shape["revisions"] = "a revision is split or repeated"
            if self.is_ours:
                self.check_promises(response, revisions)
            if not response.get("fragment"):
                self.revision = revisions[-1]

    def check_promises(self, response, revisions):
        """Go etcd makes neither promise, so an aspect that is set here always differs."""
        if revisions[0] != revisions[-1] and self.call.size > BATCH_BYTES_MAX:
            self.call.shape["batch"] = "several revisions in more than 1 MiB"
        if not response.get("fragment") and response["header"]["revision"] != revisions[-1]:
            self.call.shape["header's revision"] = "not that of the last event"

    def finish(self, revision):
        self.read_until(revision)
        self.call.shape["content"] = summary(self.pairs)


def history(random):
    """Yields the writes of `watch`. The deletion has 2 to 5 MB with its previous values, which is less than 8 MiB in JSON."""
    for _ in range(100):
        yield m.PUT, put(random, b"w/small%d" % random.randrange(20), 1, 40_000)

    # The second round has small events with large previous values.
    for least, most in (550_000, 1_200_000), (1, 100):
        for number in range(3):
            yield m.PUT, put(random, b"w/large%d" % number, least, most)

    for batch in range(random.randint(10, 16)):
        yield m.TXN, {"success": [{"request_put": put(random, b"w/%d-%d" % (batch, n), 300, 8000)} for n in range(100)]}
    yield m.DELETE, prefix(b"w")
    yield m.PUT, put(random, b"w/last", 1, 10)


def watch(session, random):
    keys = prefix(b"w")
    quick = [Watcher(session, "quick watch", transport, keys, window=1 << 24) for transport in session.transports]
    late = [Watcher(session, "late watch", transport, keys, window=draw(random, 5000, 200_000)) for transport in session.transports]

    revisions = []
    for method, request in history(random):
        revisions.append(session.write(method, request)["header"]["revision"])
        for watcher in quick:
            watcher.read_until(revisions[-1])
    for watcher in quick + late:
        watcher.finish(revisions[-1])
        watcher.call.close()

    keys["start_revision"] = random.choice(revisions[:50])
    for transport in session.transports:
        Watcher(session, "resumed watch", transport, keys, window=1 << 24).finish(revisions[-1])
    Watcher(session, "watch with fragments", Grpc, keys | {"fragment": True}).finish(revisions[-1])


def shared_stream(session, random):
    """Three watchers of one stream get their responses at the same moment."""
    calls = session.open_all("three watchers", m.WATCH, [{"create_request": prefix(b"s")}] * 3, is_complete=False)
    for call in calls:
        call.take(3)

    for _ in range(20):
        session.write(m.PUT, put(random, b"s/key", 1, 50_000))
        for call in calls:
            call.shape["content"] = summary([response["events"][0]["kv"] for response in call.take(3)])


def renewals(session, random):
    for pace, count in ("quick", 1), ("late", random.randint(30, 60)):
        # Go's proxy may delay a second renewal of a lease by a third of its TTL.
        leases = [session.write(m.GRANT, {"TTL": 600}) for _ in range(count)]

        for transport in session.transports:
            # Go's HTTP/1.1 server discards the rest of a request at the first response, unless the connection closes afterwards.
            headers = {"Connection": "close"} if transport is Http and count > 1 else {}
            call = session.open(f"{pace} renewals", transport, m.RENEW, leases, is_complete=False, headers=headers, window=100)
            time.sleep(LATENESS if pace == "late" else 0)
            call.shape["content"] = f"{len(call.take(count))} responses"

            if transport is Grpc:
                call.send_frame(Grpc.DATA, Grpc.END_STREAM, 1)
            if transport is not WebSocket:
                call.take()


def observe(session, random):
    lease = session.write(m.GRANT, {"TTL": 600})
    key = session.write(m.CAMPAIGN, {"name": b"e", "lease": lease["ID"]})["leader"]["key"]
    quick = session.open_all("quick observer", m.OBSERVE, [{"name": b"e"}], window=1 << 24)
    late = session.open_all("late observer", m.OBSERVE, [{"name": b"e"}])
    seen = {call: call.take(1) for call in quick + late}

    writes = [put(random, key, 700_000, 1_400_000), *(put(random, key, 1, 50_000) for _ in range(10))]
    for request in writes:
        session.write(m.PUT, request)
        for call in quick:
            seen[call] += call.take(1)
    for call in late:
        seen[call] += call.take(len(writes))

    for call, responses in seen.items():
        call.shape["content"] = str([len(response["kv"].get("value", b"")) for response in responses])


def at_both_paces(session, name, method, request):
    """Yields each call with all its responses."""
    for pace, window, delay in ("quick", 1 << 24, 0), ("late", Grpc.DEFAULT_WINDOW, LATENESS):
        calls = session.open_all(f"{pace} {name}", method, [request], window=window)
        time.sleep(delay)
        for call in calls:
            yield call, call.take()


def snapshot(session, _):
    for call, responses in at_both_paces(session, "snapshot", m.SNAPSHOT, {}):
        *blobs, checksum = [response["blob"] for response in responses]
        call.shape["last message is the checksum"] = str(hashlib.sha256(b"".join(blobs)).digest() == checksum)


def lists(session, random):
    for batch in range(5):
        session.write(m.TXN, {"success": [{"request_put": put(random, b"l/%d-%d" % (batch, n), 1, 50_000)} for n in range(100)]})
    session.write(m.PUT, put(random, b"l/medium", 20_000, 30_000))

    for call, responses in at_both_paces(session, "range stream", m.RANGE_STREAM, prefix(b"l")):
        call.shape["content"] = summary([pair for response in responses for pair in response["range_response"].get("kvs", [])])
    session.open("failed range stream", Grpc, m.RANGE_STREAM, [{}]).take()

    for name, keys in ("medium list", {"key": b"l/medium"}), ("large list", prefix(b"l")):
        for call in session.open_all(name, m.RANGE, [keys]):
            call.shape["content"] = summary([pair for response in call.take() for pair in response["kvs"]])


def unary(session, _):
    lease = session.write(m.GRANT, {"TTL": 600})
    cases = [("put", m.PUT, {"key": b"u"}), ("failed put", m.PUT, {}), ("campaign", m.CAMPAIGN, {"name": b"u", "lease": lease["ID"]})]
    for name, method, request in cases:
        for call in session.open_all(name, method, [request]):
            call.shape["content"] = f"{len(call.take())} responses"


def health(session, _):
    call = session.open("health watch", Grpc, m.HEALTH, [{}])
    call.shape["content"] = str(call.take(1))


def deadlines(session, _):
    lease = session.write(m.GRANT, {"TTL": 600})
    cases = [("watch", m.WATCH, {"create_request": prefix(b"d")}), ("renewals", m.RENEW, lease)]
    calls = [session.open(f"deadline of {name}", transport, method, [request], is_complete=False, headers={"grpc-timeout": "2S"})
             for name, method, request in cases for transport in session.transports if transport is not WebSocket]
    for call in calls:
        call.shape["content"] = f"{len(call.take())} responses"

        # Go's handler races with a timer that resets the stream. Clients report both as an exceeded deadline, and so does the gateway.
        trailers = sorted(call.shape.get("trailers", "").split(" | "))
        if call.shape["end"] == "RST_STREAM 8" or trailers == ["grpc-message: context deadline exceeded", "grpc-status: 4"]:
            call.shape |= {"end": "deadline", "trailers": ""}
        if error := call.shape.get("error"):
            call.shape["error"] = error.replace("stream terminated by RST_STREAM with error code: CANCEL", "context deadline exceeded")


def oversized_puts(session, _):
    for megabytes in 2, 4, 10:
        session.open(f"put of {megabytes} MB", Http, m.PUT, [{"key": b"o", "value": bytes(megabytes * 1_000_000)}]).take()


def half_close(session, _):
    call = Watcher(session, "half-close", Http, prefix(b"h")).call
    call.half_close()
    call.take()


def interruptions(session, random):
    """A ping, a close or a half-close arrives while the server is in the middle of a large message."""
    for number in range(3):
        session.write(m.PUT, put(random, b"i/%d" % number, 300_000, 500_000))
    ping = Watcher(session, "ping in a message", WebSocket, prefix(b"i")).call
    close = Watcher(session, "close in a message", WebSocket, prefix(b"i")).call
    half = Watcher(session, "half-close in a message", Http, prefix(b"i")).call
    session.write(m.DELETE, prefix(b"i"))

    def interrupt(call, action, count=None):
        call.file.peek(1)
        action()
        # Go gives up on a pong or a close that waits for a second.
        time.sleep(0.05)
        call.shape["content"] = str([response.get("pong") or len(response["events"]) for response in call.take(count)])

    interrupt(ping, lambda: ping.send_frame(WebSocket.PING, b"ping"), 2)
    interrupt(close, lambda: close.send_frame(WebSocket.CLOSE, (1000).to_bytes(2)))
    interrupt(half, half.half_close)


# The snapshot comes early, while the database has only a few MB.
SCENARIOS = [unary, health, lists, snapshot, renewals, observe, shared_stream, watch, deadlines]
GATEWAY_SCENARIOS = [oversized_puts, half_close, interruptions]
