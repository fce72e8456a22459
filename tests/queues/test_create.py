"""`queues create`, `list` and `describe`, the catalog's `queues`, and what is counted."""

import json

import pytest
from confluent_kafka import Producer

from lib.broker import wait_for
from lib.console import console_of
from lib.health import status
from lib.metrics import samples
from lib.produce import delete_records
from lib.queues import ACCEPT, DEAD_LETTER_TOPIC, LOCK, REJECT, RELEASE, Queue, Worker
from lib.router import SECONDS, Router

one_node = pytest.mark.parametrize("deployment", ["one_node"], indirect=True)
HOLD = "hanzo.retention.groups"


@pytest.fixture
def open_queue(deployment):
    with Router(deployment.connect, deployment.running()) as router:

        def open_queue(topic: str, group: str) -> Queue:
            deployment.sync()
            return Queue(router, group, topic, deployment.connect, deployment.sync)

        yield open_queue


def describe(deployment, topic: str) -> dict:
    (queue,) = json.loads(deployment.command("queues", "describe", topic, "--output", "json"))
    return queue


def total(deployment, outcome: str, queue: Queue) -> float:
    return sum(samples(deployment.scrape(), f"hanzo_share_{outcome}_records_total", group=queue.name))


def findings(deployment, kind: str, queue: Queue) -> list[str]:
    return [it["message"] for it in status(deployment)["problems"] if it["kind"] == kind and queue.name in it["name"].split()]


def test_a_created_queue_is_safe_and_shows_its_state(deployment, open_queue):
    create = ("queues", "create", "bills", "--group", "billing", "--partitions", "1")
    assert "could be created" in deployment.command(*create, "--dry-run")
    assert "no share group consumes" in deployment.refusal("queues", "describe", "bills")
    assert "topic bills.dlq: created" in deployment.command(*create)
    queue = open_queue("bills", "billing")
    assert "exists already" in deployment.command(*create)

    producer = Producer({**deployment.client(), "transactional.id": "aggregator", "log_level": 0})
    producer.init_transactions(SECONDS)
    producer.list_topics("bills", SECONDS)
    for end, value in ((producer.abort_transaction, b"aborted"), (producer.commit_transaction, b"committed")):
        producer.begin_transaction()
        for _ in range(2):
            producer.produce("bills", value)
        producer.flush(SECONDS)
        end(SECONDS)
    wait_for(lambda: describe(deployment, "bills")["oldest_seconds"] is not None, SECONDS, "the oldest task has an age")
    assert describe(deployment, "bills")["stalls"] == ["no worker is running"]
    assert sum(samples(deployment.scrape(), "kafka_consumer_group_lag", group="billing")) > 0

    worker = Worker(deployment, queue)
    (first,), (second,) = worker.acquire(10), worker.acquire(10)
    assert first["value"] == second["value"] == "committed"
    assert worker.act("accept", first)[0] == 200
    assert worker.post("reject", {"receipts": [second["receipt"]], "reason": "no such customer"})[0] == 200
    wait_for(lambda: describe(deployment, "bills")["dead_lettered"] == 1, SECONDS, "the dead letter is counted")
    assert "no such customer" in deployment.command("dead-letters", "list", "bills.dlq")
    expected = {"accepted": 1, "dead_letters": 1, "is_held": True, "http_workers": ["http@127.0.0.1"], "stalls": []}
    described = describe(deployment, "bills")
    assert described == described | expected
    assert "share.isolation.level=read_committed" in deployment.command("queues", "describe", "bills")
    assert "billing" in deployment.command("queues", "list")
    page = console_of(deployment).request("/groups/billing")[2]
    assert "http@127.0.0.1" in page and "read_committed" in page


