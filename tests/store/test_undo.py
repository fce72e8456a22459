"""`topics restore` as an operator uses it (docs/undo.md). tests/embedded has its races and crashes."""

import json
import os
import shlex
import time
from contextlib import closing

import pytest
from confluent_kafka import Consumer, TopicPartition

from lib import archive, small_disk
from lib.backups import CONTINUOUS, lose_volume, manifests, run, wait_for_tail
from lib.broker import release_binary, wait_for
from lib.committed import read_committed
from lib.console_cluster import api
from lib.health import status
from lib.produce import delete_records
from lib.production import Deployment, OneNode, deployed
from lib.rehearsal import read
from lib.router import Partition, Router
from lib.share_groups import SETTINGS as SHARE_SETTINGS
from lib.share_groups import ShareGroup
from lib.terminal import Terminal, asked_again

pytestmark = pytest.mark.timeout(300)
RARELY = {"hanzo.backup.interval.ms": "1000000000000"}
UNDO = "this can be undone with: hanzo-stream topics restore orders"


def preview(deployment: Deployment, *arguments: str) -> str:
    """What a command shows at a terminal before it asks. The answer is no."""
    terminal = Terminal([release_binary(), *arguments, *deployment.flags()], columns=300)
    terminal.type("n\n")
    assert terminal.finish() != 0, terminal.shown
    return terminal.shown


def check_that_losing_the_undo_is_previewed_again(cluster: Deployment) -> None:
    topic = cluster.create_topic("drafts")
    path, body = f"/topics/{topic}/delete", {"confirm": topic}
    shown = api(cluster, 1).ask("POST", path, body)[1]
    assert "can be undone" in shown["warnings"][0]

    def turn_off() -> None:
        cluster.command("topics", "alter", topic, "--config", "hanzo.backup.enable=false")
        cluster.sync()

    terminal = asked_again(cluster, ["topics", "delete", topic], turn_off)
    terminal.type("n\n")
    assert terminal.finish() == 1 and "this cannot be undone" in terminal.shown
    code, again = api(cluster, 2).ask("POST", path, body | {"plan": shown["plan"]})
    assert code == 409 and "can no longer be undone" in again["error"] and "cannot be undone" in again["warnings"][0], again


def test_a_deleted_topic_returns_on_a_secured_cluster(own_production, bucket):
    cluster = own_production({**CONTINUOUS, **RARELY, **bucket.settings()})
    user, values = cluster.new_user(), [[b"%d of %d" % (number, partition) for number in range(5 + partition)] for partition in range(3)]
    cluster.start()
    cluster.create_topic("orders", 3, config={"retention.ms": "86400000", "max.message.bytes": "4321"})
    cluster.create_topic("cache", config={"hanzo.backup.enable": "false"})
    for partition, records in enumerate(values):
        archive.send(cluster, "orders", records, partition=partition)
    with closing(Consumer({**cluster.client(), "group.id": "billing", "log_level": 0})) as consumer:
        consumer.committed([TopicPartition("orders", 1)], timeout=60)
        consumer.commit(offsets=[TopicPartition("orders", 1, 4)], asynchronous=False)
    assert "is never overwritten" in cluster.refusal("topics", "restore", "orders")
    assert "this cannot be undone" in preview(cluster, "topics", "delete", "cache")
    assert UNDO in preview(cluster, "topics", "delete", "orders")
    catalog = cluster.directory / "other.yaml"
    catalog.write_text("topics: {cache: {}}")
    assert UNDO in cluster.command("plan", str(catalog), "--prune")
    assert UNDO not in cluster.command("plan", str(catalog))
    check_that_losing_the_undo_is_previewed_again(cluster)
    cluster.command("topics", "delete", "orders", "--yes")
    assert "no kept backup has a topic typo" in cluster.refusal("topics", "restore", "typo")

    for grant in (("--cluster", "--operation", "Alter"), ("--topic", "orders", "--operation", "Read")):
        assert "AUTHORIZATION_FAILED" in cluster.run("topics", "restore", "orders", user=user).stderr
        cluster.allow(user, *grant)
    assert "AUTHORIZATION_FAILED" in cluster.run("topics", "restore", "orders", user=user).stderr
    cluster.allow(user, "--topic", "orders", "--operation", "Create")
    plan = json.loads(cluster.run("topics", "restore", "orders", "--dry-run", "--output", "json", user=user).stdout)
    assert ([one["end_offset"] for one in plan["partitions"]], plan["groups"], plan["warnings"]) == ([5, 6, 7], ["billing"], [])
    assert "orders" not in cluster.command("topics", "list")

    done = cluster.run("topics", "restore", "orders", user=user)
    assert done.returncode == 0 and "orders restored" in done.stdout, done
    assert [read_committed(cluster.client(), Partition("orders", number)) for number in range(3)] == values
    assert archive.group_offset(cluster, "orders", "billing", 1) == 4
    [event] = [line for broker in cluster.brokers.values() for line in broker.log_lines() if "RestoreTopic" in line and user in line]
    assert 'what="topic orders source=orders at=' in event
    cluster.command(*shlex.split(done.stdout.rpartition("until you run: hanzo-stream ")[2]), "--yes")
    described = cluster.command("topics", "describe", "orders")
    assert "86400000" in described and "4321" in described


