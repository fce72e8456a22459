"""Records that are refused, deleted unread, or left behind by expired offsets are counted, and the status names who is affected."""

import json
import socket
import time
from contextlib import suppress

import pytest
from confluent_kafka import KafkaError, Producer

from lib.batch import Batch
from lib.broker import wait_for
from lib.metrics import samples
from lib.produce import delete_records, end_offset, fetch, produce, produce_request
from lib.wire import Connection

BROKER_SETTINGS = {"offsets.retention.check.interval.ms": "200"}
LOST = "hanzo_consumer_group_lost_records_total"
EXPIRED = "hanzo_consumer_group_expired_unread_records_total"
OFFSET_OUT_OF_RANGE = 1
SECONDS = 60


def filled(deployment, name: str, records: int) -> str:
    """A topic without a replica on the coordinator of the group of the same name."""
    deployment.create_topic(name, avoid=deployment.coordinator(name))
    with deployment.connect(deployment.leader_of(name)) as connection:
        wait_for(lambda: produce(connection, name, Batch([b"x"] * records).encode()).error_code == 0, SECONDS, "the append")
    return name


def commit(deployment, group: str, offsets: dict[str, int], retention_ms: int = -1) -> None:
    deployment.wait_for_coordinator(group)
    topics = [{"name": name, "partitions": [{"partition_index": 0, "committed_offset": offset}]} for name, offset in offsets.items()]
    with deployment.connect(deployment.coordinator(group)) as connection:
        response = connection.ask(
            "OffsetCommit", 4, group_id=group, generation_id_or_member_epoch=-1, retention_time_ms=retention_ms, topics=topics
        )
    assert [topic.partitions[0].error_code for topic in response.topics] == [0] * len(offsets)


def wait_for_sample(deployment, name: str, value: int, **labels: str) -> None:
    def found() -> list[float]:
        return samples(deployment.scrape(), name, **labels)

    wait_for(lambda: found() == [value], SECONDS, lambda: f"{name} is {value}, not {found()}")


def notes(deployment, kind: str, **user: str) -> list[str]:
    status = json.loads(deployment.run("cluster", "status", "--output", "json", **user).stdout)
    return [note["message"] for note in status["notes"] if note["kind"] == kind]


def in_two_hours() -> int:
    return int(time.time() + 7200) * 1000


def test_a_loss_between_two_scrapes_is_counted_once(deployment, topic_name):
    topic = group = filled(deployment, topic_name(), 100)
    quick = f"{group}-quick"
    commit(deployment, group, {topic: 10})
    wait_for_sample(deployment, "kafka_consumer_group_lag", 90, group=group)
    commit(deployment, quick, {topic: 30})
    wait_for_sample(deployment, "kafka_consumer_group_lag", 70, group=quick)

    with deployment.connect(deployment.leader_of(topic)) as leader:
        commit(deployment, quick, {topic: 100})
        assert delete_records(leader, topic, 50) == (0, 50)
        assert fetch(leader, topic, 10).error_code == OFFSET_OUT_OF_RANGE
        commit(deployment, group, {topic: 60})
        wait_for_sample(deployment, LOST, 40, group=group)

        # This time the group is stopped, and returns after its loss was counted.
        assert delete_records(leader, topic, 80) == (0, 80)
        wait_for_sample(deployment, LOST, 60, group=group)
        assert fetch(leader, topic, 60).error_code == OFFSET_OUT_OF_RANGE
        commit(deployment, group, {topic: 100})

    wait_for_sample(deployment, "kafka_consumer_group_lost_records", 0, group=group)
    assert samples(deployment.scrape(), LOST, topic=topic) == [60]


def test_offsets_that_expire_before_unread_records_are_logged_and_counted(deployment, topic_name):
    topic = group = filled(deployment, topic_name(), 300)
    line = f"offsets of group {group} expired with 288 unread records in topic {topic}"
    deployment.expect_complaint(line)

    # All that remains of this topic is a transaction marker.
    finished = deployment.create_topic(topic_name("all-read"))
    producer = Producer({**deployment.client(), "transactional.id": finished})
    producer.init_transactions(SECONDS)
    producer.begin_transaction()
    producer.produce(finished, b"x")
    producer.commit_transaction(SECONDS)
    with deployment.connect(deployment.leader_of(finished)) as leader:
        wait_for(lambda: end_offset(leader, finished) == 2, SECONDS, "the marker")

    commit(deployment, group, {finished: 1, topic: 12}, retention_ms=1)
    wait_for_sample(deployment, EXPIRED, 288, group=group)
    coordinator = deployment.brokers[deployment.coordinator(group)]
    wait_for(lambda: line in "".join(coordinator.log_lines()), SECONDS, coordinator.log_tail)
    assert samples(deployment.scrape(), "kafka_consumer_group_lag", group=group) == []


def test_a_wrong_clock_is_noted_for_those_who_may_see_the_topic(production, topic_name):
    topic = production.create_topic(topic_name(), avoid=1)
    errors = []
    producer = Producer({**production.client(), "client.id": "gateway"})
    producer.produce(topic, b"x", timestamp=in_two_hours(), on_delivery=lambda error, _: errors.append(error.code()))
    producer.flush(SECONDS)
    assert errors == [KafkaError.INVALID_TIMESTAMP]

    expected = f"topic {topic} from client 'gateway' (User:admin at 127.0.0.1) with INVALID_TIMESTAMP"
    wait_for(lambda: expected in "".join(notes(production, "records-refused")), SECONDS, "the note")
    production.command("cluster", "status", "--wait")

    user = production.new_user()
    production.allow(user, "--cluster", "--operation", "Describe")
    assert notes(production, "records-refused", user=user) == []
    production.allow(user, "--topic", topic, "--operation", "Describe")
    wait_for(lambda: expected in "".join(notes(production, "records-refused", user=user)), SECONDS, "the user's note")


def test_a_refusal_without_a_response_is_counted(production, topic_name):
    topic = production.create_topic(topic_name(), config={"max.message.bytes": "100"})
    with production.connect(production.leader_of(topic)) as leader:
        leader.send_raw(produce_request(topic, Batch([b"x" * 200]).encode(), acks=0))
        wait_for_sample(production, "kafka_request_errors_total", 1, api="Produce", error="MESSAGE_TOO_LARGE")
    wait_for(lambda: topic in "".join(notes(production, "records-refused")), SECONDS, "the note")


def test_only_an_attempt_to_log_in_counts_as_a_failed_login(production):
    node = production.brokers[1]
    production.expect_complaint("127.0.0.1")
    for greeting in (b"", b"GET / HTTP/1.0\r\n\r\n", b"\0\0\0\4ping"):
        for tls in (None, production.tls):
            with Connection(node.bootstrap, SECONDS, tls) as connection, suppress(OSError):
                connection.send_raw(greeting)
                connection.socket.shutdown(socket.SHUT_WR)
                while connection.socket.recv(4096):
                    pass

    with Connection(node.bootstrap, SECONDS, production.tls) as connection, pytest.raises(PermissionError):
        connection.log_in("alice", "last-year")
    assert sum(samples(production.scrape(1), "kafka_authentications_total", result="failure")) == 1
    wait_for(lambda: "alice" in "".join(notes(production, "authentication-failed")), SECONDS, "the note")
