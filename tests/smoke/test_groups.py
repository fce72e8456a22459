"""Consumer groups, in the classic protocol and in that of KIP-848."""

import pytest
from confluent_kafka import Consumer
from smoke.clients import SECONDS, new_consumer, new_producer, numbered, receive, send, values_of

from lib.broker import wait_for

PARTITIONS = 4
BROKER_SETTINGS = {"group.consumer.heartbeat.interval.ms": "500", "group.consumer.min.heartbeat.interval.ms": "500"}


@pytest.fixture(params=["classic", "consumer"])
def client(request, node):
    return {**node.client(), "group.protocol": request.param}


def wait_for_even_assignment(*members: Consumer) -> None:
    def is_even() -> bool:
        for member in members:
            member.poll(0.05)
        shares = [[assigned.partition for assigned in member.assignment()] for member in members]
        return sorted(sum(shares, [])) == list(range(PARTITIONS)) and len(set(map(len, shares))) == 1

    wait_for(is_even, SECONDS, f"{len(members)} members share the partitions")


def test_a_group_rebalances_when_a_member_joins_and_leaves(node, client, topic_name):
    topic = node.create_topic(topic_name(), PARTITIONS)
    with new_consumer(client, topic) as first:
        first.subscribe([topic])
        with new_consumer(client, topic) as second:
            second.subscribe([topic])
            wait_for_even_assignment(first, second)
        wait_for_even_assignment(first)


def test_a_new_member_resumes_at_the_committed_offset(node, client, topic_name):
    topic = node.create_topic(topic_name())
    send(new_producer(node.client()), topic, numbered(0, 20))
    for start in (0, 10):
        with new_consumer(client, topic) as consumer:
            consumer.subscribe([topic])
            messages = receive(consumer, 10)
            assert values_of(messages) == numbered(start, start + 10)
            consumer.commit(messages[-1], asynchronous=False)