def test_purges_cost_no_backup_and_are_undone_with_a_queue_s_position(node_on, directory):
    node = node_on(directory, **CONTINUOUS | RARELY | SHARE_SETTINGS)
    values = [b"task %d" % number for number in range(10)]
    archive.send(node, node.create_topic("orders"), values)
    assert "this is its last backup" in node.command("topics", "restore", "orders", "--as", "copy", "--dry-run")
    assert f"{UNDO} --as NAME" in preview(node, "topics", "purge", "orders")
    assert f"{UNDO} --as NAME" in preview(node, "topics", "alter", "orders", "--config", "retention.ms=1")
    with Router.of_address(node.bootstrap) as router:
        ShareGroup(router, "workers", "orders").reset({0: 7})
        wait_for_tail(node)
        before = manifests(directory)
        with node.connect() as connection:
            assert [delete_records(connection, "orders", offset) for offset in (2, 4, 6)] == [(0, 2), (0, 4), (0, 6)]
        wait_for_tail(node)
        assert manifests(directory) == before
        # Changes within one second are listed as one.
        purged = time.monotonic()
        wait_for(lambda: time.monotonic() > purged + 1, 10, "a second has passed")
        with node.connect() as connection:
            assert delete_records(connection, "orders", 7) == (0, 7)
        assert "also kept" in node.command("topics", "restore", "orders", "--as", "before")
        assert read(node, "before") == values[6:]
        assert ShareGroup(router, "workers", "before").offsets()[0][0] == 7


def test_restores_exceed_the_replica_limit_with_a_warning(node_on, directory):
    node = node_on(directory, **CONTINUOUS | RARELY | {"hanzo.replicas.max": "5"})
    archive.send(node, node.create_topic("orders", 4), [b"kept"], partition=0)
    wait_for_tail(node)

    assert "above their limit of replicas" in node.command("topics", "restore", "orders", "--as", "copy")
    assert read_committed(node.client(), Partition("copy", 0)) == [b"kept"]

    lose_volume(node.brokers[1])
    node.brokers[1].settings["hanzo.replicas.max"] = "3"
    assert "more than this node's limit of 3" in run(node.brokers[1], "restore", "--dry-run")


def test_a_deletion_frees_a_full_disk_while_the_store_is_down(directory, tmp_path):
    if reason := small_disk.why_not():
        pytest.skip(reason)
    disk = small_disk.SmallDisk(tmp_path, 32)
    settings = {**CONTINUOUS, **directory.settings(), "hanzo.disk.reserve.bytes": "0", "hanzo.journal.bytes": "0"}
    try:
        with deployed(OneNode(tmp_path / "node", settings)) as node:
            node.brokers[1].data = disk.mountpoint / "data"
            node.start()
            node.create_topic("orders")
            wait_for_tail(node)
            directory.stop()
            archive.send(node, "orders", [os.urandom(500_000) for _ in range(20)])
            node.command("topics", "delete", "orders", "--yes")
            wait_for(lambda: not list(node.brokers[1].data.glob("orders-0*")), 60, "the partition is gone")
            assert sum(path.stat().st_size for path in node.brokers[1].data.glob("hanzo-undo/**/*.log")) > 10_000_000
            (disk.mountpoint / "ballast").write_bytes(bytes(disk.free_bytes() - 500_000))
            wait_for(lambda: disk.free_bytes() > 10_000_000, 60, "the space is free")
            wait_for(lambda: "undo-incomplete" in [note["kind"] for note in status(node)["notes"]], 60, "the status reports it")
    finally:
        disk.remove()
