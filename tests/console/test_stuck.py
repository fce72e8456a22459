"""How long committed offsets stand still, and stuck groups: in the console, the command line and the metrics."""

import html
import json
import re
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition

from lib.batch import Batch
from lib.broker import wait_for
from lib.console import check_layout, console_of
from lib.console_cluster import SECONDS, append, commit
from lib.group_members import BareGroup
from lib.metrics import metric, samples
from lib.production import ADMIN, Deployment, OneNode, deployed
from lib.queues import queues_of
from lib.router import Partition, Router
from lib.transactional import TransactionalProducer

BROKER_SETTINGS = {"hanzo.group.stuck.ms": "1000"}
STANDSTILL, STUCK = "hanzo_consumer_group_standstill_seconds", "hanzo_consumer_group_stuck"


def fill(deployment: Deployment, topic: str, partition: int = 0, count: int = 10, minutes_ago: int = 60) -> None:
    values = [f"record-{number}".encode() for number in range(count)]
    append(deployment, topic, partition, Batch(values, timestamp_ms=int(time.time() * 1000) - minutes_ago * 60_000))


@contextmanager
def member(deployment: Deployment, group: str, offsets: dict[tuple[str, int], int], protocol: str = "classic") -> Iterator[Consumer]:
    """The only member of a group. It has committed these offsets, and goes no further."""
    deployment.wait_for_coordinator(group)
    settings = {"group.id": group, "client.id": "worker", "enable.auto.commit": False, "group.protocol": protocol, "log_level": 0}
    with closing(Consumer(deployment.client() | settings)) as consumer:
        consumer.subscribe(list({topic for topic, _ in offsets}))

        def is_assigned() -> bool:
            consumer.poll(0.1)
            return len(consumer.assignment()) == len(offsets)

        wait_for(is_assigned, SECONDS, f"the member of {group} has its partitions")
        consumer.commit(offsets=[TopicPartition(*partition, offset) for partition, offset in offsets.items()], asynchronous=False)
        yield consumer


@contextmanager
def bare_member(router: Router, group: str, topic: str) -> Iterator[None]:
    """A member that fetches no offsets, and so does not wait for those that are pending."""
    bare = BareGroup(router, group, topic)
    assert bare.join("member").error_code == 0
    yield
    assert bare.heartbeat("member", -1).error_code == 0


def transactional(router: Router, name: str) -> TransactionalProducer:
    router.create_internal_topics()
    producer = TransactionalProducer(router, name)
    producer.must(producer.init)
    return producer


def described(deployment: Deployment, group: str) -> list[dict]:
    done = deployment.run("groups", "describe", group, "--output", "json")
    return json.loads(done.stdout)[0]["partitions"] if done.returncode == 0 else []


def wait_until(deployment: Deployment, group: str, condition: Callable[[dict], object], index: int = 0) -> dict:
    """The partition of `groups describe` that meets the condition."""

    def find() -> dict | None:
        rows = described(deployment, group)
        return rows[index] if rows and condition(rows[index]) else None

    return wait_for(find, SECONDS, lambda: described(deployment, group), every=0.2)


def notes(deployment: Deployment) -> dict[str, dict]:
    status = json.loads(deployment.command("cluster", "status", "--output", "json"))
    assert status["healthy"], status["problems"]
    return {note["name"]: note for note in status["notes"] if note["kind"] == "group-stuck"}


