"""A loopback proxy in front of an S3 server, which injects faults; and the signing of S3 requests."""

import hashlib
import hmac
import http.client
import os
import random
import re
import socket
import ssl
import struct
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, quote, urlencode

from lib.ports import free_port
from lib.secrets import STORE_ACCESS_KEY, STORE_SECRET_KEY

# The share of all requests that fail at random, for a run by hand (docs/contributors/testing.md).
FAULT_RATE = float(os.environ.get("STORE_FAULT_RATE", "0"))
# An error is a status and S3's code. The status 0 resets the connection.
Error = tuple[int, str]
TRANSIENT_ERRORS = [(500, "InternalError"), (503, "SlowDown"), (0, "")]
# The request gets no response, and its connection stays open.
UNANSWERED: Error = (-1, "")
# The same after half of the response's body.
STALLED_BODY: Error = (-2, "")


@dataclass(frozen=True)
class Profile:
    """How a bucket responds. The defaults are those of a large cloud's, from the same region."""

    first_byte_seconds: tuple[float, float] = (0.03, 0.1)
    # For each request: with the first byte, 8 MiB take 400 ms.
    bytes_per_second: float = 25e6
    # The shares of requests that get a 503, and no response.
    throttled: float = 0.01
    stalled: float = 0.001

    def error(self) -> Error | None:
        return random.choices([(503, "SlowDown"), UNANSWERED, None], [self.throttled, self.stalled, 1 - self.throttled - self.stalled])[0]


class Link:
    """One direction of a link that all requests share, a piece of each in turn."""

    PIECE_BYTES = 32 << 10

    def __init__(self, bytes_per_second: float):
        self.bytes_per_second = bytes_per_second
        self.carried_bytes = 0
        self._free_at = 0.0
        self._lock = threading.Lock()

    def carry(self, size: int) -> None:
        with self._lock:
            self.carried_bytes += size
            # A thread that has slept a little too long makes up for it.
            self._free_at = max(self._free_at, time.monotonic() - 0.05) + size / self.bytes_per_second
            arrival = self._free_at
        time.sleep(max(arrival - time.monotonic(), 0))


@dataclass(frozen=True)
class Download:
    path: str
    start: int
    size: int


@dataclass
class Request:
    method: str
    path: str
    # The names are in lower case.
    headers: dict[str, str]

    @property
    def has_checksum(self) -> bool:
        return any(name == "content-md5" or name.startswith("x-amz-checksum-") for name in self.headers)


@dataclass
class Listings:
    """A server whose listings stop after `page` keys without a token."""

    page: int = 1000
    ignored_parameters: tuple[str, ...] = ()
    # Each page begins with this key below its prefix, which MinIO could not store.
    foreign_key: str | None = None

    def target(self, path: str) -> str:
        path, _, query = path.partition("?")
        kept = {name: text for name, text in parse_qsl(query) if name not in self.ignored_parameters}
        return f"{path}?{urlencode(kept | {'max-keys': self.page}, quote_via=quote)}"

    def body(self, content: bytes) -> bytes:
        text = re.sub(r"<(NextContinuationToken|NextMarker)>.*?</\1>", "", content.decode())
        if self.foreign_key:
            key = re.search("<Prefix>(.*?)</Prefix>", text).group(1) + self.foreign_key
            entry = f"<Contents><Key>{key}</Key><LastModified>2026-01-01T00:00:00Z</LastModified><Size>1</Size></Contents>"
            text = text.replace("<Contents>", entry + "<Contents>", 1)
        return text.encode()


def signed_headers(method: str, port: int, target: str, more: dict[str, str] | None = None) -> dict[str, str]:
    """Signature Version 4 for a request to a loopback port. `target` is the encoded path and query."""
    path, _, query = target.partition("?")
    now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    headers = {"host": f"127.0.0.1:{port}", "x-amz-content-sha256": "UNSIGNED-PAYLOAD", "x-amz-date": now}
    headers = dict(sorted((headers | (more or {})).items()))
    names, scope = ";".join(headers), f"{now[:8]}/us-east-1/s3/aws4_request"
    query = "&".join(f"{name}={quote(text, safe='')}" for name, text in sorted(parse_qsl(query, keep_blank_values=True)))
    canonical = "\n".join([method, path, query, *(f"{name}:{text}" for name, text in headers.items()), "", names, "UNSIGNED-PAYLOAD"])
    signature = f"AWS4{STORE_SECRET_KEY}".encode()
    for text in (*scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(canonical.encode()).hexdigest()}"):
        signature = hmac.digest(signature, text.encode(), "sha256")
    credential = f"Credential={STORE_ACCESS_KEY}/{scope}, SignedHeaders={names}, Signature={signature.hex()}"
    return headers | {"authorization": f"AWS4-HMAC-SHA256 {credential}"}


