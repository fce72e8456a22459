"""No node of 2ddb31d ever meets transactional data or a KIP-848 group: the features wait for it, running or not."""

import pytest

from lib import released
from lib.broker import wait_for
from lib.cluster import Cluster
from lib.router import SECONDS, Router, error_name
from lib.transactional import TransactionalProducer
from lib.wire import Connection

FEATURES = {"hanzo.version": 6, "transaction.version": 2, "group.version": 1, "share.version": 2, "streams.version": 1}


def refusals(cluster: Cluster) -> list[str | None]:
    """Why each feature cannot be raised on its own."""
    with Connection(cluster.brokers[1].bootstrap, SECONDS) as connection:
        updates = [{"feature": name, "max_version_level": level, "upgrade_type": 1} for name, level in FEATURES.items()]
        return [
            connection.ask("UpdateFeatures", 2, timeout_ms=30_000, feature_updates=[one], validate_only=True).error_message
            for one in updates
        ]


@pytest.mark.timeout(600)
@pytest.mark.parametrize("role", ["broker", "controller"])
def test_one_old_node_blocks_every_feature(tmp_path, role):
    cluster = Cluster(tmp_path, settings={"transaction.state.log.num.partitions": "2"})
    first, second, old = cluster.brokers.values()
    if role == "controller":
        listeners = f"CONTROLLER://{old.host}:{old.controller_port}"
        old.settings |= {"process.roles": "controller", "listeners": listeners, "advertised.listeners": ""}
    start_old = old.launch if role == "controller" else old.start

    def wait_for_refusals(text: str) -> None:
        def is_refused() -> bool:
            messages = refusals(cluster)
            assert all(messages), messages
            return all(text in message for message in messages)

        wait_for(is_refused, SECONDS, lambda: f"{text}: {refusals(cluster)}", every=0.2)
        assert text in cluster.refusal("cluster", "upgrade", broker=1)

    try:
        for broker in cluster.brokers.values():
            broker.binary, broker.seconds_to_start = released.BINARY, 60
        old.launch()
        cluster.start(1, 2)
        cluster.wait_for_quorum(1, 2, 3)
        cluster.command("cluster", "status", "--wait", broker=1)
        for broker in (first, second):
            broker.stop()
            broker.binary = None
            broker.start()
        # This also makes an upgraded node the active controller.
        old.stop()
        wait_for_refusals("broker 3 does not support" if role == "broker" else "node 3 does not")
        start_old()
        wait_for_refusals("3 does not support")

        old.stop()
        old.binary = None
        start_old()
        wait_for(lambda: cluster.run("cluster", "upgrade", broker=1).returncode == 0, SECONDS, "the upgrade")
        with Router(lambda number: Connection(cluster.brokers[number].bootstrap, SECONDS), [1, 2]) as router:
            wait_for(lambda: "cluster upgrade" not in cluster.command("cluster", "status", broker=1), SECONDS, "every broker knows")
            router.create_internal_topics()
            producer = TransactionalProducer(router, "writer")
            producer.must(producer.init)
            (partition,) = router.create_topic("orders", 1, 2)
            producer.must(producer.produce, partition, b"record")
            producer.must(producer.end, True)
            producer.describe()
            assert router.end_offset(partition, read_committed=True) == 2
            for name in ("transaction.version", "group.version", "share.version", "streams.version"):
                update = {"feature": name, "max_version_level": 0, "upgrade_type": 3}
                lowered = router.ask(1, "UpdateFeatures", 2, timeout_ms=30_000, feature_updates=[update], validate_only=False)
                assert error_name(lowered.error_code) == "INVALID_UPDATE_VERSION"
    finally:
        cluster.kill()
