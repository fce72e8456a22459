"""The journal of a log directory: how many fsyncs it takes, and what is left after a power loss."""

import os
from contextlib import suppress
from itertools import takewhile

import pytest

from lib import journal, power, recovery, strace
from lib.admin import create_topic
from lib.batch import Batch
from lib.broker import release_binary, wait_for
from lib.cluster import Cluster
from lib.commands import run
from lib.in_flight import RECORDS, Writers
from lib.produce import produce, produce_request, receive_produced
from lib.small_disk import SmallDisk
from lib.wire import Connection

TOPIC, SEGMENT = "events", f"{0:020}.log"

pytestmark = pytest.mark.timeout(900)


@pytest.fixture(autouse=True)
def only_ours(request):
    if request.config.getoption("--kafka") or request.config.getoption("--bootstrap"):
        pytest.skip("about this repository's files")


@pytest.fixture
def disk(tmp_path):
    disk = power.PowerCutDisk(tmp_path)
    yield disk
    disk.remove()


def start(broker, partitions: int) -> Writers:
    broker.start()
    create_topic(broker.bootstrap, TOPIC, partitions)
    journal.write_until_journaled(broker, TOPIC)
    return Writers(TOPIC, partitions, seed=0)


def write_pipelined(connection: Connection, written: Writers, partitions) -> None:
    """One request for each partition, all in one packet."""
    batches = [(partition, Batch([os.urandom(100)]).encode()) for partition in partitions]
    connection.send_raw(b"".join(produce_request(TOPIC, batch, partition=partition) for partition, batch in batches))
    for partition, batch in batches:
        produced = receive_produced(connection)
        assert produced.error_code == 0
        written.acknowledged[partition][produced.base_offset] = batch[RECORDS:]


def lose_power(disk, broker) -> None:
    broker.kill()
    disk.cut()
    disk.power_on()


@pytest.mark.timing
@pytest.mark.parametrize("partitions", [range(5), [0] * 5, range(16)], ids=["five", "one", "sixteen"])
def test_pipelined_requests_share_one_fsync(own_broker, tmp_path, partitions):
    """A round waits only briefly for requests that are being appended, so this count needs free processors."""
    broker = own_broker()
    written, rounds = start(broker, 16), 40
    with Connection(broker.bootstrap, 60) as connection:
        with strace.Injected(broker.pid, tmp_path, "fdatasync:delay_enter=20000", calls="fdatasync,fsync,syncfs") as traced:
            for _ in range(rounds):
                write_pipelined(connection, written, partitions)
    # The surplus is for the first rounds, which do not know yet that an fsync is slow, and for the file's growth.
    assert rounds <= traced.injected() <= rounds * 1.5


@pytest.mark.parametrize("partitions", [3, 70], ids=["files", "volume"])
def test_records_survive_after_their_journal_space_is_reused(disk, own_broker, partitions):
    broker = own_broker({"hanzo.journal.bytes": str(64 * journal.BLOCK)}, data=disk.mountpoint / "data")
    written = start(broker, partitions)
    path, size = broker.data / journal.FILE, (2 + 64) * journal.BLOCK
    with Connection(broker.bootstrap, 60) as connection:
        write_pipelined(connection, written, range(partitions))
        # The file grows in the background.
        wait_for(lambda: write_pipelined(connection, written, [0]) or path.stat().st_size >= size, 60, "the journal's full size", every=0)
        for _ in range(150):
            write_pipelined(connection, written, [0])
    assert path.stat().st_size == size
    lose_power(disk, broker)
    broker.start()
    written.check(broker.bootstrap)


@pytest.mark.parametrize("call", ["pwritev", "fdatasync"])
def test_power_loss_at_each_write_and_sync(disk, own_broker, tmp_path, long_run, call):
    """strace counts for each thread: on the journal the rounds reach the count first, on segments the appends and checkpoints."""
    broker = own_broker({"hanzo.journal.bytes": str(4 * journal.BLOCK)}, data=disk.mountpoint / "data")
    written = start(broker, 2)
    for paths in ([broker.data / journal.FILE], list(broker.data.glob(f"{TOPIC}-*/{SEGMENT}"))):
        for number in range(1, 40 if long_run else 4):
            with strace.Injected(broker.pid, tmp_path, f"{call}:signal=SIGKILL:when={number}", calls=call, path=paths):
                with pytest.raises(ConnectionError), Connection(broker.bootstrap, 60) as connection:
                    for _ in range(5000):
                        write_pipelined(connection, written, range(2))
            lose_power(disk, broker)
            broker.start()
            written.check(broker.bootstrap)


@pytest.mark.parametrize("command", [["replay-journal"], ["restore", "--in-place"]], ids=lambda command: command[0])
def test_an_offline_command_completes_the_segments(disk, own_broker, command):
    broker = own_broker(data=disk.mountpoint / "data")
    written = start(broker, 2)
    assert "is in use" in journal.replay(broker.data, status=2)
    with Connection(broker.bootstrap, 60) as connection:
        write_pipelined(connection, written, [1])
    lose_power(disk, broker)
    assert "needs replay" in journal.replay(broker.data, "--dry-run")
    assert journal.is_guarded(broker.data)
    run([release_binary(), *command, "--data-dir", broker.data])
    lose_power(disk, broker)
    assert written.acknowledged[1][0] in (broker.data / f"{TOPIC}-1" / SEGMENT).read_bytes(), "records are lost"
    assert not journal.is_guarded(broker.data) and "nothing to replay" in journal.replay(broker.data)
    assert "has no meta.properties" in journal.replay(disk.mountpoint, status=2)