@one_node
def test_holds_are_added_and_conflicts_change_nothing(deployment, make_queue):
    def create(topic: str, group: str, *more: str) -> tuple[str, ...]:
        return ("queues", "create", topic, "--group", group, *more)

    deployment.create_topic("held", config={HOLD: "archiver"})
    deployment.create_topic("table", config={"cleanup.policy": "compact"})
    deployment.command("configs", "alter", "--group", "eager", "--set", "share.isolation.level=read_uncommitted")
    classic = make_queue(subscribes=False)
    assert classic.consumers.commit("", -1).error_code == 0
    for command, reason in [
        (create("held", "eager"), "share.isolation.level=read_uncommitted instead of read_committed"),
        (create("held", classic.name), "is not a share group"),
        (create("held", "new", "--partitions", "7"), "partition count of 1"),
        (create("held", "new", "--set", "share.delivery.count.limit=0"), "share.delivery.count.limit must be"),
        (create("table", "new"), "is compacted"),
    ]:
        assert reason in deployment.refusal(*command)
    assert "held.dlq" not in deployment.command("topics", "list")
    deployment.command(*create("held", "eager", "--set", "share.isolation.level=read_uncommitted"))
    assert "archiver,eager" in deployment.command("configs", "describe", "--topic", "held")


@one_node
def test_a_catalog_declares_queues(deployment, tmp_path):
    file = tmp_path / "queues.yaml"
    for topics, backoff in (("", 500), ("topics: {mails: {retention_groups: [audit]}}\n", 700)):
        file.write_text(topics + f"queues: {{mails: {{group: mailers, config: {{hanzo.share.retry.backoff.ms: {backoff}}}}}}}")
        deployment.command("apply", str(file), "--yes")
        assert "mailers" not in deployment.command("plan", str(file))
        described = describe(deployment, "mails")
        assert described["settings"]["hanzo.share.retry.backoff.ms"] == str(backoff)
        assert (described["is_held"], described["backlog"]) == (True, 0)
    file.write_text("groups: {mailers: {config: {share.auto.offset.reset: latest}}}\nqueues: {mails: {group: mailers}}")
    assert "elsewhere in this file" in deployment.run("plan", str(file)).stderr


@one_node
def test_every_outcome_is_counted_and_deleted_tasks_are_a_problem(deployment, make_queue):
    queue = make_queue()
    queue.produce(10)
    member = queue.member()
    assert member.take(3) == [(0, 2, 1)]
    member.settle((0, 2, ACCEPT, REJECT, RELEASE))
    queue.configure({LOCK: "1000"})
    assert member.take(1) == [(2, 2, 2)]
    wait_for(lambda: total(deployment, "expired", queue) == 1, SECONDS, "the lock expires")
    with deployment.connect() as connection:
        assert delete_records(connection, queue.topic, 10) == (0, 10)
    member.fetch()
    assert [total(deployment, outcome, queue) for outcome in ("accepted", "released", "dropped", "deleted")] == [1, 1, 1, 8]
    (problem,) = findings(deployment, "queue-records-deleted", queue)
    assert "has lost 8 unfinished records" in problem and HOLD in problem


@one_node
def test_a_hold_warns_of_a_group_that_would_skip_its_tasks(deployment, make_queue):
    queue = make_queue({"share.auto.offset.reset": "latest"})
    queue.produce(4)
    assert "skips the held records" in deployment.run("configs", "alter", "--topic", queue.topic, "--set", f"{HOLD}={queue.name}").stderr
    assert Worker(deployment, queue).acquire(wait_ms=0) == []
    assert total(deployment, "deleted", queue) == 4


@one_node
def test_a_partition_full_of_retries_names_its_limit(deployment, make_queue):
    queue = make_queue({"share.partition.max.record.locks": "100", "hanzo.share.retry.backoff.ms": "300000"})
    queue.produce(101)
    member = queue.member()
    assert member.take(100) == [(0, 99, 1)]
    assert findings(deployment, "queue-at-limit", queue) == []
    member.settle((0, 99, RELEASE))
    (problem,) = findings(deployment, "queue-at-limit", queue)
    assert "share.partition.max.record.locks is 100" in problem
    assert describe(deployment, queue.topic)["stalls"][0] == problem


