"""A `_schemas` topic that another registry wrote: its schemas keep their ids, and its size costs linear time."""

import json
import struct
import time
from pathlib import Path

import pytest
from confluent_kafka import Producer

from lib.batch import Batch
from lib.broker import wait_for
from lib.produce import produce
from lib.production import OneNode

MOVED = [line.split("|") for line in (Path(__file__).parent / "inputs" / "moved-schemas.txt").read_text().splitlines()]
AUTO_CREATION = {"num.partitions": "3", "auto.create.topics.enable": "true"}


@pytest.fixture
def node(tmp_path):
    node = OneNode(tmp_path, {"auto.create.topics.enable": "true", "log.cleaner.backoff.ms": "3600000"})
    try:
        node.start()
        yield node
    finally:
        node.stop()


def record(subject: str, schema_id: int, schema: str, schema_type: str = "JSON", version: int = 1) -> tuple[str, str]:
    place = {"subject": subject, "version": version}
    return json.dumps({"keytype": "SCHEMA", **place, "magic": 1}), json.dumps(
        {**place, "id": schema_id, "schemaType": schema_type, "schema": schema}
    )


def copy(deployment, records) -> None:
    producer = Producer({**deployment.client(), "enable.idempotence": True})
    for key, value in records:
        producer.produce("_schemas", value, key)
    assert producer.flush(60) == 0
    deployment.sync()


def cpu_seconds(node) -> float:
    """From the CPU-time clock of the broker's process, which is finer than the ticks in /proc."""
    return time.clock_gettime(~node.brokers[1].pid << 3 | 2)


def test_the_topic_always_has_one_partition(own_deployment):
    deployment = own_deployment(AUTO_CREATION)
    deployment.start()
    assert "must have one partition" in deployment.refusal("topics", "create", "_schemas", "--partitions", "3")
    copy(deployment, MOVED)
    assert deployment.rest().get("/subjects") == ["old0-value", "old1-value", "old2-value"]
    assert len(deployment.partitions("_schemas")) == 1


def test_stored_schemas_keep_their_ids(node):
    unreadable = [record("edition", 103, 'edition = "2023";', "PROTOBUF"), record("draft", 104, '{"$schema": "urn:own"}')]
    copy(node, MOVED + unreadable)
    rest = node.rest()
    for stored in (json.loads(value) for _, value in MOVED + unreadable):
        subject, body = stored["subject"], {"schema": stored["schema"], "schemaType": stored["schemaType"]}
        before = rest.get(f"/schemas/ids/{stored['id']}")
        for path in (subject, f"{subject}/versions", f"other-{subject}/versions"):
            status, found = rest.ask("POST", f"/subjects/{path}", body)
            assert (status, found.get("id"), found.get("version"), found.get("guid")) == (200, stored["id"], 1, before["guid"]), found
        assert rest.get(f"/schemas/ids/{stored['id']}") == before
    serialized = rest.get("/schemas/ids/100?format=serialized")["schema"]
    assert rest.register("old0-value", serialized, "PROTOBUF") == 100
    invalid = {"type": "record", "name": "New", "namespace": "db-1.public", "fields": []}
    assert rest.refused("POST", "/subjects/new/versions", {"schema": json.dumps(invalid)})[1] == 42201
    assert rest.register("old2-value", {"type": "record", "name": "R", "fields": []}, "AVRO") == 105


def test_protobuf_is_found_however_the_other_registry_printed_it(node):
    written = 'syntax = "proto3"; package p; message M { oneof o { int32 a = 1; } map<string, M> b = 2; }'
    entry = "message BEntry { option map_entry = true; string key = 1; .p.M value = 2; }"
    printed = f'syntax = "proto3"; package p; message M {{ repeated .p.M.BEntry b = 2; oneof o {{ int32 a = 1; }} {entry} }}'
    copy(node, [record("printed", 7, printed, "PROTOBUF")])
    assert node.rest().register("printed", written, "PROTOBUF") == 7


@pytest.mark.timing
def test_tombstones_cost_no_more_at_start_than_schemas(node):
    def start_cost(subjects: int) -> float:
        node.brokers[1].restart()
        assert len(node.rest().get("/subjects")) == subjects
        return cpu_seconds(node)

    records = [record(f"subject-{number}", number, json.dumps({"const": number})) for number in range(1, 10_001)]
    copy(node, records)
    without_tombstones = start_cost(len(records))
    copy(node, [(key, None) for key, _ in records])
    assert start_cost(0) < 5 * without_tombstones


@pytest.mark.timing
def test_validation_costs_the_same_across_more_schemas(node):
    fields = {f"field{number}": {"type": "string", "maxLength": number} for number in range(10)}
    copy(
        node,
        [
            record("many-value", number, json.dumps({"title": str(number), "properties": fields}), version=number)
            for number in range(1, 1_801)
        ],
    )
    wait_for(lambda: node.rest().ask("GET", "/schemas/ids/1800")[0] == 200, 60, "all schemas are replayed")
    topic = node.create_topic("many", config={"hanzo.validation": "reject"})

    def cost(schemas: int) -> float:
        batch = Batch([struct.pack(">bi", 0, 1 + index % schemas) + b"{}" for index in range(3_600)], timestamp_step_ms=0).encode()
        with node.connect() as connection:
            before = cpu_seconds(node)
            assert produce(connection, topic, batch).error_code == 0
            return cpu_seconds(node) - before

    fewer, more = (min(cost(schemas) for _ in range(5)) for schemas in (900, 1_800))
    assert more < 4 * fewer
