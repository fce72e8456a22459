"""A topic is deleted, and one of its name is created: nothing of the first is taken for the second's, whenever the broker is killed."""

import pytest

from lib.batch import Batch, read_batches
from lib.broker import wait_for
from lib.produce import EARLIEST, end_offset, fetch, offset_for, produce
from lib.wire import Connection

PARTITIONS = 60


def create(connection: Connection, topic: str, partitions: int, **config: str) -> None:
    configs = [{"name": key.replace("_", "."), "value": value} for key, value in config.items()]
    wanted = {"name": topic, "num_partitions": partitions, "replication_factor": 1, "assignments": [], "configs": configs}
    (created,) = connection.ask("CreateTopics", 7, topics=[wanted], timeout_ms=30_000, validate_only=False).topics
    assert created.error_code == 0, created


def send_delete(connection: Connection, topic: str) -> int:
    return connection.send("DeleteTopics", 6, topics=[{"name": topic, "topic_id": None}], timeout_ms=30_000)


def directories(broker, topic: str) -> list[str]:
    return [path.name for path in broker.data.iterdir() if path.name.startswith(f"{topic}-")]


def counts_of(connection: Connection, topic: str, partition: int = 0) -> list[int]:
    """How many records each batch has, from the log's start to its end."""
    offset, counts = offset_for(connection, topic, EARLIEST, partition).offset, []
    end = end_offset(connection, topic, partition)
    while offset < end:
        batches = read_batches(fetch(connection, topic, offset, partition).records)
        counts += [batch.count for batch in batches]
        offset = batches[-1].base_offset + batches[-1].last_offset_delta + 1
    return counts


def killed_amid_deletion(broker, topic: str) -> bool:
    """Creates the topic, deletes it, and kills the broker meanwhile: whether some directories still had their names."""
    with Connection(broker.bootstrap, 60) as connection:
        create(connection, topic, PARTITIONS)
        for partition in range(PARTITIONS):
            assert produce(connection, topic, Batch([b"old"] * 1000).encode(), partition=partition).error_code == 0
    broker.restart()  # notes how far each log is synced
    with Connection(broker.bootstrap, 60) as connection:
        send_delete(connection, topic)
        untouched = {f"{topic}-{partition}" for partition in range(PARTITIONS)}
        wait_for(lambda: set(directories(broker, topic)) != untouched, 30, "a part of the deletion", every=0)
        broker.kill()
    return not untouched.isdisjoint(directories(broker, topic))


@pytest.mark.timeout(300)
def test_killed_while_a_topic_is_deleted(request, own_broker, topic_name):
    """Neither its directories stay, nor what was noted of how far its logs were synced."""
    if request.config.getoption("--kafka"):
        pytest.skip("Apache Kafka removes files a minute later")
    topic = topic_name()
    broker = own_broker()
    broker.start()
    is_amid = False
    while not is_amid:  # on a busy machine the broker may be done before it is killed
        is_amid = killed_amid_deletion(broker, topic)
        broker.start()
        wait_for(lambda: not directories(broker, topic), 30, lambda: f"{len(directories(broker, topic))} directories are left")
    with Connection(broker.bootstrap, 60) as connection:
        create(connection, topic, PARTITIONS)
        for partition in range(PARTITIONS):
            assert produce(connection, topic, Batch([b"new"] * 5).encode(), partition=partition).error_code == 0
    broker.kill()
    broker.start()
    with Connection(broker.bootstrap, 60) as connection:
        assert [counts_of(connection, topic, partition) for partition in range(PARTITIONS)] == [[5]] * PARTITIONS


def restarted_into_compaction(broker, topic: str, batch: bytes) -> bool:
    """Fills a segment while the cleaner sleeps, and restarts the broker: whether the cleaner is reading that log now."""

    def compactions() -> int:
        return sum(f"partition={topic}-0" in line and "compacted" in line for line in broker.log_lines())

    broker.settings["log.cleaner.backoff.ms"] = "3600000"
    broker.restart()
    with Connection(broker.bootstrap, 60) as connection:
        for _ in range(60):
            assert produce(connection, topic, batch).error_code == 0
    before = compactions()
    broker.settings["log.cleaner.backoff.ms"] = "100"
    broker.restart()  # closes every file
    # The cleaner reads the keys of the whole segment before it writes anything.
    segment = broker.data / f"{topic}-0" / f"{0:020}.log"
    wait_for(lambda: broker.has_open(segment) or compactions() > before, 60, "a compaction", every=0)
    return compactions() == before


@pytest.mark.timeout(300)
def test_deleted_while_it_is_compacted(request, own_broker, topic_name):
    """What the cleaner writes ends in the directory that it reads, and not in that of the next topic of the name."""
    if request.config.getoption("--kafka"):
        pytest.skip("looks at the files that the cleaner writes")
    topic = topic_name()
    broker = own_broker()
    broker.start()
    compacted = {"cleanup_policy": "compact", "segment_bytes": str(50 << 20), "min_cleanable_dirty_ratio": "0"}
    with Connection(broker.bootstrap, 60) as connection:
        create(connection, topic, 1, **compacted)
    keys = [b"key-%d" % number for number in range(20_000)]
    batch = Batch([b"old" * 10] * len(keys), keys=keys).encode()
    while not restarted_into_compaction(broker, topic, batch):
        print("the cleaner finished before the test saw it")
    directory = broker.data / f"{topic}-0"
    with Connection(broker.bootstrap, 60) as connection:
        deleted = connection.receive("DeleteTopics", 6, send_delete(connection, topic)).responses
        assert [answer.error_code for answer in deleted] == [0]
        create(connection, topic, 1, **compacted)
        assert produce(connection, topic, Batch([b"new"] * 5, keys=[b"k"] * 5).encode()).error_code == 0
        names = sorted(path.name for path in directory.iterdir())
        # The cleaner has given up the deleted log by the time it has compacted another.
        other = f"{topic}-other"
        create(connection, other, 1, **compacted | {"segment_bytes": str(1 << 20)})
        for _ in range(2):
            assert produce(connection, other, batch).error_code == 0
        wait_for(lambda: any(f"partition={other}-0" in line and "compacted" in line for line in broker.log_lines()), 60, "a compaction")
        assert sorted(path.name for path in directory.iterdir()) == names
    broker.restart()
    with Connection(broker.bootstrap, 60) as connection:
        assert counts_of(connection, topic) == [5]
