"""A sole voter whose metadata log is damaged: "A sole voter's metadata is damaged" in docs/recovery.md."""

import shutil
import time
from pathlib import Path

import pytest

from lib.backups import run
from lib.batch import Batch
from lib.broker import wait_for
from lib.committed import read_committed
from lib.file_faults import FAULTS, flip_bit
from lib.health import status, wait_for_problems
from lib.metrics import samples
from lib.produce import EARLIEST, offset_for, produce
from lib.production import OneNode, deployed
from lib.quorum import digests, new_producer_id, offline
from lib.router import Partition

SETTINGS = {"log.retention.check.interval.ms": "100", "log.cleaner.backoff.ms": "100", "offsets.topic.num.partitions": "2"}
SETTINGS |= {"hanzo.retention.grace.ms": "0"}
VALUES = [b"%d" % number for number in range(5)]
HOUR_MS = 3_600_000
ACKNOWLEDGE = ("configs", "alter", "--all-brokers", "--delete", "hanzo.deletion.suspended")


@pytest.fixture
def node(tmp_path):
    with deployed(OneNode(tmp_path, SETTINGS)) as node:
        node.start()
        yield node
    assert node.unexpected_complaints() == []


def write(node: OneNode, topic: str, values: list[bytes] = VALUES, hours_ago: int = 0) -> None:
    with node.connect() as connection:
        batch = Batch(values, timestamp_ms=int(time.time() * 1000) - hours_ago * HOUR_MS)
        assert produce(connection, topic, batch.encode()).error_code == 0


def read(node: OneNode, topic: str) -> list[bytes | None]:
    return read_committed(node.client(), Partition(topic, 0))


def metadata(node: OneNode) -> Path:
    return node.brokers[1].data / "hanzo-metadata"


def damage_entry(node: OneNode, text: bytes) -> None:
    """Flips a bit in the last entry that contains `text`."""
    [segment] = metadata(node).glob("*.log")
    flip_bit(segment, segment.read_bytes().rindex(text))


def recover(node: OneNode, *flags: str, status: int = 0) -> str:
    return offline(node.brokers[1].data, "recover-metadata", *flags, status=status)


def leader_epoch(node: OneNode, topic: str) -> int:
    with node.connect() as connection:
        return connection.ask("Metadata", 12, topics=[{"name": topic}]).topics[0].partitions[0].leader_epoch


def thread_name(thread: Path) -> str:
    try:
        return (thread / "comm").read_text().strip()
    except OSError:
        return ""


def test_a_raised_retention_is_not_taken_for_a_torn_tail(node):
    broker = node.brokers[1]
    node.create_topic("orders", config={"retention.ms": str(HOUR_MS)})
    first_id = new_producer_id(broker)
    node.command("configs", "alter", "--topic", "orders", "--set", "retention.ms=987654321")
    write(node, "orders", hours_ago=2)
    assert "stop the node first" in recover(node, "--accept-loss", status=2)
    broker.stop()
    assert "is intact" in recover(node, "--accept-loss")
    damage_entry(node, b"987654321")
    # The last entry confirms that change's audit event. With it, the damage reaches the end of the log, as a torn write would.
    [segment] = metadata(node).glob("*.log")
    flip_bit(segment, len(segment.read_bytes().rstrip(b"\0")) - 2)
    logs = digests(broker.data / "orders-0") | {path: digest for path, digest in digests(metadata(node)).items() if path.suffix == ".log"}
    assert "`hanzo-stream recover-metadata --dry-run`" in run(broker, "server", status=4)
    before = digests(broker.data)
    assert logs.items() <= before.items()

    assert "choose --from-backup, --from DIR or --accept-loss" in recover(node, status=2)
    assert "hanzo.store.url is not set" in recover(node, "--from-backup", status=2)
    assert "the copy cannot be used" in recover(node, "--from", str(broker.data / "nothing"), status=2)
    assert "cannot be used with" in recover(node, "--from-backup", "--accept-loss", status=2)
    assert "loses at least 2 of" in recover(node, "--dry-run") and "revoked" in recover(node, "--accept-loss", "--dry-run")
    assert digests(broker.data) == before

    assert "revoked" in recover(node, "--accept-loss")
    assert list(metadata(node).glob("damaged-log-1/*.log"))
    for _ in range(2):
        broker.start()
        [problem] = wait_for_problems(node, [("deletion-suspended", "")])["problems"]
        assert " ".join(ACKNOWLEDGE) in problem["message"]
        assert samples(node.scrape(), "hanzo_problems", kind="deletion-suspended") == [1]
        assert read(node, "orders") == VALUES
        broker.stop()
    broker.start()
    assert leader_epoch(node, "orders") >= 1000 and new_producer_id(broker) > first_id + 1_000_000
    assert "lost-records" not in [note["kind"] for note in status(node)["notes"]]

    # The records went on existing only because of the suspension.
    node.command(*ACKNOWLEDGE)
    wait_for_problems(node, [])
    assert samples(node.scrape(), "hanzo_problems") == []
    with node.connect() as connection:
        wait_for(lambda: offset_for(connection, "orders", EARLIEST).offset == len(VALUES), 30, "the old retention applies")


