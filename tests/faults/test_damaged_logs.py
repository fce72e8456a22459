"""One node with damaged files, links and a disk that cannot read: intact records are never destroyed, and the damage is named."""

import json
import os
import re
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

import pytest
from confluent_kafka import Producer

from lib import strace
from lib.batch import Batch, read_batches
from lib.broker import wait_for
from lib.committed import read_committed
from lib.file_faults import FAULTS, failing_reads, flip_bit
from lib.health import status
from lib.metrics import samples
from lib.produce import EARLIEST, delete_records, end_offset, fetch, offset_for, produce
from lib.production import OneNode, deployed
from lib.quorum import digests, offline
from lib.router import SECONDS, Partition

ORDERS = Partition("orders", 0)
KAFKA_STORAGE_ERROR = 56
VALUES = [b"%d" % number for number in range(100)]
SEGMENT = "orders-0/00000000000000000000.log"
CHECKPOINTS = [*(f"{kind}-offset-checkpoint" for kind in ("recovery-point", "log-start", "replication")), "hanzo-checkpoint-topic-ids"]


@pytest.fixture
def node(tmp_path):
    """Has `orders` with ten batches of ten records. Without a journal, which would repair recent damage by itself."""
    with deployed(OneNode(tmp_path, {"hanzo.journal.bytes": "0"})) as node:
        node.start()
        node.create_topic("orders")
        for first in range(0, len(VALUES), 10):
            write(node, *VALUES[first : first + 10])
        yield node
    assert node.unexpected_complaints() == []


def write(node: OneNode, *values: bytes, topic: str = "orders") -> int:
    with node.connect() as connection:
        response = produce(connection, topic, Batch(list(values)).encode())
    assert response.error_code == 0
    return response.base_offset


def flip_in_third_batch(segment: Path) -> None:
    content = bytearray(segment.read_bytes())
    position = 0
    for _ in range(2):
        position += 12 + int.from_bytes(content[position + 8 : position + 12])
    content[position + 70] ^= 1
    segment.write_bytes(content)


def findings(node: OneNode, section: str) -> dict[str, str]:
    return {found["kind"]: found["message"] for found in status(node)[section]}


@pytest.mark.parametrize("checkpoint", ["before the damage", "behind it"])
def test_a_flipped_bit_costs_only_its_batch_and_only_when_that_is_accepted(node, checkpoint):
    broker = node.brokers[1]
    broker.expect_complaint("cannot open the log.*offset 20, is damaged|offsets 20 to 29 are missing|from offset 20 on are set aside")
    if checkpoint == "behind it":
        broker.restart()
    broker.kill()
    if checkpoint == "before the damage":
        (broker.data / "recovery-point-offset-checkpoint").unlink(missing_ok=True)
    flip_in_third_batch(broker.data / SEGMENT)
    damaged = (broker.data / SEGMENT).read_bytes()
    broker.start()
    wait_for(lambda: "accept-loss orders-0" in findings(node, "problems").get("damaged-log", ""), SECONDS, broker.log_tail)
    assert node.run("cluster", "status", "--check").returncode == 1
    assert "stop the node first" in offline(broker.data, "repair-log", "orders-0", status=2)
    first, second = sorted(broker.data.glob("orders-0/*.log"))
    [bad_batch] = broker.data.glob("hanzo-set-aside/orders-0.*/*.log")
    assert first.read_bytes() + bad_batch.read_bytes() + second.read_bytes() == damaged
    assert write(node, b"after") == 100

    report = node.command("cluster", "accept-loss", "orders-0", "--dry-run")
    assert "offsets 20 to 29" in report and "dry run" in report
    with node.connect() as connection:
        assert [fetch(connection, "orders", offset).error_code for offset in (19, 20, 30)] == [0, KAFKA_STORAGE_ERROR, 0]
    accepted = json.loads(node.command("cluster", "accept-loss", "orders-0", "--yes", "--output", "json"))
    assert accepted["holes"] == [{"first": 20, "last": 29, "transactions": []}]
    assert read_committed(node.client(), ORDERS) == [*VALUES[:20], *VALUES[30:], b"after"]
    assert "no records of orders-0 are known to be lost" in node.command("cluster", "accept-loss", "orders-0")
    node.command("cluster", "status", "--check")