def exchange(
    port: int, method: str, target: str, headers: dict[str, str], body: bytes, tls: ssl.SSLContext | None = None
) -> tuple[http.client.HTTPResponse, bytes]:
    if tls:
        connection = http.client.HTTPSConnection("127.0.0.1", port, timeout=120, context=tls)
    else:
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=120)
    try:
        connection.request(method, target, body, headers)
        response = connection.getresponse()
        return response, response.read()
    finally:
        connection.close()


class Gateway:
    """Passes requests on unchanged, unless a fault is set."""

    def __init__(self, upstream_port: int, tls: ssl.SSLContext | None = None, host: str = "127.0.0.1"):
        self.upstream_port, self.host, self.port, self.tls = upstream_port, host, free_port(), tls
        self.requests: list[tuple[str, str]] = []
        self.hangs = False
        self.profile: Profile | None = None
        self.uplink: Link | None = None
        self.downlink: Link | None = None
        # The size of each PUT that has succeeded.
        self.accepted: list[int] = []
        self.downloads: list[Download] = []
        self.ignores_if_none_match = False
        # For each PUT that is to be stored and answered with 500: a text that its path contains.
        self.false_failures: list[str] = []
        # The first PUT whose path contains this is stored. It and all later requests hang.
        self.hangs_after: str | None = None
        # A request for which this returns an error is not passed on. Calls are serialized.
        self.refusal: Callable[[Request], Error | None] | None = None
        self.listings: Listings | None = None
        # Returns the headers that the server is not to see of a request. Calls are not serialized.
        self.dropped_headers: Callable[[Request], set[str]] = lambda _: set()
        self.lock = threading.Lock()
        self.connections: set[socket.socket] = set()
        self.hung: set[socket.socket] = set()
        self._server: _Server | None = None

    def start(self, hangs_after: str | None = None) -> None:
        """Listens, and ends every earlier fault. The connections of hung requests are closed."""
        with self.lock:
            self.hangs, self.ignores_if_none_match, self.false_failures = False, False, []
            self.hangs_after, self.refusal, self.listings = hangs_after, None, None
            _disconnect(self.hung)
        if self._server is None:
            self._server = _Server(self)
            threading.Thread(target=self._server.serve_forever, args=(0.02,), daemon=True).start()

    def stop(self) -> None:
        """Returns once the requests that were passed on have ended, so that none of them changes the store later."""
        if self._server is not None:
            self._server.shutdown()
            self._server.socket.close()
            with self.lock:
                _disconnect(self.connections)
            self._server.server_close()
            self._server = None

    def begins_to_hang(self, path: str, connection: socket.socket) -> bool:
        with self.lock:
            if begins := self.hangs_after is not None and self.hangs_after in path:
                self.hangs = True
                self.hung.add(connection)
            return begins

    def error_for(self, request: Request) -> Error | None:
        if random.random() < FAULT_RATE:
            return random.choice(TRANSIENT_ERRORS)
        if self.profile and (error := self.profile.error()):
            return error
        with self.lock:
            return self.refusal(request) if self.refusal else None

    def takes_false_failure(self, path: str) -> bool:
        with self.lock:
            found = [text for text in self.false_failures if text in path]
            if found:
                self.false_failures.remove(found[0])
            return bool(found)


def _disconnect(connections: set[socket.socket]) -> None:
    for connection in connections:
        with suppress(OSError):
            connection.shutdown(socket.SHUT_RDWR)
    connections.clear()


