"""The archive on the production cluster: permissions, coordinators on other brokers, and leaders that die or are replaced."""

import json
import re
import urllib.request
from contextlib import nullcontext

import pytest

from lib.archive import ARCHIVED, archived, join, send, values, wait_for_archived, wait_for_group_offset
from lib.backups import NOT_CONTINUOUS
from lib.broker import wait_for
from lib.console_cluster import place
from lib.health import status
from lib.production import ProductionCluster

SETTINGS = {"log.retention.check.interval.ms": "100", "group.initial.rebalance.delay.ms": "0"}
TOPIC_AUTHORIZATION_FAILED, GROUP_AUTHORIZATION_FAILED, INVALID_CONFIG = 29, 30, 40


@pytest.fixture(scope="module")
def shared_bucket(minio):
    return minio.bucket()


@pytest.fixture(scope="module")
def cluster(shared_bucket, tmp_path_factory):
    cluster = ProductionCluster(tmp_path_factory.mktemp("archive"), SETTINGS | NOT_CONTINUOUS | shared_bucket.settings())
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.kill()
    assert not [line for node in cluster.brokers.values() for line in node.log_lines() if "panicked at" in line]


def alter(cluster, topic: str, config: dict[str, str], **connection_options) -> int:
    configs = [{"name": key, "config_operation": 0, "value": value} for key, value in config.items()]
    with cluster.connect(**connection_options) as connection:
        resources = [{"resource_type": 2, "resource_name": topic, "configs": configs}]
        [response] = connection.ask("IncrementalAlterConfigs", 1, resources=resources, validate_only=False).responses
    return response.error_code


def console(cluster, broker: int, path: str) -> str:
    request = urllib.request.Request(cluster.http_url(broker) + path, headers=cluster.http_headers())
    with urllib.request.urlopen(request, timeout=60, context=cluster.tls) as response:
        return response.read().decode()


def leader_at(cluster, broker: int, topic: str) -> int:
    with cluster.connect(broker) as connection:
        return connection.ask("Metadata", 12, topics=[{"name": topic}]).topics[0].partitions[0].leader_id


def segments(cluster, broker: int, topic: str) -> list[int]:
    return sorted(int(path.stem) for path in (cluster.brokers[broker].data / f"{topic}-0").glob("*.log"))


def test_the_keys_need_read_on_the_topic_and_on_the_group(cluster):
    user, topic = cluster.new_user(), cluster.create_topic("secret")
    config = {"hanzo.archive": "jsonl", "hanzo.archive.group": "secret-archive"}
    cluster.allow(user, "--topic", topic, "--topic", "new", "--topic", "plain", "--operation", "AlterConfigs", "--operation", "Create")
    assert alter(cluster, topic, config, user=user) == TOPIC_AUTHORIZATION_FAILED
    with cluster.connect(user=user) as connection:
        configs = [{"name": key, "value": value} for key, value in config.items()]
        resources = [{"resource_type": 2, "resource_name": topic, "configs": configs}]
        [replaced] = connection.ask("AlterConfigs", 2, resources=resources, validate_only=False).responses
        new = {"num_partitions": 1, "replication_factor": 3, "assignments": []}
        topics = [new | {"name": "new", "configs": configs}, new | {"name": "plain", "configs": []}]
        created = connection.ask("CreateTopics", 7, topics=topics, timeout_ms=30_000).topics
    assert replaced.error_code == TOPIC_AUTHORIZATION_FAILED
    assert {result.name: result.error_code for result in created} == {"new": TOPIC_AUTHORIZATION_FAILED, "plain": 0}
    cluster.allow(user, "--topic", topic, "--operation", "Read")
    assert alter(cluster, topic, config, user=user) == GROUP_AUTHORIZATION_FAILED
    cluster.allow(user, "--group", "secret-archive", "--operation", "Read")
    assert alter(cluster, topic, config, user=user) == 0
    assert alter(cluster, topic, {"hanzo.archive.group": "of-another"}, user=user) == GROUP_AUTHORIZATION_FAILED


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_group_with_members_is_refused(cluster, protocol):
    group = f"busy-{protocol}"
    coordinator = cluster.coordinator(group)
    topic, elsewhere = cluster.create_topic(f"busy_{protocol}", avoid=coordinator), coordinator % 4 + 1
    config = ARCHIVED | {"hanzo.archive.group": group}
    member = join(cluster, group, topic, protocol)
    assert alter(cluster, topic, config, broker=elsewhere) == INVALID_CONFIG
    member.close()
    wait_for(lambda: alter(cluster, topic, config, broker=elsewhere) == 0, 90, "the empty group is accepted", every=0.2)
    send(cluster, topic, ["one"])
    wait_for_group_offset(cluster, topic, 1, group)