def test_a_stopped_node_is_repaired_after_a_dry_run(node):
    broker = node.brokers[1]
    broker.stop()
    flip_in_third_batch(broker.data / SEGMENT)
    damaged, before = (broker.data / SEGMENT).read_bytes(), digests(broker.data)
    report = offline(broker.data, "repair-log", "orders-0", "--dry-run")
    assert "offsets 20 to 29" in report and "90 records; the next one gets offset 100" in report and "dry run" in report
    assert digests(broker.data) == before
    [kept] = re.findall(r"^set aside +(.*)$", offline(broker.data, "repair-log", "orders-0"), re.MULTILINE)
    [bad_batch] = [path.read_bytes() for path in Path(kept).iterdir()]
    first, _, last = sorted(broker.data.glob("orders-0/*.log"))
    assert first.read_bytes() + bad_batch + last.read_bytes() == damaged
    assert "no damage was found" in offline(broker.data, "repair-log", "orders-0")

    broker.start()
    assert write(node, b"after") == 100
    assert read_committed(node.client(), ORDERS) == [*VALUES[:20], *VALUES[30:], b"after"]
    node.command("cluster", "status", "--check")


@pytest.mark.parametrize("is_commit", [False, True])
def test_repair_log_names_a_transaction_that_has_lost_its_marker(node, is_commit):
    broker = node.brokers[1]
    node.create_topic("payments")
    producer = Producer({**node.client(), "transactional.id": "payer", "log_level": 0})
    producer.init_transactions(SECONDS)
    for value, commits in ((b"first", is_commit), (b"second", True)):
        producer.begin_transaction()
        producer.produce("payments", value)
        assert producer.flush(SECONDS) == 0
        producer.commit_transaction(SECONDS) if commits else producer.abort_transaction(SECONDS)
    with node.connect() as connection:
        wait_for(lambda: end_offset(connection, "payments") == 4, SECONDS, "the markers are written")
    broker.stop()
    segment = broker.data / "payments-0" / f"{0:020}.log"
    flip_bit(segment, 12 + int.from_bytes(segment.read_bytes()[8:12]) + 70)
    outcome = "is aborted although it may have been committed" if is_commit else "was aborted, and stays so"
    for flags in (["--dry-run"], []):
        report = offline(broker.data, "repair-log", "payments-0", *flags)
        assert re.search(f"^transaction .* from offset 0 .*{outcome}", report, re.MULTILINE), report
    broker.start()
    assert read_committed(node.client(), Partition("payments", 0)) == [b"second"]


def test_repair_log_leaves_a_gap_that_has_no_room_for_its_markers(node):
    broker = node.brokers[1]
    broker.expect_complaint("offsets? 2 .*missing|cannot open the log|set aside|are lost|given up")
    node.create_topic("payments")
    producers = [Producer({**node.client(), "transactional.id": name, "log_level": 0}) for name in ("first", "second")]
    for producer in producers:
        producer.init_transactions(SECONDS)
        producer.begin_transaction()
        producer.produce("payments", b"never committed")
        assert producer.flush(SECONDS) == 0
    segment = broker.data / "payments-0" / f"{0:020}.log"
    start = segment.stat().st_size
    write(node, b"lost", topic="payments")
    end = segment.stat().st_size
    write(node, b"intact", topic="payments")
    broker.kill()
    # Without its header, the lost batch may have been either producer's marker.
    content = segment.read_bytes()
    segment.write_bytes(content[:start] + bytes(end - start) + content[end:])
    assert "`hanzo-stream cluster accept-loss payments-0 --force` gives it up" in offline(broker.data, "repair-log", "payments-0")
    broker.start()
    wait_for(lambda: "accept-loss payments-0" in findings(node, "problems").get("damaged-log", ""), SECONDS, broker.log_tail)
    assert "--force" in node.refusal("cluster", "accept-loss", "payments-0", "--yes")


