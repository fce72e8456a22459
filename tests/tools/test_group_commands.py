"""Lag in `groups list`, patterns in `groups describe`, and `groups delete-offsets`, on the production cluster."""

import json
import re

import pytest

from lib import share_groups, streams_group
from lib.broker import wait_for
from lib.group_members import BareGroup
from lib.router import SECONDS, Router

pytestmark = pytest.mark.timeout(400)

SESSIONS = {"group.consumer.session.timeout.ms": "600000", "group.consumer.max.session.timeout.ms": "600000"}
BROKER_SETTINGS = SESSIONS | share_groups.SETTINGS | streams_group.SETTINGS
JSON = ("--output", "json", "--timeout", "60s")


@pytest.fixture
def router(production):
    with Router(production.connect, production.running()) as router:
        yield router


def filled(cluster, topic: str, **options) -> str:
    """A new topic with five records."""
    done = cluster.run("produce", cluster.create_topic(topic, **options), *JSON, stdin="x\n" * 5)
    assert done.returncode == 0, done.stderr
    return topic


def commit(router, group: str, *topics: str) -> None:
    """Offset 1, which leaves a lag of 4 in each topic."""
    for topic in topics:
        assert BareGroup(router, group, topic).commit("", -1).error_code == 0


def listed(cluster, **options) -> dict[str, dict]:
    done = cluster.run("groups", "list", *JSON, **options)
    assert done.returncode == 0, done.stderr
    return {group["group"]: group for group in json.loads(done.stdout)}


def test_every_type_of_group_has_a_lag(production, router):
    topic = filled(production, "types")
    for group in ("classic", "consumer", "streams"):
        commit(router, group, topic)
    assert BareGroup(router, "consumer", topic).join("m").error_code == 0
    assert BareGroup(router, "uncommitted", topic).join("m").error_code == 0
    assert streams_group.StreamsGroup(router, "streams", topic).join("m").error_code == 0
    share = share_groups.ShareGroup(router, "share", topic)
    assert share.reset({0: 1}).error_code == 0
    share.store(3, 3)
    assert share.offsets() == {0: (1, 3)}
    groups = listed(production)
    for kind, lag in {"classic": 4, "consumer": 4, "streams": 4, "share": 3}.items():
        assert (groups[kind]["type"], groups[kind]["lag"], groups[kind]["lag_error"]) == (kind, lag, None)
    assert (groups["uncommitted"]["lag"], groups["uncommitted"]["lag_error"]) == (None, None)
    production.command("groups", "delete-offsets", "share", "--topic", topic, *JSON)
    assert share.offsets() == {}


def test_many_groups_take_few_requests(production, router):
    def requests() -> float:
        pattern = r'^kafka_requests_total\{api="(?:OffsetFetch|FindCoordinator)"\} (\S+)'
        return sum(map(float, re.findall(pattern, production.scrape(), re.MULTILINE)))

    topic, names = filled(production, "many"), [f"many-{number}" for number in range(40)]
    for name in names:
        commit(router, name, topic)
    before = requests()
    groups = listed(production)
    assert {groups[name]["lag"] for name in names} == {4}
    assert 0 < requests() - before < len(names) / 2


def test_lag_covers_what_the_user_may_describe(production, router):
    topics = filled(production, "visible"), filled(production, "hidden")
    commit(router, "allowed", *topics)
    commit(router, "denied", *topics)
    user = production.new_user()
    production.allow(user, "--operation", "Describe", "--cluster", "--group", "allowed", "--topic", "visible")
    groups = listed(production, user=user)
    assert (groups["allowed"]["lag"], groups["denied"]["lag"]) == (4, None)
    assert "GROUP_AUTHORIZATION_FAILED" in groups["denied"]["lag_error"]
    done = production.run("groups", "delete-offsets", "allowed", "--topic", "visible", *JSON, user=user)
    assert done.returncode == 1 and "GROUP_AUTHORIZATION_FAILED" in done.stderr, done.stderr


def test_a_pattern_matches_groups_unless_it_is_an_id(production, router):
    def described(*names: str) -> list[str]:
        return [group["group"] for group in json.loads(production.command("groups", "describe", *names, *JSON))]

    topic = filled(production, "patterns")
    for group in ("etl.a", "etl.b", "etl-c", "etl*"):
        commit(router, group, topic)
    assert described("etl.*") == ["etl.a", "etl.b"]
    assert described("etl.b", "etl??", "etl.*") == ["etl.b", "etl-c", "etl.a"]
    assert described("etl*") == ["etl*"]
    assert "no group matches the pattern 'nope*'" in production.refusal("groups", "describe", "nope*", *JSON)


def test_an_unknown_state_is_reported(production):
    done = production.run("groups", "list", "--state", "stabel", "--state", "NotReady", *JSON)
    assert (done.returncode, done.stderr.count("unknown state")) == (0, 1) and "'stabel'; the states are stable," in done.stderr


def test_offsets_of_one_topic_are_deleted(production, router):
    commit(router, "moved", filled(production, "old"), filled(production, "used"))
    member = BareGroup(router, "moved", "used")
    assert member.join("m").error_code == 0
    delete = ("groups", "delete-offsets", "moved", *JSON, "--topic")
    assert "GROUP_SUBSCRIBED_TO_TOPIC" in production.refusal(*delete, "used")
    assert "no offsets" in production.refusal(*delete, "old", "--topic", "typo")
    assert "for a whole topic, such as 'old'" in production.run(*delete, "old:0").stderr
    result = {"group": "moved", "deleted": False, "partitions": [{"topic": "old", "partition": 0, "offset": 1}]}
    assert json.loads(production.command(*delete, "old", "--dry-run")) == result
    assert json.loads(production.command(*delete, "old")) == result | {"deleted": True}
    assert [topic.name for topic in member.fetch(None, -1).topics] == ["used"]


def test_groups_are_listed_while_a_broker_hangs_or_is_down(own_production):
    cluster = own_production({"broker.session.timeout.ms": "600000"})
    cluster.start()
    group = next(name for name in map(str, range(100)) if cluster.coordinator(name) != 4)
    with Router(cluster.connect, cluster.running()) as router:
        lonely = {"name": "lonely", "num_partitions": -1, "replication_factor": -1, "configs": []}
        lonely["assignments"] = [{"partition_index": 0, "broker_ids": [4]}]
        assert router.ask(1, "CreateTopics", 7, topics=[lonely], timeout_ms=60_000).topics[0].error_code == 0
        commit(router, group, filled(cluster, "online", avoid=4), "lonely")

    def is_listed(status: int, timeout: str) -> bool:
        done = cluster.run("groups", "list", "--timeout", timeout, broker=1)
        return done.returncode == status and "at least 4" in done.stdout and "partition lonely-0" in done.stderr

    timeouts = (f"{seconds}s" for seconds in range(2, 100, 2))
    with cluster.frozen(4):
        wait_for(lambda: is_listed(3, next(timeouts)), 2 * SECONDS, "the other brokers' groups are listed")
    cluster.brokers[4].stop()
    wait_for(lambda: is_listed(0, "60s"), 2 * SECONDS, "an offline partition is only a warning")
