"""What scripts see: statuses, error codes, and what survives a restart, compaction and the death of a broker."""

import base64
import json

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from lib.broker import wait_for
from lib.capture import request
from lib.rest import Rest

CLOSED = {"type": "object", "properties": {"a": {"type": "string"}}, "additionalProperties": False}


@pytest.fixture
def rest(deployment) -> Rest:
    return deployment.rest()


def test_errors_have_the_numbers_that_clients_know(rest):
    rest.register("known", CLOSED)
    schema = {"schema": json.dumps(CLOSED), "schemaType": "JSON"}
    for method, path, body, status, code, part in [
        ("GET", "/subjects/unknown/versions", None, 404, 40401, "unknown"),
        ("GET", "/subjects/known/versions/9", None, 404, 40402, "9"),
        ("GET", "/schemas/ids/999999", None, 404, 40403, "999999"),
        ("GET", "/subjects/known/versions/zero", None, 422, 42202, "latest"),
        ("GET", "/config/known", None, 404, 40408, "known"),
        ("GET", "/mode/known", None, 404, 40409, "known"),
        ("PUT", "/config", {"compatibility": "SOME"}, 422, 42203, "BACKWARD"),
        ("PUT", "/mode", {"mode": "SOME"}, 422, 42204, "READONLY"),
        ("POST", "/subjects/known/versions", {"schema": "{", "schemaType": "JSON"}, 422, 42201, "line 1 column"),
        ("POST", "/subjects/known/versions", {"schema": "{}", "schemaType": "XML"}, 422, 42201, "PROTOBUF"),
        ("POST", "/subjects/known/versions", {**schema, "references": [{"name": "x", "subject": "y", "version": 1}]}, 422, 42201, "y"),
        ("POST", "/subjects/known/versions", b"{", 400, 400, "body"),
        ("DELETE", "/subjects/known?permanent=true", None, 404, 40405, "known"),
        ("GET", "/nowhere", None, 404, 404, "path"),
        ("PATCH", "/subjects/known", None, 405, 405, "Method"),
    ]:
        found = rest.refused(method, path, body)
        assert found[:2] == (status, code) and part in found[2], (method, path, found)


def test_accept_selects_the_media_type(rest):
    v1, unversioned, generic = "application/vnd.schemaregistry.v1+json", "application/vnd.schemaregistry+json", "application/json"
    cases = {
        generic: generic, unversioned: unversioned, "*/*": v1, "text/html": v1, f"{generic}, {v1}": v1, f"{generic}, */*": generic,
        f"{v1}; q=0.5, Application/JSON; charset=utf-8": generic, f"{v1};q=0, application/*": unversioned,
    }  # fmt: skip
    for accept, expected in cases.items():
        for path in ("/subjects", "/subjects/missing/versions"):
            response = request(rest.url, path, None, rest.headers | {"Accept": accept}, "GET", rest.tls)
            assert response.headers.get_all("Content-Type") == [expected], (accept, path)


def test_java_and_its_habits(rest, deployment):
    """Java asks for pages first, and its serializers ask which subject a topic has before anything else."""
    java = {"Accept": "text/html, image/gif, image/jpeg, */*; q=0.2", "Content-Type": "application/octet-stream"}
    schema = {"schema": '{"type": "record", "name": "J", "fields": []}'}
    status, answer = rest.ask("POST", "/subjects/java-value/versions?normalize=false", schema, headers=java)
    assert (status, answer["version"]) == (200, 1)
    ask = "/associations/resources/-/java?resourceType=topic&associationType=value"
    assert rest.ask("GET", ask, headers=java) == (200, [])
    deployment.create_topic("java", config={"hanzo.validation.subject": "shared-events"})
    assert [entry["subject"] for entry in rest.get(ask)] == ["shared-events"]
    assert rest.get(ask.replace("value", "key")) == []


def test_a_page_of_somebody_else_changes_nothing(rest):
    schema = {"schema": json.dumps(CLOSED), "schemaType": "JSON"}
    assert rest.refused("POST", "/subjects/page/versions", schema, headers={"Origin": "http://elsewhere.example"})[0] == 403
    assert rest.refused("POST", "/subjects/page/versions", schema, headers={"Content-Type": "text/plain"})[0] == 415
    assert rest.refused("GET", "/subjects/page/versions")[1] == 40401


