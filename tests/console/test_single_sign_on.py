"""Single sign-on at a real OpenID provider: in the browser through a load balancer, and request by request."""

import html
import subprocess
from contextlib import closing
from urllib.parse import parse_qsl, urlencode, urlsplit

import pytest

from lib.broker import WithVariables, wait_for
from lib.browser import Browser
from lib.clock import Clock
from lib.console_cluster import SECONDS, api, append, place
from lib.openid_provider import CLIENT_SECRET, OpenIdProvider
from lib.production import ProductionCluster, deployed
from lib.proxy import PROXY_ADDRESS, Proxy, Reply, Visitor

pytestmark = pytest.mark.timeout(600)
PREFIX, KEY = "/kafka", "hanzo.console.oidc."
# Registered for the single nodes. Their tests deliver the callback themselves.
NODE_REDIRECT = "https://localhost/login/callback"
DENIED = {"permission": "deny", "operations": ["read"], "name": "sre-secrets"}


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    settings = {"hanzo.console.path.prefix": PREFIX, "hanzo.console.trusted.proxies": PROXY_ADDRESS}
    cluster = ProductionCluster(tmp_path_factory.mktemp("sso"), settings)
    identity = cluster.certificates.authority.issue("proxy").pem_file
    with (
        Proxy([cluster.http_url(broker) for broker in cluster.brokers], identity, cluster.tls, PREFIX) as proxy,
        closing(OpenIdProvider([f"{proxy.url}/login/callback", f"{proxy.url}/login", NODE_REDIRECT])) as provider,
        deployed(cluster),
        closing(Browser(proxy.url)) as browser,
    ):
        for broker in cluster.brokers.values():
            broker.settings |= provider.broker_settings(f"{proxy.url}/login/callback") | {"hanzo.oauth.groups.claim.name": "groups"}
        cluster.start()
        yield cluster, provider, browser


@pytest.fixture
def cluster(site):
    return site[0]


@pytest.fixture
def provider(site):
    site[1].inject()
    return site[1]


@pytest.fixture
def browser(site):
    site[2].goto("about:blank")
    site[2].clearCookies()
    site[2].complaints()
    return site[2]


@pytest.fixture
def node(provider, tmp_path):
    """A single node that has not started."""
    broker = WithVariables(tmp_path / "node", provider.broker_settings(NODE_REDIRECT), listeners={"CLIENTS": "SASL_PLAINTEXT"})
    yield broker
    broker.kill()
    broker.check_secrets()


def started(node, settings: dict[str, str] | None = None) -> str:
    node.settings |= settings or {}
    node.start()
    return f"http://127.0.0.1:{node.http_port}"


def changed(url: str, **parameters: str) -> str:
    parts = urlsplit(url)
    return parts._replace(query=urlencode(dict(parse_qsl(parts.query)) | parameters)).geturl()


def log_in_at_provider(browser: Browser, user: str) -> None:
    browser.fill("#account", user)
    browser.click("button")


class Login:
    """A visitor who has logged in at the provider, and has not returned yet."""

    def __init__(self, provider: OpenIdProvider, console: str, tls=None, to: str = "/"):
        self.console, self.visitor = console, Visitor(tls)
        self.start = self._request(changed(f"{console}/login/start", to=to))
        assert self.start.status == 303, self.start
        self.response = dict(parse_qsl(urlsplit(provider.authorize(self.start.headers["Location"], "dana")).query))

    def finish(self, console: str | None = None, **changes: str) -> Reply:
        return self._request(changed(f"{console or self.console}/login/callback", **self.response | changes))

    def page(self) -> Reply:
        return self.visitor.request(f"{self.console}/find")

    def _request(self, url: str) -> Reply:
        reply = self.visitor.request(url)
        self.visitor.cookie = reply.headers.get("Set-Cookie", self.visitor.cookie).split(";")[0]
        return reply


def assert_fails(reply: Reply, reason: str, status: int = 401) -> None:
    assert (reply.status, reply.headers["Set-Cookie"]) == (status, None) and reason in html.unescape(reply.text), reply


def await_audit(cluster, *words: str) -> None:
    def is_logged() -> bool:
        return any(all(word in line for word in words) for broker in cluster.brokers.values() for line in broker.log_lines())

    wait_for(is_logged, SECONDS, f"an audit line with {words}")


