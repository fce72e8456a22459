"""A schema that one broker has registered is known to every other broker at once."""

import struct

import pytest

from lib.batch import Batch, read_batches
from lib.broker import wait_for
from lib.produce import fetch, produce

KAFKA_STORAGE_ERROR, INVALID_RECORD = 56, 87
UNKNOWN_ID = 999_999


def framed(schema_id: int, value: bytes) -> bytes:
    return struct.pack(">bi", 0, schema_id) + value


def schemas_leader(production) -> int:
    production.rest().register("any", {})
    return production.leader_of("_schemas")


def topic_on(production, broker: int, name: str, mode: str) -> str:
    topic = {"name": name, "num_partitions": -1, "replication_factor": -1, "assignments": [{"partition_index": 0, "broker_ids": [broker]}]}
    configs = [{"name": "hanzo.validation", "value": mode}, {"name": "min.insync.replicas", "value": "1"}]
    with production.connect(broker) as connection:
        assert connection.ask("CreateTopics", 7, topics=[{**topic, "configs": configs}], timeout_ms=60_000).topics[0].error_code == 0
        wait_for(lambda: fetch(connection, name, 0, wait_ms=0).error_code == 0, 60, "the partition is open")
    return name


def send(connection, topic: str, value: bytes):
    """Retries as a producer does."""

    def attempt():
        produced = produce(connection, topic, Batch([value]).encode())
        return produced.error_code != KAFKA_STORAGE_ERROR and produced

    return wait_for(attempt, 60, "a final response")


@pytest.mark.parametrize("mode", ["reject", "dead_letter"])
def test_records_of_a_new_schema_are_stored_by_every_broker(production, mode):
    leader = schemas_leader(production)
    rest = production.rest(broker=leader)
    for broker in sorted(set(production.brokers) - {leader}):
        topic = topic_on(production, broker, f"{mode}-{broker}", mode)
        with production.connect(broker) as connection:
            # The subject's first schema, a later one by id, and a bare value that only the newest one accepts.
            for maximum, is_framed in ((1, True), (2, True), (3, False)):
                schema_id = rest.register(f"{topic}-value", {"title": topic, "maximum": maximum})
                value = b"%d" % maximum
                produced = send(connection, topic, framed(schema_id, value) if is_framed else value)
                assert produced.error_code == 0
                assert read_batches(fetch(connection, topic, produced.base_offset).records)[0].count == 1


def test_every_broker_serves_a_new_schema(production):
    rest = production.rest(broker=schemas_leader(production))
    for broker in production.brokers:
        other = production.rest(broker=broker)
        assert other.get(f"/schemas/ids/{rest.register('read', {'title': f'by id {broker}'})}")["schema"]
        assert rest.register("read", {"title": f"latest {broker}"}) == other.get("/subjects/read/versions/latest")["id"]
        assert other.refused("GET", f"/schemas/ids/{UNKNOWN_ID}")[1] == 40403


def test_without_the_leader_known_schemas_work_and_no_id_is_called_unknown(own_production):
    production = own_production()
    production.start()
    # Node 4 is no controller, so freezing it leaves the quorum alone.
    topic_on(production, 4, "_schemas", "off")
    topic, rest = topic_on(production, 1, "events", "reject"), production.rest(broker=1)
    known = rest.register("events-value", {"maximum": 1})
    with production.connect(1) as connection:
        with production.frozen(4):
            values = (framed(UNKNOWN_ID, b"1"), framed(known, b"1"), b"2")
            errors = [produce(connection, topic, Batch([value]).encode()).error_code for value in values]
            assert errors == [KAFKA_STORAGE_ERROR, 0, INVALID_RECORD]
            assert rest.get(f"/schemas/ids/{known}")["schema"] and rest.get("/subjects") == ["events-value"]
            assert rest.refused("GET", f"/schemas/ids/{UNKNOWN_ID}")[1] == 50002
        assert send(connection, topic, framed(UNKNOWN_ID, b"1")).error_code == INVALID_RECORD
