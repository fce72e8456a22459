"""A real Prometheus scrapes a broker with real clients: what it stores, and an alert that comes and goes."""

import json
import re
import time
from collections.abc import Callable
from contextlib import suppress

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import NewTopic

from lib.broker import REPOSITORY, wait_for
from lib.prometheus import Prometheus

ALERT = "KafkaConsumerGroupLag"
RECORDS = 100_500
PARTITIONS = 2
RETENTION_SECONDS = 4 * 3600
GROUP = "billing"


@pytest.fixture
def topic(deployment, topic_name) -> str:
    settings = {"retention.ms": str(RETENTION_SECONDS * 1000), "retention.bytes": "100000000"}
    return deployment.create_topic(topic_name(), PARTITIONS, config=settings, avoid=deployment.coordinator(GROUP))


@pytest.fixture
def prometheus(deployment, tmp_path):
    rules = (REPOSITORY / "deploy/prometheus/rules.yaml").read_text()
    process = Prometheus(tmp_path / "prometheus", deployment, re.sub(r"for: \d+m", "for: 3s", rules))
    yield process
    process.stop()


def produce(deployment, topic: str, count: int) -> None:
    producer = Producer({**deployment.client(), "linger.ms": 20, "queue.buffering.max.messages": 1_000_000})
    for number in range(count):
        producer.produce(topic, value=b"x", partition=number % PARTITIONS)
    assert producer.flush(60) == 0