def test_a_user_logs_in_with_the_acls_of_the_access_token(cluster, provider, browser):
    for topic in ("team-orders", "team-salaries"):
        cluster.create_topic(topic)
    cluster.allow("carol", "--operation", "Describe", "--topic", "team-orders")
    text = browser.open("/topics?q=team", 401)
    assert "hanzo-stream" in text and api(cluster, 1).get("/cluster")["cluster_id"] in text
    assert browser.audit() == []
    browser.click("#sign-on")
    log_in_at_provider(browser, "carol")
    browser.waitForSelector("footer")
    assert browser.url() == f"{browser.origin}/topics?q=team" and "User:carol" in browser.text("form.who")
    assert "team-orders" in browser.text() and "team-salaries" not in browser.text()
    assert "User:carol may not" in browser.open("/topics/team-salaries", 403)
    await_audit(cluster, "LogIn", "User:carol", "single sign-on")

    browser.click("text=Log out")
    browser.waitForSelector("#sign-on")
    browser.open("/topics", 401)
    await_audit(cluster, "LogOut", "User:carol")
    # The provider still knows the user. The ID token's subject does not decide the principal.
    provider.inject(id_token={"sub": "admin"})
    browser.click("#sign-on")
    assert "User:carol" in browser.text("form.who")
    assert [trouble for trouble in browser.troubles() if not trouble.startswith(f"request to {provider.issuer}/")] == []


@pytest.mark.parametrize(
    ("parameters", "faults", "user", "reason"),
    [
        ({"state": "other"}, {}, "carol", "the state is not that of this browser"),
        ({"nonce": "other"}, {}, "carol", "the ID token has the wrong nonce"),
        ({"code_challenge": "A" * 43}, {}, "carol", "invalid_grant"),
        ({}, {"id_token": {"aud": "public"}}, "carol", "the ID token is invalid: it is for another audience"),
        ({}, {"access_token": {"aud": "billing"}}, "carol", "invalid for OAUTHBEARER: it is for another audience"),
        ({}, {}, "nobody", "access_denied"),
    ],
    ids=["state", "nonce", "pkce", "id-audience", "access-audience", "denied"],
)
def test_a_wrong_login_gives_the_browser_no_session(cluster, provider, browser, parameters, faults, user, reason):
    provider.inject(**faults)
    browser.goto(changed(browser.location(f"{browser.origin}/login/start"), **parameters))
    log_in_at_provider(browser, user)
    browser.waitForSelector("#password, footer")
    assert reason in browser.text()
    browser.open("/topics", 401)
    await_audit(cluster, "OIDC", reason)


def test_a_wrong_redirect_gives_no_session(provider, browser):
    request = browser.location(f"{browser.origin}/login/start")
    assert browser.status(changed(request, redirect_uri=f"{browser.origin}/unregistered")) == 400
    # This one is registered, so the provider issues a code for it.
    browser.goto(changed(request, redirect_uri=f"{browser.origin}/login"))
    log_in_at_provider(browser, "carol")
    browser.waitForSelector("#password")
    assert "invalid_grant" in browser.open(f"/login/callback?{urlsplit(browser.url()).query}", 401)
    browser.open("/topics", 401)


@pytest.mark.parametrize("to", ["//127.0.0.3/", "/\\127.0.0.3/", "http://127.0.0.3/", "/\t/127.0.0.3/", "/" + "a" * 3000], ids=range(5))
def test_a_login_returns_only_to_the_console(cluster, provider, to):
    assert f'content="0; url={PREFIX}/"' in Login(provider, cluster.http_url(1), cluster.tls, to).finish().text


def test_another_broker_finishes_the_login_once_and_for_its_browser_only(cluster, provider):
    login, other = (Login(provider, cluster.http_url(1), cluster.tls) for _ in range(2))
    cookie, *attributes = login.start.headers["Set-Cookie"].split("; ")
    assert attributes == [f"Path={PREFIX}/login/callback", "HttpOnly", "SameSite=Lax", "Max-Age=600", "Secure"]
    assert_fails(other.finish(**login.response), "the state is not")
    assert_fails(other.finish(iss="https://localhost"), "another issuer")
    assert_fails(other.finish(code=""), "no authorization code")
    other.visitor.cookie = ""
    assert_fails(other.finish(), "has not started a login")
    assert login.finish(cluster.http_url(4)).status == 200
    wait_for(lambda: "User:dana" in login.page().text, SECONDS, login.page)
    login.visitor.cookie = cookie
    assert_fails(login.finish(), "invalid_grant")