def test_a_revoked_acl_does_not_return_unnoticed(tmp_path):
    authorizer = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
    grant = ("--principal", "User:intern", "--topic", "salaries", "--operation", "Read")
    with deployed(OneNode(tmp_path, SETTINGS | authorizer)) as node:
        broker = node.brokers[1]
        node.start()
        node.command("acls", "add", *grant)
        node.command("acls", "remove", *grant, "--yes")
        broker.stop()
        damage_entry(node, b"DeleteAcls")
        assert "`hanzo-stream recover-metadata --dry-run`" in run(broker, "server", status=4)
        assert "revoked" in run(broker, "recover-metadata", "--accept-loss")
        broker.start()
        assert "User:intern" in node.command("acls", "list")
        wait_for_problems(node, [("deletion-suspended", "")])


def test_entries_behind_the_damage_and_unknown_partitions_are_kept(node):
    broker = node.brokers[1]
    node.create_topic("forgotten", 2)
    node.create_topic("orders")
    node.command("configs", "alter", "--topic", "orders", "--set", "retention.ms=987654321")
    write(node, "forgotten")
    broker.stop()
    damage_entry(node, b"forgotten")
    report = recover(node, "--accept-loss")
    assert "forgotten-0, forgotten-1" in report
    broker.start()
    assert read(node, "forgotten") == VALUES and not list(broker.data.glob("*-stray"))
    assert "987654321" in node.command("configs", "describe", "--topic", "orders", "--output", "json")
    assert "retention.ms" in node.command("configs", "describe", "--topic", "forgotten")


@pytest.mark.parametrize("loss", ["directory", "files"])
def test_a_lost_log_is_rebuilt_from_the_partitions(node, loss):
    broker = node.brokers[1]
    write(node, node.create_topic("orders"))
    node.command("consume", "orders", "--group", "billing", "--from-beginning", "-n", str(len(VALUES)))
    broker.stop()
    shutil.rmtree(metadata(node))
    if loss == "files":
        metadata(node).mkdir()
    assert "recover-metadata" in run(broker, "server", status=2)
    recover(node, "--accept-loss")
    broker.start()
    write(node, "orders", [b"after"])
    assert node.command("consume", "orders", "--group", "billing", "--from-beginning", "-n", "1").split() == ["after"]
    assert read(node, "orders") == [*VALUES, b"after"]


def test_an_older_copy_is_restored_beside_newer_partitions(node, tmp_path):
    broker = node.brokers[1]
    compacted = {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"}
    node.create_topic("keys", config=compacted)
    write(node, node.create_topic("orders"), [b"deleted"])
    broker.stop()
    copy = shutil.copytree(metadata(node), tmp_path / "copy")
    broker.start()
    node.command("topics", "delete", "orders", "--yes")
    write(node, node.create_topic("orders"))
    epochs = []
    # The second time, the copy knows nothing of the epochs that the first has skipped.
    for _ in range(2):
        broker.stop()
        for path in metadata(node).glob("0*"):
            FAULTS["zeros"](path, None)
        assert "orders-0" in recover(node, "--from", str(copy))
        broker.start()
        epochs.append(leader_epoch(node, "keys"))
        for value in "abc":
            node.run("produce", "keys", "--key-separator", ":", stdin=f"key:{value}\n").check_returncode()
    assert epochs[1] >= epochs[0] + 1000
    threads = Path(f"/proc/{broker.pid}/task")
    wait_for(lambda: any(thread_name(thread) == "cleaner" for thread in threads.iterdir()), 60, "the cleaner runs")
    assert read(node, "orders") == VALUES
    assert read(node, "keys") == [b"a", b"b", b"c"] * 2
    node.command(*ACKNOWLEDGE)
    wait_for(lambda: read(node, "keys") == [b"c"], 60, "compaction goes on")
    wait_for_problems(node, [])


@pytest.mark.parametrize("fault", ["flipped bit", "zeros", "removed"])
def test_quorum_state_is_rebuilt_from_the_log(node, fault):
    broker = node.brokers[1]
    broker.expect_complaint("quorum-state.*rebuilt from the log")
    write(node, node.create_topic("orders"))
    broker.stop()
    FAULTS[fault](metadata(node) / "quorum-state", None)
    broker.start()
    assert read(node, "orders") == VALUES
    node.command("cluster", "status", "--check")