def test_a_clean_stop_leaves_nothing_to_replay(disk, own_broker):
    broker = own_broker(data=disk.mountpoint / "data")
    written = start(broker, 2)
    with Connection(broker.bootstrap, 60) as connection:
        write_pipelined(connection, written, range(2))
    broker.stop()
    lose_power(disk, broker)
    assert not journal.is_guarded(broker.data) and not (broker.data / journal.FILE).exists()
    broker.start()
    written.check(broker.bootstrap)


def test_a_damaged_journal_is_reported_and_kept(own_broker):
    broker = own_broker()
    written = start(broker, 1)
    with Connection(broker.bootstrap, 60) as connection:
        for _ in range(2):
            write_pipelined(connection, written, [0])
    broker.kill()
    path, (first, _) = broker.data / journal.FILE, written.acknowledged[0].values()
    path.write_bytes(path.read_bytes().replace(first, bytes(len(first))))
    broker.expect_complaint("ERROR .*the journal could not be replayed completely")
    broker.start()
    assert "is damaged" in run([release_binary(), "cluster", "status", "--bootstrap-server", broker.bootstrap])
    assert path.with_suffix(".damaged").exists()
    written.check(broker.bootstrap)


def test_a_failed_sync_of_a_segment_in_a_checkpoint_takes_the_directory_offline(own_broker, tmp_path):
    broker = own_broker({"hanzo.journal.bytes": str(64 * journal.BLOCK)})
    written = start(broker, 2)
    broker.expect_complaint("Input/output error")
    with strace.Injected(broker.pid, tmp_path, "fdatasync:error=EIO", calls="fdatasync", path=broker.data / f"{TOPIC}-1" / SEGMENT):
        with Connection(broker.bootstrap, 60) as connection, suppress(ConnectionError):
            write_pipelined(connection, written, [1])
            for _ in range(40):
                produce(connection, TOPIC, Batch([b"fills the journal"]).encode())
        assert broker.process.wait(60) == 4
    # What the kernel may have done with the pages that it could not write.
    os.truncate(broker.data / f"{TOPIC}-1" / SEGMENT, 0)
    broker.start()
    written.check(broker.bootstrap)


def test_large_batches_bypass_the_journal_and_a_small_disk_limits_it(own_broker, tmp_path):
    small = SmallDisk(tmp_path, megabytes=20)
    try:
        broker = own_broker({"hanzo.disk.reserve.bytes": str(4 << 20)}, data=small.mountpoint / "data")
        written, large = start(broker, 1), os.urandom(300_000)
        with Connection(broker.bootstrap, 60) as connection:
            for _ in range(300):
                write_pipelined(connection, written, [0])
            assert produce(connection, TOPIC, Batch([large]).encode()).error_code == 0
        content = (broker.data / journal.FILE).read_bytes()
        assert large[:100] not in content and len(content) <= (1 << 20) + 2 * journal.BLOCK
    finally:
        small.remove()


def test_the_journal_is_replayed_on_a_full_disk(own_broker, tmp_path):
    small = SmallDisk(tmp_path, megabytes=64)
    try:
        broker = own_broker({"hanzo.disk.reserve.bytes": str(4 << 20)}, data=small.mountpoint / "data")
        written, segment = start(broker, 1), broker.data / f"{TOPIC}-0" / SEGMENT
        with Connection(broker.bootstrap, 60) as connection:
            for _ in range(20):
                write_pipelined(connection, written, [0] * 10)
        broker.kill()
        # A power loss takes the pages that only the journal had made durable. Then something else fills the disk.
        batches = [batch for _, batch in sorted(written.acknowledged[0].items())]
        content = (broker.data / journal.FILE).read_bytes()
        lost = list(takewhile(lambda batch: batch in content, reversed(batches)))
        assert lost
        os.truncate(segment, segment.read_bytes().index(lost[-1]))
        with suppress(OSError), open(small.mountpoint / "filler", "wb", buffering=0) as filler:
            while small.free_bytes():
                filler.write(bytes(4096))
        broker.expect_complaint("is full|o space")
        broker.start()
        written.check(broker.bootstrap)
        broker.stop()
    finally:
        small.remove()


def test_replay_does_not_revive_truncated_records(tmp_path):
    cluster = Cluster(tmp_path, settings={"broker.session.timeout.ms": "60000"})
    try:
        recovery.start(cluster, 1, 2, 3)
        old = cluster.controller()
        new, data = old % 3 + 1, cluster.brokers[old].data
        recovery.create(cluster, [new, old], TOPIC)
        cluster.lead(TOPIC, old)
        journal.write_until_journaled(cluster.brokers[old], TOPIC)
        with cluster.frozen(new), cluster.connect(old) as connection:
            # The follower's waiting fetch takes the first.
            for value in (b"fetched", b"diverged"):
                assert produce(connection, TOPIC, Batch([value]).encode(), acks=1).error_code == 0
                wait_for(lambda value=value: value in (data / journal.FILE).read_bytes(), 30, "the background sync")
            moves = [{"name": TOPIC, "partitions": [{"partition_index": 0, "replicas": [new, old]}]}]
            connection.ask("AlterPartitionReassignments", 0, timeout_ms=30_000, topics=moves)
            connection.ask("ElectLeaders", 1, election_type=0, topic_partitions=[{"topic": TOPIC, "partitions": [0]}], timeout_ms=30_000)
        segment = data / f"{TOPIC}-0" / SEGMENT
        wait_for(lambda: b"diverged" not in segment.read_bytes(), 60, "the truncation")
        cluster.kill(old)
        journal.replay(data)
        assert b"diverged" not in segment.read_bytes(), "truncated records are back"
    finally:
        cluster.kill()