@pytest.mark.parametrize(
    ("faults", "reason"),
    [
        ({"id_token": {"iss": "https://localhost"}}, "unexpected issuer"),
        ({"id_token": {"exp": 1}}, "it has expired"),
        ({"access_token": {"tokenType": "refresh-token"}}, "it is a refresh token"),
        ({"id_token": {"nonce": None}}, "wrong nonce"),
        ({"id_token": {"azp": "public"}}, "another audience"),
        ({"id_token": {"aud": ["confidential", "public"]}}, "another audience"),
        ({"id_token": {}, "wrong_key": True}, "the ID token is invalid: the signature is wrong"),
        ({"access_token": {}, "wrong_key": True}, "OAUTHBEARER: the signature is wrong"),
    ],
)
def test_invalid_tokens_are_rejected(cluster, provider, faults, reason):
    provider.inject(**faults)
    assert_fails(Login(provider, cluster.http_url(2), cluster.tls).finish(), reason)


def test_a_login_waits_for_a_rotated_key(cluster, provider):
    provider.inject(rotated=True, id_token={}, access_token={})
    assert Login(provider, cluster.http_url(3), cluster.tls).finish().status == 200


def test_it_needs_tls_and_hides_its_secret(cluster):
    unencrypted = {"X-Forwarded-For": "192.0.2.7", "X-Forwarded-Proto": "http"}
    for path in ("/login/start", "/login/callback"):
        assert_fails(Visitor(cluster.tls, PROXY_ADDRESS).request(cluster.http_url(1) + path, None, unencrypted), "need TLS", 403)
    with cluster.connect(1) as connection:
        resource = {"resource_type": 4, "resource_name": "1", "configuration_keys": None}
        described = str(connection.ask("DescribeConfigs", 4, resources=[resource], include_synonyms=True))
    assert f"{KEY}client.secret" in described and CLIENT_SECRET not in described


def test_a_faulty_provider_is_named_and_a_session_ends_with_its_token(provider, node, tmp_path):
    clock = Clock(tmp_path)
    # The secret comes as it does with Helm.
    node.variables = clock.variables | {"KAFKA_CFG_HANZO_CONSOLE_OIDC_CLIENT_SECRET": node.settings.pop(f"{KEY}client.secret")}
    console = started(node)

    def start() -> Reply:
        return Visitor().request(f"{console}/login/start")

    for faults, reason in [
        ({"down": True}, "the identity provider is unavailable"),
        ({"discovery": {"issuer": "https://localhost"}}, "it names the issuer https://localhost"),
        ({"discovery": {"authorization_endpoint": "http://provider.invalid/auth"}}, "it must use https"),
        ({"discovery": {"token_endpoint": None}}, "it is not a discovery document"),
    ]:
        provider.inject(**faults)
        wait_for(lambda reason=reason: reason in start().text, SECONDS, start)
        assert_fails(start(), 'id="password"', 503)
    provider.inject(discovery={"token_endpoint_auth_methods_supported": ["client_secret_post"]}, no_basic=True)
    wait_for(lambda: start().status == 303, SECONDS, start)
    login, late = Login(provider, console), Login(provider, console)
    assert login.finish().status == 200
    provider.inject(down=True)
    assert_fails(late.finish(), "the identity provider is unavailable", 503)
    assert login.page().status == 200
    clock.shift(3700)
    assert login.page().status == 401


def test_an_opaque_access_token_is_explained(provider, node):
    console = started(node, {f"{KEY}parameters": ""})
    assert_fails(Login(provider, console).finish(), f"set {KEY}principal.token=id")


def test_a_public_client_takes_the_principal_from_the_id_token(provider, node, tmp_path):
    clock = Clock(tmp_path)
    node.variables = clock.variables
    own = {"client.id": "public", "client.secret": "", "parameters": "", "scopes": "email"}
    own |= {"principal.token": "id", "session.ms": "5400000"}
    console = started(node, {KEY + key: value for key, value in own.items()} | {"sasl.oauthbearer.sub.claim.name": "email"})
    login = Login(provider, console)
    assert login.finish().status == 200
    provider.inject(id_token={"email_verified": False})
    assert_fails(Login(provider, console).finish(), "has not verified the email address")
    clock.shift(3700)
    assert "User:dana@example.com" in login.page().text
    clock.shift(5500)
    assert login.page().status == 401


