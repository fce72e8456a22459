"""Catalogs, record formats and dead letters on the production cluster."""

import json
import random
import time
import uuid
from pathlib import Path

import pytest
from confluent_kafka import Producer

from lib.batch import Batch
from lib.broker import REPOSITORY, wait_for
from lib.produce import fetch, produce
from lib.workload import NO_REBOOTSTRAP

CATALOGS = Path(__file__).parent / "catalogs"
USAGE = json.loads((CATALOGS / "schemas/usage.json").read_text())
MESSAGE_TOO_LARGE, INVALID_RECORD = 10, 87
# As by default, so that a dead-letter topic cannot get its replicas from here.
BROKER_SETTINGS = {"default.replication.factor": "1", "min.insync.replicas": "1"}


def send(cluster, topic: str, value: bytes, key: bytes | None = None, header: bytes | None = None) -> int:
    """The first error code that a producer does not retry."""
    batch = Batch([value], [key], headers=[(b"__value_schema_id", header)] if header else []).encode()
    with cluster.connect(cluster.leader_of(topic)) as connection:
        final = {0, MESSAGE_TOO_LARGE, INVALID_RECORD}
        return wait_for(lambda: {produce(connection, topic, batch).error_code} & final, 30, "a final response", every=0.2).pop()


def stored(cluster, topic: str) -> bytes:
    with cluster.connect(cluster.leader_of(topic)) as connection:
        return bytes(fetch(connection, topic, 0).records)


def source_topic(cluster, name: str, dead_letters: str, avoid: int | None = None) -> str:
    cluster.rest().register(f"{name}-value", USAGE)
    config = {"hanzo.validation": "dead_letter", "hanzo.dead.letter.topic": dead_letters, "max.message.bytes": "5000000"}
    return cluster.create_topic(name, config=config, avoid=avoid)


def test_discovery_of_the_clusters_registry(production):
    production.command("apply", CATALOGS / "05-neighbour.yaml")
    assert production.rest().get("/subjects/events-value/versions") == [1]
    production.sync()
    assert "nothing to do" in production.command("plan", CATALOGS / "05-neighbour.yaml")


def test_a_producer_cannot_change_a_declared_subject(production):
    def apply(file: str) -> None:
        production.command("apply", CATALOGS / file, "--yes", "--registry", production.registry_url())
        production.sync()

    apply("01-usage.yaml")
    apply("02-currency.yaml")
    production.allow("alice", "--operation", "write", "--topic", "usage")
    alice, path = production.rest("alice"), "/subjects/usage-value/versions"
    for body in ({"schemaType": "JSON", "schema": "{}"}, {"metadata": {"properties": {"owner": "alice"}}}):
        status, code, message = alice.refused("POST", path, body)
        assert (status, code) == (403, 40301) and "a catalog declares" in message
    assert alice.refused("PUT", "/config/usage-value", {"protected": False})[0] == 403
    assert alice.register("usage-value", USAGE) == alice.register("usage-value", USAGE, version=-1) == alice.get(f"{path}/1")["id"]
    assert alice.get(path) == [1, 2]
    alice.register("usage-key", {"type": "string"})
    apply("01-usage.yaml")
    assert alice.get(path) == [1, 2, 3]


