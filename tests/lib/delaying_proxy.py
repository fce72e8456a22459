"""A TCP proxy in front of one listener that can delay a request, as a network does with the packets of a connection that was given up."""

import socket
import struct
import threading
from contextlib import suppress
from typing import Self

from lib.broker import wait_for
from lib.ports import free_port
from lib.probe import read_exactly


def read_frame(connection: socket.socket) -> bytes:
    size = read_exactly(connection, 4)
    return size + read_exactly(connection, int.from_bytes(size))


class DelayingProxy:
    """Forwards one request at a time to `upstream_port` on the loopback address, so it suits only requests that have responses."""

    def __init__(self, upstream_port: int):
        self.address = f"127.0.0.1:{(port := free_port())}"
        self._upstream_port = upstream_port
        self._listener = socket.create_server(("127.0.0.1", port))
        self._wanted: list[int] = []
        self._held: list[tuple[socket.socket, bytes]] = []
        self._diversions: dict[int, socket.socket] = {}
        self._unanswered: set[int] = set()
        threading.Thread(target=self._accept, daemon=True).start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def hold_next(self, api_key: int) -> None:
        """The client sees its connection break, and the broker sees it stay idle."""
        self._wanted.append(api_key)

    def divert_next(self, api_key: int, upstream: socket.socket) -> None:
        """As a pool might, sends that request, and all later ones of its client's connection, over `upstream`."""
        self._diversions[api_key] = upstream

    def has_diverted(self, api_key: int) -> bool:
        return self._diversions.pop(api_key, None) is None

    def lose_next_response(self, api_key: int) -> None:
        """The broker serves that request, and the client sees its connection break."""
        self._unanswered.add(api_key)

    def release(self) -> bytes:
        """Delivers the held request on its own connection, and returns the response without its size."""
        wait_for(lambda: self._held, 60, "a request is held")
        upstream, request = self._held.pop()
        with upstream:
            upstream.sendall(request)
            return read_frame(upstream)[4:]

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                threading.Thread(target=self._forward, args=(self._listener.accept()[0],), daemon=True).start()

    def _forward(self, client: socket.socket) -> None:
        with suppress(OSError), client, socket.create_connection(("127.0.0.1", self._upstream_port), timeout=60) as upstream:
            while True:
                request = read_frame(client)
                if self._wanted == list(struct.unpack_from(">h", request, 4)):
                    self._wanted.clear()
                    self._held.append((upstream.dup(), request))
                    return
                (api_key,) = struct.unpack_from(">h", request, 4)
                upstream = self._diversions.pop(api_key, upstream)
                response = self._exchange(upstream, request)
                if api_key in self._unanswered:
                    self._unanswered.remove(api_key)
                    return
                client.sendall(response)

    def _exchange(self, upstream: socket.socket, request: bytes) -> bytes:
        upstream.sendall(request)
        return read_frame(upstream)