class _Server(ThreadingHTTPServer):
    request_queue_size = 128
    # So that `server_close` waits for them.
    daemon_threads = False

    def __init__(self, gateway: Gateway):
        super().__init__((gateway.host, gateway.port), _Handler)
        self.gateway = gateway

    def get_request(self):
        connection, address = super().get_request()
        if self.gateway.tls:
            connection = self.gateway.tls.wrap_socket(connection, server_side=True, do_handshake_on_connect=False)
        with self.gateway.lock:
            self.gateway.connections.add(connection)
        return connection, address


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        # Brokers are killed, and the server behind may be stopped.
        with suppress(OSError, http.client.HTTPException):
            super().handle()

    def forward(self) -> None:
        gateway, size = self.server.gateway, int(self.headers.get("content-length", 0))
        body = self.read_body(size)
        with gateway.lock:
            gateway.requests.append((self.command, self.path))
            if hangs := gateway.hangs:
                gateway.hung.add(self.connection)
        if hangs or len(body) < size:
            self.rfile.read()
            self.close_connection = True
            return
        if profile := gateway.profile:
            time.sleep(random.uniform(*profile.first_byte_seconds) + size / profile.bytes_per_second)
        headers = {name.lower(): text for name, text in self.headers.items()}
        error = gateway.error_for(Request(self.command, self.path, headers))
        if error and error != STALLED_BODY:
            if error == UNANSWERED:
                self.rfile.read()
                self.close_connection = True
            else:
                self.refuse(*error)
            return
        if dropped := gateway.dropped_headers(Request(self.command, self.path, headers)) & headers.keys():
            kept = {"range", "if-none-match", "x-amz-copy-source"} & headers.keys() - dropped
            headers = signed_headers(self.command, gateway.upstream_port, self.path, {name: headers[name] for name in kept})
        listings = gateway.listings if "prefix=" in self.path else None
        target = listings.target(self.path) if listings else self.path
        # MinIO has no key service here, so it gets no encryption headers.
        if listings or "x-amz-server-side-encryption" in headers or (gateway.ignores_if_none_match and "if-none-match" in headers):
            condition = {} if gateway.ignores_if_none_match or "if-none-match" not in headers else {"if-none-match": "*"}
            checksums = {name: text for name, text in headers.items() if name.startswith("x-amz-checksum-")}
            headers = signed_headers(self.command, gateway.upstream_port, target, condition | checksums)
        response, content = exchange(gateway.upstream_port, self.command, target, headers, body)
        if self.command == "PUT" and response.status == 200:
            gateway.accepted.append(size)
        if listings and response.status == 200:
            content = listings.body(content)
            self.respond(200, [("content-length", str(len(content)))], content)
            return
        if self.command == "PUT" and response.status == 200 and gateway.takes_false_failure(self.path):
            self.respond(500, [("content-length", "0")], b"")
            return
        if self.command == "PUT" and response.status == 200 and gateway.begins_to_hang(self.path, self.connection):
            self.rfile.read()
            self.close_connection = True
            return
        kept = [(name, text) for name, text in response.getheaders() if name.lower() not in ("connection", "transfer-encoding")]
        if error == STALLED_BODY:
            self.respond(response.status, kept, content[: len(content) // 2])
            self.rfile.read()
            self.close_connection = True
            return
        if self.command == "GET" and response.status in (200, 206):
            start = re.search(r"\d+", response.getheader("content-range", "0"))[0]
            gateway.downloads.append(Download(self.path, int(start), len(content)))
        self.respond(response.status, kept + ([("content-length", str(len(content)))] if response.chunked else []), content)

    def read_body(self, size: int) -> bytes:
        if not self.server.gateway.uplink:
            return self.rfile.read(size)
        body = bytearray()
        while piece := self.rfile.read(min(size - len(body), Link.PIECE_BYTES)):
            body += piece
            if link := self.server.gateway.uplink:
                link.carry(len(piece))
        return bytes(body)

    def refuse(self, status: int, code: str) -> None:
        if status:
            content = b"" if self.command == "HEAD" else f"<Error><Code>{code}</Code></Error>".encode()
            self.respond(status, [("content-length", str(len(content)))], content)
            return
        self.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.connection.close()
        self.close_connection = True

    def respond(self, status: int, headers: list[tuple[str, str]], content: bytes) -> None:
        self.send_response_only(status)
        for name, text in headers:
            self.send_header(name, text)
        self.end_headers()
        if profile := self.server.gateway.profile:
            time.sleep(len(content) / profile.bytes_per_second)
        if not (link := self.server.gateway.downlink):
            self.wfile.write(content)
            return
        for start in range(0, len(content), Link.PIECE_BYTES):
            piece = content[start : start + Link.PIECE_BYTES]
            link.carry(len(piece))
            self.wfile.write(piece)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = forward

    def log_message(self, *_) -> None:
        pass
