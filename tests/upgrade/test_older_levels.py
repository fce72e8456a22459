"""The previous release runs a cluster that an older one has founded, and on which nobody has run `cluster upgrade`."""

from pathlib import Path

import pytest

from lib import backups, released
from lib.cluster import Cluster
from lib.workload import Workload
from released.record_cluster import SETTINGS, client_view, wait_until_in_sync

pytestmark = pytest.mark.timeout(600)


@pytest.fixture
def cluster(tmp_path):
    """Not started yet."""
    cluster = Cluster(tmp_path, settings=SETTINGS)
    for broker in cluster.brokers.values():
        broker.binary = released.BINARY
    yield cluster
    cluster.kill()


def replace_binary(cluster: Cluster, number: int, binary: Path | None) -> None:
    cluster.brokers[number].stop()
    cluster.brokers[number].binary = binary
    cluster.start(number)
    cluster.command("cluster", "status", "--wait")


@pytest.mark.parametrize(("founder", "level"), [("2ddb31d", 0), ("c69edbb", 5)])
def test_the_first_new_node_has_it_migrated_and_all_can_roll_back(cluster, tmp_path, topic_name, seed, founder, level):
    released.load(released.RELEASES / founder / "cluster-stopped", tmp_path)
    cluster.start()
    assert released.hanzo_version(cluster) == level

    with Workload(cluster, topic_name, seed) as workload:
        workload.start()
        for binary in (None, released.BINARY, None):
            for number in cluster.brokers:
                replace_binary(cluster, number, binary)
                assert all(released.is_migrated(broker.bootstrap) for broker in cluster.brokers.values())
                workload.wait_for_progress()

        assert ("transaction.version" in cluster.command("cluster", "status")) == (level == 0)
        cluster.command("cluster", "upgrade")
        workload.stop_clients()
        workload.check()
    assert [line for broker in cluster.brokers.values() for line in broker.log_lines() if " ERROR " in line] == []


@pytest.mark.parametrize("role", ["broker,controller", "controller"])
def test_a_refused_node_exits_and_leaves_its_logs_to_the_old_release(cluster, tmp_path, role):
    """Node 3 has last run 0.8.0, so its registration lacks the level."""
    expected = released.load(released.RELEASES / "c69edbb" / "cluster-stopped", tmp_path)
    cluster.start(1, 2)
    third = cluster.brokers[3]
    before, settings = released.log_digests(third.data), dict(third.settings)

    third.binary = None
    if role == "controller":
        third.settings |= {"process.roles": role, "listeners": f"CONTROLLER://{third.host}:{third.controller_port}"}
        third.settings["advertised.listeners"] = ""
    output = backups.run(third, "server", status=2)
    assert "broker 3 supports hanzo.version from 0 to 5" in output
    assert "upgrade every node to 0.9.0 first" in output
    assert "stop all nodes" in output
    assert released.log_digests(third.data) == before
    assert released.hanzo_version(cluster) == 5

    third.binary, third.settings = released.BINARY, settings
    cluster.start(3)
    replace_binary(cluster, 3, None)
    wait_until_in_sync(cluster)
    assert client_view(cluster) == expected
