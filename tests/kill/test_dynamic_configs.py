"""What is changed while the broker runs, for a topic, one broker or all of them, is there after a restart and after kill -9, and has its effect."""

import json
from contextlib import ExitStack, suppress

import pytest
from confluent_kafka import KafkaError, KafkaException, Producer

from lib.admin import create_topic
from lib.broker import release_binary
from lib.commands import run
from lib.wire import Connection

CONNECTIONS = 60  # of one address: more than the clients of this test have open, fewer than it then tries


class Configs:
    def __init__(self, bootstrap: str):
        self._options = ["--bootstrap-server", bootstrap, "--output", "json"]

    def alter(self, *arguments: str, **options) -> None:
        run([release_binary(), "configs", "alter", "--yes", *self._options, *arguments], **options)

    def of(self, *resource: str) -> dict[str, tuple[str, str]]:
        """Every key with its value and its source."""
        described = json.loads(run([release_binary(), "configs", "describe", "--all", *self._options, *resource]))
        return {entry["name"]: (entry["value"], entry["source"]) for entry in described}


def refusal(bootstrap: str, topic: str, size: int) -> int | None:
    errors = []
    producer = Producer({"bootstrap.servers": bootstrap, "message.max.bytes": 10_000_000, "log_level": 0})
    producer.produce(topic, b"x" * size, key=b"k", on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(30) == 0
    (error,) = errors
    return error and error.code()


def connections_taken(bootstrap: str, attempts: int) -> int:
    """How many of these connections the broker keeps; one too many is closed at once."""
    taken = 0
    with ExitStack() as stack:
        for _ in range(attempts):
            with suppress(ConnectionError):
                stack.enter_context(Connection(bootstrap, 60)).ask("ApiVersions", 0)
                taken += 1
    return taken


@pytest.mark.timeout(300)
def test_changes_survive_restart_and_kill_9(request, own_broker, topic_name):
    is_kafka = request.config.getoption("--kafka")
    broker = own_broker({"message.max.bytes": "2000000"})
    broker.start()
    configs = Configs(broker.bootstrap)
    topic = create_topic(broker.bootstrap, topic_name())
    assert configs.of("--broker", "1")["message.max.bytes"] == ("2000000", "STATIC_BROKER_CONFIG")
    assert refusal(broker.bootstrap, topic, 5_000) is None

    configs.alter("--topic", topic, "--set", "retention.ms=123456", "--set", "cleanup.policy=compact,delete")
    configs.alter("--broker", "1", "--set", "log.retention.ms=222222")
    configs.alter("--all-brokers", "--set", "message.max.bytes=3000", "--set", f"max.connections.per.ip={CONNECTIONS}")

    def check() -> None:
        of_topic, of_broker = configs.of("--topic", topic), configs.of("--broker", "1")
        assert of_topic["retention.ms"] == ("123456", "DYNAMIC_TOPIC_CONFIG")
        assert of_topic["cleanup.policy"] == ("compact,delete", "DYNAMIC_TOPIC_CONFIG")
        assert of_topic["max.message.bytes"] == ("3000", "DYNAMIC_DEFAULT_BROKER_CONFIG")
        assert of_broker["log.retention.ms"] == ("222222", "DYNAMIC_BROKER_CONFIG")
        assert of_broker["message.max.bytes"] == ("3000", "DYNAMIC_DEFAULT_BROKER_CONFIG")
        assert of_broker["max.connections.per.ip"] == (str(CONNECTIONS), "DYNAMIC_DEFAULT_BROKER_CONFIG")
        assert refusal(broker.bootstrap, topic, 5_000) == KafkaError.MSG_SIZE_TOO_LARGE
        if not is_kafka:  # Kafka lets a connection too many wait instead
            assert CONNECTIONS - 10 <= connections_taken(broker.bootstrap, CONNECTIONS + 20) <= CONNECTIONS

    check()
    broker.restart()
    check()
    broker.kill()
    broker.start()
    check()

    configs.alter("--topic", topic, "--delete", "retention.ms")
    configs.alter("--broker", "1", "--delete", "log.retention.ms")
    configs.alter("--all-brokers", "--delete", "message.max.bytes", "--delete", "max.connections.per.ip")
    broker.kill()
    broker.start()
    assert configs.of("--topic", topic)["retention.ms"] == ("604800000", "DEFAULT_CONFIG")
    of_broker = configs.of("--broker", "1")
    assert of_broker["message.max.bytes"] == ("2000000", "STATIC_BROKER_CONFIG")
    assert of_broker["max.connections.per.ip"] == ("2147483647", "DEFAULT_CONFIG")
    assert refusal(broker.bootstrap, topic, 5_000) is None
    assert is_kafka or connections_taken(broker.bootstrap, CONNECTIONS + 20) == CONNECTIONS + 20


def test_what_cannot_change_while_it_runs_is_refused(own_broker):
    broker = own_broker()
    broker.start()
    configs = Configs(broker.bootstrap)
    for setting, status in [("num.partitions=3", 1), ("log.retention.ms=0", 1), ("no.such.key=1", 1), ("log.cleaner.backoff.ms=soon", 1)]:
        configs.alter("--broker", "1", "--set", setting, status=status, complaints="")
    assert configs.of("--broker", "1")["log.retention.ms"][1] == "DEFAULT_CONFIG"
