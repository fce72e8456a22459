"""A log that cannot be opened: its partition is offline for everybody to see, nobody else's, and back as soon as the log can be opened."""

import urllib.request

import pytest

from lib.batch import Batch, read_batches
from lib.broker import Broker, wait_for
from lib.produce import end_offset, fetch, offset_for, produce
from lib.wire import Connection
from .conftest import create_topic
from .test_failed_directory import KAFKA_STORAGE_ERROR, LEADER_NOT_AVAILABLE, SEGMENT, Led, metadata, metric

GOOD = Batch([b"good"]).encode()


@pytest.fixture(autouse=True)
def of_this_repository(request):
    if request.config.getoption("--kafka"):
        pytest.skip("Apache Kafka takes the whole log directory offline")


def readiness(broker: Broker) -> tuple[int, str]:
    with urllib.request.urlopen(f"http://127.0.0.1:{broker.http_port}/readyz", timeout=60) as answer:
        return answer.status, answer.read().decode()


def test_it_is_shown_offline_and_comes_back_by_itself(own_broker, topic_name):
    broker = own_broker()
    broker.expect_complaint("cannot open the log, its partition is offline")
    broker.start()
    with Connection(broker.bootstrap, 30) as connection:
        topic = create_topic(connection, topic_name(), partitions=2)
        for partition in (0, 0, 0, 1):
            assert produce(connection, topic, GOOD, partition=partition).error_code == 0
    broker.stop()
    segment, elsewhere = broker.data / f"{topic}-0" / SEGMENT, broker.data / "elsewhere"
    segment.rename(elsewhere)
    broker.start()
    with Connection(broker.bootstrap, 30) as connection:
        ill, well = metadata(connection, topic)
        assert (ill.error, ill.leader, ill.offline) == (LEADER_NOT_AVAILABLE, -1, [1])
        assert well == Led(0, 1, well.epoch, [])
        for acks in (-1, 1):
            assert produce(connection, topic, GOOD, acks=acks).error_code == KAFKA_STORAGE_ERROR
        assert fetch(connection, topic, 0).error_code == KAFKA_STORAGE_ERROR
        assert offset_for(connection, topic, -1).error_code == KAFKA_STORAGE_ERROR
        assert metric(broker, "kafka_offline_partitions") == 1
        status, text = readiness(broker)
        assert status == 200 and text.startswith(f"ready, but 1 partitions are offline: {topic}-0: ") and "synced up to 3" in text
        assert produce(connection, topic, GOOD, partition=1).base_offset == 1

        elsewhere.rename(segment)
        wait_for(lambda: metric(broker, "kafka_offline_partitions") == 0, 30, "the log to be opened again", every=0.2)
        assert metadata(connection, topic)[0] == Led(0, 1, ill.epoch, [])
        assert produce(connection, topic, GOOD).base_offset == 3
        assert len(read_batches(fetch(connection, topic, 0).records)) == 4
        assert readiness(broker) == (200, "ready\n")
    assert len([line for line in broker.log_lines() if " ERROR " in line]) == 1, "it is said once"
    broker.restart()
    with Connection(broker.bootstrap, 30) as connection:
        assert [end_offset(connection, topic, partition) for partition in (0, 1)] == [4, 2]


def test_a_topic_that_is_offline_can_be_deleted(own_broker, topic_name):
    """Nothing of it is left for a topic of the same name."""
    broker = own_broker()
    broker.expect_complaint("cannot open the log, its partition is offline")
    broker.start()
    with Connection(broker.bootstrap, 30) as connection:
        topic = create_topic(connection, topic_name())
        for _ in range(3):
            assert produce(connection, topic, GOOD).error_code == 0
    broker.stop()
    (broker.data / f"{topic}-0" / SEGMENT).unlink()
    broker.start()
    with Connection(broker.bootstrap, 30) as connection:
        assert metadata(connection, topic)[0].leader == -1
        (answer,) = connection.ask("DeleteTopics", 5, topic_names=[topic], timeout_ms=60_000).responses
        assert answer.error_code == 0
        wait_for(lambda: not list(broker.data.glob(f"{topic}-*")), 60, "its files to be removed")
        create_topic(connection, topic)
        assert produce(connection, topic, GOOD).base_offset == 0
        assert metric(broker, "kafka_offline_partitions") == 0
