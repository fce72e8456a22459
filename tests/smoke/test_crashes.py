"""kill -9 under load loses and duplicates no acknowledged record, on one node and in a failover of three brokers."""

from collections.abc import Iterator
from contextlib import contextmanager

from confluent_kafka import TopicPartition
from smoke.clients import SECONDS, new_consumer

from lib.acknowledged import Ledger
from lib.broker import WithVariables
from lib.production import Deployment, OneNode, deployed

PARTITIONS = 3


@contextmanager
def producing(deployment: Deployment, topic: str, seed: int) -> Iterator[Ledger]:
    ledger = Ledger(deployment.bootstrap, topic, PARTITIONS, seed, idempotent=True)
    ledger.start()
    try:
        ledger.wait_for_progress(300, SECONDS)
        yield ledger
    finally:
        ledger.stop(SECONDS)


def test_records_and_committed_offsets_survive_kill_9(tmp_path, seed):
    with deployed(OneNode(tmp_path)) as node:
        node.start()
        topic = node.create_topic("events", PARTITIONS)
        node.wait_for_coordinator("readers")
        with producing(node, topic, seed) as ledger:
            with new_consumer(node.client(), "readers") as consumer:
                consumer.commit(offsets=[TopicPartition(topic, 0, 7)], asynchronous=False)
            node.kill()
            node.start()
            ledger.wait_for_every_partition(SECONDS)
        ledger.check()
        node.wait_for_coordinator("readers")
        with new_consumer(node.client(), "readers") as consumer:
            assert consumer.committed([TopicPartition(topic, 0)], SECONDS)[0].offset == 7


def test_three_brokers_survive_the_loss_of_a_leader_and_of_the_controller(tmp_path, seed):
    with deployed(Deployment(tmp_path, 3, {"min.insync.replicas": "2"}, WithVariables)) as cluster:
        cluster.start()
        topic = cluster.create_topic("events", PARTITIONS, replicas=3)
        with producing(cluster, topic, seed) as ledger:
            for choose_broker in (lambda: cluster.leader_of(topic), cluster.controller):
                killed = choose_broker()
                cluster.kill(killed)
                ledger.wait_for_every_partition(SECONDS)
                cluster.start(killed)
                cluster.wait_until_in_sync(topic, seconds=SECONDS)
        ledger.check()
