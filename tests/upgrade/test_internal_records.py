"""A new broker reads schemas, stores dead letters and rejects transactional batches while the other brokers run 0.3.0."""

from lib import released
from lib.broker import WithVariables
from lib.committed import read_committed
from lib.console_cluster import append, place
from lib.health import split_roles
from lib.production import Deployment, deployed
from lib.router import Partition, Router
from lib.transactional import TransactionalProducer


def test_the_leaders_of_internal_topics_are_older(tmp_path):
    with deployed(Deployment(tmp_path, 4, {"transaction.state.log.num.partitions": "1"}, WithVariables)) as cluster:
        split_roles(cluster, 3)
        for number in (1, 2, 3):
            cluster.brokers[number].binary = released.binary("7c5f953")
        cluster.start(1, 2, 3)
        place(cluster, "letters", [[1, 2, 3]])
        schema_id = cluster.rest(broker=1).register("usage-value", {"type": "integer"})
        with Router(cluster.connect, [1, 2, 3]) as router:
            router.create_internal_topics()
            for topic in ("_schemas", "__transaction_state"):
                cluster.wait_until_in_sync(topic)
            cluster.start(4)
            usage = Partition(place(cluster, "usage", [[4]], {"hanzo.validation": "dead_letter", "hanzo.dead.letter.topic": "letters"}), 0)
            assert cluster.rest(broker=4).get("/subjects/usage-value/versions/latest")["id"] == schema_id
            append(cluster, *usage, [b"1", b"no number"])
            assert read_committed(cluster.client(), usage) == [b"1"]
            assert router.end_offset(Partition("letters", 0)) == 1

            producer = TransactionalProducer(router, "billing")
            producer.must(producer.init)
            assert router.retry(lambda: producer.produce(usage, b"no number")) == "INVALID_RECORD"

            # 0.3.0 loads the record in which this release has stored a rejection.
            coordinator = cluster.brokers[number := cluster.leader_of("__transaction_state")]
            coordinator.binary = None
            coordinator.restart()
            cluster.wait_until_in_sync("__transaction_state")
            cluster.lead("__transaction_state", number)
            assert router.retry(lambda: producer.produce(usage, b"no number")) == "INVALID_RECORD"
            coordinator.stop()
            assert producer.describe().transaction_state == "Ongoing"
            producer.must(producer.end, False)