@pytest.mark.parametrize(
    ("key", "value", "problem"),
    [
        (f"{KEY}client.id", "", "has no effect without it"),
        (f"{KEY}redirect.url", "", "give https://HOST/login/callback"),
        (f"{KEY}redirect.url", "https://localhost/kafka/login/callback", "give https://HOST/login/callback"),
        (f"{KEY}redirect.url", "http://console.invalid/login/callback", "it must use https"),
        ("hanzo.console.path.prefix", "/ops", "give https://HOST/ops/login/callback"),
        (f"{KEY}issuer", "localhost", "it is not a URL"),
        ("sasl.oauthbearer.expected.issuer", "tests", "needs the provider's https URL"),
        (f"{KEY}parameters", "audience", "NAME=VALUE"),
        (f"{KEY}parameters", "state=1", "chooses state itself"),
        ("listener.name.clients.sasl.enabled.mechanisms", "SCRAM-SHA-512", "needs a SASL listener with OAUTHBEARER"),
    ],
)
def test_invalid_settings_are_refused(node, key, value, problem):
    node.settings[key] = value
    done = subprocess.run([*node.command(), "--check"], check=False, capture_output=True, text=True, timeout=SECONDS)
    assert done.returncode == 2 and KEY in done.stderr and problem in done.stderr and CLIENT_SECRET not in done.stderr, done.stderr


def test_the_acls_of_a_group_apply_on_every_broker(cluster, provider):
    for topic in ("sre-logs", "sre-secrets"):
        place(cluster, topic, [[1]])
        append(cluster, topic, 0, [b"on broker one"])
    for acl in ({"preset": "consumer", "name": "sre-", "group": "sre-", "pattern": "prefixed"}, DENIED):
        assert api(cluster, 1).ask("POST", "/access/acls/add", {"principal": "Group:sre", "execute": True} | acl)[0] == 200
    cluster.sync()
    assert Login(provider, cluster.http_url(3), cluster.tls).finish().status == 200
    note = "no token since startup had the claim"
    wait_for(lambda: note in cluster.command("cluster", "status"), SECONDS, "the note in the status")
    wait_for(lambda: note in str(api(cluster, 4).get("/overview")["notes"]), SECONDS, "the note in the overview")
    provider.inject(access_token={"groups": ["dev", "sre"]})
    member = Login(provider, cluster.http_url(2), cluster.tls)
    assert member.finish().status == 200
    await_audit(cluster, "LogIn", "User:dana", "dev,sre")
    # Broker 3 has still seen no token with the claim.
    assert note not in str(api(cluster, 3).get("/overview")["notes"])
    provider.inject(access_token={"groups": ["dev"]})
    other = Login(provider, cluster.http_url(2), cluster.tls)
    assert other.finish().status == 200
    topics = f"{cluster.http_url(4)}/api/v1/topics"
    assert "on broker one" in member.visitor.request(f"{topics}/sre-logs/messages").text
    assert member.visitor.request(f"{topics}/sre-secrets/messages").status == 403
    assert other.visitor.request(f"{topics}/sre-logs/messages").status == 403
    assert "There are no topics that you may see" in other.visitor.request(f"{cluster.http_url(4)}/topics").text
    provider.inject(access_token={"_claim_names": {"groups": "elsewhere"}})
    overage = Login(provider, cluster.http_url(2), cluster.tls).finish()
    assert_fails(overage, "(group overage)")
    assert "audience" not in overage.text and "principal.token" not in overage.text


def test_two_logins_at_once_and_a_form_that_outlives_its_session(cluster, provider, browser):
    cluster.allow("erin", "--operation", "Create", "--topic", "*")
    first, second = (browser.location(f"{browser.origin}/login/start?to=/create-topic") for _ in range(2))
    browser.goto(first)
    log_in_at_provider(browser, "erin")
    browser.fill("#name", "half-typed")
    # As another tab would, this replaces the session.
    browser.location(provider.authorize(second, "erin"))
    browser.click("main .buttons button")
    assert "earlier session" in browser.text() and browser.inputValue("#name") == "half-typed"
    browser.clearCookies()
    browser.click("main .buttons button")
    browser.click("#sign-on")
    log_in_at_provider(browser, "erin")
    assert browser.inputValue("#name") == "half-typed"
    browser.click("main .buttons button")
    assert "New topic: half-typed" in browser.text()
