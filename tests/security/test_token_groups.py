"""What the console, the command line and the status say about groups, on a broker whose SCRAM listener precedes its OAuth listener."""

import json
import shlex
import subprocess

import pytest

from lib.broker import HanzoStream, release_binary, wait_for
from lib.identity_provider import IdentityProvider
from lib.proxy import Visitor
from lib.rest import Rest

SECONDS = 60
CLAIM_KEY = "hanzo.oauth.groups.claim.name"
CLIENT_ROLES = "resource_access.kafka.prod.roles"
PASSWORD = "a-password-of-billing"


class Site:
    def __init__(self, directory, settings: dict[str, str]):
        self.provider = IdentityProvider()
        keys = directory / "keys.json"
        keys.write_text(json.dumps(self.provider.key_set()))
        self.provider.server.shutdown()
        defaults = {
            "sasl.enabled.mechanisms": "SCRAM-SHA-512",
            "listener.name.token.sasl.enabled.mechanisms": "OAUTHBEARER",
            "sasl.oauthbearer.jwks.endpoint.url": f"file://{keys}",
            "sasl.oauthbearer.expected.audience": "kafka",
            "sasl.oauthbearer.expected.issuer": "tests",
            "connection.failed.authentication.delay.ms": "0",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:ANONYMOUS;User:root",
        }
        listeners = {"PASSWORD": "SASL_PLAINTEXT", "TOKEN": "SASL_PLAINTEXT"}
        self.broker = HanzoStream(directory / "broker", defaults | settings, listeners=listeners)
        self.console = f"http://127.0.0.1:{self.broker.http_port}"

    def __enter__(self):
        self.broker.start()
        return self

    def __exit__(self, *_):
        self.broker.kill()
        self.broker.check_secrets()
        assert self.broker.unexpected_complaints() == []

    def run(self, line: str) -> subprocess.CompletedProcess[str]:
        command = [release_binary(), *shlex.split(line), "-b", self.broker.bootstrap]
        return subprocess.run(command, capture_output=True, text=True, timeout=SECONDS, check=True)

    def token(self, user: str, *groups: str, **claims) -> str:
        return self.provider.token(sub=user, resource_access={"kafka": {"roles": ["other"]}, "kafka.prod": {"roles": groups}}, **claims)

    def api(self, user: str, *groups: str) -> Rest:
        return Rest(f"{self.console}/api/v1", {"Authorization": f"Bearer {self.token(user, *groups)}", "Content-Type": "application/json"})

    def log_in(self, user: str, *groups: str) -> Visitor:
        visitor = Visitor()
        reply = visitor.request(f"{self.console}/login", {"token": self.token(user, *groups)})
        assert reply.status == 303, reply
        visitor.cookie = reply.headers["Set-Cookie"].split(";")[0]
        return visitor

    def notes(self) -> list[str]:
        notes = json.loads(self.run("cluster status --check --output json").stdout)["notes"]
        return [note["message"] for note in notes if note["kind"] == "missing-groups-claim"]


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with Site(tmp_path_factory.mktemp("groups"), {CLAIM_KEY: CLIENT_ROLES, "hanzo.audit.topic": "trail"}) as site:
        site.run("acls add --principal Group:sre --operation alter --cluster")
        site.run("acls add --principal Group:sre --operation read --topic logs --prefixed")
        site.run("acls add --principal Group:interns --deny --operation read --topic pay")
        site.run("acls add --principal User:dana --operation read --topic logs-own --topic pay --topic plain")
        yield site


def verdict(api: Rest, topic: str) -> tuple:
    found = api.get(f"/access/User:dana?operation=read&name={topic}")["verdict"]
    return found["may"], found["depends_on_groups"], *([acl["principal"] for acl in found[key]] for key in ("acls", "group_acls"))


def preview(api: Rest, action: str, topic: str, **fields: str) -> str:
    status, effect = api.ask("POST", f"/access/acls/{action}", {"principal": "User:dana", "operations": ["read"], "name": topic} | fields)
    assert status == 200, effect
    return " ".join(effect["says"] + effect["warnings"])


def test_ones_own_permissions_are_explained_with_the_sessions_groups(site):
    dana = site.api("dana", "sre", "interns")
    assert verdict(dana, "logs") == (True, False, ["Group:sre"], [])
    assert verdict(dana, "pay") == (False, False, ["Group:interns"], [])
    assert {acl["principal"] for acl in dana.get("/access/User:dana")["acls"]} == {"User:dana", "Group:sre", "Group:interns"}
    assert "stay the same" in preview(dana, "remove", "logs-own")
    assert "User:dana loses READ" in preview(dana, "add", "logs", permission="deny")


