"""Real idempotent producers with three retries, in a partition that has no room for another producer."""

import json
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from lib.batch import read_batches
from lib.drivers import CHOSEN
from lib.floods import KAFKA_STORAGE_ERROR, flood_producers
from lib.produce import fetch
from lib.wire import Connection

CLIENTS = [client for client in CHOSEN if client.name in ("confluent-kafka", "java")]

pytestmark = pytest.mark.timeout(240)


@contextmanager
def producer(client, bootstrap: str, topic: str) -> Iterator[Callable[[str], str]]:
    """Yields a function that sends one record, and returns its error."""
    command = [*client.command, "send", bootstrap, topic]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as driver:

        def send(value: str) -> str:
            print(value, file=driver.stdin, flush=True)
            return json.loads(driver.stdout.readline())["error"]

        try:
            yield send
        finally:
            driver.kill()


@pytest.mark.parametrize("client", CLIENTS, ids=lambda client: client.name)
def test_a_new_producer_fails_cleanly_and_resumes_while_a_known_one_goes_on(request, own_broker, client):
    if request.config.getoption("--kafka"):
        pytest.skip("Kafka has no such limit")
    broker = own_broker({"hanzo.producer.state.max.bytes": "65536"})
    broker.start()
    admin = AdminClient({"bootstrap.servers": broker.bootstrap, "log_level": 0})
    admin.create_topics([NewTopic("functions", 1)])["functions"].result(60)

    with producer(client, broker.bootstrap, "functions") as known, producer(client, broker.bootstrap, "functions") as new:
        assert known("known-1") == ""
        with Connection(broker.bootstrap) as connection:
            assert flood_producers(connection, "functions", 1, range(200))[KAFKA_STORAGE_ERROR] > 0
        error = new("rejected")
        print(error)
        assert error
        assert known("known-2") == ""

        broker.settings["hanzo.producer.state.max.bytes"] = "1000000"
        broker.restart()
        assert new("new-1") == ""
        assert known("known-3") == ""

    with Connection(broker.bootstrap) as connection:
        stored = b"".join(batch.records for batch in read_batches(fetch(connection, "functions", 0).records))
    counts = [stored.count(value) for value in (b"known-1", b"known-2", b"known-3", b"new-1", b"rejected")]
    assert counts == [1, 1, 1, 1, 0]
