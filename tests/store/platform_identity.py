"""Runs `store check` with `hanzo.store.credentials=platform` against mocks, and prints the requests that they got.

It refuses to run outside a network namespace that has only loopback, so that no fallback of the library can reach a real
metadata service.
"""

import fcntl
import json
import socket
import struct
import sys
import time
from pathlib import Path

from lib import store_check
from lib.other_stores import AZURE_ACCOUNT, PLATFORM_TOKEN, GoogleMock

SIOCSIFFLAGS, IFF_UP = 0x8914, 1
requests = []


class Handler(GoogleMock.handler):
    """Issues tokens. To any other request with that token it responds that the bucket is missing."""

    def route(self) -> None:
        requests.append({"path": self.path, "authorization": self.headers.get("authorization"), "body": self.body.decode()})
        if self.path.partition("?")[0].endswith("/token"):
            self.respond(200, json.dumps({"access_token": PLATFORM_TOKEN, "expires_in": 3600, "expires_on": str(int(time.time()) + 3600)}))
        else:
            super().route()


def main(kind: str, directory: Path) -> None:
    assert len(Path("/proc/net/route").read_text().splitlines()) <= 1, "this network namespace has routes"
    with socket.socket() as control:
        fcntl.ioctl(control, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))

    mock = GoogleMock(directory)
    mock.handler = Handler
    address = f"127.0.0.1:{mock.port}"
    (directory / "home").mkdir()
    variables = dict.fromkeys(("GCE_METADATA_HOST", "GCE_METADATA_ROOT", "GCE_METADATA_IP"), address)
    variables |= {"HOME": str(directory / "home"), "AZURE_STORAGE_ACCOUNT_NAME": AZURE_ACCOUNT}
    variables |= {"IDENTITY_ENDPOINT": f"http://{address}/managed/token", "AZURE_AUTHORITY_HOST": f"http://{address}/"}
    if kind == "az-workload":
        (directory / "assertion").write_text("token-of-the-pod")
        variables |= {"AZURE_CLIENT_ID": "client", "AZURE_TENANT_ID": "tenant", "AZURE_FEDERATED_TOKEN_FILE": str(directory / "assertion")}

    settings = {
        "hanzo.store.url": f"{kind[:2]}://bucket",
        "hanzo.store.endpoint": f"http://{address}",
        "hanzo.store.credentials": "platform",
    }
    with mock:
        done = store_check.run(settings, variables)
    print(json.dumps({"requests": requests, "output": done.stdout + done.stderr}))


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
