"""Each client library with transactions: commit, abort, offsets in a transaction, fencing and read_committed, with each group protocol."""

import re
from contextlib import ExitStack

import pytest
from confluent_kafka import ConsumerGroupTopicPartitions, Producer
from confluent_kafka.admin import AdminClient

from lib import drivers, isolation
from lib.admin import create_topic
from lib.broker import wait_for
from lib.drivers import Client, Copier, Member, Record, Security
from lib.production import password

PARTITIONS = 3
STEP = 30
SECONDS = 60
BROKER_SETTINGS = {**drivers.FAST_REBALANCES, "transaction.state.log.num.partitions": "4"}
# How the libraries word PRODUCER_FENCED and INVALID_PRODUCER_EPOCH.
FENCED = re.compile(r"fenced|old epoch|INVALID_PRODUCER_EPOCH|fences the current one", re.IGNORECASE)

every_client = pytest.mark.parametrize(
    ("client", "protocol"),
    [pytest.param(one, protocol, id=f"{one.name}-{protocol}") for one in drivers.CHOSEN if one.transactional for protocol in one.protocols],
)


@every_client
def test_transactions(client, protocol, bootstrap, topic_name):
    source, target = (create_topic(bootstrap, topic_name(suffix), PARTITIONS) for suffix in ("in", "out"))
    check_transactions(client, protocol, {"bootstrap.servers": bootstrap}, source, target)


@pytest.mark.long
@every_client
def test_transactions_on_the_production_cluster(client, protocol, production, topic_name):
    name, user = topic_name(), production.new_user()
    source, target = (production.create_topic(f"{name}-{suffix}", PARTITIONS) for suffix in ("in", "out"))
    production.allow(user, "--operation", "read", "--topic", name, "--group", name, "--prefixed")
    production.allow(user, "--operation", "write", "--topic", target, "--transactional-id", target)
    security = Security("SASL_SSL", "PLAIN", user, password(user), production.ca_file)
    check_transactions(client, protocol, production.client(broker=production.non_owner(target)), source, target, security)


def check_transactions(client: Client, protocol: str, settings: dict, source: str, target: str, security: Security | None = None) -> None:
    """Four transactions: committed, aborted, committed, and fenced while open. The transactional id is the target's name."""
    bootstrap, group = settings["bootstrap.servers"], f"{source}-copier"
    admin, producer = AdminClient(settings), Producer(settings)
    for number in range(4 * STEP):
        producer.produce(source, f"value {number}", f"key {number}", number % PARTITIONS)
    assert producer.flush(SECONDS) == 0

    def offsets(require_stable: bool) -> dict[int, int]:
        (response,) = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)], require_stable=require_stable).values()
        return {place.partition: place.offset for place in response.result(SECONDS).topic_partitions if place.offset >= 0}

    def expect_committed(records: list[Record]) -> None:
        isolation.wait_until_stable(settings, target)
        positions = {record.partition: record.offset + 1 for record in records}
        wait_for(lambda: offsets(True) == positions, SECONDS, lambda: f"offsets {positions}, not {offsets(False)}")

    with ExitStack() as running:
        copier = running.enter_context(Copier(client, bootstrap, source, target, group, target, security, protocol))
        reader = running.enter_context(Member(client, bootstrap, target, f"{target}-reader", security, protocol, read_committed=True))
        copier.wait_until_initialized()

        committed = copier.copy(STEP)
        assert isolation.has_open_transaction(settings, target)
        assert (reader.records, offsets(False)) == ([], {})
        copier.commit()
        expect_committed(committed)

        copier.copy(STEP)
        copier.abort()
        expect_committed(committed)

        committed += copier.copy(STEP)
        copier.commit()
        expect_committed(committed)

        copier.copy(STEP)
        successor = running.enter_context(Copier(client, bootstrap, source, target, f"{source}-successor", target, security, protocol))
        successor.wait_until_initialized()
        error = copier.failed_commit()
        assert FENCED.search(error), error
        expect_committed(committed)

        committed += successor.copy(STEP)
        successor.commit()
        successor.stop()

        # A reader that has the last record of a partition has passed every aborted one.
        for partition in range(PARTITIONS):
            producer.produce(target, "end", "end", partition)
        assert producer.flush(SECONDS) == 0
        reader.wait_until(lambda: sum(record.value == b"end" for record in reader.records) == PARTITIONS, SECONDS, "each partition's end")
        reader.stop()

    assert contents([record for record in reader.records if record.value != b"end"]) == contents(committed)
    assert len(isolation.read(settings, target, "read_uncommitted")) == 5 * STEP + PARTITIONS, "the aborted records are in the log"


def contents(records: list[Record]) -> list[tuple]:
    """By partition, and within it in the order given."""
    return [(record.partition, record.key, record.value) for record in sorted(records, key=lambda record: record.partition)]
