"""Two transactional billing aggregators on the production cluster, with the catalog's user, topics and schemas: usage is billed once."""

import json
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest
from confluent_kafka import KafkaError, KafkaException, Producer

from lib import isolation
from lib.broker import wait_for
from lib.catalog import login, start_with_catalog
from lib.events import Generator
from lib.process import Process

SECONDS = 120


@pytest.fixture
def cluster(own_production):
    cluster = own_production({"transaction.state.log.num.partitions": "4"})
    start_with_catalog(cluster)
    return cluster


def billed(event: dict) -> tuple[str, str, int]:
    return event["id"], event["org_id"], event["data"]["total_tokens"]


@pytest.mark.timeout(600)
def test_usage_is_billed_once_when_an_aggregator_and_a_coordinator_are_killed(cluster, tmp_path):
    generator, hold, usage, errors = Generator(seed=31), tmp_path / "hold", [], []
    gateway = Producer({**login(cluster, "llm-gateway"), "enable.idempotence": True, "log_level": 0})

    def send_usage() -> None:
        for event in generator.many("llm_usage", 50):
            usage.append(billed(json.loads(event.value)))
            gateway.produce("llm_usage", event.value, event.key, on_delivery=lambda error, _: errors.append(error))
        assert gateway.flush(SECONDS) == 0 and not any(errors), errors

    def send_until(word: str, *aggregators: Process) -> None:
        for one in aggregators:
            one.wait_until(lambda one=one: send_usage() or word in one.output(), SECONDS, f"it prints {word}")

    def bills(level: str = "read_committed") -> list[tuple]:
        return sorted(billed(json.loads(value)) for value in isolation.values(cluster.client(), "billing_events", level))

    with ExitStack() as running:

        def start(transactional_id: str, log: str) -> Process:
            program = [sys.executable, Path(__file__).with_name("billing_aggregator.py")]
            arguments = [json.dumps(login(cluster, "billing-aggregator")), transactional_id, hold]
            return running.enter_context(Process([*program, *arguments], tmp_path / log))

        first, second = start("billing-agg-0", "first.log"), start("billing-agg-1", "second.log")
        send_until("committed", first, second)
        hold.touch()
        running.callback(hold.unlink, missing_ok=True)
        send_until("holding", first, second)

        # One open transaction loses its producer, and the other its coordinator.
        first.kill()
        with cluster.connect() as connection:
            victim = connection.ask("FindCoordinator", 3, key="billing-agg-1", key_type=1).node_id
        cluster.kill(victim)
        hold.unlink()
        successor = start("billing-agg-0", "successor.log")
        send_until("committed", successor)
        cluster.start(victim)
        send_usage()
        wait_for(lambda: len(bills()) >= len(usage), SECONDS, lambda: f"every bill\n{second.tail()}\n{successor.tail()}", every=0.5)
        assert (second.stop(), successor.stop()) == (0, 0), f"{second.tail()}\n{successor.tail()}"

    isolation.wait_until_stable(cluster.client(), "billing_events")
    assert bills() == sorted(usage)
    assert len(bills("read_uncommitted")) > len(usage), "the bills of the killed aggregator are in the log, aborted"

    # No other service can fence the aggregator.
    with pytest.raises(KafkaException) as denied:
        Producer({**login(cluster, "llm-gateway"), "transactional.id": "billing-agg-0", "log_level": 0}).init_transactions(SECONDS)
    assert denied.value.args[0].code() == KafkaError.TRANSACTIONAL_ID_AUTHORIZATION_FAILED
