"""What clients and the status are told when brokers are dead, paused or cut off."""

import json
import subprocess
import time
from contextlib import closing

import pytest
from confluent_kafka import Consumer, TopicPartition

from lib.batch import Batch
from lib.broker import release_binary, wait_for
from lib.health import status
from lib.hosts import Hosts
from lib.produce import end_offset, fetch, produce

NOT_LEADER_OR_FOLLOWER = 6


def test_single_replicas_are_noted_and_a_lost_majority_is_counted_in_partitions(own_cluster):
    cluster = own_cluster(settings={"min.insync.replicas": "2", "broker.session.timeout.ms": "60000"})
    cluster.start()
    cluster.create_topic("billing", 6, replicas=1)

    found = json.loads(cluster.command("cluster", "status", "--wait", "--output", "json"))
    [note] = [note for note in found["notes"] if note["kind"] == "single-replica"]
    cluster.command(*note["message"].partition("run: hanzo-stream ")[2].split())
    cluster.wait_until_in_sync("billing")
    assert "single-replica" not in str(status(cluster))

    cluster.kill(2, 3)

    def first_problem() -> str:
        return next(line for line in cluster.command("cluster", "status", broker=1).splitlines() if line.startswith("problem"))

    wait_for(lambda: "acks=all fail on 6 of 6 partitions; topics, users" in first_problem(), 90, first_problem)
    cluster.kill()


@pytest.mark.timeout(300)
def test_consumers_leave_a_broker_that_is_cut_off_from_the_controller(own_cluster):
    with Hosts(3) as hosts:
        cluster = own_cluster(hosts=hosts, settings={"broker.session.timeout.ms": "6000"})
        cluster.start()
        topic = cluster.create_topic("orders", 1, config={"min.insync.replicas": "2"})
        cluster.wait_until_in_sync(topic)
        cut = cluster.leader_of(topic)
        others = sorted(set(cluster.brokers) - {cut})

        def write(number: int, value: bytes) -> bool:
            with cluster.connect(number) as connection:
                return produce(connection, topic, Batch([value]).encode()).error_code == 0

        settings = {"bootstrap.servers": cluster.bootstrap, "group.id": "unused", "enable.auto.commit": False, "log_level": 0}
        with closing(Consumer(settings)) as consumer:
            consumer.assign([TopicPartition(topic, 0, 0)])
            assert write(cut, b"before")
            assert consumer.poll(60).value() == b"before"

            hosts.cut(cut, *others)
            cluster.unreachable.add(cut)
            wait_for(lambda: any(write(number, b"after") for number in others), 90, "another broker leads", every=0.5)
            assert [message.value() for message in consumer.consume(1, 90)] == [b"after"]

        with cluster.connect(cut) as connection:
            wait_for(lambda: fetch(connection, topic, 1).error_code == NOT_LEADER_OR_FOLLOWER, 60, "an empty Fetch is refused")
            assert b"before" in fetch(connection, topic, 0).records
            began = time.monotonic()
            fetch(connection, topic, 1, wait_ms=1000)
            assert time.monotonic() - began >= 0.9, "the refusal comes after the wait, so that no client spins"

        def stale_view() -> dict | None:
            found = status(cluster, cut)
            return found if found["problems"] and found["problems"][0]["kind"] == "stale-metadata" else None

        found = wait_for(stale_view, 60, lambda: status(cluster, cut))
        assert found["offline_partitions"] == 0
        assert "offline-partition" not in str(found)
        cluster.kill()


def test_records_without_a_response_may_be_stored(own_cluster):
    cluster = own_cluster(count=1)
    cluster.start()
    topic = cluster.create_topic("orders", 1, replicas=1)
    command = [release_binary(), "produce", topic, "-b", cluster.bootstrap, "--timeout", "5s", "--output", "json"]

    def stored() -> int:
        with cluster.connect(1) as connection:
            return end_offset(connection, topic)

    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as producer:
        print("first", file=producer.stdin, flush=True)
        wait_for(stored, 60, "the first record is stored")
        with cluster.frozen(1):
            output, errors = producer.communicate("later\n" * 100, timeout=120)

    report = json.loads(output)
    assert producer.returncode != 0
    assert f"{report['unconfirmed_records']} got no confirmation and may be stored" in errors
    wait_for(lambda: stored() > report["records"], 60, "the unanswered records are stored")
    assert stored() <= report["records"] + report["unconfirmed_records"]