def test_each_record_is_archived_once_through_dead_and_replaced_leaders(cluster, shared_bucket, long_run):
    bucket, sent = shared_bucket, []
    expiring = {"retention.ms": "1", "segment.ms": "1"}
    topic = cluster.create_topic("audit", config=ARCHIVED | expiring)
    stranger = cluster.non_owner(topic)
    replicas = sorted(set(cluster.brokers) - {stranger})
    witness = cluster.create_topic("witness", config=expiring, avoid=stranger)

    def produce(broker: int | None = None) -> None:
        records = [f"record {number}" for number in range(len(sent), len(sent) + 50)]
        send(cluster, topic, records, broker)
        sent.extend(records)

    def page() -> dict:
        return json.loads(console(cluster, stranger, f"/api/v1/topics/{topic}"))["archive"]

    # While the store is away, every replica keeps everything.
    bucket.stop()
    produce()
    produce()
    send(cluster, witness, ["expires"])
    wait_for(lambda: all(segments(cluster, number, witness) == [1] for number in replicas), 90, "retention has run on every replica")
    assert [segments(cluster, number, topic)[0] for number in replicas] == [0, 0, 0]
    wait_for(lambda: page() == {"group": "hanzo-archive", "offsets": [0], "pending": 100}, 60, page, every=0.2)
    assert "Not archived yet" in console(cluster, stranger, f"/topics/{topic}")

    # The leader dies after it has stored an object without learning of it.
    bucket.hang_after_storing(f"/{topic}/")
    wait_for_archived(bucket, topic, 1)
    leader = cluster.leader_of(topic)
    cluster.kill(leader)
    produce()
    bucket.start()
    assert values(wait_for_archived(bucket, topic, len(sent))) == sent
    cluster.start(leader)
    cluster.wait_until_in_sync(topic)

    # The leader is replaced in the middle of an upload, which it continues beside its successor.
    wait_for_group_offset(cluster, topic, len(sent))
    bucket.hang_after_storing(f"/{topic}/")
    count = len(sent)
    produce()
    wait_for_archived(bucket, topic, count + 1)
    leader = cluster.leader_of(topic)
    # Fencing a frozen broker takes its session timeout of a minute.
    with cluster.frozen(leader) if long_run else nullcontext():
        if not long_run:
            cluster.lead(topic, next(number for number in replicas if number != leader))
        wait_for(lambda: leader_at(cluster, stranger, topic) not in (leader, -1), 180, "another replica leads", every=0.2)
        produce(stranger)
        bucket.start()
        wait_for_archived(bucket, topic, len(sent))
    cluster.wait_until_in_sync(topic)
    produce()
    wait_for_group_offset(cluster, topic, len(sent))
    assert values(archived(bucket, topic)) == sent
    wait_for(
        lambda: all(segments(cluster, number, topic) == [len(sent)] for number in replicas), 90, "every replica has deleted its records"
    )


def test_offsets_that_an_unclean_election_reuses_are_a_problem_until_acknowledged(cluster, shared_bucket):
    def gaps() -> list[str]:
        return [problem["message"] for problem in status(cluster)["problems"] if problem["kind"] == "archive-gap"]

    topic = place(cluster, "reused", [[3, 4]], ARCHIVED | {"min.insync.replicas": "1", "unclean.leader.election.enable": "true"})
    send(cluster, topic, ["replicated"])
    cluster.wait_until_in_sync(topic, 2)
    cluster.brokers[4].stop()
    send(cluster, topic, ["lost"] * 2, 1)
    wait_for_group_offset(cluster, topic, 3)
    cluster.brokers[3].stop()
    cluster.start(4)
    send(cluster, topic, ["reused", "reused", "beyond"], 1)
    assert values(wait_for_archived(shared_bucket, topic, 4)) == ["replicated", "lost", "lost", "beyond"]
    cluster.start(3)
    [message] = wait_for(gaps, 60, "the gap is reported")
    assert "reused-0 offsets 1 to 2" in message
    cluster.command(*re.search(r"'hanzo-stream (.*)'", message).group(1).split())
    assert gaps() == []
