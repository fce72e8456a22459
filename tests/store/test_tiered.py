"""Uploads to tiered storage and deletions from it: the keys, retention, leader changes, crashes and a failing store."""

import base64
import re
import time
from contextlib import contextmanager
from itertools import pairwise

import pytest

from lib.batch import Batch, read_batches
from lib.broker import wait_for
from lib.health import status
from lib.metrics import metric, samples
from lib.object_store import Directory, ObjectStore
from lib.produce import delete_records, fetch, produce
from lib.production import Deployment, OneNode, ProductionCluster

SECONDS = 120
HOUR_MS = 3_600_000
NOT_LEADER_OR_FOLLOWER, INVALID_CONFIG = 6, 40
EARLIEST, EARLIEST_LOCAL, PENDING_UPLOAD = -2, -4, -6
# Ten batches fill a segment.
BATCH, SEGMENT = 100, 1000
SETTINGS = {
    "remote.log.storage.system.enable": "true",
    "remote.log.manager.task.interval.ms": "100",
    "log.retention.check.interval.ms": "100",
    "log.segment.bytes": str(1 << 20),
    "hanzo.backup.continuous": "false",
    "hanzo.backup.interval.ms": "0",
}
TIERED = {"remote.storage.enable": "true"}
# Only the active segment stays on the disk.
MOVED = TIERED | {"local.retention.bytes": "1"}


@contextmanager
def running(brokers: Deployment, store: ObjectStore):
    brokers.store = store
    try:
        brokers.start()
        yield brokers
    finally:
        brokers.kill()


@pytest.fixture(scope="module")
def shared_node(minio, tmp_path_factory):
    bucket = minio.bucket()
    with running(OneNode(tmp_path_factory.mktemp("node"), SETTINGS | bucket.settings()), bucket) as node:
        yield node


@pytest.fixture
def node(shared_node):
    """One node on S3, without backups."""
    yield shared_node
    assert not shared_node.unexpected_complaints()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """The production cluster on a directory. Deletions wait for its backups."""
    store = Directory(tmp_path_factory.mktemp("store") / "objects")
    settings = SETTINGS | store.settings() | {"hanzo.backup.interval.ms": "300", "hanzo.backup.retention.ms": "1000"}
    with running(ProductionCluster(tmp_path_factory.mktemp("cluster"), settings), store) as brokers:
        yield brokers


@pytest.fixture(params=["node", "cluster"])
def brokers(request) -> Deployment:
    return request.getfixturevalue(request.param)


@pytest.fixture
def own_node(tmp_path, store):
    """One node for this test, on S3 and on a directory."""
    with running(OneNode(tmp_path / "node", SETTINGS | store.settings()), store) as node:
        yield node


def value(offset: int) -> bytes:
    return f"record {offset}.".encode().ljust(1000)


