"""Every fault on every kind of file of one node: nothing is lost, no consumer gets a wrong record, and the cluster heals by itself."""

import itertools
import shutil
import time
from pathlib import Path

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

from lib.broker import wait_for
from lib.file_faults import FAULTS, contents, failing_reads, flip_bit
from lib.health import status
from lib.produce import fetch
from lib.quorum import wait_for_voters
from lib.recovery import SETTINGS, TOPIC, ask, create, read, start, wait_for_isr, write
from lib.wire import Connection

pytestmark = pytest.mark.timeout(400)
VICTIM = 1
HOUR_MS = 3_600_000
# A pattern in the partition's directory, and which of its matches.
FILES = [("*.log", 0), ("*.log", 1), ("*.log", -1), *((f"*.{kind}", 1) for kind in ("index", "timeindex", "txnindex")), ("*.snapshot", -1)]
FILES += [("leader-epoch-checkpoint", 0), ("partition.metadata", 0)]
# Bytes of a batch that its checksum does not cover: a high and the lowest of the base offset, the length, the leader epoch.
HEADER_BYTES = [5, 7, 11, 15]


class Matrix:
    """One partition for each fault. The victim leads all, and they have the same three segments, three epochs and aborted transactions."""

    def __init__(self, cluster, count: int):
        self.cluster, self.victim, self.count = cluster, cluster.brokers[VICTIM], count
        self.values: list[bytes] = []
        cluster.start()
        settings = {"segment.ms": HOUR_MS, "index.interval.bytes": 1, "message.timestamp.after.max.ms": 24 * HOUR_MS}
        configs = [{"name": name, "value": str(value)} for name, value in settings.items()]
        assignments = [{"partition_index": index, "broker_ids": [1, 2, 3]} for index in range(count)]
        wanted = {"name": TOPIC, "num_partitions": -1, "replication_factor": -1, "assignments": assignments, "configs": configs}
        assert ask(cluster, 2, "CreateTopics", 5, topics=[wanted], timeout_ms=30_000, validate_only=False).topics[0].error_code == 0
        cluster.wait_until_in_sync(TOPIC)
        self.producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "writer", "log_level": 0})
        self.producer.init_transactions(60)
        self.timestamp = int(time.time() * 1000)

    def write(self, commit: bool = True) -> None:
        self.producer.begin_transaction()
        for _ in range(3):
            value = b"%d" % len(self.values) if commit else b"aborted"
            for index in range(self.count):
                self.producer.produce(TOPIC, value, partition=index, timestamp=self.timestamp + len(self.values))
            assert self.producer.flush(60) == 0
            self.values += [value] if commit else []
        self.producer.commit_transaction(60) if commit else self.producer.abort_transaction(60)

    def write_segment(self) -> None:
        """Segments roll by the records' timestamps. These are in the future, so that the markers' do not count."""
        self.timestamp += 2 * HOUR_MS
        self.write(commit=False)
        self.write()

    def file(self, index: int, pattern: str, position: int) -> Path:
        return sorted((self.victim.data / f"{TOPIC}-{index}").glob(pattern))[position]

    def lead(self) -> None:
        def leads_all() -> bool:
            self.cluster.run("cluster", "elect-leaders", "--topic", TOPIC)
            return {partition.leader for partition in self.cluster.partitions(TOPIC).values()} == {VICTIM}

        wait_for(leads_all, 90, lambda: f"the victim leads: {status(self.cluster)}", every=0.3)

    def check(self) -> None:
        settings = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True, "check.crcs": True, "log_level": 0}
        settings |= {"auto.offset.reset": "error", "fetch.error.backoff.ms": 50}
        consumer = Consumer({"bootstrap.servers": self.cluster.bootstrap, **settings})
        consumer.assign([TopicPartition(TOPIC, index, OFFSET_BEGINNING) for index in range(self.count)])
        found, ended = [[] for _ in range(self.count)], set()
        while len(ended) < self.count:
            message = consumer.poll(90)
            assert message is not None, f"partitions {set(range(self.count)) - ended} stall: {status(self.cluster)}"
            if message.error() is None:
                found[message.partition()].append((message.offset(), message.value()))
            else:
                assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                ended.add(message.partition())
        consumer.close()
        # The last partition is never damaged.
        assert [value for _, value in found[-1]] == self.values
        assert [index for index, records in enumerate(found) if records != found[-1]] == []


@pytest.fixture
def cluster(own_cluster):
    """Not started yet. A busy test machine must not move leaders."""
    slow = {"broker.session.timeout.ms": "60000", "auto.leader.rebalance.enable": "false", "transaction.state.log.num.partitions": "1"}
    return own_cluster(settings=SETTINGS | slow)