def test_the_other_services_of_the_standard_get_users(production, monkeypatch):
    for user in ("BOT_GATEWAY", "LLM_METRICS", "RPC_BILLING", "DEAD_LETTER_MONITOR"):
        monkeypatch.setenv(f"{user}_PASSWORD", "bot-gateway-secret")
    production.command("apply", REPOSITORY / "config/services.yaml")
    topic, errors = production.create_topic("agent_rpc_metering"), []
    for mechanism in ("SCRAM-SHA-512", "PLAIN"):
        producer = Producer(production.client("bot-gateway") | {"sasl.mechanism": mechanism})
        producer.produce(topic, b"{}", on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(60) == 0, mechanism
    assert errors == [None, None]


def test_a_lone_surrogate_is_valid_json(production, topic_name):
    topic = production.create_topic(topic_name(), config={"hanzo.validation": "reject"})
    production.rest().register(f"{topic}-value", USAGE)
    value = rb'{"n":1,"text":"cut \ud83d"}'
    assert send(production, topic, value) == 0
    assert send(production, topic, rb'{"n":"\ud83d"}') == INVALID_RECORD
    assert value.decode() in production.command("consume", topic, "--from-beginning", "-n", "1", "--where", "n=1")


def test_protobuf_message_indexes_may_be_in_the_header(production, topic_name):
    topic, rest = production.create_topic(topic_name(), config={"hanzo.validation": "reject"}), production.rest()
    rest.register(f"{topic}-value", 'syntax = "proto3"; message A { int32 n = 1; } message B { string s = 1; }', "PROTOBUF")
    guid = b"\x01" + uuid.UUID(rest.get(f"/subjects/{topic}-value/versions/1")["guid"]).bytes
    assert send(production, topic, b"\x08\x07", header=guid + b"\x00") == 0
    assert send(production, topic, b"\x0a\x01s", header=guid + b"\x02\x02") == 0
    assert send(production, topic, b"\x08\x07", header=guid + b"\x02\x02") == INVALID_RECORD


@pytest.mark.parametrize(
    ("schema_type", "schema", "payload"),
    [
        ("AVRO", {"type": "record", "name": "R", "fields": [{"name": "team", "type": ["null", "string"]}]}, b"\x02\x02a"),
        ("PROTOBUF", 'syntax = "proto3"; message R { optional string team = 1; }', b"\x00\x0a\x01a"),
    ],
    ids=["avro", "protobuf"],
)
def test_the_key_is_checked_in_binary_formats(production, topic_name, schema_type, schema, payload):
    topic = production.create_topic(topic_name(), config={"hanzo.validation": "reject", "hanzo.validation.key": "team"})
    frame = b"\0" + production.rest().register(f"{topic}-value", schema, schema_type).to_bytes(4, "big")
    assert [send(production, topic, frame + payload, key) for key in (b"a", b"b", None)] == [0, INVALID_RECORD, INVALID_RECORD]
    assert send(production, topic, frame + b"\0") == 0, "the optional field is not set"


def test_a_new_dead_letter_topic_has_the_replicas_and_size_limit_of_its_source(production, topic_name):
    target = topic_name("dlq")
    assert send(production, source_topic(production, topic_name(), target), b"x") == 0
    production.sync()
    assert len(production.partitions(target)[0].replicas) == 3
    remote = source_topic(production, topic_name(), target, avoid=production.leader_of(target))
    assert send(production, remote, b"x" + random.Random(1).randbytes(2_000_000)) == 0


def test_apply_gives_a_dead_letter_topic_the_replicas_of_its_source(production, tmp_path):
    (tmp_path / "c.yaml").write_text("dead_letter: {topic: '{topic}.dlq'}\ntopics: {bills: {replication: 3}}")
    production.command("apply", tmp_path / "c.yaml")
    production.sync()
    assert len(production.partitions("bills.dlq")[0].replicas) == 3


def test_a_dead_letter_that_is_too_large_does_not_block_its_producer(production, topic_name):
    production.expect_complaint("an invalid record is too large")
    target = production.create_topic(topic_name("dlq"))
    topic, errors = source_topic(production, topic_name(), target, avoid=production.leader_of(target)), []
    settings = {"enable.idempotence": True, "message.max.bytes": 5_000_000, "batch.num.messages": 1, "log_level": 0}
    producer, good = Producer(production.client() | settings), [b'{"n":1}', b'{"n":2}', b'{"n":3}']
    for value in (good[0], b"x" + random.Random(1).randbytes(2_000_000), *good[1:]):
        producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error and error.code()))
    assert producer.flush(60) == 0 and errors == [None, MESSAGE_TOO_LARGE, None, None]
    records = stored(production, topic)
    assert [records.count(value) for value in good] == [1, 1, 1]


def test_no_batch_is_lost_when_the_dead_letter_leader_freezes_and_dies(production, topic_name):
    production.expect_complaint("WARN")
    production.rest()  # creates _schemas
    victim = next(number for number in production.brokers if number not in (production.controller(), production.leader_of("_schemas")))
    target = production.create_topic(topic_name("dlq"), avoid=victim % 4 + 1)
    production.lead(target, victim)
    topic, errors = source_topic(production, topic_name(), target, avoid=victim), []
    settings = {"enable.idempotence": True, "log_level": 0, **NO_REBOOTSTRAP}
    producer = Producer(production.client(broker=production.leader_of(topic)) | settings)
    # Without its producer id it would gather the first records into one large batch.
    producer.produce(target, b"warm-up")
    assert producer.flush(60) == 0
    producer.list_topics(topic, timeout=60)
    good = [b'{"n":%d}' % number for number in range(122)]

    def write(*values: bytes) -> None:
        for value in values:
            producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
        time.sleep(0.05)

    with production.frozen(victim):
        write(good[0], b"x", good[1])
        for start in range(2, 92, 3):
            write(*good[start : start + 3])
        production.kill(victim)
    for start in range(92, 122, 3):
        write(*good[start : start + 3])
    assert producer.flush(120) == 0 and errors == [None] * 123
    records = stored(production, topic)
    assert [records.count(value) for value in good] == [1] * 122
    assert sorted(good, key=records.index) == good
