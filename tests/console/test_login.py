"""The console where clients log in: people log in as the same users, and see and do what these may."""

import base64

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)

from lib.broker import WithVariables, wait_for
from lib.browser import Browser
from lib.console import console_of
from lib.console_cluster import SECONDS
from lib.production import ADMIN, Deployment, ProductionCluster, deployed, password
from lib.rest import Rest

PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule"
ROOT, BOB = (ADMIN, password(ADMIN)), ("bob", password("bob"))


class OneNodeWithLogins(Deployment):
    """Without TLS. Its listener CLIENTS needs a login."""

    def __init__(self, directory):
        users = " ".join(f'user_{name}="{secret}"' for name, secret in (ROOT, BOB))
        settings = {
            "sasl.enabled.mechanisms": "PLAIN",
            "listener.name.clients.plain.sasl.jaas.config": f"{PLAIN} required {users};",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": f"User:ANONYMOUS;User:{ADMIN}",
            "hanzo.http.metrics.auth": "required",
        }
        super().__init__(directory, 1, settings, WithVariables, {"CLIENTS": "SASL_PLAINTEXT"})

    def client(self, user: str = ADMIN, broker: int | None = None) -> dict:
        login = {"sasl.mechanism": "PLAIN", "sasl.username": user, "sasl.password": password(user)}
        return {"bootstrap.servers": self.brokers[1].address("CLIENTS"), "security.protocol": "SASL_PLAINTEXT", **login}


@pytest.fixture(scope="module", params=[OneNodeWithLogins, ProductionCluster], ids=["one_node", "one_down"])
def console(request, tmp_path_factory):
    with deployed(request.param(tmp_path_factory.mktemp("secured"))) as deployment:
        deployment.start()
        yield console_of(deployment)