def page(deployment: Deployment, path: str, user: str = ADMIN) -> str:
    status, _, text = console_of(deployment).request(path, headers=deployment.http_headers(user))
    assert status == 200, text
    return html.unescape(text)


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_poison_record_is_found_and_skipped(deployment, protocol, tmp_path):
    name, console = f"poison-{protocol}", console_of(deployment)
    deployment.create_topic(name, 2, avoid=deployment.coordinator(name))
    fill(deployment, name, 1)
    # The committed offset is that of a marker, and the record comes after it.
    with Router(deployment.connect, deployment.running()) as router:
        producer = transactional(router, name)
        producer.must(producer.produce, Partition(name, 0), b"read")
        producer.must(producer.end, True)
        wait_for(lambda: router.fetch(Partition(name, 0)).last_stable_offset == 2, SECONDS, "the marker is written")
    fill(deployment, name, 0)

    with member(deployment, name, {(name, 0): 1, (name, 1): 10}, protocol) as consumer:

        def loops_for_two_seconds(row: dict) -> bool:
            consumer.commit(offsets=[TopicPartition(name, 0, 1)], asynchronous=False)
            return row["stuck"] and row["standstill_seconds"] > 2

        row = wait_until(deployment, name, loops_for_two_seconds)
        assert (row["stuck"]["offset"], row["is_standstill_lower_bound"]) == (2, False)
        caught_up = described(deployment, name)[1]
        assert (caught_up["standstill_seconds"], caught_up["stuck"]) == (None, None)

        scrape = deployment.scrape()
        assert metric(scrape, STANDSTILL, group=name) > 2
        assert metric(scrape, STUCK, group=name, topic=name, partition=0) == 1

        named = f"is assigned to member {row['member']} (client worker at 127.0.0.1)"
        note = notes(deployment)[name]
        assert note["message"].startswith(f"group {name} is stuck at offset 2 of {name}-0")
        assert note["message"].endswith(named)
        assert note["advice"][1].endswith(row["stuck"]["skip_command"])
        for text in (deployment.command("groups", "describe", name), deployment.command("cluster", "status")):
            assert named in text
            assert row["stuck"]["skip_command"] in text
        assert "STANDSTILL" in deployment.command("groups", "describe", name)
        assert deployment.command(*row["stuck"]["record_command"].split()[1:]) == "record-0\n"

        assert "is stuck in 1 partition" in page(deployment, "/groups")
        for path in ("/", f"/groups/{name}"):
            text = page(deployment, path)
            assert named in text
            assert "record-0" in page(deployment, re.findall(r'href="([^"]+)">Show the record', text)[0])
        form = page(deployment, re.findall(r'href="([^"]+)">preview the reset', text)[0])
        assert 'value="offset" checked' in form
        assert 'value="3"' in form
        [skip] = [problem["command"] for problem in console.api().get("/overview")["problems"] if problem["kind"] == "group-stuck"]

        if protocol == "classic" and not console.is_cluster:
            with closing(console.browser()) as browser:
                for path in ("/", "/groups", f"/groups/{name}"):
                    browser.open(path)
                    check_layout(browser, console)

    # Once it has had no member for the threshold, the group still stands still, but is not stuck.
    assert wait_until(deployment, name, lambda row: not row["stuck"])["standstill_seconds"] > 2
    assert notes(deployment) == {}
    assert "this was a preview" in console.shell(f"{skip} 2>&1", tmp_path).stdout
    assert console.shell(f"{skip} --execute", tmp_path).returncode == 0
    assert [row["committed_offset"] for row in described(deployment, name)] == [3, 10]


def test_markers_and_young_records_are_no_alarm(deployment):
    topics = [deployment.create_topic(name) for name in ("quiet-a-old", "quiet-b-markers", "quiet-c-young")]
    fill(deployment, topics[0])
    fill(deployment, topics[2], minutes_ago=-30)
    with Router(deployment.connect, deployment.running()) as router:
        producer = transactional(router, "quiet")
        for is_committed in (True, False):
            producer.must(producer.produce, Partition(topics[1], 0), b"value")
            producer.must(producer.end, is_committed)
        wait_for(lambda: router.fetch(Partition(topics[1], 0)).last_stable_offset == 4, SECONDS, "the markers are written")

    with member(deployment, "quiet", {(topic, 0): 1 for topic in topics}):
        # All three offsets were committed together, so the others have stood still for as long.
        wait_until(deployment, "quiet", lambda row: row["stuck"])
        markers = wait_until(deployment, "quiet", lambda row: row["standstill_seconds"] is None, index=1)
        young = described(deployment, "quiet")[2]

        assert (markers["lag"], markers["stuck"]) == (3, None)
        assert young["standstill_seconds"] > 1
        assert young["stuck"] is None
        assert samples(deployment.scrape(), STUCK, group="quiet") == [1]


def test_no_skip_is_offered_behind_an_open_transaction(deployment):
    topics = [deployment.create_topic(name) for name in ("open-a-behind", "open-b-pending", "open-c-before")]
    for topic in topics:
        fill(deployment, topic)
    with Router(deployment.connect, deployment.running()) as router:
        producer = transactional(router, "open")
        for topic in (topics[0], topics[2]):
            producer.must(producer.produce, Partition(topic, 0), b"uncommitted")
        fill(deployment, topics[0])
        deployment.wait_for_coordinator("open")
        producer.must(producer.commit_offset, "open", Partition(topics[1], 0), 7)

        commit(deployment, "open", topics[0], {0: 11})
        for topic in topics[1:]:
            commit(deployment, "open", topic, {0: 5})
        with bare_member(router, "open", topics[0]):
            behind, pending, before = (wait_until(deployment, "open", lambda row: row["stuck"], index)["stuck"] for index in range(3))

            assert (behind["skip_command"], pending["skip_command"]) == (None, None)
            assert "behind an open transaction" in behind["no_skip_reason"]
            assert deployment.command(*behind["record_command"].split()[1:]) == "record-0\n"
            assert "record-0" in page(deployment, re.findall(r'href="([^"]+)">Show the record', page(deployment, "/groups/open"))[0])
            assert "holds the group's next offset" in pending["no_skip_reason"]
            assert before["skip_command"].endswith("--topic=open-c-before:0 --to-offset 6 open")
            assert "reset-offsets" not in json.dumps(notes(deployment)["open"])
            assert "reset-offsets" not in page(deployment, "/")
            assert page(deployment, "/groups/open").count("No skip is offered") == 2
        producer.must(producer.end, False)


