"""Records and clients that Apache Kafka's defaults lose: old timestamps, reused sequences, empty batches, and IPv6 on 0.0.0.0."""

import socket
import subprocess
import time

import pytest
from confluent_kafka import Producer

from lib.batch import Batch, read_batches
from lib.broker import wait_for
from lib.console_cluster import append
from lib.drivers import CHOSEN, DRIVERS, Member
from lib.health import status
from lib.produce import fetch, produce
from lib.tiered import first_local_offset

SECONDS = 60
OUT_OF_ORDER_SEQUENCE_NUMBER = 45
INVALID_RECORD = 87
BROKER_SETTINGS = {"log.retention.check.interval.ms": "100", "log.cleaner.backoff.ms": "100", "group.initial.rebalance.delay.ms": "0"}


@pytest.fixture
def node(shared_one_node):
    return shared_one_node


def test_a_record_with_its_timestamp_in_seconds_stays_and_is_reported(node):
    topic = node.create_topic("in-seconds")
    producer = Producer({**node.client(), "client.id": "gateway"})
    producer.produce(topic, b"kept", timestamp=int(time.time()))
    assert producer.flush(SECONDS) == 0

    def notes() -> list[str]:
        return [note["message"] for note in status(node)["notes"] if note["kind"] == "expired-on-arrival"]

    [message] = wait_for(notes, SECONDS, "the note")
    assert "topic in-seconds got records from client 'gateway'" in message

    # Two deletions, one after the other, enclose a whole retention check.
    witness = node.create_topic("witness", config={"retention.ms": "1"})
    for end in (1, 2):
        append(node, witness, 0, [b"deleted"])
        wait_for(lambda end=end: first_local_offset(node.brokers[1], witness) == end, SECONDS, "retention runs")
    assert node.command("consume", topic, "--exit-at-end").split() == ["kept"]

    node.command("topics", "alter", topic, "--config", "retention.ms=-1", "--yes")
    wait_for(lambda: not notes(), SECONDS, "the note ends")


@pytest.mark.parametrize("other", [b"2", b"invalid"], ids=["valid", "invalid"])
def test_other_records_with_a_used_sequence_are_refused(node, topic_name, other):
    advice = "KafkaJS reuses sequences after a failed send, and then needs a new producer"
    node.expect_complaint(advice)
    topic = node.create_topic(topic_name(), config={"hanzo.validation": "dead_letter"})
    node.rest().register(f"{topic}-value", {"type": "integer"})
    first_ms = time.time_ns() // 1_000_000

    def send(value: bytes, later_ms: int):
        batch = Batch([value], producer_id=7, producer_epoch=0, base_sequence=0, timestamp_ms=first_ms + later_ms)
        with node.connect() as connection:
            return produce(connection, topic, batch.encode())

    wait_for(lambda: send(b"1", 0).error_code == 0, SECONDS, "the original is stored")
    retry = send(b"1", 1)
    assert (retry.error_code, retry.base_offset) == (0, 0)
    wait_for(lambda: send(other, 2).error_code == OUT_OF_ORDER_SEQUENCE_NUMBER, SECONDS, "the other record is refused")
    wait_for(lambda: any(advice in line for line in node.brokers[1].log_lines()), SECONDS, "the log says why")


@pytest.mark.parametrize("client", [client for client in CHOSEN if client.name == "kafkajs"], ids=lambda client: client.name)
def test_the_record_after_a_partly_failed_send_is_not_lost(node, client):
    node.expect_complaint("KafkaJS reuses sequences after a failed send")
    topic = node.create_topic("partly-failed", 2, config={"hanzo.validation": "reject"})
    node.rest().register(f"{topic}-value", {"type": "integer"})

    def is_accepted() -> bool:
        with node.connect() as connection:
            return produce(connection, topic, Batch([b"0"]).encode()).error_code == 0

    wait_for(is_accepted, SECONDS, "the schema is loaded")
    command = [*client.command[:-1], DRIVERS / "node" / "reused_sequence.js", node.bootstrap, topic]
    outcomes = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=SECONDS).stdout.splitlines()
    assert outcomes == ["INVALID_RECORD", "OUT_OF_ORDER_SEQUENCE_NUMBER", "stored"]
    assert node.command("consume", topic, "--exit-at-end").split() == ["0", "1", "2"]


def test_a_stored_batch_is_acknowledged_again_after_validation_is_turned_on(node):
    topic = node.create_topic("stricter")
    node.rest().register(f"{topic}-value", {"type": "integer"})

    def send(**producer):
        with node.connect() as connection:
            return produce(connection, topic, Batch([b"invalid"], **producer).encode())

    producer = {"producer_id": 8, "producer_epoch": 0, "base_sequence": 0}
    wait_for(lambda: send(**producer).error_code == 0, SECONDS, "the original is stored")
    node.command("topics", "alter", topic, "--config", "hanzo.validation=reject", "--yes")
    wait_for(lambda: send().error_code == INVALID_RECORD, SECONDS, "the topic validates")

    retry = send(**producer)
    assert (retry.error_code, retry.base_offset) == (0, 0)


@pytest.mark.parametrize("client", [client for client in CHOSEN if client.name in ("kafka-go", "kafkajs")], ids=lambda client: client.name)
def test_a_consumer_passes_the_batches_that_compaction_has_emptied(node, client):
    config = {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0"}
    topic = node.create_topic(f"emptied-{client.name}", config=config)
    for number in range(3):
        append(node, topic, 0, Batch([b"%d" % number], keys=[b"key"], producer_id=100 + number, producer_epoch=0, base_sequence=0))

    def record_counts() -> list[int]:
        with node.connect() as connection:
            return [batch.count for batch in read_batches(bytes(fetch(connection, topic, 0).records))]

    wait_for(lambda: record_counts()[:2] == [0, 0], SECONDS, "two batches in a row are empty")
    with Member(client, node.bootstrap, topic, topic) as member:
        member.wait_until(lambda: member.records, SECONDS, "the record behind them")
    assert [(record.value, record.offset) for record in member.records] == [(b"2", 2)]


def test_a_listener_on_every_ipv4_address_takes_ipv6_only_if_it_advertises_that(own_broker):
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("needs IPv6")

    broker = own_broker(listeners={"BOTH": "PLAINTEXT", "OLD": "PLAINTEXT"})
    listeners, advertised = (broker.listener_settings()[key] for key in ("listeners", "advertised.listeners"))
    for name in ("BOTH", "OLD"):
        listeners = listeners.replace(f"{name}://{broker.host}", f"{name}://0.0.0.0")
    broker.settings |= {"listeners": listeners, "advertised.listeners": advertised.replace(f"BOTH://{broker.host}", "BOTH://[::1]")}
    broker.start()

    for host, name in [("::1", "BOTH"), (broker.host, "BOTH"), (broker.host, "OLD")]:
        socket.create_connection((host, broker.ports[name]), SECONDS).close()
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("::1", broker.ports["OLD"]), SECONDS)
