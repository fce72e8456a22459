"""A share group that a worker creates by joining runs no aborted task, and drops no failing one."""

import time

import pytest
from confluent_kafka import Producer

from lib.broker import wait_for
from lib.health import status
from lib.metrics import samples
from lib.queues import ACCEPT, RELEASE, Queue, Worker, acquired
from lib.router import SECONDS, Router

pytestmark = pytest.mark.parametrize("deployment", ["one_node"], indirect=True)


@pytest.fixture
def queue(deployment, topic_name):
    """Its group has no configuration, and does not exist yet."""
    topic = deployment.create_topic(topic_name())
    with Router(deployment.connect, deployment.running()) as router:
        yield Queue(router, f"{topic}-workers", topic, deployment.connect, deployment.sync)


def warnings(deployment, queue: Queue) -> list[str]:
    notes = status(deployment)["notes"]
    return [note["message"] for note in notes if (note["kind"], note["name"]) == ("queue-retries-exhausted", queue.name)]


def test_an_http_worker_gets_only_committed_tasks_and_a_failed_one_after_a_backoff(deployment, queue):
    queue.produce(1)
    worker = Worker(deployment, queue)
    wait_for(lambda: not worker.acquire(wait_ms=0) and queue.offsets() == {0: (1, 0)}, SECONDS, "the group starts at the end")

    producer = Producer(deployment.client() | {"transactional.id": queue.topic})
    producer.init_transactions(SECONDS)
    for end, value in ((producer.abort_transaction, b"aborted"), (producer.commit_transaction, b"committed")):
        producer.begin_transaction()
        producer.produce(queue.topic, value)
        assert producer.flush(SECONDS) == 0
        end(SECONDS)

    (task,) = worker.acquire(10)
    assert task["value"] == "committed"

    released = time.monotonic()
    assert worker.act("release", task) == (200, ["ok"])
    assert [again["delivery_count"] for again in worker.acquire()] == [2]
    assert time.monotonic() - released >= 1
    assert f"{queue.topic}.dlq" not in deployment.command("topics", "list")


def test_an_open_transaction_does_not_move_the_start_of_a_group(deployment, queue):
    producer = Producer(deployment.client() | {"transactional.id": queue.topic})
    producer.init_transactions(SECONDS)
    producer.begin_transaction()
    producer.produce(queue.topic, b"earlier")
    assert producer.flush(SECONDS) == 0
    queue.produce(1)

    def starts() -> list[int]:
        assert not worker.acquire(wait_ms=0)
        return [start for start, _ in queue.offsets().values() if start >= 0]

    worker = Worker(deployment, queue)
    assert wait_for(starts, SECONDS, "the group has a start") == [2]

    producer.commit_transaction(SECONDS)
    queue.produce(1)
    assert [task["offset"] for task in worker.acquire(10)] == [3]


def test_a_task_at_its_limit_stays_and_is_reported_until_it_succeeds(deployment, queue):
    queue.configure({"share.auto.offset.reset": "earliest", "hanzo.share.retry.backoff.ms": "0"})
    queue.subscribe()
    queue.produce(1)
    member = queue.member()
    for delivery in range(1, 6):
        assert member.take() == [(0, 0, delivery)]
        member.settle((0, 0, RELEASE))

    # It waits for the longest backoff, and holds up no other task.
    assert acquired(member.fetch()) == []
    queue.produce(1)
    assert member.take() == [(1, 1, 1)]
    member.settle((1, 1, ACCEPT))
    assert queue.offsets() == {0: (0, 1)}

    (warning,) = wait_for(lambda: warnings(deployment, queue), SECONDS, "the status has a warning")
    assert f"1 record of {queue.topic}-0" in warning
    assert samples(deployment.scrape(), "hanzo_share_exhausted_records", group=queue.name) == [1]
    assert samples(deployment.scrape(), "hanzo_share_dropped_records_total", group=queue.name) == [0]
    described = deployment.command("queues", "describe", queue.topic)
    assert warning in described
    assert "and then one every" in described
    assert "a rejected task is dropped; other failures are retried" in described

    # A crash ends the backoff, and keeps the task and its count.
    deployment.kill()
    deployment.start()
    member = queue.member()
    assert member.take() == [(0, 0, 6)]
    wait_for(lambda: warnings(deployment, queue), SECONDS, "the warning is back")
    member.settle((0, 0, ACCEPT))
    queue.await_finished()
    assert warnings(deployment, queue) == []
