"""Every broker is stopped and started again while clients work, as in an upgrade: no send fails, nothing is lost or there twice."""

import threading
import time

import pytest
from confluent_kafka import Producer

from lib.acknowledged import Ledger

PARTITIONS = 6


class Pulse:
    """Sends a small record every few milliseconds and notes the longest time without an answer."""

    def __init__(self, bootstrap: str, topic: str):
        self.producer = Producer({"bootstrap.servers": bootstrap, "acks": "all", "linger.ms": 0, "log_level": 0})
        self.topic = topic
        self.failed: list = []
        self.longest = 0.0
        self.last = time.monotonic()
        self.is_over = threading.Event()
        self.thread = threading.Thread(target=self._run, daemon=True)
        self.thread.start()

    def _answered(self, error, _) -> None:
        now = time.monotonic()
        self.longest, self.last = max(self.longest, now - self.last), now
        if error is not None:
            self.failed.append(error)

    def _run(self) -> None:
        number = 0
        while not self.is_over.is_set():
            self.producer.produce(self.topic, b"pulse", partition=number % PARTITIONS, on_delivery=self._answered)
            self.producer.poll(0.005)
            number += 1

    def stop(self) -> None:
        self.is_over.set()
        self.thread.join()
        assert self.producer.flush(60) == 0


@pytest.mark.timeout(300)
def test_rolling_restart(own_cluster, topic_name, seed):
    cluster = own_cluster()
    cluster.start()
    topic = cluster.create_topic(topic_name(), PARTITIONS, config={"min.insync.replicas": "2"})
    beside = cluster.create_topic(topic_name("pulse"), PARTITIONS, config={"min.insync.replicas": "2"})
    ledger = Ledger(cluster.bootstrap, topic, PARTITIONS, seed, idempotent=True)
    ledger.start()
    ledger.wait_for_progress(200, seconds=60)
    pulse = Pulse(cluster.bootstrap, beside)
    pauses = {}
    for number in cluster.brokers:
        pulse.longest = 0.0
        cluster.brokers[number].stop()
        ledger.wait_for_progress(100, seconds=60)
        cluster.start(number)
        cluster.wait_until_in_sync(topic)
        cluster.wait_until_in_sync(beside)
        pauses[number] = round(pulse.longest * 1000)
    pulse.stop()
    assert not pulse.failed, pulse.failed[:3]
    ledger.stop(seconds=120)
    print(ledger.check(), "longest pause at the restart of each broker, in ms:", pauses)
