"""The console behind a TLS proxy that balances requests over the brokers, under a path prefix."""

import json
import re
import ssl
import subprocess

import pytest

from lib.broker import wait_for
from lib.browser import Browser
from lib.certificates import SERVER, Authority
from lib.cluster import Cluster
from lib.console_cluster import SECONDS, append, commit
from lib.production import ADMIN, password
from lib.proxy import PROXY_ADDRESS, Proxy, Visitor

PREFIX = "/ops/kafka"
BROKER_SETTINGS = {"hanzo.console.path.prefix": f"{PREFIX}/", "hanzo.console.trusted.proxies": f"{PROXY_ADDRESS}/31"}
OFFICE, ELSEWHERE = "127.0.0.5", "127.0.0.6"
PLAIN_USERS = {
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.jaas.config": 'org.apache.kafka.common.security.plain.PlainLoginModule required user_ada="of-ada-2041";',
}


@pytest.fixture(scope="module")
def authority(tmp_path_factory) -> Authority:
    return Authority(tmp_path_factory.mktemp("proxy"))


@pytest.fixture(scope="module")
def identity(authority):
    return authority.issue("proxy", usages=(SERVER,), hosts=("127.0.0.1",)).pem_file


@pytest.fixture(scope="module")
def trust(authority) -> ssl.SSLContext:
    return ssl.create_default_context(cafile=authority.pem_file)


def balancer(cluster, identity, strips: bool = False) -> Proxy:
    return Proxy([cluster.http_url(broker) for broker in cluster.brokers], identity, cluster.tls, PREFIX, strips)


def test_a_browser_works_through_the_proxy(production, identity):
    production.create_topic("orders")
    append(production, "orders", 0, [b"first-record"])
    with balancer(production, identity) as proxy:
        browser = Browser(proxy.url)
        try:
            browser.open("/create-topic", 401)
            browser.fill("#user", ADMIN)
            browser.fill("#password", password(ADMIN))
            browser.click("main button")
            browser.fill("#name", "through-the-proxy")
            browser.click("main button")
            browser.click("main button:has-text('Create')")
            browser.waitForURL(f"{proxy.url}/topics/through-the-proxy")

            # The script's own requests: the live part of a page, and new records.
            browser.open("/topics?q=appears")
            production.create_topic("appears-later")
            wait_for(lambda: "appears-later" in browser.text(), SECONDS, browser.text)
            wait_for(lambda: "first-record" in browser.open("/topics/orders/messages"), SECONDS, browser.text)
            browser.click("#follow")
            append(production, "orders", 0, [b"second-record"])
            wait_for(lambda: "second-record" in browser.text(), SECONDS, browser.text)

            browser.click("text=Log out")
            browser.waitForSelector("#password")
            assert browser.url() == f"{proxy.url}/"
            assert browser.troubles() == []
        finally:
            browser.close()
    assert proxy.strays == []


@pytest.mark.parametrize("strips", [False, True], ids=["passed-on", "stripped"])
def test_every_link_and_the_cookie_have_the_prefix(production, identity, trust, topic_name, strips):
    topic, visitor = production.create_topic(topic_name()), Visitor(trust)
    append(production, topic, 0, [b'see href="/elsewhere"'])
    commit(production, topic, topic, {0: 0})
    with balancer(production, identity, strips) as proxy:
        login = visitor.log_in(proxy.url, ADMIN, password(ADMIN))
        assert login.headers["Location"] == f"{PREFIX}/"
        assert login.headers["Set-Cookie"].split("; ")[1:] == [f"Path={PREFIX}", "HttpOnly", "SameSite=Strict", "Secure"]
        menu = re.findall(rf'href="{PREFIX}(/[\w-]*)" data-key', visitor.request(f"{proxy.url}/").text)
        assert "/dead-letters" in menu, menu
        pages = [f"/topics/{topic}{rest}" for rest in ("", "/messages", "/send")]
        for page in [*menu, *pages, f"/groups/{topic}", "/topics?part=live"]:
            reply = visitor.request(proxy.url + page)
            links = re.findall(r'(?<!value)(?<!keyshortcuts)="(/[^"]*)"', reply.text)
            assert reply.status == 200 and links, (page, reply)
            assert [link for link in links if not link.startswith(f"{PREFIX}/") or link.startswith(PREFIX * 2)] == [], page
        assert f"{PREFIX}/elsewhere" not in visitor.request(f"{proxy.url}/topics/{topic}/messages").text
        assert json.loads(visitor.request(f"{proxy.url}/api/v1").text)["servers"] == [{"url": f"{PREFIX}/api/v1"}]