def test_nothing_is_predicted_where_another_users_groups_decide(site):
    # The visitor's groups must not be taken for the other user's.
    other = site.api("erin", "sre")
    assert verdict(other, "logs") == (False, True, [], ["Group:sre"])
    assert verdict(other, "pay") == (True, True, ["User:dana"], ["Group:interns"])
    assert verdict(other, "plain") == (True, False, ["User:dana"], [])
    page = site.log_in("root").request(f"{site.console}/access/User:dana?operation=read&name=logs").text
    assert "Unknown." in page and "Denied." not in page and "Group:interns" in page
    denials = [preview(other, "add", topic, permission="deny") for topic in ("logs", "*")]
    for text in (preview(other, "remove", "logs-own"), *denials):
        assert "ALLOW READ on every topic with the prefix logs for Group:sre" in text
        assert "lose" not in text and "the same" not in text
    assert "the same" not in preview(other, "add", "logs", permission="deny", principal="Group:interns")
    assert "User:dana loses READ" in preview(other, "remove", "plain")


def test_a_login_is_audited_with_all_its_groups(site):
    groups = [f"team-{number:03}" for number in range(200)]
    site.log_in("audited", *groups)
    assert any("LogIn" in line and ",".join(groups) in line for line in site.broker.log_lines())
    wait_for(lambda: "trail" in site.run("topics list").stdout, SECONDS, "the audit topic exists")

    def recorded() -> list:
        events = map(json.loads, site.run("consume trail --from-beginning -e").stdout.splitlines())
        return [event for event in events if event.get("principal") == "User:audited"]

    login = wait_for(recorded, SECONDS, "the login is in the topic")[0]
    assert login["groups"] == groups
    assert "id" in login, "it was committed with the session"


def test_the_registry_takes_an_access_token_and_no_refresh_token(site):
    for kind, status in (("access-token", 200), ("refresh-token", 401)):
        registry = Rest(site.broker.registry, {"Authorization": f"Bearer {site.token('dana', tokenType=kind)}"})
        assert registry.ask("GET", "/subjects")[0] == status
    assert "it is a refresh token" in site.broker.log_file.read_text()


def test_the_command_line_warns_of_principals_that_name_nobody(site, tmp_path):
    catalog = tmp_path / "acls.yaml"
    for principal in ("group:sre", "user:dana", "Group:*", "Group: sre", "Group:sre*", "Group:sre", "User:*"):
        warns = principal not in ("Group:sre", "User:*")
        done = site.run(f"acls add --dry-run --principal '{principal}' --operation read,write --topic t")
        assert done.stderr.count(f"WARN {principal} names nobody") == warns, done
        catalog.write_text(json.dumps({"acls": [{"principal": principal, "allow": ["read", "write"], "topic": "t"}]}))
        assert site.run(f"plan {catalog}").stdout.count(f"{principal} names nobody") == warns


def test_a_new_claim_ends_sessions_and_a_missing_one_is_noted(tmp_path):
    def restart(settings: dict[str, str]) -> None:
        site.broker.stop()
        site.broker.settings |= settings
        site.broker.start()

    with Site(tmp_path, {}) as site:
        (tmp_path / "password").write_text(PASSWORD)
        site.run(f"users create billing --password-file {tmp_path / 'password'}")
        Visitor().log_in(site.console, "billing", PASSWORD)
        old = site.log_in("dana", "interns")
        assert site.notes() == []
        assert f"nobody until {CLAIM_KEY} is set" in site.run("acls add --principal Group:interns --deny --operation read --topic t").stderr
        assert f"{CLAIM_KEY} is not set" in site.notes()[0]
        restart({})
        assert "User:dana" in old.request(f"{site.console}/find").text

        restart({CLAIM_KEY: CLIENT_ROLES, "super.users": "User:ANONYMOUS;Group:admins"})
        assert "User:dana" not in old.request(f"{site.console}/find").text
        assert site.notes() == []
        assert Rest(site.broker.registry, {"Authorization": f"Bearer {site.provider.token()}"}).get("/subjects") == []
        assert f"had the claim '{CLIENT_ROLES}'" in site.notes()[0]
        assert site.api("dana", "admins").get("/access/User:dana")["is_super"]
        assert verdict(site.api("erin", "admins"), "other") == (False, True, [], [])
        assert site.notes() == []
