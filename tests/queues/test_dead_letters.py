"""A record that a share group gives up reaches its dead-letter topic, whatever is wrong with that topic at first."""

import json
import random

import pytest

from lib.batch import Batch, read_batches
from lib.broker import REPOSITORY, wait_for
from lib.metrics import metric
from lib.queues import ACCEPT, DEAD_LETTER_TOPIC, REJECT, RELEASE, TAKES_DEAD_LETTERS, Queue, Worker, acquired, dead_letters_to
from lib.router import SECONDS, Partition
from lib.share_groups import ShareGroup

BROKER_SETTINGS = {"log.cleaner.backoff.ms": "100", "log.retention.check.interval.ms": "100"}
one_node = pytest.mark.parametrize("deployment", ["one_node"], indirect=True)


def with_dead_letters(deployment, queue: Queue, partitions: int = 1) -> str:
    topic = deployment.create_topic(f"{queue.topic}.dlq", partitions, config=TAKES_DEAD_LETTERS, avoid=deployment.leader_of(queue.topic))
    queue.configure(dead_letters_to(topic))
    return topic


def await_problem(deployment, text: str | None) -> None:
    def messages() -> list[str]:
        problems = json.loads(deployment.run("cluster", "status", "--output", "json").stdout)["problems"]
        return [problem["message"] for problem in problems if problem["kind"] == "dead-letters-blocked"]

    wait_for(lambda: text in str(messages()) if text else not messages(), SECONDS, lambda: f"{text}: {messages()}", every=0.2)


def test_dead_letters_keep_their_record_and_are_replayed(deployment, make_queue):
    queue = make_queue({"share.delivery.count.limit": "2"}, partitions=4)
    topic = with_dead_letters(deployment, queue, partitions=2)
    queue.produce(Batch([b"good", b"bad", b"failing"], keys=[b"a", b"b", None], headers=[(b"trace", b"7")]), partition=3)
    member = queue.member(partition=3)
    member.take()
    member.settle((0, 2, ACCEPT, REJECT, RELEASE))
    member.take()
    member.settle((2, 2, RELEASE))
    wait_for(lambda: queue.offsets()[3] == (3, 0), SECONDS, "the records are archived")

    stamp = queue.read_topic(topic, 1)[0].headers[0]
    assert (stamp[0], json.loads(stamp[1])["writer"]) == ("dead_letter.stamp", "broker")

    def headers(offset: int, count: int, message: str) -> list[tuple[str, bytes]]:
        added = {"topic": queue.topic, "partition": 3, "offset": offset, "group": queue.name, "delivery.count": count, "message": message}
        return [stamp, ("trace", b"7"), *((f"__dlq.errors.{name}", str(value).encode()) for name, value in added.items())]

    assert [(letter.key, letter.value, letter.headers) for letter in queue.read_topic(topic, 1)] == [
        (b"b", b"bad", headers(1, 1, "rejected by a consumer")),
        (None, b"failing", headers(2, 2, "the delivery count limit was reached")),
    ]
    assert metric(deployment.scrape(), "hanzo_share_dead_letters_total", group=queue.name) == 2
    assert f"group {queue.name}: rejected by a consumer" in deployment.command("dead-letters", "list", topic)
    assert "offset 2, delivery count 2" in deployment.command("dead-letters", "show", topic)

    assert ShareGroup(queue.router, "auditors", queue.topic).reset({0: 0}).error_code == 0
    assert ShareGroup(queue.router, "billing", queue.topic).consumers.commit("", -1).error_code == 0
    replay = ("dead-letters", "replay", topic, "--topic", queue.topic, "--reason", "rejected")
    assert "gets these records again, also auditors, billing\n" in deployment.command(*replay, "--dry-run")
    deployment.command(*replay)
    (replayed,) = queue.read_topic(queue.topic, 3)[3:]
    assert (replayed.key, replayed.value, replayed.headers) == (b"b", b"bad", [("trace", b"7"), ("dead_letter.replays", b"1")])


