"""Nodes follow the active controller wherever it goes, and features wait for every node."""

import json
import re
from pathlib import Path

import pytest

from lib import released
from lib.broker import wait_for
from lib.quorum import describe, use_up_producer_ids, wait_for_voters
from lib.wire import Connection
from lib.workload import SETTINGS, Workload

pytestmark = pytest.mark.timeout(400)
FEATURES = {"hanzo.version": 7, "transaction.version": 2, "group.version": 1, "share.version": 2, "streams.version": 1}


def patient(cluster):
    for broker in cluster.brokers.values():
        broker.seconds_to_start = 60
    return cluster


def test_brokers_reach_a_voter_that_they_do_not_list(own_cluster, topic_name, seed):
    """Node 2 replaces node 1 as the voter. Broker 3 runs meanwhile, and broker 4 is down."""
    cluster = patient(own_cluster(count=4, settings={**SETTINGS, "offsets.topic.num.partitions": "3"}))
    listed = cluster.brokers[1].settings["controller.quorum.voters"].split(",")
    for number, broker in cluster.brokers.items():
        broker.settings["controller.quorum.voters"] = ",".join(listed[: 2 if number == 2 else 1])
        if number > 2:
            broker.settings |= {"process.roles": "broker", "listeners": f"PLAINTEXT://{broker.bootstrap}"}
    cluster.start(1, 3, 4)
    with Workload(cluster, topic_name, seed) as workload:
        workload.start()
        cluster.brokers[4].stop()
        cluster.start(2)
        cluster.command("cluster", "quorum", "--add", "2", broker=1)
        cluster.command("cluster", "quorum", "--remove", "1", broker=2)
        wait_for(lambda: wait_for_voters(cluster, 3, [2]) == 2, 60, "node 2 is the active controller")
        cluster.start(4)
        # The only node that the brokers list is gone: their metadata logs have the address.
        workload.wait_until_in_sync()
        cluster.brokers[1].stop()
        cluster.brokers[3].restart()
        cluster.start(1)
        workload.wait_for_progress(120)
        workload.stop_clients()
        assert "no controller listener" in cluster.refusal("cluster", "quorum", "--add", "3", broker=2)
        cluster.command("cluster", "status", "--wait", "60s")
        workload.check()


def test_a_request_to_a_frozen_controller_goes_to_its_successor(own_cluster):
    cluster = patient(own_cluster())
    cluster.start()
    leader = wait_for_voters(cluster, 1, [1, 2, 3])
    # Both followers know that they vote.
    cluster.wait_until_in_sync(cluster.create_topic("any", 1))
    use_up_producer_ids(cluster.brokers[leader % 3 + 1])
    with Connection(cluster.brokers[leader % 3 + 1].bootstrap, timeout=60) as connection, cluster.frozen(leader):
        response = connection.ask("InitProducerId", 1, transactional_id=None, transaction_timeout_ms=1000)
    assert response.error_code == 0, "waiting for the frozen controller ends in an error"


def test_transactions_are_enabled_by_a_command_once_every_node_is_known(own_cluster):
    """The cluster began with an old release. Nodes 2 and 3 are controller-only nodes, which register no features."""
    cluster = patient(own_cluster(settings=released.SETTINGS))
    first, *controllers = cluster.brokers.values()
    released.unpack(Path(__file__).resolve().parents[1] / "released" / "f9cd4f0", first.data)
    (cluster_id,) = re.findall(r"^cluster\.id=(.*)$", (first.data / "meta.properties").read_text(), re.MULTILINE)
    for broker in cluster.brokers.values():
        broker.settings["hanzo.cluster.id"] = cluster_id
    for node in controllers:
        listeners = f"CONTROLLER://{node.host}:{node.controller_port}"
        node.settings |= {"process.roles": "controller", "listeners": listeners, "advertised.listeners": ""}
        node.launch()
    first.start()
    cluster.wait_for_quorum(1, 2, 3)

    def status() -> str:
        return cluster.command("cluster", "status", "--wait", "60s", broker=1)

    assert "transaction.version can be raised from 0 to 2" in cluster.command("cluster", "upgrade", "--dry-run", broker=1)
    (note,) = [line for line in status().splitlines() if "hanzo-stream cluster upgrade" in line]
    assert [name for name in FEATURES if name in note] == ["hanzo.version", "transaction.version"]
    cluster.command("cluster", "quorum", "--remove", "3", broker=1)
    wait_for(lambda: any(row["role"] == "observer" for row in describe(cluster, 1)["replicas"]), 60, "node 3 is an observer")
    cluster.kill(3)
    wait_for(lambda: cluster.run("cluster", "upgrade", "--dry-run", broker=1).returncode == 1, 60, "node 3 is missed")
    assert "node 3 does not respond" in cluster.refusal("cluster", "upgrade", broker=1)
    with Connection(first.bootstrap) as connection:
        update = {"feature": "transaction.version", "max_version_level": 2, "upgrade_type": 1}
        response = connection.ask("UpdateFeatures", 2, timeout_ms=30_000, feature_updates=[update], validate_only=False)
        assert "node 3 does not respond" in response.error_message

    cluster.command("cluster", "brokers", "--forget", "3", broker=1)
    raised = json.loads(cluster.command("cluster", "upgrade", "--output", "json", broker=1))
    features = [{"feature": name, "from": released.MIGRATED.get(name, 0), "to": level} for name, level in FEATURES.items()]
    assert raised == {"feature": "hanzo.version", "from": 6, "to": 7, "dry_run": False, "features": features, "stopped_partitions": []}
    assert "cluster upgrade" not in status()


def test_a_new_cluster_has_its_features_enabled(shared_cluster):
    assert shared_cluster.command("cluster", "upgrade") == "".join(f"{name} is {level} already\n" for name, level in FEATURES.items())
    with Connection(shared_cluster.brokers[1].bootstrap) as connection:
        # As in Apache Kafka, version 3 leaves out the features whose lowest level is 0.
        for version, listed in [(3, {"hanzo.version"}), (4, FEATURES.keys())]:
            response = connection.ask("ApiVersions", version, client_software_name="test", client_software_version="1")
            assert FEATURES.keys() & {feature.name for feature in response.supported_features} == listed
            assert FEATURES.items() <= {feature.name: feature.max_version_level for feature in response.finalized_features}.items()
