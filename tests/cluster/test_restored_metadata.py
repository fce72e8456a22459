"""Voters whose metadata log went back in time, and a quorum that has lost its majority for good."""

import shutil

import pytest

from lib.broker import release_binary, wait_for
from lib.commands import run
from lib.probe import wait_until_serving
from lib.quorum import digests, new_producer_id, offline, put_back, snapshot, wait_for_voters
from lib.terminal import Terminal
from lib.workload import SETTINGS, Workload

pytestmark = pytest.mark.timeout(400)


@pytest.fixture
def cluster(own_cluster):
    cluster = own_cluster(settings={**SETTINGS, "offsets.topic.num.partitions": "3"})
    for broker in cluster.brokers.values():
        broker.seconds_to_start = 60
    cluster.start()
    wait_for_voters(cluster, 1, [1, 2, 3])
    return cluster


def topics(cluster, broker: int) -> str:
    return cluster.run("topics", "list", broker=broker).stdout


def start_before_the_others(cluster, number: int) -> None:
    first = cluster.brokers[number]
    seen = len(first.log_lines())
    first.launch()
    wait_for(lambda: any("health on" in line for line in first.log_lines()[seen:]), 60, first.log_tail)
    cluster.start(*set(cluster.brokers) - {number})
    wait_until_serving(first.bootstrap, 60, first.is_alive)


def test_a_voter_restored_into_a_running_cluster_votes_again(cluster, tmp_path):
    leader = wait_for_voters(cluster, 1, [1, 2, 3])
    number = leader % 3 + 1
    backup = snapshot(cluster, number, tmp_path / "backup")
    cluster.wait_until_in_sync(cluster.create_topic("later", 1))
    cluster.brokers[number].stop()
    put_back(backup, cluster.brokers[number])
    cluster.start(number)
    cluster.wait_until_in_sync("later")
    cluster.wait_for_quorum(1, 2, 3)

    cluster.kill(leader)
    wait_for(lambda: wait_for_voters(cluster, number, [1, 2, 3]) != leader, 60, "a leader that needed its vote")


def test_the_newest_of_three_backups_wins_and_producer_ids_are_new(cluster, tmp_path):
    backups = {}
    for number in cluster.brokers:
        cluster.wait_until_in_sync(cluster.create_topic(f"in-backup-{number}", 1))
        backups[number] = snapshot(cluster, number, tmp_path / f"backup-{number}")
    issued = [new_producer_id(broker) for broker in cluster.brokers.values()]
    for _ in range(2):
        cluster.kill()
        for number, broker in cluster.brokers.items():
            put_back(backups[number], broker)
        start_before_the_others(cluster, 3)
        assert all("in-backup-3" in topics(cluster, number) for number in cluster.brokers)
        issued += [new_producer_id(broker) for broker in cluster.brokers.values()]
    assert len(set(issued)) == len(issued), issued


def test_a_node_with_newer_metadata_joins_a_cluster_that_went_on_without_it(cluster, tmp_path):
    cluster.wait_until_in_sync(cluster.create_topic("common", 1))
    backups = {number: snapshot(cluster, number, tmp_path / f"backup-{number}") for number in (1, 2)}
    # An entry is stored as committed with the next one.
    for topic in ("abandoned", "last"):
        cluster.wait_until_in_sync(cluster.create_topic(topic, 1))
    cluster.kill()
    for number, backup in backups.items():
        put_back(backup, cluster.brokers[number])
    cluster.start(1, 2)
    cluster.command("topics", "create", "since", "--replication-factor", "1", broker=1)

    late = cluster.brokers[3]
    late.start()
    wait_for(lambda: "since" in topics(cluster, 3), 60, late.log_tail)
    cluster.wait_until_in_sync("common")
    assert any("ERROR" in line and "diverged-log" in line for line in late.log_lines())
    assert list(late.data.glob("hanzo-metadata/diverged-log/*.log"))
    wait_for(lambda: list(late.data.glob("abandoned-0*-stray")), 60, "its records are kept")
    wait_for(lambda: "abandoned-0" in cluster.run("cluster", "status", broker=1).stdout, 60, "status names the stray directory")


def test_the_last_voter_recovers_the_quorum(cluster, topic_name, seed):
    """The procedure "Most voters are lost" of docs/recovery.md."""
    survivor = cluster.brokers[3]
    with Workload(cluster, topic_name, seed) as workload:
        workload.start()
        workload.wait_until_in_sync()
        cluster.wait_until_in_sync("__consumer_offsets")
        cluster.kill(1, 2)
        assert "stop the node first" in offline(survivor.data, "recover-quorum", "--yes", status=2)
        survivor.stop()

        before = digests(survivor.data)
        assert "names other nodes (1, 2)" in offline(survivor.data, "restore", "--in-place", status=2)
        assert "voters to remove   1, 2;" in offline(survivor.data, "recover-quorum", "--dry-run")
        assert "--yes" in offline(survivor.data, "recover-quorum", status=2)
        for reply, status in [("n", 2), ("y", 0)]:
            assert digests(survivor.data) == before
            terminal = Terminal([release_binary(), "recover-quorum", "--data-dir", survivor.data])
            terminal.wait_for("[y/N]", 60)
            terminal.type(reply + "\n")
            assert terminal.finish(60) == status, terminal.shown
        assert "sole voter already" in offline(survivor.data, "recover-quorum", "--yes")

        survivor.start()
        wait_for_voters(cluster, 3, [3])
        wait_for(lambda: {row.leader for row in cluster.partitions(workload.topic).values()} == {3}, 60, "the survivor leads")
        for number in (1, 2):
            former = cluster.brokers[number]
            former.launch()
            assert former.process.wait(60) == 2
            assert "move hanzo-metadata out of its log directory" in former.log_tail()
            # One of them keeps its partitions.
            shutil.rmtree(former.data if number == 1 else former.data / "hanzo-metadata")
        cluster.start(1, 2)
        wait_for_voters(cluster, 3, [1, 2, 3])
        workload.wait_for_progress(120)
        workload.stop_clients()
        cluster.command("cluster", "status", "--wait", "60s")
        workload.check()


def test_a_broker_keeps_its_records_when_its_only_controller_is_restored(own_cluster, tmp_path):
    cluster = own_cluster(count=2)
    controller, broker = cluster.brokers.values()
    voters = {"controller.quorum.voters": broker.settings["controller.quorum.voters"].partition(",")[0]}
    listeners = f"CONTROLLER://{controller.host}:{controller.controller_port}"
    controller.settings |= {**voters, "process.roles": "controller", "listeners": listeners, "advertised.listeners": ""}
    broker.settings |= {**voters, "process.roles": "broker", "listeners": f"PLAINTEXT://{broker.bootstrap}"}
    broker.seconds_to_start = 60
    controller.launch()
    broker.start()
    cluster.command("topics", "create", "orders", "--partitions", "1", broker=2)
    backup = snapshot(cluster, 1, tmp_path / "backup")
    # The partition's log gets leader epochs that the backup does not know.
    for _ in range(3):
        broker.restart()
    produce = [release_binary(), "produce", "orders", "--bootstrap-server", broker.bootstrap]
    run(produce, "before\n")

    controller.kill()
    put_back(backup, controller)
    controller.launch()
    wait_for(lambda: (broker.data / "hanzo-metadata/diverged-log").exists(), 60, broker.log_tail)
    cluster.command("cluster", "status", "--wait", "60s", broker=2)
    run(produce, "after\n")
    assert cluster.command("consume", "orders", "--from-beginning", "--exit-at-end", broker=2) == "before\nafter\n"
