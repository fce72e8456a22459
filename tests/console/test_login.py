"""The console where clients log in: people log in as the same users, and see and do what these may."""

import base64
import json
import urllib.error
import urllib.request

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

from lib.browser import Browser

PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule"
ALICE, BOB = ("alice", "alice-secret-2041"), ("bob", "bob-secret-2041")


def settings_of(user) -> dict[str, str]:
    return {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": user[0], "sasl.password": user[1]}


@pytest.fixture(scope="module")
def secured(request, tmp_path_factory):
    """alice may do everything, bob may read one of two topics with one of two groups."""
    from conftest import broker_class

    users = " ".join(f'user_{name}="{password}"' for name, password in (ALICE, BOB))
    settings = {
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.clients.plain.sasl.jaas.config": f"{PLAIN} required {users};",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS;User:alice",
        "hanzo.http.metrics.auth": "required",
    }
    broker = broker_class(request.config)(tmp_path_factory.mktemp("secured"), settings, None, {"CLIENTS": "SASL_PLAINTEXT"})
    broker.start()
    own = {"bootstrap.servers": broker.address("CLIENTS"), **settings_of(ALICE)}
    admin = AdminClient(own)
    for created in admin.create_topics([NewTopic("orders", 1), NewTopic("salaries", 1)]).values():
        created.result(30)
    allowed = [
        AclBinding(kind, name, ResourcePatternType.LITERAL, "User:bob", "*", AclOperation.READ, AclPermissionType.ALLOW)
        for kind, name in [(ResourceType.TOPIC, "orders"), (ResourceType.GROUP, "shipping")]
    ]
    for created in admin.create_acls(allowed).values():
        created.result(30)
    producer = Producer(own)
    for topic in ["orders", "salaries"]:
        producer.produce(topic, f"of {topic}")
    assert producer.flush(30) == 0
    for group in ["shipping", "payroll"]:
        consumer = Consumer({**own, "group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False})
        consumer.subscribe(["orders", "salaries"])
        consumer.commit(message=consumer.poll(30), asynchronous=False)
        consumer.close()
    yield broker
    broker.stop()


@pytest.fixture
def browser(secured):
    browser = Browser(f"http://127.0.0.1:{secured.http_port}")
    yield browser
    assert browser.troubles() == []
    browser.close()


def log_in(browser, user, page: str = "/") -> None:
    browser.open(page, 401)
    browser.fill("#user", user[0])
    browser.fill("#password", user[1])
    browser.click("main button")


def ask(broker, path: str, user=None):
    headers = {"Authorization": "Basic " + base64.b64encode(":".join(user).encode()).decode()} if user else {}
    request = urllib.request.Request(f"http://127.0.0.1:{broker.http_port}/api/v1{path}", headers=headers)
    try:
        with urllib.request.urlopen(request, timeout=20) as response:
            return response.status, json.loads(response.read())
    except urllib.error.HTTPError as error:
        with error:
            return error.code, json.loads(error.read())


def test_a_login_leads_to_the_page_that_was_asked_for(browser):
    log_in(browser, (ALICE[0], "wrong-secret-2041"), "/topics/orders")
    assert "Wrong user name or password." in browser.text()
    browser.fill("#user", ALICE[0])
    browser.fill("#password", ALICE[1])
    browser.click("main button")
    assert browser.url().endswith("/topics/orders") and "User:alice" in browser.text("header")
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
    log_in(browser, ALICE)
    browser.open("/create-topic")
    browser.fill("#name", "typed")
    browser.clearCookies()
    browser.click("main button")
    assert "What you typed is kept." in browser.text()
    browser.fill("#user", ALICE[0])
    browser.fill("#password", ALICE[1])
    browser.click("main button")
    assert browser.inputValue("#name") == "typed", browser.text()


def test_who_is_refused_is_told_with_the_right_that_is_missing(browser, secured):
    # A page that bob has open would be refused again and again.
    log_in(browser, ALICE)
    errors = []
    producer = Producer({"bootstrap.servers": secured.address("CLIENTS"), **settings_of(BOB), "client.id": "writer"})
    producer.produce("orders", "x", on_delivery=lambda error, _: errors.append(error.name()))
    assert producer.flush(30) == 0 and errors == ["TOPIC_AUTHORIZATION_FAILED"]
    (writer,) = [client for client in ask(secured, "/clients", ALICE)[1]["rows"] if client["client_id"] == "writer"]
    assert writer["user"] == "User:bob" and writer["refused"] == 1, writer
    assert [use["errors"] for use in writer["apis"] if use["name"] == "Produce"] == [1], writer
    text = browser.open("/")
    assert "Authorization denied for a client at 127.0.0.1 on broker 1: User:bob may not write the topic orders" in text, text
    assert "acls add --dry-run --principal=User:bob --operation=write --topic=orders" in text, text
    assert "User:bob may not write" in browser.open("/clients")


def test_json_takes_names_and_passwords(secured):
    assert ask(secured, "/topics")[0] == 401
    assert ask(secured, "/topics", (BOB[0], "wrong-secret-2041"))[0] == 401
    assert [row["name"] for row in ask(secured, "/topics", BOB)[1]["rows"]] == ["orders"]
    assert ask(secured, "/topics/salaries", BOB)[0] == 403
    assert len(ask(secured, "/topics", ALICE)[1]["rows"]) == 2


def test_a_new_password_ends_sessions(browser, secured):
    """Of a SCRAM user."""
    from confluent_kafka.admin import (
        ScramCredentialInfo,
        ScramMechanism,
        UserScramCredentialUpsertion,
    )

    admin = AdminClient({"bootstrap.servers": secured.address("CLIENTS"), **settings_of(ALICE)})
    info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096)

    def set_password(password: str) -> None:
        changed = admin.alter_user_scram_credentials([UserScramCredentialUpsertion("sam", info, password.encode())])
        changed["sam"].result(30)

    set_password("sam-secret-2041")
    log_in(browser, ("sam", "sam-secret-2041"))
    browser.open("/topics")
    set_password("new-secret-2041")
    browser.open("/topics", 401)