def test_no_skip_is_offered_for_a_queue(deployment):
    with queues_of(deployment) as make:
        queue = make()
        fill(deployment, queue.topic)
        queue.join("worker")
        worker = queue.member()
        worker.take()
        worker.settle((0, 3, 1))

        row = wait_until(deployment, queue.name, lambda row: row["stuck"] and row["committed_offset"] == 4)

        assert (row["stuck"]["offset"], row["stuck"]["skip_command"], row["is_standstill_lower_bound"]) == (4, None, False)
        assert "resetting a queue" in notes(deployment)[queue.name]["advice"][1]
        assert metric(deployment.scrape(), STUCK, group=queue.name) == 1
        queue.heartbeat("worker", -1)
        wait_until(deployment, queue.name, lambda row: not row["stuck"])


def test_no_skip_is_offered_for_the_archive(tmp_path: Path):
    (tmp_path / "store").mkdir()
    with deployed(OneNode(tmp_path, BROKER_SETTINGS | {"hanzo.store.url": f"file://{tmp_path}/store"})) as node:
        node.start()
        node.create_topic("kept", config={"hanzo.archive": "jsonl", "hanzo.archive.interval.ms": "3600000"})
        fill(node, "kept")

        with member(node, "hanzo-archive", {("kept", 0): 0}):
            stuck = wait_until(node, "hanzo-archive", lambda row: row["stuck"])["stuck"]

        assert stuck["skip_command"] is None
        assert "archived" in stuck["no_skip_reason"]


def test_a_user_sees_only_the_topics_that_acls_allow(production):
    hidden, visible = (production.create_topic(name) for name in ("acl-a-hidden", "acl-b-visible"))
    user = production.new_user()
    production.allow(user, "--group", "acl", "--topic", visible, "--operation", "Describe")
    for topic in (hidden, visible):
        fill(production, topic)

    with member(production, "acl", {(hidden, 0): 1, (visible, 0): 1}, "consumer") as consumer:
        wait_until(production, "acl", lambda row: row["standstill_seconds"] > 3)
        consumer.commit(offsets=[TopicPartition(visible, 0, 2)], asynchronous=False)
        wait_until(production, "acl", lambda row: row["stuck"], index=1)

        api = console_of(production).api(user)
        [position] = api.get("/groups/acl")["positions"]
        assert position["standstill_seconds"] < described(production, "acl")[0]["standstill_seconds"] - 2
        [problem] = [problem for problem in api.get("/overview")["problems"] if problem["kind"] == "group-stuck"]
        assert problem["stuck"]["topic"] == visible
        for path in ("/", "/groups/acl"):
            text = page(production, path, user)
            assert f"stuck at offset 2 of {visible}-0" in text
            assert hidden not in text
            assert "Show the record" not in text
        assert "group-stuck" not in json.dumps(console_of(production).api(production.new_user()).get("/overview"))


def test_after_a_move_the_standstill_is_a_lower_bound(own_deployment):
    deployment = own_deployment(BROKER_SETTINGS)
    deployment.start()
    fill(deployment, deployment.create_topic("moved"))
    commit(deployment, "moved", "moved", {0: 1})
    before = wait_until(deployment, "moved", lambda row: row["standstill_seconds"] > 2)
    commit(deployment, "moved", "moved", {0: 1})

    coordinator = deployment.coordinator("moved")
    deployment.brokers[coordinator].stop()
    if not deployment.running():
        deployment.start(coordinator)

    after = wait_until(deployment, "moved", lambda row: row["is_standstill_lower_bound"])
    assert after["standstill_seconds"] > before["standstill_seconds"]
    assert "at least" in deployment.command("groups", "describe", "moved")
    console = console_of(deployment).at(deployment.running()[0])
    wait_for(lambda: ">at least" in console.request("/groups/moved")[2], SECONDS, "the page says so")

    commit(deployment, "moved", "moved", {0: 2})
    assert not wait_until(deployment, "moved", lambda row: row["standstill_seconds"] is not None)["is_standstill_lower_bound"]


@pytest.mark.timeout(300)
def test_commits_that_have_ceased_predict_no_catching_up(shared_one_node):
    node, api = shared_one_node, console_of(shared_one_node).api()
    fill(node, node.create_topic("ceased"), count=20_000)
    offsets = iter(range(10, 20_000, 10))

    def is_catching_up() -> bool:
        commit(node, "ceased", "ceased", {0: next(offsets)})
        return "will catch up in" in page(node, "/groups/ceased")

    wait_for(is_catching_up, SECONDS, "the group catches up", every=0.5)
    wait_for(lambda: "will catch up in" not in page(node, "/groups/ceased"), SECONDS, "the prediction ends", every=0.5)

    assert "is not catching up: an offset has stood still for" in page(node, "/groups/ceased")
    assert "will catch up in" not in page(node, "/groups?q=ceased")
    assert api.get("/groups/ceased")["growth"] == 0
