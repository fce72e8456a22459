"""The production cluster is what the tests that use it rely on."""

import urllib.error
import urllib.request

import pytest

from lib.ports import free_port


def test_the_default_broker_does_not_own_the_data(production, topic_name):
    topic = production.create_topic(topic_name(), 3, avoid=2)
    assert [sorted(partition.replicas) for partition in production.partitions(topic).values()] == [[1, 3, 4]] * 3
    assert production.non_owner(topic) == 2
    assert production.rest().register(f"{topic}-value", {"type": "object"}) == 1
    production.sync()
    owners = [production.registry_url(number) for number in production.partitions("_schemas")[0].replicas]
    assert len(owners) == 3 and production.registry_url() not in owners


def test_every_port_needs_a_login_and_acls(production, topic_name):
    topic, user = production.create_topic(topic_name()), production.new_user()
    assert production.rest(user=None).refused("GET", "/subjects")[0] == 401
    with pytest.raises(urllib.error.HTTPError, match="401") as refused:
        urllib.request.urlopen(f"{production.http_url(4)}/metrics", timeout=30, context=production.tls)
    refused.value.close()
    assert "AUTHORIZATION_FAILED" in production.run("produce", topic, user=user, stdin="one\n").stderr
    production.allow(user, "--producer", "--topic", topic)
    assert production.run("produce", topic, user=user, stdin="one\n").returncode == 0
    assert f'kafka_topic_messages_in_total{{topic="{topic}"}} 1' in production.scrape()


def test_the_metadata_barrier_raises_for_a_broker_that_it_cannot_reach(production):
    broker = production.brokers[4]
    production.sync()
    broker.port, port = free_port(), broker.port
    try:
        with pytest.raises(TimeoutError, match="4: ConnectionRefusedError"):
            production.sync(seconds=0)
    finally:
        broker.port = port