def test_acls_and_the_audit_log_see_the_client_of_a_trusted_proxy_only(production, identity, trust, topic_name):
    topic, user = production.create_topic(topic_name()), production.new_user()
    production.allow(user, "--operation", "describe", "--topic", topic, "--host", OFFICE)
    claim = {"X-Forwarded-For": OFFICE, "Forwarded": f"for={OFFICE}", "X-Real-IP": OFFICE}

    def status(console: str, tls: ssl.SSLContext, source: str, headers: dict[str, str]) -> int:
        return Visitor(tls, source).request(f"{console}/api/v1/topics/{topic}", None, production.http_headers(user) | headers).status

    with balancer(production, identity) as proxy:
        assert [status(proxy.url, trust, OFFICE, {}) for _ in production.brokers] == [200] * 4
        assert status(proxy.url, trust, ELSEWHERE, claim) == 403
        Visitor(trust, OFFICE).log_in(proxy.url, user, password(user))
    direct = production.http_url(1)
    assert status(direct, production.tls, ELSEWHERE, claim) == 403
    assert status(direct, production.tls, PROXY_ADDRESS, {"Forwarded": f"for={OFFICE}"}) == 403
    assert status(direct, production.tls, PROXY_ADDRESS, {"X-Forwarded-For": "unknown"}) == 400

    def logins() -> list[str]:
        return [line for broker in production.brokers.values() for line in broker.log_lines() if "LogIn" in line and f"User:{user}" in line]

    [line] = wait_for(logins, SECONDS, "the login is audited")
    assert OFFICE in line and PROXY_ADDRESS not in line


def test_a_proxy_may_terminate_tls_for_a_plain_listener(own_broker):
    broker = own_broker(BROKER_SETTINGS | PLAIN_USERS | {"hanzo.http.metrics.auth": "open"}, listeners={"CLIENTS": "SASL_PLAINTEXT"})
    broker.start()
    console, form = f"http://127.0.0.1:{broker.http_port}", {"user": "ada", "password": "of-ada-2041"}
    proxied = {"X-Forwarded-For": "192.0.2.7", "X-Forwarded-Proto": "https", "X-Forwarded-Host": "ops.example"}
    proxy, stranger = Visitor(source=PROXY_ADDRESS), Visitor(source=ELSEWHERE)

    accepted = proxy.request(f"{console}/login", form, proxied | {"Origin": "https://ops.example"})
    assert accepted.status == 303 and accepted.headers["Set-Cookie"].endswith("; Secure")
    unencrypted = proxy.request(f"{console}/login", form, proxied | {"X-Forwarded-Proto": "http"})
    assert unencrypted.status == 403 and "need TLS" in unencrypted.text
    for visitor, origin in [(proxy, "https://other.example"), (proxy, "http://ops.example"), (stranger, "https://ops.example")]:
        refused = visitor.request(f"{console}/login", form, proxied | {"Origin": origin})
        assert refused.status == 403 and "cross-origin" in refused.text, origin
    assert "Secure" not in stranger.request(f"{console}/login", form, proxied).headers["Set-Cookie"]
    # A proxy on this machine does not make its clients local, and so anonymous.
    assert proxy.request(f"{console}/api/v1/cluster", None, proxied).status == 401
    assert stranger.request(f"{console}/readyz").status == 200


def test_an_anonymous_form_is_accepted_by_another_broker(tmp_path, identity, trust):
    cluster, visitor = Cluster(tmp_path, 2, BROKER_SETTINGS | {"hanzo.console.hosts": "127.0.0.1"}), Visitor(trust)
    try:
        cluster.start()
        with Proxy([f"http://127.0.0.1:{broker.http_port}" for broker in cluster.brokers.values()], identity, None, PREFIX) as proxy:
            form_key = visitor.request(f"{proxy.url}/create-topic").form_key
            assert visitor.request(f"{proxy.url}/topics", {"name": "orders", "form_key": form_key}).status == 200
            assert visitor.request(f"{proxy.url}/topics", {"name": "orders", "form_key": "other"}).status == 403
            assert visitor.request(f"{proxy.url}/topics", None, {"Host": "unlisted.example"}).status == 403
    finally:
        cluster.kill()


@pytest.mark.parametrize(
    ("key", "value", "problem"),
    [
        ("hanzo.console.path.prefix", "kafka", "give a path such as /kafka"),
        ("hanzo.console.path.prefix", "/topics", "one of the console's own paths"),
        ("hanzo.console.trusted.proxies", "proxy.example", "is not an IP address or a CIDR block"),
        ("hanzo.console.trusted.proxies", "10.0.0.1,0.0.0.0/0", "list only your proxies"),
    ],
)
def test_invalid_settings_are_refused(own_broker, key, value, problem):
    done = subprocess.run([*own_broker({key: value}).command(), "--check"], check=False, capture_output=True, text=True, timeout=SECONDS)
    assert done.returncode == 2 and key in done.stderr and problem in done.stderr, done.stderr
