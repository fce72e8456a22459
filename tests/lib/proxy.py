"""A TLS reverse proxy that balances the console over several brokers, and a client that keeps a console cookie."""

import http.client
import itertools
import re
import ssl
import threading
from contextlib import suppress
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import urlencode, urlsplit

# The proxy connects to brokers from this address.
PROXY_ADDRESS = "127.0.0.2"
_SECONDS = 90
_HOP_BY_HOP = {"connection", "keep-alive", "transfer-encoding", "content-length"}


def _connect(url: str, tls: ssl.SSLContext | None, source: str) -> http.client.HTTPConnection:
    parts = urlsplit(url)
    if parts.scheme == "https":
        return http.client.HTTPSConnection(parts.netloc, timeout=_SECONDS, source_address=(source, 0), context=tls)
    return http.client.HTTPConnection(parts.netloc, timeout=_SECONDS, source_address=(source, 0))


class Proxy:
    """Sends each request below `prefix` to the next upstream, with that upstream's own name as Host."""

    def __init__(self, upstreams: list[str], identity: Path, trust: ssl.SSLContext | None, prefix: str = "", strips: bool = False):
        self.prefix, self.strips = prefix, strips
        # Paths that were requested outside the prefix.
        self.strays: list[str] = []
        self._upstreams, self._trust = itertools.cycle(upstreams), trust
        proxy = self

        class Handler(BaseHTTPRequestHandler):
            def handle(self) -> None:
                # A browser aborts its first handshake with an untrusted certificate, and drops connections that it opened ahead of need.
                with suppress(ssl.SSLError, ConnectionError):
                    super().handle()

            def do_GET(self) -> None:
                proxy._forward(self)

            def do_POST(self) -> None:
                proxy._forward(self)

            def log_message(self, *_) -> None:
                pass

        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(identity)
        # Each connection's own thread shakes hands, on its first read.
        self._server.socket = tls.wrap_socket(self._server.socket, server_side=True, do_handshake_on_connect=False)
        self.url = f"https://127.0.0.1:{self._server.server_port}{prefix}"

    def __enter__(self):
        threading.Thread(target=self._server.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def __exit__(self, *_) -> None:
        self._server.shutdown()
        self._server.server_close()

    def _forward(self, request: BaseHTTPRequestHandler) -> None:
        if not request.path.startswith(f"{self.prefix}/"):
            self.strays.append(request.path)
            request.send_error(404)
            return
        body = request.rfile.read(int(request.headers.get("Content-Length", 0)))
        headers = {name.lower(): value for name, value in request.headers.items() if name.lower() not in _HOP_BY_HOP}
        headers["x-forwarded-for"] = ", ".join([*request.headers.get_all("X-Forwarded-For", []), request.client_address[0]])
        headers |= {"x-forwarded-proto": "https", "x-forwarded-host": headers.pop("host")}
        upstream = _connect(next(self._upstreams), self._trust, PROXY_ADDRESS)
        try:
            upstream.request(request.command, request.path.removeprefix(self.prefix if self.strips else ""), body or None, headers)
            response = upstream.getresponse()
            content = response.read()
        finally:
            upstream.close()
        request.send_response_only(response.status)
        for name, value in response.getheaders():
            if name.lower() not in _HOP_BY_HOP:
                request.send_header(name, value)
        request.send_header("Content-Length", str(len(content)))
        request.end_headers()
        request.wfile.write(content)


@dataclass
class Reply:
    status: int
    headers: http.client.HTTPMessage
    text: str

    @property
    def form_key(self) -> str:
        return re.search(r'name="form_key" value="(\w+)"', self.text).group(1)


class Visitor:
    """Follows no redirect, and keeps its cookie after a logout, to show that the cookie no longer works."""

    def __init__(self, tls: ssl.SSLContext | None = None, source: str = "127.0.0.1"):
        self.tls, self.source = tls, source
        self.cookie = ""

    def request(self, url: str, form: dict[str, str] | None = None, headers: dict[str, str] | None = None) -> Reply:
        """GET, or POST with a form."""
        headers = ({"Cookie": self.cookie} if self.cookie else {}) | (headers or {})
        connection = _connect(url, self.tls, self.source)
        try:
            target = urlsplit(url)._replace(scheme="", netloc="").geturl()
            if form is None:
                connection.request("GET", target, headers=headers)
            else:
                connection.request("POST", target, urlencode(form), headers | {"Content-Type": "application/x-www-form-urlencoded"})
            response = connection.getresponse()
            return Reply(response.status, response.headers, response.read().decode())
        finally:
            connection.close()

    def log_in(self, console: str, user: str, password: str, headers: dict[str, str] | None = None) -> Reply:
        reply = self.request(f"{console}/login", {"user": user, "password": password}, headers)
        assert reply.status == 303, reply
        self.cookie = reply.headers["Set-Cookie"].split(";")[0]
        return reply

    def log_out(self, console: str) -> Reply:
        return self.request(f"{console}/logout", {"form_key": self.request(f"{console}/no-such-page").form_key})