class Topic:
    """A new topic of one partition, whose records have their offsets as values."""

    def __init__(self, brokers: Deployment, name: str, config: dict[str, str]):
        self.brokers, self.name, self.end = (brokers, brokers.create_topic(name, config=config), 0)
        with brokers.connect() as connection:
            [found] = connection.ask("Metadata", 12, topics=[{"name": name}]).topics
        self.prefix = f"tier/{topic_id(found.topic_id)}/"

    def write(self, count: int, age_ms: int = 1000) -> None:
        end = self.end + count

        def append() -> bool:
            with self.brokers.connect(self.brokers.leader_of(self.name)) as connection:
                while self.end < end:
                    records = [value(offset) for offset in range(self.end, self.end + BATCH)]
                    produced = produce(connection, self.name, Batch(records, timestamp_ms=time.time_ns() // 1_000_000 - age_ms).encode())
                    if produced.error_code == NOT_LEADER_OR_FOLLOWER:
                        return False
                    assert (produced.error_code, produced.base_offset) == (0, self.end)
                    self.end += BATCH
            return True

        wait_for(append, SECONDS, f"the leader has appended up to {end}")

    def offset(self, timestamp: int) -> int:
        wanted = [{"name": self.name, "partitions": [{"partition_index": 0, "current_leader_epoch": -1, "timestamp": timestamp}]}]
        with self.brokers.connect(self.brokers.leader_of(self.name)) as connection:
            return (
                connection.ask("ListOffsets", 11, replica_id=-1, isolation_level=0, topics=wanted, timeout_ms=60_000)
                .topics[0]
                .partitions[0]
                .offset
            )

    def wait_for_offset(self, timestamp: int, offset: int) -> None:
        wait_for(
            lambda: self.offset(timestamp) == offset,
            SECONDS,
            lambda: f"offset {timestamp} is {offset}, not {self.offset(timestamp)}",
            every=0.05,
        )

    def objects(self, suffix: str = "") -> list[str]:
        return [key for key in self.brokers.store.keys(self.prefix) if key.endswith(suffix)]

    def segments(self) -> list[tuple[int, int]]:
        """The offset ranges of its `.log` objects."""
        return [(int(base), int(end)) for base, end, *_ in (key.rsplit("/", 1)[1].split("-") for key in self.objects(".log"))]

    def wait_for_segments(self, *bounds: int) -> None:
        wanted = list(pairwise(bounds))
        wait_for(lambda: self.segments() == wanted, SECONDS, lambda: f"the segments are {wanted}, not {self.segments()}", every=0.1)

    def wait_until_no_objects(self) -> None:
        wait_for(lambda: not self.objects(), SECONDS, lambda: f"{self.objects()} are deleted", every=0.1)

    def metric(self, name: str) -> float:
        return sum(samples(self.brokers.scrape(), f"hanzo_tiered_{name}", topic=self.name))

    def wait_for_metric(self, name: str, wanted: float) -> None:
        wait_for(lambda: self.metric(name) == wanted, SECONDS, lambda: f"{name} is {wanted}, not {self.metric(name)}", every=0.1)

    def alter(self, config: dict[str, str]) -> tuple[int, str | None]:
        return alter(self.brokers, 2, self.name, config)

    def assert_readable(self, start: int) -> None:
        records = []

        def read() -> bool:
            with self.brokers.connect(self.brokers.leader_of(self.name)) as connection:
                result = fetch(connection, self.name, start + len(records))
            assert result.error_code in (0, NOT_LEADER_OR_FOLLOWER), result
            records.extend(values(result.records))
            return start + len(records) >= self.end

        wait_for(read, SECONDS, lambda: f"more than {len(records)} records are read", every=0)
        assert records == [value(offset) for offset in range(start, self.end)]


def topic_id(uuid) -> str:
    return base64.urlsafe_b64encode(uuid.bytes).decode().rstrip("=")


def values(batches: bytes | None) -> list[bytes]:
    return re.findall(rb"record \d+\. +", b"".join(batch.records for batch in read_batches(batches or b"") if batch.crc_is_right))


def alter(brokers: Deployment, kind: int, name: str, config: dict[str, str]) -> tuple[int, str | None]:
    configs = [{"name": key, "config_operation": 0, "value": text} for key, text in config.items()]
    with brokers.connect() as connection:
        resource = {"resource_type": kind, "resource_name": name, "configs": configs}
        [result] = connection.ask("IncrementalAlterConfigs", 1, resources=[resource], validate_only=False).responses
    brokers.sync()
    return result.error_code, result.error_message


def problems(brokers: Deployment) -> dict[str, str]:
    return {problem["kind"]: problem["message"] for problem in status(brokers)["problems"]}


def store_lag(brokers: Deployment) -> float:
    return metric(brokers.scrape(), "hanzo_store_lag_seconds", task="tier")


def test_closed_segments_are_uploaded_unchanged(brokers, topic_name):
    topic = Topic(brokers, topic_name(), TIERED)
    topic.write(3 * SEGMENT + BATCH)
    topic.wait_for_offset(PENDING_UPLOAD, 3 * SEGMENT)
    assert topic.segments() == [(0, 1000), (1000, 2000), (2000, 3000)]
    local = sorted(brokers.brokers[brokers.leader_of(topic.name)].data.glob(f"{topic.name}-0/*.log"))[:3]
    assert [brokers.store.read(key) for key in topic.objects(".log")] == [path.read_bytes() for path in local]
    assert len(topic.objects(".index")) == len(topic.objects(".state")) == 3
    topic.wait_for_metric("bytes", sum(path.stat().st_size for path in local))
    topic.wait_for_metric("segments", 3)
    topic.wait_for_metric("lag_bytes", 0)


@pytest.mark.parametrize(
    ("config", "message"),
    [
        ({"cleanup.policy": "compact,delete"}, "cleanup.policy includes compact"),
        ({"retention.ms": "1000", "local.retention.ms": "2000"}, "local.retention.ms (2000) must not exceed retention.ms (1000)"),
        ({"retention.bytes": "1000", "local.retention.bytes": "-1"}, "local.retention.bytes (-1) must not exceed retention.bytes (1000)"),
        ({"remote.log.copy.disable": "true", "local.retention.ms": "1000"}, "local.retention.ms (1000) must be -2 or equal"),
        ({"remote.copy.lag.ms": "2000", "local.retention.ms": "1000"}, "remote.copy.lag.ms (2000) must not exceed"),
    ],
)
def test_contradictory_keys_are_refused(node, topic_name, config, message):
    configs = [{"name": key, "value": text} for key, text in (TIERED | config).items()]
    wanted = {"name": topic_name(), "num_partitions": 1, "replication_factor": 1, "assignments": [], "configs": configs}
    with node.connect() as connection:
        [created] = connection.ask("CreateTopics", 7, topics=[wanted], timeout_ms=60_000).topics
    for code, text in [(created.error_code, created.error_message), Topic(node, topic_name(), TIERED).alter(config)]:
        assert code == INVALID_CONFIG and message in text


def test_retention_and_delete_records_delete_remote_segments(brokers, topic_name):
    topic = Topic(brokers, topic_name(), MOVED)
    topic.write(SEGMENT, age_ms=3 * HOUR_MS)
    topic.write(4 * SEGMENT + BATCH)
    topic.wait_for_offset(EARLIEST_LOCAL, 5000)
    assert topic.offset(EARLIEST) == 0

    assert topic.alter({"retention.ms": str(2 * HOUR_MS)})[0] == 0
    topic.wait_for_offset(EARLIEST, 1000)
    topic.wait_for_segments(1000, 2000, 3000, 4000, 5000)

    # Three segments and the active one are just above this size.
    assert topic.alter({"retention.bytes": "3100000"})[0] == 0
    topic.wait_for_offset(EARLIEST, 2000)
    topic.wait_for_segments(2000, 3000, 4000, 5000)

    with brokers.connect(brokers.leader_of(topic.name)) as connection:
        assert delete_records(connection, topic.name, 3500) == (0, 3500)
    topic.wait_for_segments(3000, 4000, 5000)
    topic.assert_readable(3500)

    with brokers.connect(brokers.leader_of(topic.name)) as connection:
        assert delete_records(connection, topic.name, 5000) == (0, 5000)
    topic.wait_until_no_objects()
    topic.write(SEGMENT)
    topic.wait_for_segments(5000, 6000)


def test_retention_waits_for_the_archive(node, topic_name):
    topic = Topic(node, topic_name(), TIERED)
    topic.write(BATCH)
    # The archive's first round does not wait for the interval.
    assert topic.alter({"hanzo.archive": "jsonl", "hanzo.archive.interval.ms": str(HOUR_MS), "retention.bytes": "1"})[0] == 0
    wait_for(lambda: node.store.keys(f"archive/{topic.name}/"), SECONDS, "the first batch is archived", every=0.1)
    topic.write(2 * SEGMENT)
    # The commit that adds a segment would also drop the one before.
    topic.wait_for_offset(PENDING_UPLOAD, 2000)
    assert (topic.metric("segments"), topic.offset(EARLIEST)) == (2, 0)
    assert topic.alter({"hanzo.archive.interval.ms": "1000"})[0] == 0
    topic.wait_until_no_objects()


def test_copy_lag_and_disabled_copies_hold_segments_back(node, topic_name):
    by_size = Topic(node, topic_name(), TIERED | {"remote.copy.lag.ms": str(HOUR_MS), "remote.copy.lag.bytes": "1500000"})
    by_time = Topic(node, topic_name(), TIERED | {"remote.copy.lag.ms": str(HOUR_MS)})
    disabled = Topic(node, topic_name(), TIERED | {"remote.log.copy.disable": "true"})
    disabled.write(SEGMENT + BATCH)
    by_time.write(SEGMENT, age_ms=2 * HOUR_MS)
    by_time.write(SEGMENT + BATCH)
    by_size.write(3 * SEGMENT + BATCH)
    for topic in (by_time, by_size):
        topic.wait_for_offset(PENDING_UPLOAD, 1000)
    assert (by_time.segments(), by_size.segments(), disabled.objects()) == ([(0, 1000)], [(0, 1000)], [])
    assert disabled.alter({"remote.log.copy.disable": "false"})[0] == 0
    disabled.wait_for_segments(0, 1000)


def test_the_copy_rate_limits_uploads_and_can_be_raised(node, topic_name):
    rate = "remote.log.manager.copy.max.bytes.per.second"
    topic = Topic(node, topic_name(), TIERED)
    assert alter(node, 4, "", {rate: "1"})[0] == 0
    try:
        # The first chunk is sent at once. Paying for it takes days.
        topic.write(3 * SEGMENT + BATCH)
        wait_for(lambda: topic.metric("lag_segments") >= 2, SECONDS, "a backlog", every=0.1)
        assert len(topic.segments()) <= 1
    finally:
        assert alter(node, 4, "", {rate: str(2**63 - 1)})[0] == 0
    topic.wait_for_offset(PENDING_UPLOAD, 3000)


def test_disabling_needs_consent_and_deletes_the_objects(brokers, topic_name):
    topic = Topic(brokers, topic_name(), MOVED)
    topic.write(2 * SEGMENT + BATCH)
    topic.wait_for_offset(EARLIEST_LOCAL, 2000)
    code, message = topic.alter({"remote.storage.enable": "false"})
    assert code == INVALID_CONFIG and "remote.log.delete.on.disable=true" in message
    assert topic.alter({"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"})[0] == 0
    topic.wait_for_offset(EARLIEST, 2000)
    topic.wait_until_no_objects()

    assert topic.alter(TIERED)[0] == 0
    topic.write(SEGMENT)
    topic.wait_for_offset(EARLIEST_LOCAL, 3000)
    assert topic.segments() == [(2000, 3000)]
    topic.assert_readable(2000)


def test_a_new_leader_continues_where_the_old_one_has_committed(cluster, topic_name):
    topic = Topic(cluster, topic_name(), MOVED)
    topic.write(2 * SEGMENT + BATCH)
    topic.wait_for_offset(EARLIEST_LOCAL, 2000)
    old = cluster.leader_of(topic.name)
    cluster.kill(old)
    try:
        wait_for(
            lambda: all(cluster._view(number, topic.name)[0][0] in cluster.running() for number in cluster.running()),
            SECONDS,
            "a new leader",
        )
        topic.write(2 * SEGMENT)
        topic.wait_for_offset(EARLIEST_LOCAL, 4000)
        topic.wait_for_segments(0, 1000, 2000, 3000, 4000)
        epochs = [int(key.rsplit("-", 2)[1]) for key in topic.objects(".log")]
        assert epochs[1] < epochs[2]
        topic.assert_readable(0)
    finally:
        cluster.start(old)


def test_a_dead_store_keeps_segments_on_the_disk_across_a_crash(own_node, topic_name):
    store = own_node.store
    topic, deleted = (Topic(own_node, topic_name(), MOVED), Topic(own_node, "deleted", MOVED))
    for each in (topic, deleted):
        each.write(SEGMENT + BATCH)
        each.wait_for_offset(EARLIEST_LOCAL, 1000)
    # What a failed upload of the same offsets leaves behind, and an object that is not the broker's.
    orphan, foreign = (f"{topic.prefix}0/{0:020}-{500:020}-{0:010}-{1:010}.log", f"{topic.prefix}0/notes.txt")
    store.stop()
    topic.write(2 * SEGMENT)
    with own_node.connect() as connection:
        assert connection.ask("DeleteTopics", 5, topic_names=[deleted.name], timeout_ms=60_000).responses[0].error_code == 0
    own_node.kill()
    own_node.start()
    topic.wait_for_metric("lag_segments", 2)
    wait_for(lambda: any(kind.startswith("store-") for kind in problems(own_node)), SECONDS, "a finding", every=0.2)
    assert topic.offset(EARLIEST_LOCAL) == 1000
    topic.assert_readable(1000)
    again = Topic(own_node, deleted.name, MOVED)
    again.write(SEGMENT + BATCH)

    own_node.kill()
    store.start()
    for key in (orphan, foreign):
        store.write(key, b"x")
    own_node.start()
    topic.wait_for_offset(EARLIEST_LOCAL, 3000)
    topic.wait_for_segments(0, 1000, 2000, 3000)
    deleted.wait_until_no_objects()
    again.wait_for_offset(EARLIEST_LOCAL, 1000)
    assert foreign in topic.objects()
    for each in (topic, again):
        each.assert_readable(0)


def test_a_store_that_never_answers_is_reported(tmp_path, bucket, topic_name):
    with running(OneNode(tmp_path / "node", SETTINGS | bucket.settings() | {"hanzo.store.request.timeout.ms": "3000"}), bucket) as node:
        topic = Topic(node, topic_name(), MOVED)
        bucket.hang()
        topic.write(2 * SEGMENT + BATCH)
        topic.wait_for_metric("lag_segments", 2)
        wait_for(lambda: store_lag(node) > 1, SECONDS, "the lag grows", every=0.2)
        wait_for(lambda: "did not respond" in problems(node).get("store-unavailable", ""), SECONDS, "a finding", every=0.2)
        assert topic.offset(EARLIEST_LOCAL) == 0

        bucket.start()
        bucket.fail_after_storing(count=2, containing="manifest-")
        topic.wait_for_offset(EARLIEST_LOCAL, 2000)
        wait_for(lambda: store_lag(node) == 0 and not problems(node), SECONDS, lambda: f"no problems: {problems(node)}", every=0.2)
        # A download that exceeds the short timeout would fail its Fetch.
        del node.brokers[1].settings["hanzo.store.request.timeout.ms"]
        node.brokers[1].restart()
        topic.assert_readable(0)


def test_a_manifest_that_cannot_be_rebuilt_stops_uploads_and_deletes_nothing(tmp_path, directory, topic_name):
    with running(OneNode(tmp_path / "node", SETTINGS | directory.settings()), directory) as node:
        topic = Topic(node, topic_name(), MOVED)
        topic.write(SEGMENT + BATCH)
        topic.wait_for_offset(EARLIEST_LOCAL, 1000)
        node.kill()
        [manifest] = [key for key in topic.objects() if "/manifest-" in key]
        intact, keys = directory.read(manifest), topic.objects()
        [index] = [key for key in keys if key.endswith(".index")]
        intact_index = directory.read(index)
        directory.damage(manifest)
        directory.damage(index)
        node.start()
        topic.write(SEGMENT)
        message = wait_for(lambda: problems(node).get("store-object"), SECONDS, "a finding", every=0.2)
        assert manifest in message and "checksum" in message
        topic.wait_for_metric("lag_segments", 1)
        assert (topic.objects(), topic.offset(EARLIEST_LOCAL)) == (keys, 1000)
        directory.write(index, intact_index)
        directory.write(manifest, intact)
        topic.wait_for_offset(EARLIEST_LOCAL, 2000)
        topic.assert_readable(0)

        node.kill()
        node.brokers[1].settings["remote.log.storage.system.enable"] = "false"
        node.start()
        assert topic.name in wait_for(lambda: problems(node).get("tiering-disabled"), SECONDS, "a finding", every=0.2)
