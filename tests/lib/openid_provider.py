"""npm's `oidc-provider`, on a loopback address that browsers treat as another site than the brokers'."""

import json
import subprocess
from urllib.parse import urljoin

from lib.broker import REPOSITORY
from lib.ports import free_port
from lib.proxy import Visitor

RESOURCE = "urn:example:kafka"
# With characters that HTTP Basic needs encoded.
CLIENT_SECRET = "console:secret+47%11"


class OpenIdProvider:
    """Its clients `confidential` and `public` may use any of `redirects`."""

    def __init__(self, redirects: list[str]):
        self.issuer = f"http://127.0.0.3:{free_port()}"
        settings = {"issuer": self.issuer, "resource": RESOURCE, "secret": CLIENT_SECRET, "redirects": redirects}
        command = ["node", REPOSITORY / "tests/console/driver/provider.mjs", json.dumps(settings)]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.inject()

    def inject(self, **faults) -> None:
        """Replaces the faults. `id_token`, `access_token` and `discovery` override fields; provider.mjs has the others."""
        print(json.dumps(faults), file=self._process.stdin, flush=True)
        assert self._process.stdout.readline() == "ok\n"

    def broker_settings(self, redirect: str) -> dict[str, str]:
        """For the confidential client, with a SASL listener CLIENTS."""
        return {
            "listener.name.clients.sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512,OAUTHBEARER",
            "sasl.oauthbearer.jwks.endpoint.url": f"{self.issuer}/jwks",
            "sasl.oauthbearer.expected.issuer": self.issuer,
            "sasl.oauthbearer.expected.audience": "kafka",
            "hanzo.console.oidc.client.id": "confidential",
            "hanzo.console.oidc.client.secret": CLIENT_SECRET,
            "hanzo.console.oidc.redirect.url": redirect,
            "hanzo.console.oidc.scopes": "kafka",
            "hanzo.console.oidc.parameters": f"resource={RESOURCE}",
        }

    def authorize(self, url: str, user: str) -> str:
        """Follows an authorization request without a browser, and returns the callback's URL."""
        cookies: list[str] = []
        while url.startswith(self.issuer):
            reply = Visitor().request(f"{url}?user={user}" if "/interaction/" in url else url, None, {"Cookie": "; ".join(cookies)})
            assert "Location" in reply.headers, reply
            cookies += [cookie.split(";")[0] for cookie in reply.headers.get_all("Set-Cookie", [])]
            url = urljoin(url, reply.headers["Location"])
        return url

    def close(self) -> None:
        self._process.communicate(timeout=60)
