"""A TCP relay, which can be a slow network or a balancer."""

import contextlib
import itertools
import socket
import threading
import time


def relay(address: tuple[str, int], targets: list[tuple[str, int]], delay: float = 0) -> None:
    """Passes connections to the targets in turn, and delays each piece by `delay` seconds, until the script ends."""
    def copy(source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError), sink:
            while data := source.recv(1 << 20):
                time.sleep(delay)
                sink.sendall(data)
            sink.shutdown(socket.SHUT_RDWR)

    def serve(listener: socket.socket) -> None:
        for target in itertools.cycle(targets):
            near = listener.accept()[0]
            try:
                far = socket.create_connection(target)
            except OSError:
                near.close()
                continue
            for ends in [(near, far), (far, near)]:
                threading.Thread(target=copy, args=ends, daemon=True).start()

    threading.Thread(target=serve, args=(socket.create_server(address),), daemon=True).start()