def test_every_fault_on_every_file_of_a_partition(cluster, tmp_path):
    faults = list(itertools.product(FILES, FAULTS.values()))
    headers = list(itertools.product([0, -1], HEADER_BYTES))
    matrix = Matrix(cluster, len(faults) + len(headers) + len(FILES) + 1)
    victim = matrix.victim
    for _ in range(3):
        matrix.write_segment()
        older = contents(victim.data)
        victim.stop()
        start(cluster, VICTIM)
        matrix.lead()
    matrix.write()
    matrix.check()
    cluster.wait_until_in_sync(TOPIC)

    victim.stop()
    indexes = itertools.count()
    for file, fault in faults:
        path = matrix.file(next(indexes), *file)
        fault(path, older.get(path))
    for segment, position in headers:
        flip_bit(matrix.file(next(indexes), "*.log", segment), position)
    victim.prefix = failing_reads([matrix.file(next(indexes), *file) for file in FILES], tmp_path / "trace")
    start(cluster, VICTIM)
    cluster.run("cluster", "elect-leaders", "--topic", TOPIC)
    matrix.check()

    # The disk reads again. Damage that no consumer has met yet is found when the victim leads.
    victim.stop()
    victim.prefix = ()
    start(cluster, VICTIM)

    def serves_everything() -> bool:
        matrix.lead()
        matrix.check()
        cluster.command("cluster", "status", "--check", "--wait", "60s")
        return {partition.leader for partition in cluster.partitions(TOPIC).values()} == {VICTIM}

    wait_for(serves_everything, 120, "the victim has served every record, and has not stepped aside")


def test_a_replica_that_does_not_lead_never_sends_a_corrupt_batch(cluster):
    """A follower here; a leader that steps aside during a Fetch is in the same state."""
    for broker in cluster.brokers.values():
        broker.settings["replica.selector.class"] = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
    cluster.start()
    create(cluster, [2, VICTIM, 3])
    for first in (0, 100):
        write(cluster, range(first, first + 100))
    victim = cluster.brokers[VICTIM]
    victim.stop()
    # The first record, behind the 61 bytes of the batch header.
    flip_bit(min(victim.data.glob(f"{TOPIC}-0/*.log")), 65)
    start(cluster, VICTIM)
    wait_for_isr(cluster, {1, 2, 3})

    def is_refused() -> bool:
        fetched = fetch(connection, TOPIC, 0)
        assert not fetched.records
        return fetched.error_code == KafkaError.KAFKA_STORAGE_ERROR

    with Connection(victim.bootstrap, 60) as connection:
        wait_for(is_refused, 60, "the follower finds the damage")
    assert read(cluster) == list(range(200))


@pytest.mark.parametrize("stop", ["stop", "kill"])
def test_a_missing_oldest_segment_does_not_become_the_log_start(cluster, stop):
    """The only other complete replicas are eligible, not in sync, when the victim returns as the leader."""
    cluster.start()
    create(cluster, [1, 2, 3])
    cluster.command("configs", "alter", "--topic", TOPIC, "--set", "segment.ms=1", "--yes")
    victim, written = cluster.brokers[VICTIM], 0
    while len(list(victim.data.glob(f"{TOPIC}-0/*.log"))) < 3:
        write(cluster, range(written, written := written + 100))
    for number in (3, 2, 1):
        getattr(cluster.brokers[number], stop)()
    min(victim.data.glob(f"{TOPIC}-0/*.log")).unlink()
    start(cluster, 1, 2, 3)
    wait_for_isr(cluster, {1, 2, 3})
    cluster.command("cluster", "status", "--check", "--wait", "60s")
    cluster.lead(TOPIC, VICTIM)
    assert read(cluster) == list(range(written))


def metadata_faults(long_run: bool) -> list[tuple[str, str]]:
    if long_run:
        return list(itertools.product(["*.log", "quorum-state"], FAULTS))
    return [("*.log", "flipped bit"), ("*.log", "last entry"), ("quorum-state", "zeros"), ("quorum-state", "removed")]


def test_a_damaged_metadata_log_is_copied_again_and_the_partitions_stay(cluster, long_run):
    cluster.start()
    create(cluster, [1, 2, 3])
    create(cluster, [VICTIM], "single")
    for topic in (TOPIC, "single"):
        write(cluster, range(100), topic)
    victim = cluster.brokers[VICTIM]
    metadata = victim.data / "hanzo-metadata"
    for pattern, fault in [*metadata_faults(long_run), (None, "the directory is removed")]:
        older = contents(metadata)
        cluster.command("configs", "alter", "--topic", TOPIC, "--set", f"retention.ms={len(victim.log_lines())}d", "--yes")
        victim.stop()
        if fault == "last entry":
            flip_bit(path := max(metadata.glob(pattern)), path.stat().st_size - 2)
        elif pattern:
            FAULTS[fault](path := min(metadata.glob(pattern)), older.get(path))
        else:
            shutil.rmtree(metadata)
        start(cluster, VICTIM)
        wait_for_voters(cluster, 2, [1, 2, 3])
        cluster.command("cluster", "status", "--check", "--wait", "60s")
        cluster.wait_for_quorum(1, 2, 3)
        assert read(cluster, "single") == list(range(100)), (pattern, fault)
    assert list(victim.data.glob("*-stray")) == []
    assert any("keeps its metadata log as hanzo-metadata/damaged-log-1" in line for line in victim.log_lines())
