"""What the command line and the console tell the operator of a queue."""

import json
import subprocess

import pytest

from lib.broker import release_binary, wait_for
from lib.console import console_of
from lib.queues import DEAD_LETTER_TOPIC, TAKES_DEAD_LETTERS, Queue, Worker, dead_letters_to
from lib.router import SECONDS

pytestmark = pytest.mark.parametrize("deployment", ["one_node"], indirect=True)


def reject_one(deployment, queue: Queue) -> None:
    worker = Worker(deployment, queue)
    assert worker.act("reject", *worker.acquire()) == (200, ["ok"])


def test_a_record_that_two_groups_have_failed_is_found_and_replayed_once(deployment, make_queue):
    config = dead_letters_to(deployment.create_topic("shared.dlq", config=TAKES_DEAD_LETTERS))
    first = make_queue(config)
    second = Queue(first.router, "second", first.topic, deployment.connect, deployment.sync)
    second.configure(config | {"share.auto.offset.reset": "earliest"})
    first.produce(1)
    for queue in (first, second):
        reject_one(deployment, queue)
        queue.await_finished()
    assert "group second: rejected" in deployment.command("dead-letters", "list", "--topic", first.topic)
    assert f'"groups": ["second", "{first.name}"]' in json.dumps(console_of(deployment).api().get("/dead-letters"))

    replay = ("dead-letters", "replay", "--topic", first.topic)
    assert "use --reason 'group second:'" in deployment.run(*replay, "--group", "second").stderr
    output = deployment.command(*replay)
    assert "gets these records again\n" in output and "validate" not in output
    assert len(first.read_topic(first.topic)) == 2
    deployment.create_topic("dead_letter")
    assert "share groups write dead letters to shared.dlq" in deployment.run(*replay).stderr


def test_an_unusable_dead_letter_topic_is_explained(deployment, make_queue, tmp_path):
    deployment.expect_complaint("dead letters of share group .* are kept for a retry")
    queue, usable = make_queue(), deployment.create_topic("usable", config=TAKES_DEAD_LETTERS)

    def warning(topic: str) -> str:
        return deployment.run("configs", "alter", "--group", queue.name, "--set", f"{DEAD_LETTER_TOPIC}={topic}").stderr

    assert warning(usable) == ""
    assert "takes no dead letters until" in warning(queue.topic)
    assert "'nope' does not exist" in warning("nope")
    queue.produce(1)
    reject_one(deployment, queue)
    wait_for(lambda: "topic nope does not exist" in deployment.command("groups", "describe", queue.name), SECONDS, "the reason is shown")

    catalog = tmp_path / "catalog.yaml"
    for topic, text in (("tasks.dql", "did you mean tasks.dlq?"), ("tasks", "which needs errors.deadletterqueue.group.enable")):
        catalog.write_text(f"topics: {{tasks: {{}}, tasks.dlq: {{}}}}\ngroups: {{workers: {{config: {{{DEAD_LETTER_TOPIC}: {topic}}}}}}}")
        planned = deployment.run("plan", str(catalog), "--replication", "1")
        assert text in planned.stdout + planned.stderr


def test_a_group_that_has_only_a_configuration(deployment, make_queue):
    queue = make_queue(subscribes=False)
    assert "from 2 to 10 " in queue.alter({"share.delivery.count.limit": "1"}).error_message
    assert queue.name in deployment.command("export", "--only", "groups")
    reset = ("groups", "reset-offsets", "--topic", queue.topic, "--to-earliest")
    assert "START" in deployment.command(*reset, queue.name, "--execute")
    assert queue.offsets() == {0: (0, 0)}
    assert "it is a share or streams group" in deployment.refusal("consume", queue.topic, "--group", queue.name)
    deployment.command(*reset, "classic", "--execute")
    assert "is not a share group" in deployment.refusal(*reset, "classic", "--share")


def test_subscriptions_to_client_metrics(deployment):
    def tool(*arguments: str) -> str:
        return subprocess.run([release_binary(), *arguments], capture_output=True, text=True, timeout=SECONDS).stderr

    assert "use kafka-configs with --entity-type client-metrics" in tool("kafka-client-metrics")
    entity = ("--entity-type", "client-metrics", "--entity-name", "everything")
    assert tool("kafka-configs", "--bootstrap-server", deployment.bootstrap, *entity, "--alter", "--add-config", "interval.ms=1000") == ""
    assert "these are left out: everything." in deployment.command("export")