@pytest.fixture(scope="module")
def secured(console):
    """admin may do everything, bob may read one of two topics with one of two groups."""
    own = console.client()
    admin = AdminClient(own)
    for created in admin.create_topics([NewTopic("orders", 1), NewTopic("salaries", 1)]).values():
        created.result(SECONDS)
    allowed = [
        AclBinding(kind, name, ResourcePatternType.LITERAL, "User:bob", "*", AclOperation.READ, AclPermissionType.ALLOW)
        for kind, name in [(ResourceType.TOPIC, "orders"), (ResourceType.GROUP, "shipping")]
    ]
    for created in admin.create_acls(allowed).values():
        created.result(SECONDS)
    console.deployment.sync()
    producer = Producer(own)
    for topic in ["orders", "salaries"]:
        producer.produce(topic, f"of {topic}")
    assert producer.flush(SECONDS) == 0
    for group in ["shipping", "payroll"]:
        consumer = Consumer({**own, "group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False})
        consumer.subscribe(["orders", "salaries"])
        consumer.commit(message=consumer.poll(SECONDS), asynchronous=False)
        consumer.close()
    console.degrade()
    return console


@pytest.fixture(scope="module")
def chromium(secured):
    browser = Browser(secured.url)
    yield browser
    browser.close()


@pytest.fixture
def browser(chromium):
    yield chromium
    chromium.goto("about:blank")
    chromium.clearCookies()
    assert chromium.troubles() == []


def log_in(browser, user, page: str = "/") -> None:
    browser.open(page, 401)
    browser.fill("#user", user[0])
    browser.fill("#password", user[1])
    browser.click("main button")


def ask(console, path: str, user=None):
    headers = {"Authorization": "Basic " + base64.b64encode(":".join(user).encode()).decode()} if user else {}
    return Rest(f"{console.url}/api/v1", headers, console.deployment.tls).ask("GET", path)


def test_a_login_leads_to_the_page_that_was_asked_for(browser):
    log_in(browser, (ROOT[0], "wrong-secret-2041"), "/topics/orders")
    assert "Wrong user name or password." in browser.text()
    browser.fill("#user", ROOT[0])
    browser.fill("#password", ROOT[1])
    browser.click("main button")
    assert browser.url().endswith("/topics/orders") and "User:admin" in browser.text("header")
    browser.click("text=Log out")
    browser.open("/topics/orders", 401)


def test_somebody_with_few_rights_sees_and_does_little(browser, secured):
    log_in(browser, BOB)
    text = browser.open("/topics")
    assert "orders" in text and "salaries" not in text, text
    assert "salaries" not in browser.open("/")
    text = browser.open("/groups")
    assert "shipping" in text and "payroll" not in text, text
    text = browser.open("/groups/shipping")
    assert "salaries" not in text and "Reset offsets" in text and "Delete" not in browser.text(".actions"), text
    assert "of orders" in browser.open("/topics/orders/messages")
    assert "payroll" not in browser.open("/topics/orders")
    for page in [
        "/topics/salaries",
        "/topics/salaries/messages",
        "/topics/salaries/messages?text=a&file=csv",
        "/topics/nowhere",
        "/groups/payroll",
        "/cluster",
        "/clients",
        "/history",
        "/history?topic=salaries",
    ]:
        assert "User:bob may not" in browser.open(page, 403), page
    assert "salaries" not in browser.open("/find?q=s")
    for form in ["/create-topic", "/topics/orders/delete"]:
        assert "Authorization denied" in browser.open(form, 403), form


def test_what_was_typed_outlives_a_login(browser):
    log_in(browser, ROOT)
    browser.open("/create-topic")
    browser.fill("#name", "typed")
    browser.clearCookies()
    browser.click("main button")
    assert "What you typed is kept." in browser.text()
    browser.fill("#user", ROOT[0])
    browser.fill("#password", ROOT[1])
    browser.click("main button")
    assert browser.inputValue("#name") == "typed", browser.text()


def test_who_is_refused_is_told_with_the_right_that_is_missing(browser, secured):
    # A page that bob has open would be refused again and again.
    log_in(browser, ROOT)
    errors = []
    producer = Producer({**secured.client("bob"), "client.id": "writer"})
    producer.produce("orders", "x", on_delivery=lambda error, _: errors.append(error.name()))
    assert producer.flush(SECONDS) == 0 and errors == ["TOPIC_AUTHORIZATION_FAILED"]
    (writer,) = [client for client in ask(secured, "/clients", ROOT)[1]["rows"] if client["client_id"] == "writer"]
    assert writer["user"] == "User:bob" and writer["refused"] == 1, writer
    assert [use["errors"] for use in writer["apis"] if use["name"] == "Produce"] == [1], writer

    def overview() -> str | None:
        if "may not write the topic orders" in (shown := browser.open("/")):
            return shown
        # Only the newest denial is shown, and repeats of earlier ones are noted up to ten seconds late.
        again = Producer(secured.client("bob"))
        again.produce("orders", "x")
        assert again.flush(SECONDS) == 0
        return None

    text = wait_for(overview, SECONDS, browser.text, every=1)
    leader = secured.deployment.leader_of("orders")
    assert f"Authorization denied for a client at 127.0.0.1 on broker {leader}: User:bob may not write the topic orders" in text, text
    assert "acls add --dry-run --principal=User:bob --operation=write --topic=orders" in text, text
    assert "User:bob may not write" in browser.open("/clients")


def test_json_takes_names_and_passwords(secured):
    assert ask(secured, "/topics")[0] == 401
    assert ask(secured, "/topics", (BOB[0], "wrong-secret-2041"))[0] == 401
    assert [row["name"] for row in ask(secured, "/topics", BOB)[1]["rows"]] == ["orders"]
    assert ask(secured, "/topics/salaries", BOB)[0] == 403
    assert len(ask(secured, "/topics", ROOT)[1]["rows"]) == 2


def test_a_new_password_ends_sessions(browser, secured):
    """Of a SCRAM user."""
    from confluent_kafka.admin import (
        ScramCredentialInfo,
        ScramMechanism,
        UserScramCredentialUpsertion,
    )

    admin = AdminClient(secured.client())
    info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096)

    def set_password(password: str) -> None:
        changed = admin.alter_user_scram_credentials([UserScramCredentialUpsertion("sam", info, password.encode())])
        changed["sam"].result(SECONDS)
        secured.deployment.sync()

    set_password("sam-secret-2041")
    log_in(browser, ("sam", "sam-secret-2041"))
    browser.open("/topics")
    set_password("new-secret-2041")
    browser.open("/topics", 401)
