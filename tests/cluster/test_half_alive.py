"""Brokers that run and cannot serve, with real files, disks and clients. `tests/embedded` has the rules, in virtual time."""

import os
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from lib import strace
from lib.broker import wait_for
from lib.cluster import Cluster
from lib.health import wait_for_problems
from lib.hosts import Hosts
from lib.prometheus import scrape

# Those of docs/production.md.
SHORT_SESSION = {"broker.session.timeout.ms": "2000"}
SHORT_TIMEOUTS = {"socket.timeout.ms": 5000, "topic.metadata.refresh.interval.ms": 1000}
PARTITIONS = 6
NOBODY = 65534


def first_value(cluster: Cluster, topic: str) -> bytes:
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "unused", "enable.auto.commit": False, "log_level": 0})
    try:
        consumer.assign([TopicPartition(topic, 0, 0)])
        return wait_for(lambda: (message := consumer.poll(0.2)) and not message.error() and message.value(), 60, "the first record")
    finally:
        consumer.close()


@pytest.mark.parametrize("mode", [0o644, pytest.param(0o600, marks=pytest.mark.long)], ids=oct)
def test_a_closed_segment_belongs_to_another_user(own_cluster, mode):
    cluster = own_cluster()
    broker = cluster.brokers[3]
    # Root without capabilities is subject to permissions.
    broker.prefix = ("setpriv", "--bounding-set=-all", "--inh-caps=-all")
    cluster.start()
    topic = cluster.create_topic("orders", 1, config={"segment.bytes": str(1 << 20)})
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    for value in (b"a", b"b", b"c"):
        producer.produce(topic, value * 700_000)
        assert producer.flush(60) == 0
    broker.stop()
    segment = broker.data / "orders-0" / f"{0:020}.log"
    for file in segment.parent.glob(f"{segment.stem}.*"):
        os.chown(file, NOBODY, NOBODY)
        file.chmod(mode if file == segment else 0o644)
    cluster.start(3)
    cluster.wait_until_in_sync(topic)
    cluster.lead(topic, 3)

    assert first_value(cluster, topic)[:1] == b"a"
    assert (cluster.leader_of(topic) == 3) == (mode == 0o644)
    if mode == 0o600:
        assert str(segment) in wait_for_problems(cluster, [("unreadable-log", "3:orders-0")])["problems"][0]["message"]
        segment.chmod(0o644)
    wait_for_problems(cluster, [])


@contextmanager
def slow_syncs(cluster: Cluster, numbers: list[int], seconds: float) -> Iterator[None]:
    calls = "fsync,fdatasync,syncfs"
    with ExitStack() as stack:
        for broker in map(cluster.brokers.get, numbers):
            stack.enter_context(strace.Injected(broker.pid, broker.directory, f"{calls}:delay_enter={int(seconds * 1e6)}", calls=calls))
        yield


class Load:
    def __init__(self, cluster: Cluster):
        self.topic = cluster.create_topic("orders", PARTITIONS, config={"min.insync.replicas": "2"})
        self.producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "log_level": 0, **SHORT_TIMEOUTS})
        self.run(2)

    def run(self, seconds: float) -> float:
        """Writes to every partition for so long; the longest wait for an acknowledgement."""
        acks, end = [], time.monotonic() + seconds
        while time.monotonic() < end:
            for index in range(PARTITIONS):
                self.producer.produce(self.topic, b"x", partition=index, on_delivery=lambda error, it: acks.append((error, it.latency())))
            time.sleep(0.1)
            self.producer.poll(0)
        assert self.producer.flush(120) == 0
        assert not any(error for error, _ in acks)
        return max(latency for _, latency in acks)


@pytest.mark.long
def test_a_stalling_disk_is_named(own_cluster):
    cluster = own_cluster()
    cluster.start()
    broker, load = cluster.brokers[3], Load(cluster)
    with slow_syncs(cluster, [3], 7):
        metric = f'hanzo_log_directory_slow{{directory="{broker.data}"}} 1'
        wait_for(lambda: load.run(0.5) and metric in scrape(broker.http_port), 60, "the metric")
        wait_for_problems(cluster, [("slow-log-directory", f"3:{broker.data}")])
    assert any(f"{broker.data} of broker 3 is slow" in line for line in broker.log_lines())


@pytest.mark.long
@pytest.mark.timeout(600)
def test_each_silent_host_is_replaced_with_a_short_session(own_cluster):
    """Prints the delays that docs/production.md states."""
    with Hosts(3) as hosts:
        cluster = own_cluster(settings=SHORT_SESSION, hosts=hosts)
        cluster.start()
        load = Load(cluster)
        for number in [*cluster.brokers] * 3:
            role = "active controller" if cluster.controller() == number else "voter"
            hosts.unplug(number)
            print(f"broker {number} ({role}): longest delay {load.run(5):.1f} s")
            hosts.plug_in(number)
            cluster.wait_until_in_sync(load.topic)
            wait_for(lambda: cluster.run("cluster", "elect-leaders").returncode == 0, 60, "the preferred leaders", every=0.5)
            load.run(3)
        cluster.stop()


@pytest.mark.long
@pytest.mark.timeout(1200)
def test_ten_minutes_of_slow_syncs_fence_no_broker(own_cluster):
    """Each sync takes 1.5 s, on one node after the other and then on all, while the metadata keeps changing."""
    cluster = own_cluster(settings=SHORT_SESSION)
    cluster.start()
    load, changes = Load(cluster), 0
    for numbers, seconds in [([1], 100), ([2], 100), ([3], 100), ([1, 2, 3], 300)]:
        with slow_syncs(cluster, numbers, 1.5):
            delays, end = [], time.monotonic() + seconds
            while time.monotonic() < end:
                changes += 1
                with ThreadPoolExecutor(1) as thread:
                    change = thread.submit(cluster.command, "topics", "alter", load.topic, "--config", f"retention.ms={10**9 + changes}")
                    while not change.done():
                        delays.append(load.run(2))
                    change.result()
        print(f"slow syncs on {numbers}: longest delay {max(delays):.1f} s, {changes} changes so far, load {os.getloadavg()[0]:.1f}")
        lines = [line for broker in cluster.brokers.values() for line in broker.log_lines()]
        assert [line for line in lines if "fencing broker" in line or "requesting another leader" in line] == []