@one_node
def test_records_wait_for_their_topic_also_across_a_crash(deployment, make_queue):
    deployment.expect_complaint("dead letters of share group .* are kept for a retry")
    queue, large = make_queue(dead_letters_to("late")), random.Random(1).randbytes(5000)
    queue.produce(Batch([large, b"small"]))
    member = queue.member()
    member.take()
    member.settle((0, 1, REJECT))
    await_problem(deployment, "topic late does not exist")
    deployment.create_topic("late", config={"max.message.bytes": "1000"})
    await_problem(deployment, "needs errors.deadletterqueue.group.enable=true")
    assert metric(deployment.scrape(), "hanzo_share_archiving_records", group=queue.name) == 2
    deployment.kill()
    deployment.start()
    # No consumer has fetched from the new leader.
    await_problem(deployment, "needs errors.deadletterqueue.group.enable=true")
    assert acquired(queue.member().fetch()) == []
    assert queue.offsets() == {0: (0, 2)}
    queue.configure(TAKES_DEAD_LETTERS, "late")
    await_problem(deployment, "offset 0: the record is too large")
    queue.configure({"max.message.bytes": "10000"}, "late")
    queue.await_finished()
    assert [letter.value for letter in queue.read_topic("late")] == [b"small", large]
    await_problem(deployment, None)


@one_node
def test_a_created_topic_and_dead_letters_without_a_copy(deployment, make_queue):
    key = "errors.deadletterqueue.auto.create.topics.enable"
    deployment.command("configs", "alter", "--all-brokers", "--set", f"{key}=true")
    queue = make_queue({DEAD_LETTER_TOPIC: "created"})
    queue.produce(Batch([b"secret"], keys=[b"key"], headers=[(b"trace", b"7")]))
    member = queue.member()
    member.take()
    member.settle((0, 0, REJECT))
    queue.await_finished()
    deployment.command("configs", "alter", "--all-brokers", "--delete", key)
    assert [(letter.key, letter.value, len(letter.headers)) for letter in queue.read_topic("created")] == [(None, None, 7)]
    assert "skipped: no copy of the record" in deployment.command("dead-letters", "replay", "created", "--topic", queue.topic, "--force")


@one_node
def test_compaction_gaps_are_neither_dead_letters_nor_http_records(deployment, make_queue):
    queue = make_queue(topic_config={"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0", "segment.bytes": "1048576"})
    topic = with_dead_letters(deployment, queue)
    queue.produce(*(Batch([b"task"] * len(keys), keys=[bytes([key]) for key in keys]) for keys in (b"xx", b"axb", b"cxd")))
    queue.produce(*(Batch([bytes(600_000)], keys=[key]) for key in (b"x", b"y")))

    def record_count() -> int:
        batches = read_batches(bytes(queue.router.fetch(Partition(queue.topic, 0)).records))
        return sum(batch.count for batch in batches if batch.base_offset < 8)

    wait_for(lambda: record_count() == 4, SECONDS, "the log is compacted")
    member, worker = queue.member(), Worker(deployment, queue)
    assert member.take(3) == [(2, 4, 1)]
    member.settle((2, 4, REJECT))
    for key in "cdxy":
        (record,) = worker.acquire()
        assert (record["key"], worker.act("accept", record)) == (key, (200, ["ok"]))
    queue.await_finished()
    assert [letter.key for letter in queue.read_topic(topic)] == [b"a", b"b"]


@pytest.mark.parametrize("deployment", ["production"], indirect=True)
def test_redirecting_dead_letters_needs_write_on_their_topic_and_read_on_their_source(deployment, make_queue):
    queue, user = make_queue(), deployment.new_user()
    change = ("configs", "alter", "--group", queue.name, "--set")
    redirect, copy = f"{DEAD_LETTER_TOPIC}=payments", "errors.deadletterqueue.copy.record.enable=true"
    deployment.allow(user, "--group", queue.name, "--operation", "AlterConfigs")
    assert "needs Write on topic 'payments'" in deployment.run(*change, redirect, user=user).stderr
    deployment.allow(user, "--topic", "payments", "--operation", "Write")
    for noun, name, refusal in (("group", queue.name, "needs Read on group"), ("topic", queue.topic, "needs Read on every topic")):
        assert all(refusal in deployment.run(*change, setting, user=user).stderr for setting in (redirect, copy))
        assert deployment.run(*change, "hanzo.share.retry.backoff.ms=5", user=user).returncode == 0
        deployment.allow(user, f"--{noun}", name, "--operation", "Read")
    assert deployment.run(*change, redirect, user=user).returncode == 0


def test_the_catalog_of_a_task_queue(production):
    production.command("apply", str(REPOSITORY / "config" / "task-queue.yaml"), "--yes")
    assert "hanzo.share.retry.backoff.ms" in production.command("configs", "describe", "--group", "workers")
    assert "errors.deadletterqueue.group.enable" in production.command("configs", "describe", "--topic", "tasks.dlq")
