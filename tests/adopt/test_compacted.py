"""Apache Kafka is killed just after it has compacted a topic: its segments have gaps above its recovery point."""

import shutil

import pytest

from adopt.test_adopt import adopt
from lib.admin import create_topic
from lib.apache_kafka import ApacheKafka
from lib.batch import Batch, read_batches
from lib.broker import wait_for
from lib.produce import end_offset, fetch, produce
from lib.wire import Connection

BATCHES = 40
TOPIC = "compacted"
CLEANER_CHECKPOINT = "cleaner-offset-checkpoint"

pytestmark = pytest.mark.timeout(400)


@pytest.fixture(scope="module")
def killed_kafka(tmp_path_factory):
    kafka = ApacheKafka(tmp_path_factory.mktemp("kafka"), {"log.cleaner.backoff.ms": "100", "log.segment.delete.delay.ms": "3600000"})
    kafka.start()
    try:
        create_topic(kafka.bootstrap, TOPIC, segment_bytes=str(1 << 20), min_cleanable_dirty_ratio="0.01")
        with Connection(kafka.bootstrap, timeout=60) as connection:
            for number in range(BATCHES):
                batch = Batch([bytes(100_000)], keys=[b"often" if number % 10 else b"once-%d" % number]).encode()
                wait_for(lambda batch=batch: produce(connection, TOPIC, batch).error_code == 0, 60, "Kafka accepts records")
            # Only now, so that one cleaning covers all closed segments.
            change = {"name": "cleanup.policy", "config_operation": 0, "value": "compact"}
            connection.ask("IncrementalAlterConfigs", 1, resources=[{"resource_type": 2, "resource_name": TOPIC, "configs": [change]}])
        wait_for(lambda: f"{TOPIC} 0 30\n" in (kafka.data / CLEANER_CHECKPOINT).read_text(), 120, "Kafka has compacted")
    finally:
        kafka.kill()
    # As it is when the kill comes before the next periodic checkpoint.
    (kafka.data / "recovery-point-offset-checkpoint").write_text("")
    return kafka.data


def batch_offsets(bootstrap: str) -> list[int]:
    offsets = []
    with Connection(bootstrap, timeout=60) as connection:
        while (position := offsets[-1] + 1 if offsets else 0) < end_offset(connection, TOPIC):
            offsets += [batch.base_offset for batch in read_batches(bytes(fetch(connection, TOPIC, position).records))]
    return offsets


@pytest.mark.parametrize("missing", [f"{TOPIC}-0/*.deleted", CLEANER_CHECKPOINT], ids=["after-its-checkpoint", "before-its-checkpoint"])
def test_gaps_of_compaction_are_no_torn_tail(killed_kafka, own_broker, tmp_path, missing):
    data = shutil.copytree(killed_kafka, tmp_path / "data")
    for path in data.glob(missing):
        path.unlink()
    done = adopt(data)
    assert done.returncode == 0, done.stderr
    broker = own_broker({"node.id": "1"}, data=data)
    for _ in range(2):
        broker.start()
        assert batch_offsets(broker.bootstrap) == [0, 10, 20, *range(29, BATCHES)]
        broker.kill()