def test_everything_is_there_after_kill_9_and_ids_go_on(own_deployment):
    deployment = own_deployment()
    deployment.start()
    rest = deployment.rest()
    kept = rest.register("kept", CLOSED)
    gone = rest.register("gone", {"type": "null"})
    for permanent in ("false", "true"):
        assert rest.ask("DELETE", f"/subjects/gone?permanent={permanent}")[0] == 200
    rest.ask("PUT", "/config/kept", {"compatibility": "FULL"})
    deployment.kill()
    deployment.start()
    # Until `_schemas` has a leader again, a broker has only the part that it knows to be committed.
    wait_for(lambda: rest.ask("GET", "/config/kept")[0] == 200, 60, "the last change is replayed")
    assert rest.get("/subjects") == ["kept"]
    assert rest.get(f"/schemas/ids/{kept}")["schema"] == json.dumps(CLOSED, separators=(",", ":"))
    assert rest.get("/config/kept") == {"compatibilityLevel": "FULL"}
    assert rest.register("new", {"type": "boolean"}) == gone + 1
    assert len(deployment.brokers) > 1 or not deployment.unexpected_complaints()


def test_a_registry_moves_in_by_copying_its_topic(own_deployment):
    """Ids stay, whatever the order in which its keys were written."""
    deployment = own_deployment({"auto.create.topics.enable": "true"})
    deployment.start()
    producer = Producer(deployment.client())
    avro = json.dumps({"type": "record", "name": "Old", "fields": []}, separators=(",", ":"))
    records = [
        ({"subject": "old", "version": 1, "magic": 1, "keytype": "SCHEMA"}, {"subject": "old", "version": 1, "id": 41, "schema": avro, "deleted": False}),
        ({"keytype": "CONFIG", "subject": None, "magic": 0}, {"compatibilityLevel": "FULL"}),
        ({"keytype": "NOOP", "magic": 0}, None),
    ]
    for key, value in records:
        text = None if value is None else json.dumps(value)
        producer.produce("_schemas", text, json.dumps(key, separators=(",", ":")), partition=0)
    assert producer.flush(60) == 0
    deployment.sync()
    rest = deployment.rest()
    wait_for(lambda: rest.get("/subjects") == ["old"], 60, "the copied subject is known")
    assert rest.get("/schemas/ids/41")["schema"] == avro
    wait_for(lambda: rest.get("/config") == {"compatibilityLevel": "FULL"}, 60, "the copied level is known")
    assert rest.register("new", {"type": "null"}) == 42
    assert not deployment.complaints_since_start()


def test_rights_follow_topics(own_broker):
    settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS;User:admin",
        "listener.name.clients.plain.sasl.jaas.config": "org.apache.kafka.common.security.plain.PlainLoginModule required "
        'user_admin="admin-password" user_gateway="gateway-password" user_reader="reader-password";',
        "sasl.enabled.mechanisms": "PLAIN",
    }
    broker = own_broker(settings, listeners={"CLIENTS": "SASL_PLAINTEXT"})
    broker.expect_complaint("passwords and tokens are sent unencrypted|authentication failed|denied")
    broker.start()

    def login(user: str, password: str | None = None) -> Rest:
        basic = base64.b64encode(f"{user}:{password or user + '-password'}".encode()).decode()
        return Rest(broker.registry, {"Authorization": f"Basic {basic}"})

    assert Rest(broker.registry).get("/subjects") == [], "there is a listener that takes everybody"
    assert login("admin", "wrong").refused("GET", "/subjects")[0] == 401
    check_rights(login("admin"), login("gateway"), "gateway")


def test_rights_follow_topics_on_a_broker_that_forwards(own_production):
    cluster = own_production()
    cluster.start()
    check_rights(cluster.rest(), cluster.rest("alice"), "alice")
    cluster.allow("alice", "--producer", "--topic", "orders")
    cluster.rest("alice").register("orders-value", CLOSED)
    assert cluster.rest("alice").get("/subjects") == ["orders-value"]


def check_rights(admin: Rest, gateway: Rest, user: str) -> None:
    schema = admin.register("usage-value", CLOSED)
    status, _, message = gateway.refused("POST", "/subjects/usage-value/versions", {"schema": "{}", "schemaType": "JSON"})
    assert status == 403 and f"User:{user} may not WRITE the topic usage" in message
    assert gateway.get("/subjects") == [] and admin.get("/subjects") == ["usage-value"]
    assert gateway.get(f"/schemas/ids/{schema}")["schema"], "whoever has a record may read its schema"


def test_consumers_of_the_topic_see_what_another_registry_reads(deployment, rest):
    subject = "seen-from-outside"
    schema = rest.register(subject, CLOSED)
    consumer = Consumer({**deployment.client(), "group.id": "outside", "auto.offset.reset": "earliest"})
    consumer.assign([TopicPartition("_schemas", 0, 0)])
    found = None
    try:
        while found is None:
            message = consumer.poll(60)
            assert message is not None and message.error() is None
            if json.loads(message.key()).get("subject") == subject:
                found = json.loads(message.key()), json.loads(message.value())
    finally:
        consumer.close()
    key, value = found
    assert key == {"keytype": "SCHEMA", "subject": subject, "version": 1, "magic": 1}
    assert (value["id"], value["schemaType"], value["deleted"]) == (schema, "JSON", False)
