"""`consume` filters and prints Avro, Protobuf and framed JSON with the registry, and waits for stable offsets."""

import json
import subprocess
import uuid

import pytest
from confluent_kafka import Producer

from lib.broker import release_binary, wait_for
from lib.router import SECONDS, Router
from lib.transactional import TransactionalProducer

pytestmark = pytest.mark.timeout(400)

DATA = {"type": "record", "name": "Data", "fields": [{"name": "model", "type": "string"}]}
EVENT = {"type": "record", "name": "Event", "fields": [{"name": "data", "type": "Data"}]}
PROTO = 'syntax = "proto3"; message Event { Data data = 1; } message Data { string model = 1; }'
SMALL, LARGE = '{"data":{"model":"zen-7b"}}', '{"data":{"model":"zen-70b"}}'


def framed(schema_id: int, payload: bytes) -> bytes:
    return b"\0" + schema_id.to_bytes(4, "big") + payload


def fill(deployment, topic: str, *records: dict) -> None:
    errors = []
    producer = Producer({**deployment.client(), "enable.idempotence": True, "log_level": 0})
    for record in records:
        producer.produce(topic, **record, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(SECONDS) == 0 and not any(errors), errors


def test_filters_and_decode_use_the_registry(deployment, topic_name):
    topic, rest = deployment.create_topic(topic_name()), deployment.rest()
    rest.register(f"{topic}-data", DATA, "AVRO")
    avro = rest.register(f"{topic}-value", EVENT, "AVRO", references=[{"name": "Data", "subject": f"{topic}-data", "version": 1}])
    proto = rest.register(f"{topic}-proto", PROTO, "PROTOBUF")
    header = {"__value_schema_id": b"\x01" + uuid.UUID(rest.get(f"/schemas/ids/{avro}")["guid"]).bytes}
    values = [
        framed(avro, b"\x0czen-7b"),
        framed(avro, b"\x0ezen-70b"),
        framed(proto, b"\0\x0a\x08\x0a\x06zen-7b"),
        framed(rest.register(f"{topic}-json", {"type": "object"}), SMALL.encode()),
        SMALL.encode(),
    ]
    fill(deployment, topic, *({"value": value} for value in values), {"value": b"\x0czen-7b", "key": values[1], "headers": header})
    consume = ["consume", topic, "-e", "--timeout", "60s"]
    assert deployment.command(*consume, "--decode").split() == [SMALL, LARGE, SMALL, SMALL, SMALL, SMALL]
    printed = deployment.command(*consume, "--where", "data.model == 'zen-7b'", "--format", "json").splitlines()
    assert [json.loads(line)["offset"] for line in printed] == [0, 2, 3, 4, 5]
    assert json.loads(printed[0])["value"] == values[0].decode(), "without --decode, values stay as they are stored"
    last = json.loads(deployment.command(*consume, "--decode", "--tail", "1", "--where", "data.model", "--format", "json"))
    assert (last["key"], last["value"]) == (LARGE, SMALL)


def test_what_cannot_be_decoded_or_matched_is_reported(deployment, topic_name):
    topic = deployment.create_topic(topic_name())
    avro = deployment.rest().register(f"{topic}-value", DATA, "AVRO")
    fill(deployment, topic, {"value": framed(avro, b"\x7e")}, {"value": framed(999_999, b"\x02a")}, {"value": SMALL})
    consume = ["consume", topic, "-e", "--where", "data.model=zen*"]
    done = deployment.run(*consume, "--timeout", "60s")
    assert (done.returncode, done.stdout) == (0, ""), done.stderr
    for text in [f"offset 0: it does not match schema {avro}", "has no schema 999999", "skipped by --where: 2", 'one record has "zen-7b"']:
        assert text in done.stderr, done.stderr
    # The console's port is not a registry.
    done = deployment.run(*consume, "--registry", deployment.http_url(1))
    assert done.returncode != 0 and f"reading schema {avro}" in done.stderr, done.stderr
    done = deployment.run("consume", topic, "--where", "data.model=~zen")
    assert done.returncode == 2 and "search(" in done.stderr, done.stderr


def test_a_read_committed_member_waits_for_pending_offsets(deployment, topic_name):
    topic = group = topic_name()
    with Router(deployment.connect, list(deployment.brokers)) as router:
        router.create_internal_topics()
        (partition,) = router.create_topic(topic, 1, deployment.replication_factor)
        fill(deployment, topic, {"value": "processed"}, {"value": "next"})
        producer = TransactionalProducer(router, topic)
        producer.must(producer.init)
        producer.must(producer.commit_offset, group, partition, 1)
        arguments = ["consume", topic, "--group", group, "--from-beginning", "--read-committed", "-n", "1", "--timeout", "60s"]
        with subprocess.Popen([release_binary(), *arguments, *deployment.flags()], stdout=subprocess.PIPE, text=True) as member:
            try:

                def has_joined() -> bool:
                    return member.poll() is not None or "Stable" in deployment.run("groups", "describe", group).stdout

                wait_for(has_joined, SECONDS, "the member has its assignment", every=0.2)
                producer.must(producer.end, True)
                assert member.communicate(timeout=SECONDS)[0] == "next\n"
            finally:
                member.kill()
