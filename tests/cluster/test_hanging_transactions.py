"""A hanging transaction is aborted, not committed, when its producer returns. `cluster status` reports that, and the limit of ids."""

import pytest

from cluster.test_transactional_data import initialized, router  # noqa: F401
from lib.broker import wait_for
from lib.committed import read_committed
from lib.health import status, wait_for_problems
from lib.router import SECONDS, Partition, Router
from lib.transactional import TransactionalProducer

# Without verification, a producer can write to a partition that its coordinator does not know of.
BROKER_SETTINGS = {"transaction.partition.verification.enable": "false", "transaction.state.log.num.partitions": "1"}
BROKER_SETTINGS["offsets.topic.num.partitions"] = "1"


@pytest.mark.parametrize("successor", ["version-2", "old-protocol", "writes-nothing"])
def test_the_next_epoch_does_not_commit_what_hangs(deployment, router, topic_name, successor):  # noqa: F811
    deployment.expect_complaint("aborted the hanging transaction")
    topic = deployment.create_topic(topic_name(), 2, avoid=deployment.leader_of("__transaction_state"))
    first, second = Partition(topic, 0), Partition(topic, 1)
    producer = initialized(router, topic)
    producer.must(producer.produce, first, b"hanging", version=11)
    producer.must(producer.commit_offset, topic, first, 7, version=4)

    producer.must(producer.init)
    is_new, writes = successor == "version-2", successor != "writes-nothing"
    if not is_new:
        producer.must(producer.add_partitions, first)
        producer.must(producer.add_offsets, topic)
    if writes:
        producer.must(producer.produce, first, b"again", version=12 if is_new else 11)
        producer.must(producer.commit_offset, topic, second, 9, version=5 if is_new else 4)
    producer.must(producer.end, True, version=5 if is_new else 4)
    producer.describe()

    assert read_committed(deployment.client(), first) == [b"again"] * writes
    assert router.end_offset(first, read_committed=True) == router.end_offset(first)
    assert [router.committed_offset(topic, partition) for partition in (first, second)] == [("NONE", -1), ("NONE", 9 if writes else -1)]

    def reported() -> list[str]:
        notes = [note for note in status(deployment)["notes"] if note["kind"] == "hanging-transaction-aborted"]
        return sorted(note["partitions"][0] for note in notes if f"producer {producer.producer_id}," in note["message"])

    wait_for(lambda: reported() == sorted(["__consumer_offsets-0", f"{topic}-0"]), SECONDS, reported, every=0.3)


def test_the_limit_of_transactional_ids_is_logged_and_reported(own_cluster):
    cluster = own_cluster(count=1, settings=BROKER_SETTINGS | {"hanzo.flush.policy": "never"})
    cluster.start()
    with Router.of_address(cluster.bootstrap) as own:
        own.create_internal_topics()
        errors = [own.retry(TransactionalProducer(own, f"{number:032000}").init) for number in range(1100)]
    assert (errors[0], errors[-2:]) == ("NONE", ["POLICY_VIOLATION"] * 2)
    wait_for_problems(cluster, [("transactional-id-limit", "__transaction_state-0")])
    assert sum("has reached its limit of transactional ids" in line for line in cluster.brokers[1].log_lines()) == 1