def test_accepting_a_loss_names_what_it_refuses(node):
    for partition, code, reason in (("orders", 2, "as in orders-0"), ("orders-1", 1, "has 1 partitions"), ("other-0", 1, "other")):
        refused = node.run("cluster", "accept-loss", partition)
        assert refused.returncode == code and reason in refused.stderr, refused.stderr


def test_a_repair_names_what_it_refuses(node):
    node.stop()
    data = node.brokers[1].data
    before = digests(data)
    for partition, reason in (("orders", "as in orders-0"), ("orders-1", "no partition orders-1"), ("../orders-0", "is not a partition")):
        assert reason in offline(data, "repair-log", partition, status=2)
    assert digests(data) == before


def test_a_lost_segment_is_repaired_without_reusing_its_offsets(node):
    broker = node.brokers[1]
    broker.stop()
    (broker.data / SEGMENT).unlink()
    assert "offsets 0 to 99: a segment is missing" in offline(broker.data, "repair-log", "orders-0")
    broker.start()
    assert read_committed(node.client(), ORDERS) == []
    assert write(node, b"after") == 100


def test_consumers_reach_the_end_of_a_log_that_has_lost_its_last_batch(node):
    broker = node.brokers[1]
    broker.stop()
    os.truncate(broker.data / SEGMENT, (broker.data / SEGMENT).stat().st_size - 5)
    assert "offsets 90 to 99" in offline(broker.data, "repair-log", "orders-0")
    broker.start()
    assert read_committed(node.client(), ORDERS) == VALUES[:90]
    assert node.command("consume", "orders", "--from-beginning", "-e").split() == [value.decode() for value in VALUES[:90]]


@pytest.mark.parametrize("name", ["leader-epoch-checkpoint", "partition.metadata"])
def test_a_zeroed_file_is_rebuilt(node, name):
    broker, path = node.brokers[1], node.brokers[1].data / "orders-0" / name
    broker.expect_complaint(f"{name} was damaged")
    broker.stop()
    intact = path.read_bytes()
    path.write_bytes(bytes(len(intact)))
    broker.start()
    node.command("cluster", "status", "--check")
    assert read_committed(node.client(), ORDERS) == VALUES and path.read_bytes() == intact


def test_a_log_is_healthy_again_when_its_file_is_restored(node):
    broker, path = node.brokers[1], node.brokers[1].data / "orders-0/partition.metadata"
    broker.expect_complaint("cannot open the log")
    broker.stop()
    intact = path.read_bytes()
    path.write_bytes(bytes(len(intact)))
    # Without it, nothing proves whose records these are.
    (broker.data / "hanzo-extents").unlink()
    broker.start()
    assert "partition.metadata" in findings(node, "problems")["damaged-log"]
    assert samples(node.scrape(), "hanzo_problems", kind="damaged-log") == [1]
    path.write_bytes(intact)
    node.command("cluster", "status", "--wait")
    assert read_committed(node.client(), ORDERS) == VALUES and samples(node.scrape(), "hanzo_problems") == []


@pytest.mark.parametrize("name", CHECKPOINTS)
def test_a_zeroed_checkpoint_does_not_stop_the_node(node, name):
    broker = node.brokers[1]
    broker.expect_complaint(f"a checkpoint file is damaged.*{name}")
    broker.stop()
    (broker.data / name).write_bytes(bytes((broker.data / name).stat().st_size))
    broker.start()
    assert read_committed(node.client(), ORDERS) == VALUES
    assert name in findings(node, "notes")["checkpoint-damaged"] and (broker.data / f"{name}.damaged").exists()
    broker.restart()
    assert "checkpoint-damaged" not in findings(node, "notes") and write(node, b"after") == 100