@one_node
def test_create_names_the_tasks_that_an_earlier_worker_skipped(deployment, open_queue, tmp_path):
    queue = open_queue(deployment.create_topic("early"), "hasty")
    queue.produce(4)
    worker = Worker(deployment, queue)
    assert worker.acquire(wait_ms=0) == []
    with deployment.connect() as connection:
        assert delete_records(connection, "early", 1) == (0, 1)
    file = tmp_path / "queues.yaml"
    file.write_text("queues: {early: {group: hasty}}")
    assert "early-0 offsets 1 to 3" in deployment.command("plan", str(file))
    create = ("queues", "create", "early", "--group", "hasty")
    preview = json.loads(deployment.command(*create, "--dry-run", "--output", "json"))
    assert preview["skipped"] == [{"partition": 0, "first_offset": 1, "last_offset": 3}]
    warning = deployment.run(*create).stderr
    assert "up to 3 tasks" in warning
    assert deployment.run(*create).stderr == ""
    deployment.command(*warning.split("run: hanzo-stream ")[1].split())
    assert [task["offset"] for task in worker.acquire()] == [1]


@one_node
def test_create_and_describe_say_how_long_retries_last(deployment):
    create = ("queues", "create", "calls", "--group", "callers")
    for command in ((*create, "--dry-run"), create, ("queues", "describe", "calls")):
        output = deployment.command(*command)
        assert "after 5 deliveries, with 15 s of backoff" in output
        assert "configs alter --group callers" in output
    for setting, seconds in [
        ("share.delivery.count.limit=10", 511),
        ("hanzo.share.retry.backoff.ms=100000", 100 + 200 + 7 * 300),
        ("hanzo.share.retry.backoff.ms=400000", 9 * 400),
        ("hanzo.share.retry.backoff.ms=0", 0),
    ]:
        deployment.command("configs", "alter", "--group", "callers", "--set", setting)
        assert describe(deployment, "calls")["retries"] == {"deliveries": 10, "total_backoff_ms": seconds * 1000}


@one_node
def test_export_writes_queues_that_plan_finds_unchanged(deployment, make_queue, tmp_path):
    def create(topic: str, group: str, *settings: str) -> None:
        deployment.command("queues", "create", topic, "--group", group, *(f"--set={setting}" for setting in settings))

    create("plain", "first")
    create("plain", "second")
    create("shared", "first", f"{DEAD_LETTER_TOPIC}=plain.dlq")
    create("tuned", "tuners", f"{LOCK}=120000", f"{DEAD_LETTER_TOPIC}=")
    create("unheld", "careless")
    deployment.command("configs", "alter", "--topic", "unheld", "--set", f"{HOLD}=", "--yes")
    bare = make_queue()
    exported = json.loads(deployment.command("export", "--output", "json"))
    assert [exported["queues"].get(topic) for topic in ("plain", "shared", "tuned", "unheld", bare.topic)] == [
        {"group": "first"},
        {"group": "first", "config": {DEAD_LETTER_TOPIC: "plain.dlq"}},
        {"group": "tuners", "config": {LOCK: "2m", DEAD_LETTER_TOPIC: ""}},
        None,
        None,
    ]
    assert all("config" in exported["groups"][group] for group in ("first", "second", "careless"))
    file = tmp_path / "exported.yaml"
    for options in ((), ("--only", "groups")):
        file.write_text(deployment.command("export", *options))
        assert "omits group second of plain" in file.read_text()
        assert file.read_text().count(f"{LOCK}: 2m") == 1
        assert "nothing to do" in deployment.command("plan", str(file), "--prune")
    file.write_text(json.dumps(exported).replace("tuned", "moved").replace("tuners", "movers"))
    plan = deployment.command("plan", str(file))
    assert "movers" in plan and "first worker skips" not in plan
    file.write_text(json.dumps(exported))
    assert "nothing to do" in deployment.command("plan", str(file), "--prune")
