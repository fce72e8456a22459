"""A mock server prints no traceback for what clients ordinarily do."""

import socket
import ssl
from urllib.parse import urlsplit

import pytest

from lib.certificates import Certificates
from lib.proxy import Proxy


def test_the_proxy_is_silent_when_a_client_aborts_the_tls_handshake(tmp_path, capfd, monkeypatch):
    # Closing the server then waits for the connection's thread.
    monkeypatch.setattr("http.server.ThreadingHTTPServer.daemon_threads", False)
    with Proxy([], Certificates(tmp_path).server.pem_file, None) as proxy:
        with socket.create_connection(("127.0.0.1", urlsplit(proxy.url).port)) as connection, pytest.raises(ssl.SSLCertVerificationError):
            ssl.create_default_context().wrap_socket(connection, server_hostname="127.0.0.1")
    assert "Traceback" not in capfd.readouterr().err
