"""Lag is reported for every committed partition, never as zero when unknown, and without offsets that have no record."""

import json
import re
import struct
import time

import pytest
from confluent_kafka import Producer

from lib.batch import Batch, uvarint
from lib.broker import wait_for
from lib.produce import EARLIEST, delete_records, offset_for, produce
from lib.rest import Rest
from lib.wire import framed, request_header

BROKER_SETTINGS = {"log.retention.check.interval.ms": "200", "log.cleaner.backoff.ms": "200"}
FAMILIES = ("lag", "lag_seconds", "lost_records", "retention_margin_seconds", "retention_margin_bytes")
GOOD, BAD = b"1", b'"text"'
HOUR_MS = 3_600_000
# Kinds of NodeMessage.
BACKLOGS, LOST_RECORDS = 70, 71
GROUP_AUTHORIZATION_FAILED, CLUSTER_AUTHORIZATION_FAILED = 30, 31


def commit(deployment, group: str, topic: str, offset: int, partitions: int = 1) -> None:
    topics = [{"name": topic, "partitions": [{"partition_index": index, "committed_offset": offset} for index in range(partitions)]}]

    def is_committed() -> bool:
        with deployment.connect(deployment.coordinator(group)) as connection:
            response = connection.ask("OffsetCommit", 7, group_id=group, generation_id_or_member_epoch=-1, member_id="", topics=topics)
        return not any(partition.error_code for partition in response.topics[0].partitions)

    wait_for(is_committed, 60, f"the commit of {group}")


