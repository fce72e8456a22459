"""Runs `store check` with `hanzo.store.credentials=platform` against mocks, and prints the requests that they got.

It refuses to run outside a network namespace that has only loopback, so that no fallback of the library can reach a real
metadata service. Every variable that names a token service names a mock.
"""

import fcntl
import json
import socket
import ssl
import struct
import sys
import threading
import time
from http.server import ThreadingHTTPServer
from pathlib import Path

from lib import store_check
from lib.certificates import Certificates
from lib.other_stores import AZURE_ACCOUNT, PLATFORM_TOKEN, GoogleMock

SIOCSIFFLAGS, IFF_UP = 0x8914, 1
# Within the library's margin, so that it renews the token for nearly every request.
SHORT_LIFE_SECONDS = 200
# The library does not renew a token that it got this recently, and a whole check can be quicker.
RENEWAL_PAUSE_SECONDS = 0.1
# Each repeats a secret, as real responses may.
REFUSALS = {
    "s3-web": (400, "<ErrorResponse><Error><Code>InvalidIdentityToken</Code><Message>token-of-the-pod</Message></Error></ErrorResponse>"),
    "s3-pod": (400, '{"code": "AccessDeniedException", "message": "token-of-the-pod"}'),
    "s3-instance": (404, "token-of-the-pod"),
    "az-workload": (400, '{"error": "invalid_client", "error_description": "token-of-the-pod", "error_codes": [700213]}'),
    "az-managed": (400, '{"error": "invalid_request", "error_description": "token-of-the-pod"}'),
    "gs": (403, "token-of-the-pod"),
}
requests = []


class Handler(GoogleMock.handler):
    """Issues tokens. To any other request with that token it responds that the bucket is missing."""

    kind = ""
    # `issues`, `refuses`, or `fails-later`: then the bucket exists, and only the first token is issued.
    behaviour = ""

    def route(self) -> None:
        is_first = not requests
        body = self.body[:4096].decode(errors="replace")
        requests.append({"path": self.path, "authorization": self.headers.get("authorization"), "body": body})
        if not self.path.partition("?")[0].endswith("/token"):
            if self.behaviour == "fails-later" and len(requests) == 2:
                time.sleep(RENEWAL_PAUSE_SECONDS)
            super().route()
        elif self.behaviour == "refuses":
            self.respond(*REFUSALS[self.kind])
        elif self.behaviour == "fails-later" and not is_first:
            self.respond(503)
        else:
            life = SHORT_LIFE_SECONDS if self.behaviour == "fails-later" else 3600
            self.respond(200, json.dumps({"access_token": PLATFORM_TOKEN, "expires_in": life, "expires_on": str(int(time.time()) + life)}))


def start_sts(directory: Path) -> dict[str, str]:
    """The library reaches STS only with TLS. Returns the variables for that."""
    certificates = Certificates(directory / "certificates")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificates.server.pem_file)
    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    server.buckets = {}
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return {"AWS_ENDPOINT_URL_STS": f"https://127.0.0.1:{server.server_port}/token", "SSL_CERT_FILE": str(certificates.authority.pem_file)}


def main(kind: str, behaviour: str, directory: Path) -> None:
    assert [name for _, name in socket.if_nameindex()] == ["lo"], "this network namespace has more than loopback"
    assert len(Path("/proc/net/route").read_text().splitlines()) <= 1, "this network namespace has routes"
    with socket.socket() as control:
        fcntl.ioctl(control, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))

    Handler.kind, Handler.behaviour = kind, behaviour
    mock = GoogleMock(directory)
    mock.handler = Handler
    address = f"127.0.0.1:{mock.port}"
    (directory / "home").mkdir()
    assertion = directory / "assertion"
    assertion.write_text("token-of-the-pod")

    variables = dict.fromkeys(("GCE_METADATA_HOST", "GCE_METADATA_ROOT", "GCE_METADATA_IP"), address)
    variables |= {"HOME": str(directory / "home"), "AZURE_STORAGE_ACCOUNT_NAME": AZURE_ACCOUNT}
    variables |= {"IDENTITY_ENDPOINT": f"http://{address}/managed/token", "AZURE_AUTHORITY_HOST": f"http://{address}/"}
    variables |= {"AWS_EC2_METADATA_SERVICE_ENDPOINT": f"http://{address}"}
    variables |= {"AWS_CONTAINER_CREDENTIALS_FULL_URI": f"http://{address}/pod/token"} | start_sts(directory)
    variables |= {
        "az-workload": {"AZURE_CLIENT_ID": "client", "AZURE_TENANT_ID": "tenant", "AZURE_FEDERATED_TOKEN_FILE": str(assertion)},
        "s3-web": {"AWS_ROLE_ARN": "role", "AWS_WEB_IDENTITY_TOKEN_FILE": str(assertion)},
        "s3-pod": {"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": str(assertion)},
    }.get(kind, {})

    settings = {
        "hanzo.store.url": f"{kind[:2]}://bucket",
        "hanzo.store.endpoint": f"http://{address}",
        "hanzo.store.credentials": "platform",
    }
    with mock:
        if behaviour == "fails-later":
            mock.server.buckets["bucket"] = {}
        done = store_check.run(settings, variables)
    print(json.dumps({"requests": requests, "output": done.stdout + done.stderr}))


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], Path(sys.argv[3]))
