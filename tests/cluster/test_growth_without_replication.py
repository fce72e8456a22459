"""A second broker that cannot replicate joins a single node."""

import pytest

from cluster.test_transactional_data import initialized
from lib.broker import wait_for
from lib.health import split_roles, wait_for_problems
from lib.ports import free_port
from lib.router import SECONDS, Router

SETTINGS = {"transaction.state.log.num.partitions": "2", "offsets.topic.num.partitions": "2", "min.insync.replicas": "2"}


@pytest.mark.parametrize("is_stopped", [False, True], ids=["running", "stopped"])
def test_transactions_go_on_and_the_broker_can_be_removed(own_cluster, is_stopped):
    cluster = own_cluster(count=2, settings=SETTINGS | {"inter.broker.listener.name": "NODES"}, listeners={"NODES": "PLAINTEXT"})
    split_roles(cluster, 1)
    first, second = cluster.brokers.values()
    first.settings["advertised.listeners"] = f"PLAINTEXT://{first.bootstrap},NODES://127.0.0.1:{free_port()}"
    first.start()

    def replicas() -> set[int]:
        topics = ("__transaction_state", "__consumer_offsets")
        return {len(partition.replicas) for topic in topics for partition in cluster.partitions(topic).values()}

    with Router.of_address(first.bootstrap) as router:
        router.create_internal_topics()
        (partition,) = router.create_topic("orders", 1)
        producer = initialized(router, "billing")

        def transact(offset: int) -> None:
            producer.must(producer.produce, partition, b"order")
            producer.must(producer.commit_offset, "billing", partition, offset)
            producer.must(producer.end, True)
            producer.describe()
            assert router.committed_offset("billing", partition) == ("NONE", offset)

        second.start()
        wait_for(lambda: replicas() == {2}, SECONDS, "the internal topics grow")
        transact(1)
        if is_stopped:
            second.stop()
            transact(2)
        cluster.command("cluster", "reassign", "--remove-broker", "2", broker=1)
        second.stop()
        wait_for(lambda: cluster.run("cluster", "brokers", "--forget", "2", broker=1).returncode == 0, SECONDS, "it is unregistered")
        transact(3)
    assert replicas() == {1}
    wait_for_problems(cluster, [], broker=1)