def test_a_bad_sector_is_an_error_of_its_partition_and_a_problem(node, tmp_path):
    broker = node.brokers[1]
    broker.expect_complaint("Input/output error")
    write(node, b"other", topic=node.create_topic("other"))
    broker.restart()
    reads = "pread64,preadv2,sendfile"
    with strace.Injected(broker.pid, tmp_path, f"{reads}:error=EIO", calls=reads, path=broker.data / SEGMENT), node.connect() as connection:
        assert fetch(connection, "orders", 0).error_code == KAFKA_STORAGE_ERROR
        assert len(read_batches(fetch(connection, "other", 0).records)) == 1
    assert "orders-0" in findings(node, "problems")["damaged-log"]
    assert node.run("cluster", "status", "--check").returncode == 1


@pytest.fixture
def other_disk():
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
        yield Path(directory)


def test_a_partition_behind_a_link_is_served_and_waits_for_its_disk(node, other_disk):
    broker, link = node.brokers[1], node.brokers[1].data / "orders-0"
    broker.expect_complaint("cannot open the log")
    node.create_topic("other")
    broker.stop()
    away = Path(shutil.move(link, other_disk / "not-mounted"))
    link.symlink_to(other_disk / "orders")
    broker.start()
    write(node, b"other", topic="other")
    with node.connect() as connection:
        assert fetch(connection, "orders", 0).error_code == KAFKA_STORAGE_ERROR
        away.rename(other_disk / "orders")
        wait_for(lambda: offset_for(connection, "orders", EARLIEST).error_code == 0, SECONDS, "the log is opened")
    assert write(node, b"after") == 100
    broker.kill()
    broker.start()
    assert read_committed(node.client(), ORDERS) == [*VALUES, b"after"]

    broker.stop()
    flip_in_third_batch(broker.data / SEGMENT)
    offline(broker.data, "repair-log", "orders-0")
    broker.start()
    with node.connect() as connection:
        assert link.is_symlink() and end_offset(connection, "orders") == 101


@pytest.mark.parametrize(("file_system", "is_trusted"), [("tmpfs", True), ("ramfs", False)])
def test_syncfs_is_used_only_on_known_file_systems(tmp_path, file_system, is_trusted):
    """ramfs stands for FUSE, whose daemon does not hear of a syncfs."""
    (disk := tmp_path / "disk").mkdir()
    subprocess.run(["mount", "-t", file_system, "none", disk], check=True)
    try:
        with deployed(OneNode(tmp_path)) as node:
            node.brokers[1].data = disk / "data"
            node.start()
            with strace.Injected(node.brokers[1].pid, tmp_path, calls="syncfs,fdatasync") as traced:
                node.create_topic("wide", 70)
    finally:
        subprocess.run(["umount", "--lazy", disk], check=True)
    calls = re.findall(r"(syncfs|fdatasync)\(", "\n".join(traced.lines()))
    assert ("syncfs" in calls, calls.count("fdatasync") < 70) == (is_trusted, is_trusted)


def test_the_tail_is_written_again_after_an_unclean_stop(node):
    """After a failed fsync it would be in the page cache only. The log's own tests lose the power then."""
    broker = node.brokers[1]
    broker.kill()
    (broker.data / "recovery-point-offset-checkpoint").unlink(missing_ok=True)
    os.utime(broker.data / SEGMENT, (0, 0))
    broker.start()
    assert read_committed(node.client(), ORDERS) == VALUES and (broker.data / SEGMENT).stat().st_mtime > 0


