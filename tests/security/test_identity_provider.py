"""How a broker gets its identity provider's keys, and which tokens name a user by an email address."""

import json
import re
import subprocess
import threading
from base64 import b64decode
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from lib.broker import release_binary, wait_for
from lib.identity_provider import IdentityProvider
from lib.rest import Rest
from lib.scram import Scram, handshake, say
from lib.wire import Connection

SECONDS = 60
CLAIMS = ({"email_verified": True}, {}, {"email_verified": False})
# Settings that a cluster of Apache Kafka has, and that ask for nothing more.
KAFKAS_OWN = {
    "listener.name.token.oauthbearer.sasl.server.callback.handler.class": (
        "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler"
    ),
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms": "150",
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms": "300",
    "ssl.keymanager.algorithm": "PKIX",
}


class Front(HTTPServer):
    """A proxy and a firewall before the provider. It redirects /moved, and refuses requests without a User-Agent."""

    def __init__(self, provider: IdentityProvider):
        self.is_up, self.targets = True, []
        front = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self):
                front.targets.append(self.path)
                body = json.dumps(provider.key_set()).encode()
                is_admitted = front.is_up and self.headers.get("User-Agent", "").startswith("hanzo-stream/")
                self.send_response(403 if not is_admitted else 302 if self.path.endswith("/moved") else 200)
                self.send_header("Location", "/keys")
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_):
                pass

        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()


@pytest.fixture
def provider():
    provider = IdentityProvider()
    yield provider
    provider.server.shutdown()


@pytest.fixture
def front(provider):
    with Front(provider) as front:
        yield front
        front.shutdown()


@pytest.fixture
def start(own_broker):
    def start(settings: dict[str, str]):
        tokens = {"sasl.enabled.mechanisms": "OAUTHBEARER,SCRAM-SHA-512", "connection.failed.authentication.delay.ms": "0"}
        tokens |= {"sasl.oauthbearer.expected.audience": "kafka", "sasl.oauthbearer.expected.issuer": "tests"}
        broker = own_broker(tokens | KAFKAS_OWN | settings, listeners={"TOKEN": "SASL_PLAINTEXT"})
        broker.expect_complaint("keys cannot be read|the user claim is email")
        broker.start()
        return broker

    return start


def accepts(broker, token: str) -> bool:
    with Connection(broker.address("TOKEN")) as connection:
        return not say(handshake(connection, "OAUTHBEARER"), f"n,,\x01auth=Bearer {token}\x01\x01".encode()).auth_bytes


def check(broker):
    command = [release_binary(), "cluster", "status", "--check", "--bootstrap-server", broker.bootstrap]
    return subprocess.run(command, capture_output=True, text=True, timeout=SECONDS, check=False)


def test_missing_keys_are_a_problem_and_a_replaced_key_is_found(start, provider, front):
    front.is_up = False
    broker = start({"sasl.oauthbearer.jwks.endpoint.url": f"{front.url}/moved"})
    wait_for(lambda: "refuses every token: the response is 403" in check(broker).stdout, SECONDS, "it is a problem")
    assert check(broker).returncode == 1 and not accepts(broker, provider.token())
    front.is_up = True
    wait_for(lambda: accepts(broker, provider.token()), SECONDS, "the keys are read")
    assert front.targets[-2:] == ["/moved", "/keys"] and check(broker).returncode == 0
    provider.add_key("first")
    wait_for(lambda: accepts(broker, provider.token()), SECONDS, "the new key with the old id is read", every=0.2)


@pytest.mark.parametrize("is_required", [False, True])
def test_an_unverified_address_names_nobody_on_any_listener(start, provider, front, is_required):
    settings = {"sasl.oauthbearer.jwks.endpoint.url": provider.url, "hanzo.oauth.proxy": front.url}
    settings["sasl.oauthbearer.sub.claim.name"] = "email"
    if not is_required:
        settings["hanzo.oauth.require.verified.email"] = "false"
    broker = start(settings)
    verified, silent, unverified = (provider.token(email="a@example.com", **it) for it in CLAIMS)
    wait_for(lambda: accepts(broker, verified), SECONDS, "the keys are read")
    assert front.targets == [provider.url], "the proxy was asked"
    for token, expected in ((verified, True), (silent, not is_required), (unverified, False)):
        assert accepts(broker, token) == expected
        assert Rest(broker.registry, {"Authorization": f"Bearer {token}"}).ask("GET", "/subjects")[0] == (200 if expected else 401)
    assert ("set hanzo.oauth.require.verified.email=true" in broker.log_file.read_text()) != is_required
    if is_required:
        remedy = "email_verified is missing; have the provider send it, or set hanzo.oauth.require.verified.email=false"
        wait_for(lambda: remedy in broker.log_file.read_text(), SECONDS, "the refusal names the remedy")


def test_an_invented_salt_looks_like_those_of_kafkas_tool(start, provider):
    broker = start({"sasl.oauthbearer.jwks.endpoint.url": provider.url})
    upsertion = {"name": "mid", "mechanism": 2, "iterations": 4096, "salt": b"1abcdefghij0123456789klmno", "salted_password": bytes(64)}
    with Connection(broker.bootstrap) as connection:
        assert connection.ask("AlterUserScramCredentials", 0, deletions=[], upsertions=[upsertion]).results[0].error_code == 0
    lengths = set()
    for number in range(80):
        with Connection(broker.address("TOKEN")) as connection:
            challenge = say(handshake(connection, "SCRAM-SHA-512"), Scram(f"nobody-{number}", "x").first())
        salt = b64decode(re.search(rb",s=([^,]*)", bytes(challenge.auth_bytes))[1])
        assert re.fullmatch(rb"[0-9a-z]{20,25}|1[0-9a-o][0-9a-z]{24}", salt), salt
        lengths.add(len(salt))
    assert lengths >= {25, 26}


def test_groups_come_from_the_token_and_their_deny_wins(start, provider):
    settings = {"sasl.oauthbearer.jwks.endpoint.url": provider.url, "hanzo.oauth.groups.claim.name": "groups"}
    settings |= {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
    broker = start(settings | {"delegation.token.secret.key": "a key for the tokens"})
    for acl in (["--principal", "Group:sre"], ["--principal", "Group:interns", "--deny"]):
        command = [release_binary(), "acls", "add", *acl, "--operation", "create", "--topic", "*", "-b", broker.bootstrap]
        subprocess.run(command, check=True, timeout=SECONDS)
    wait_for(lambda: accepts(broker, provider.token()), SECONDS, "the keys are read")

    def errors(**claims) -> tuple[int, int]:
        topic = {"name": "t", "num_partitions": 1, "replication_factor": 1, "assignments": [], "configs": []}
        with Connection(broker.address("TOKEN")) as connection:
            say(handshake(connection, "OAUTHBEARER"), f"n,,\x01auth=Bearer {provider.token(**claims)}\x01\x01".encode())
            created = connection.ask("CreateTopics", 7, topics=[topic], timeout_ms=60_000, validate_only=True).topics[0]
            return created.error_code, connection.ask("CreateDelegationToken", 2, renewers=[], max_lifetime_ms=-1).error_code

    # TOPIC_AUTHORIZATION_FAILED, and DELEGATION_TOKEN_REQUEST_NOT_ALLOWED.
    assert [errors(groups=["sre"]), errors(groups=["sre", "interns"]), errors(), errors(sub="sre")] == [(0, 64)] + [(29, 64)] * 3
    for claims in ({"groups": ["sre", 7]}, {"groups": ["sre"], "hasgroups": True}):
        assert not accepts(broker, provider.token(**claims))