def consume(deployment, topic: str, count: int) -> None:
    """Reads on where the group stands, and commits."""
    consumer = Consumer(
        {**deployment.client(), "group.id": GROUP, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    )  # fmt: skip
    consumer.subscribe([topic])
    try:
        left, deadline = count, time.monotonic() + 60
        while left > 0:
            assert time.monotonic() < deadline, f"{left} records are missing"
            left -= len(consumer.consume(min(left, 10_000), 1.0))
        consumer.commit(asynchronous=False)
    finally:
        consumer.close()


def eventually(check: Callable[[], None]) -> None:
    """A scrape that takes longer than its interval fails, and its series are missing until the next one."""
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        with suppress(AssertionError, ValueError):
            return check()
        time.sleep(0.2)
    return check()


@pytest.mark.timeout(400)
def test_a_lag_alert_comes_and_goes(deployment, topic, prometheus):
    produce(deployment, topic, 20)
    consume(deployment, topic, 20)
    prometheus.wait_until_up()
    assert prometheus.alerts(ALERT) == []
    began = time.time()
    produce(deployment, topic, RECORDS)

    def check_firing() -> None:
        [alert] = prometheus.alerts(ALERT)
        assert alert["state"] == "firing"
        assert (alert["labels"]["group"], alert["labels"]["topic"], alert["labels"]["severity"]) == (GROUP, topic, "warning")
        assert alert["annotations"]["summary"].startswith(f"group {GROUP} is {RECORDS} records behind")

    eventually(check_firing)
    assert prometheus.query(f"count_over_time(ALERTS{{alertname='{ALERT}', alertstate='pending'}}[10m])"), "it was pending first"
    eventually(lambda: check_what_is_stored(prometheus, topic, deployment.replication_factor))
    eventually(lambda: check_age_and_margin(prometheus, topic, began))

    def check_ended() -> None:
        assert prometheus.alerts(ALERT) == []
        one = json.dumps({"group": GROUP, "topic": topic}, sort_keys=True)
        assert prometheus.query(f"sum by (group, topic) (kafka_consumer_group_lag_seconds{{topic='{topic}'}})") == {one: 0}
        unread = prometheus.query(f"kafka_consumer_group_retention_margin_seconds{{topic='{topic}'}}")
        assert unread == {}, "what is read has no margin"

    consume(deployment, topic, RECORDS)
    eventually(check_ended)


def check_what_is_stored(prometheus: Prometheus, topic: str, replicas: int) -> None:
    """Counters, gauges and histograms are there, and say what happened."""
    total = 20 + RECORDS
    assert prometheus.query(f"sum(kafka_topic_messages_in_total{{topic='{topic}'}})") == {"{}": total}
    assert prometheus.query(f"sum(kafka_high_watermark{{topic='{topic}'}})") == {"{}": total * replicas}
    assert prometheus.query(f"sum(kafka_log_segments{{topic='{topic}'}})") == {"{}": PARTITIONS * replicas}
    assert prometheus.query(f"sum(kafka_consumer_lag{{group='{GROUP}'}})") == {"{}": RECORDS}
    assert prometheus.query(f"kafka_quorum_leader_id >= 0 and kafka_quorum_voters == {replicas}") != {}
    assert prometheus.query("sum(kafka_offline_partitions + kafka_under_replicated_partitions)") == {"{}": 0}
    assert prometheus.query("hanzo_log_directory_free_bytes > 0") != {}
    for histogram in ("kafka_log_flush_duration_seconds", 'kafka_request_duration_seconds{api="Produce"}'):
        name, labels = (histogram.split("{")[0], "{" + histogram.partition("{")[2] if "{" in histogram else "")
        [quantile] = prometheus.query(f"histogram_quantile(0.5, sum by (le) ({name}_bucket{labels}))").values()
        assert 0 < quantile < 5
    names = prometheus.query("group by (__name__) ({job='hanzo-stream', __name__=~'kafka_.*|hanzo_.*|process_.*'})")
    assert len(names) > 60


def check_age_and_margin(prometheus: Prometheus, topic: str, began: float) -> None:
    """The oldest unread record was written after `began`; its segment goes `retention.ms` after the newest record in it."""
    ages = prometheus.query(f"kafka_consumer_group_lag_seconds{{topic='{topic}'}}")
    age_max = time.time() - began + 10
    assert len(ages) == PARTITIONS and all(0 < age < age_max for age in ages.values()), ages
    margins = prometheus.query(f"kafka_consumer_group_retention_margin_seconds{{topic='{topic}'}}")
    assert len(margins) == PARTITIONS
    assert all(RETENTION_SECONDS - age_max < margin <= RETENTION_SECONDS for margin in margins.values()), margins
    assert set(prometheus.query(f"kafka_consumer_group_retention_margin_bytes{{topic='{topic}'}}").values()) == {1e8}
    assert set(prometheus.query(f"kafka_consumer_group_lost_records{{topic='{topic}'}}").values()) == {0}


def test_who_waits_is_counted(own_deployment):
    deployment = own_deployment({"min.insync.replicas": "1", "offsets.topic.replication.factor": "1"})
    deployment.start()
    at_start = deployment.unexpected_complaints()
    # Followers wait in Fetch requests too, so nothing here has any.
    topic = deployment.create_topic("waiting", PARTITIONS, replicas=1)
    leader = deployment.leader_of(topic)

    def waiting(operation: str) -> int:
        [count] = re.findall(rf'^kafka_purgatory_requests{{operation="{operation}"}} (\d+)$', deployment.scrape(leader), re.M)
        return int(count)

    assert waiting("Fetch") == 0
    settings = {**deployment.client(), "group.id": "waiting", "enable.auto.commit": False, "fetch.wait.max.ms": 50_000}
    consumer = Consumer(settings)
    try:
        consumer.assign([TopicPartition(topic, 0, 0)])
        consumer.poll(0)
        wait_for(lambda: waiting("Fetch") == 1, 30, "a Fetch that waits for records")
        produce(deployment, topic, 1)
        assert consumer.poll(30) is not None, "it was woken"
    finally:
        consumer.close()
    wait_for(lambda: waiting("Fetch") == 0, 30, "nobody to wait when the consumer is gone")
    assert [waiting(operation) for operation in ("Produce", "JoinGroup", "SyncGroup")] == [0, 0, 0]
    assert deployment.unexpected_complaints() == at_start


def test_what_was_deleted_unread_is_told(deployment, topic):
    produce(deployment, topic, 2 * PARTITIONS)
    consume(deployment, topic, 1)
    produce(deployment, topic, 5 * PARTITIONS)
    admin = deployment.admin()
    for done in admin.delete_records([TopicPartition(topic, partition, 5) for partition in range(PARTITIONS)]).values():
        done.result(20)

    def lost() -> float:
        samples = re.findall(rf'^kafka_consumer_group_lost_records{{.*topic="{topic}".*}} (\d+)$', deployment.scrape(), re.M)
        return sum(map(int, samples))

    # The group has read one record, of a partition whose first five are gone.
    wait_for(lambda: lost() == 4, 60, "the loss")


def test_without_partition_labels_and_with_few_series(own_deployment):
    deployment = own_deployment({"hanzo.metrics.partition.labels": "false", "hanzo.metrics.max.series": "3"})
    deployment.start()
    at_start = deployment.unexpected_complaints()
    admin = deployment.admin()
    for done in admin.create_topics([NewTopic(f"topic-{number}", 3, len(deployment.brokers)) for number in range(5)]).values():
        done.result(20)
    deployment.sync()
    produce(deployment, "topic-4", 10)
    text = deployment.scrape(deployment.running()[-1])
    assert "partition=" not in text
    sizes = re.findall(r"^kafka_log_size_bytes\{topic=\"(topic-\d)\"\} \d+$", text, re.M)
    assert sizes == ["topic-0", "topic-1", "topic-2"]
    assert 'hanzo_metrics_series_left_out{family="kafka_log_size_bytes"} 2' in text
    assert re.search(r"^kafka_partitions 15$", text, re.M), "totals count what is left out"
    assert deployment.unexpected_complaints() == at_start
    deployment.stop()
