"""Every client reads past the offsets that deduplication and dead-lettering leave without a record."""

import pytest

from lib.batch import Batch
from lib.commands import kcat
from lib.console_cluster import append
from lib.drivers import CHOSEN, Member
from lib.produce import produce

SECONDS = 60
# Many responses then have only empty batches.
BROKER_SETTINGS = {"fetch.max.bytes": "1024", "group.initial.rebalance.delay.ms": "0"}


@pytest.mark.parametrize("client", CHOSEN, ids=lambda client: client.name)
def test_a_consumer_passes_a_long_run_of_repeats(client, shared_one_node):
    node = shared_one_node
    topic = node.create_topic(client.name, config={"hanzo.dedup.id": "key"})

    def send(*batches: str) -> None:
        with node.connect() as connection:
            for ids in batches:
                assert produce(connection, topic, Batch([b"v"] * len(ids), keys=[name.encode() for name in ids]).encode()).error_code == 0

    send("ab", *["ab"] * 60, "aca", "b")
    with Member(client, node.bootstrap, topic, topic) as member:
        member.wait_until(lambda: len(member.records) >= 3, SECONDS, "the record behind the repeats")
        send("a", "bc", "d")
        member.wait_until(lambda: len(member.records) >= 4, SECONDS, "the last record")
        member.commit()
    assert [(record.key, record.offset) for record in member.records] == [(b"a", 0), (b"b", 1), (b"c", 123), (b"d", 129)]
    assert "lag 0," in node.command("groups", "describe", topic)


@pytest.mark.parametrize("client", [client for client in CHOSEN if client.name in ("kafka-go", "kafkajs")], ids=lambda client: client.name)
def test_a_consumer_passes_a_long_run_of_dead_letters(client, shared_one_node):
    node = shared_one_node
    topic = node.create_topic(f"invalid-{client.name}", config={"hanzo.validation": "dead_letter"})
    node.rest().register(f"{topic}-value", {"type": "integer"})
    for value in [b"1", *[b"invalid"] * 40, b"2"]:
        append(node, topic, 0, [value])
    with Member(client, node.bootstrap, topic, topic) as member:
        member.wait_until(lambda: len(member.records) >= 2, SECONDS, "the record behind the dead letters")
    assert [(record.value, record.offset) for record in member.records] == [(b"1", 0), (b"2", 41)]


def test_kcat_reaches_the_end_behind_repeats(shared_one_node):
    node = shared_one_node
    topic = node.create_topic("end", config={"hanzo.dedup.id": "key"})
    with node.connect() as connection:
        for _ in range(40):
            assert produce(connection, topic, Batch([b"v"], keys=[b"a"]).encode()).error_code == 0
    assert kcat(node.bootstrap, "-C", "-t", topic, "-e", "-q", "-f", "%o ").split() == ["0"]