def send(deployment, topic: str, values: list[bytes], partition: int = 0, hours_ago: int = 0, **fields) -> None:
    batch = Batch(values, timestamp_ms=time.time_ns() // 1_000_000 - hours_ago * HOUR_MS, **fields).encode()
    with deployment.connect(deployment.leader_of(topic, partition)) as connection:
        wait_for(lambda: produce(connection, topic, batch, partition=partition).error_code == 0, 60, "the append")


def series(text: str, group: str) -> dict[str, list[float]]:
    """The group's samples in each family."""
    samples = {name: re.findall(rf'^kafka_consumer_group_{name}{{group="{group}",.*}} (\S+)$', text, re.M) for name in FAMILIES}
    return {name: [float(value) for value in values] for name, values in samples.items()}


def known(deployment, group: str) -> dict[str, float]:
    """The first complete report on a group that reads one partition."""

    def report() -> dict[str, list[float]] | None:
        found = series(deployment.scrape(), group)
        return found if found["lag_seconds"] and found["lost_records"] else None

    return {name: sum(values) for name, values in wait_for(report, 60, f"the lag of {group}").items() if values}


def validated(deployment, name: str, **config: str) -> str:
    """A topic for integers, without a replica on the coordinator of the group of the same name."""
    deployment.rest().register(f"{name}-value", {"type": "integer"})
    return deployment.create_topic(name, config={"hanzo.validation": "dead_letter", **config}, avoid=deployment.coordinator(name))


def expire_all(deployment, topic: str, end: int) -> None:
    deployment.command("configs", "alter", "--topic", topic, "--set", "retention.ms=1", "--yes")
    with deployment.connect(deployment.leader_of(topic)) as connection:
        wait_for(lambda: offset_for(connection, topic, EARLIEST).offset == end, 60, "retention")


def reassign(cluster, topic: str, replicas: list[int]) -> None:
    with cluster.connect() as connection:
        topics = [{"name": topic, "partitions": [{"partition_index": 0, "replicas": replicas}]}]
        response = connection.ask("AlterPartitionReassignments", 0, timeout_ms=30_000, topics=topics)
    assert response.responses[0].partitions[0].error_code == 0, response
    wait_for(lambda: cluster.partitions(topic)[0].replicas == replicas, 60, "the reassignment")
    cluster.sync()


@pytest.mark.parametrize(("partitions", "replicas"), [(4, 3), (1, 1)], ids=["spread", "not_yet_scaled"])
def test_every_committed_partition_has_one_series(production, topic_name, partitions, replicas):
    topic = production.create_topic(topic_name(), partitions, replicas, {"retention.bytes": "1000000", "min.insync.replicas": "1"})
    for partition in range(partitions):
        send(production, topic, [GOOD] * 101, partition, hours_ago=1)
    groups = [f"{topic}-{number}" for number in range(6)]
    for group in groups:
        commit(production, group, topic, 1, partitions)

    def complete_scrape() -> str | None:
        text = production.scrape()
        return text if all(len(values) >= partitions for group in groups for values in series(text, group).values()) else None

    text = wait_for(complete_scrape, 60, "every series")
    for group in groups:
        assert series(text, group) == {
            "lag": [100] * partitions,
            "lag_seconds": [pytest.approx(3600, abs=600)] * partitions,
            "lost_records": [0] * partitions,
            "retention_margin_seconds": [pytest.approx(167 * 3600, abs=600)] * partitions,
            "retention_margin_bytes": [1e6] * partitions,
        }
        assert re.findall(rf'^kafka_consumer_lag{{group="{group}"}} (\d+)$', text, re.M) == [str(100 * partitions)]


@pytest.mark.parametrize("batches", [[[GOOD, BAD]], [[GOOD], [BAD]]], ids=["same_batch", "own_batch"])
def test_a_dead_letter_at_the_end_neither_ages_nor_is_lost(deployment, topic_name, batches):
    group = topic = validated(deployment, topic_name())
    for values in batches:
        send(deployment, topic, values, hours_ago=2)
    commit(deployment, group, topic, 1)
    assert known(deployment, group) == {"lag": 1, "lag_seconds": 0, "lost_records": 0}
    expire_all(deployment, topic, 2)
    assert known(deployment, group) == {"lag": 0, "lag_seconds": 0, "lost_records": 0}
    assert "deleted before" not in deployment.command("groups", "describe", group)


def test_only_records_age_and_are_lost(deployment, topic_name):
    group = topic = validated(deployment, topic_name())
    send(deployment, topic, [GOOD, BAD], hours_ago=5)
    commit(deployment, group, topic, 1)
    assert known(deployment, group)["lag_seconds"] == 0
    producer = Producer({**deployment.client(), "compression.type": "zstd", "linger.ms": 1000, "enable.idempotence": True})
    for value in [BAD, GOOD, BAD, GOOD] * 25:
        producer.produce(topic, value, timestamp=time.time_ns() // 1_000_000 - HOUR_MS * (1 if value == GOOD else 3))
    assert producer.flush(60) == 0
    found = known(deployment, group)
    assert (found["lag"], found["lag_seconds"]) == (101, pytest.approx(3600, abs=600))
    for log_start, lost in [(3, 0), (4, 1), (7, 2)]:
        with deployment.connect(deployment.leader_of(topic)) as connection:
            assert delete_records(connection, topic, log_start) == (0, log_start)
        assert known(deployment, group)["lost_records"] == lost
    expire_all(deployment, topic, 102)
    assert known(deployment, group)["lost_records"] == 50
    assert ", 50 records deleted before" in deployment.command("groups", "describe", group)


def test_a_compacted_record_stops_ageing(deployment, topic_name):
    group = topic = deployment.create_topic(topic_name(), config={"segment.ms": "1", "min.cleanable.dirty.ratio": "0"})
    for hours, key in [(5, b"a"), (1, b"a"), (0, b"b")]:
        send(deployment, topic, [GOOD], hours_ago=hours, keys=[key])
    commit(deployment, group, topic, 0)
    assert known(deployment, group)["lag_seconds"] > 4 * 3600
    deployment.command("configs", "alter", "--topic", topic, "--set", "cleanup.policy=compact", "--yes")
    wait_for(lambda: known(deployment, group)["lag_seconds"] < 2 * 3600, 30, "the age of the record that is left", every=0.2)


def test_lag_needs_permissions(production, topic_name):
    group = topic = production.create_topic(topic_name())
    commit(production, group, topic, 0)
    user = production.new_user()
    with production.connect(production.coordinator(group), user) as connection:

        def request(kind: int, content: bytes) -> tuple[int, bytes]:
            header = request_header(10_000, 0, flexible=True) + struct.pack(">iBb", -1, 1, kind)
            connection.send_raw(framed(header + uvarint(len(content) + 1) + content + b"\0"))
            response = connection.receive_frame()
            return struct.unpack_from(">h", response, 5)[0], response[8:-1]

        assert request(BACKLOGS, b"[]")[0] == CLUSTER_AUTHORIZATION_FAILED
        assert request(LOST_RECORDS, group.encode())[0] == GROUP_AUTHORIZATION_FAILED
        production.allow(user, "--operation", "describe", "--group", group)
        assert request(LOST_RECORDS, group.encode()) == (0, b"[]")
        production.allow(user, "--operation", "describe", "--topic", topic)
        wait_for(lambda: json.loads(request(LOST_RECORDS, group.encode())[1]) == [[topic, 0, 0]], 30, "the topic's row")


def test_no_loss_appears_after_a_restart_or_on_a_new_leader(own_deployment):
    deployment = own_deployment(BROKER_SETTINGS)
    deployment.start()
    group = topic = validated(deployment, "usage")
    send(deployment, topic, [GOOD, BAD])
    expire_all(deployment, topic, 2)
    commit(deployment, group, topic, 1)
    deployment.kill()
    deployment.start()
    assert known(deployment, group)["lost_records"] == 0
    if len(deployment.brokers) > 1:
        deployment.wait_until_in_sync(topic)
        newcomer = deployment.non_owner(topic)
        reassign(deployment, topic, [newcomer, *deployment.partitions(topic)[0].replicas[:2]])
        deployment.lead(topic, newcomer)
        wait_for(lambda: known(deployment, group)["lost_records"] == 0, 30, "the older replicas correct the new leader")


def test_an_unreachable_leader_makes_the_lag_unknown(own_production):
    cluster = own_production({"min.insync.replicas": "1"})
    cluster.start()
    group = next(name for name in map("group-{}".format, range(100)) if cluster.coordinator(name) != 4)
    coordinator = cluster.coordinator(group)
    reassign(cluster, cluster.create_topic("unread", replicas=1), [4])
    send(cluster, "unread", [GOOD] * 7)
    for topic in ("unread", cluster.create_topic("idle", avoid=4)):
        commit(cluster, group, topic, 0)

    def check_unknown() -> None:
        text = cluster.scrape(coordinator)
        assert series(text, group)["lag"] == [0] and f'{{group="{group}",topic="unread"' not in text
        assert f'kafka_consumer_lag{{group="{group}"}}' not in text
        assert f'hanzo_consumer_group_unknown_partitions{{group="{group}"}} 1' in text

    with cluster.frozen(4):
        check_unknown()
    cluster.brokers[4].stop()
    wait_for(lambda: cluster.partitions("unread")[0].leader == -1, 90, "the partition is offline")
    check_unknown()
    shown = Rest(cluster.http_url(coordinator), cluster.http_headers(), cluster.tls).get(f"/api/v1/groups/{group}")
    assert (shown["unknown_partitions"], [position["lag"] for position in shown["positions"]]) == (1, [0, None])
    assert ", lag unknown, " in cluster.command("groups", "describe", group)
    cluster.start(4)
    wait_for(lambda: f'kafka_consumer_lag{{group="{group}"}} 7' in cluster.scrape(), 60, "the lag is known again")