def write_segments(node: OneNode) -> list[Path]:
    """`events` gets three segments of ten records."""
    node.create_topic("events", 1, 1, {"segment.ms": "1000"})
    with node.connect() as connection:
        for hour in range(3):
            batch = Batch(VALUES[10 * hour : 10 * hour + 10], timestamp_ms=int(time.time() - 3600 * (3 - hour)) * 1000)
            assert produce(connection, "events", batch.encode()).error_code == 0
    return sorted(node.brokers[1].data.glob("events-0/*.log"))


def test_a_missing_segment_is_named_and_never_skipped(node):
    broker, lost = node.brokers[1], range(10, 20)
    broker.expect_complaint(f"offsets {lost[0]} to {lost[-1]} are missing")
    segments = write_segments(node)
    broker.stop()
    segments[1].unlink()
    # The second start finds it again.
    for _ in range(2):
        broker.start()
        assert f"offsets {lost[0]} to {lost[-1]} are missing" in findings(node, "problems")["damaged-log"]
        with node.connect() as connection:
            assert offset_for(connection, "events", EARLIEST).offset == 0
            assert [fetch(connection, "events", offset).error_code for offset in (lost[0], 20)] == [KAFKA_STORAGE_ERROR, 0]
        consumed = node.run("consume", "events", "--exit-at-end", "--timeout", "3s")
        assert consumed.returncode != 0 and "KAFKA_STORAGE_ERROR" in consumed.stderr
        broker.stop()
    assert f"offsets {lost[0]} to {lost[-1]}" in offline(broker.data, "repair-log", "events-0")
    broker.start()
    assert findings(node, "problems") == {}
    assert read_committed(node.client(), Partition("events", 0)) == VALUES[: lost[0]] + VALUES[lost[-1] + 1 : 30]


def test_deleting_the_missing_records_ends_the_damage(node):
    broker = node.brokers[1]
    broker.expect_complaint("offsets 10 to 19 are missing")
    segments = write_segments(node)
    broker.stop()
    segments[1].unlink()
    broker.start()
    with node.connect() as connection:
        assert delete_records(connection, "events", 20) == (0, 20)
    assert findings(node, "problems") == {}


@pytest.mark.parametrize("by", ["the broker", "repair-log"])
def test_a_new_group_reads_what_is_left_after_the_oldest_segment_was_removed(node, by):
    broker = node.brokers[1]
    broker.expect_complaint("offsets 0 to 9 are (missing|lost)")
    segments = write_segments(node)
    broker.stop()
    segments[0].unlink()
    if by == "repair-log":
        assert "offsets 0 to 9" in offline(broker.data, "repair-log", "events-0")
    broker.start()
    consumed = node.command("consume", "events", "--group", "new", "--from-beginning", "-n", "20")
    assert consumed.split() == [value.decode() for value in VALUES[10:30]]
    if by == "the broker":
        assert "offsets 0 to 9" in findings(node, "problems")["records-lost"]
        assert "confirm with --yes" in node.refusal("cluster", "accept-loss", "events-0")
        assert "offsets 0 to 9, before the log start" in node.command("cluster", "accept-loss", "events-0", "--yes")
    assert findings(node, "problems") == {}


@pytest.mark.parametrize("name", [*CHECKPOINTS, "hanzo-extents"])
def test_no_fault_of_a_checkpoint_moves_the_log_start(node, tmp_path, name):
    broker = node.brokers[1]
    broker.expect_complaint("a checkpoint file is damaged")
    for start, fault in enumerate([*FAULTS.values(), None], 1):
        broker.restart()
        older = (broker.data / name).read_bytes()
        write(node, b"more")
        with node.connect() as connection:
            assert delete_records(connection, "orders", 10 * start) == (0, 10 * start)
        broker.stop()
        if fault:
            fault(broker.data / name, older)
        else:
            broker.prefix = failing_reads([broker.data / name], tmp_path / "trace")
        broker.start()
        assert read_committed(node.client(), ORDERS) == VALUES[10 * start :] + [b"more"] * start, fault
        assert findings(node, "problems") == {}
