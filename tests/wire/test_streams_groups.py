"""Legal and illegal requests of streams groups (KIP-1071) get the responses that Apache Kafka gives. To record those again:

UPDATE_DECISIONS=1 tests/run --kafka wire -- -k test_streams_groups.py
"""

from collections.abc import Iterator
from pathlib import Path

import pytest

from lib.broker import wait_for
from lib.group_members import BareGroup
from lib.kafka_recording import compare_with_kafka
from lib.router import Router, error_name
from lib.streams_group import LONG_MS, SETTINGS, StreamsGroup, tasks, topology

BROKER_SETTINGS = SETTINGS | {
    "group.streams.assignor.offload.enable": "false",
    "group.streams.max.size": "3",
    "offsets.topic.num.partitions": "2",
    "hanzo.memory.bytes": str(64 << 20),
}
EVENTS = {"source_topics": ["events"]}
Steps = Iterator[tuple[str, object]]


def configure(group: StreamsGroup, key: str, value: object) -> None:
    """Returns once the coordinator uses the value: Kafka applies it after its response, but before a later change."""
    assert group.configure(key, value).error_code == 0
    group.router.create_topic(f"after-{group.name}-{key}", 1)


def malformed(group: StreamsGroup) -> Steps:
    yield "no group id", group.join("a", group_id="")
    yield "no member id", group.join("")
    yield "empty instance id", group.join("a", instance_id="")
    yield "empty rack", group.join("a", rack_id="")
    yield "no rebalance timeout", group.join("a", rebalance_timeout_ms=-1)
    yield "tasks missing", group.join("a", owns=None)
    yield "tasks not empty", group.join("a", owns=["0_0"])
    yield "no topology", group.join("a", topology=None)
    yield "topology outside a join", group.heartbeat("a", 1, topology=topology(EVENTS))
    yield "only one list of tasks", group.heartbeat("a", 1, active_tasks=[])
    yield "epoch -3", group.heartbeat("a", -3)
    yield "epoch -2 without instance id", group.heartbeat("a", -2)
    yield "source regex", group.join("a", topology=topology({"source_topic_regex": ["e.*"]}))
    yield "changelog with a partition count", group.join("a", topology=group.stateful(partitions=2))
    for name in ("__consumer_offsets", "not/valid"):
        yield f"source {name}", group.join("a", topology=topology({"source_topics": [name]}))
    yield "repartition topic without a writer", group.join("a", topology=topology(EVENTS, {"repartition_source_topics": [{"name": "r"}]}))
    yield "describe", group.describe()
    yield "heartbeat", group.heartbeat("a", 1)
    yield "leave", group.heartbeat("a", -1)


def epochs(group: StreamsGroup) -> Steps:
    yield "a joins", group.join("a")
    yield "a again", group.heartbeat("a", 2)
    yield "a joins again, v0", group.join("a", version=0)
    yield "a ahead", group.heartbeat("a", 3)
    yield "a behind", group.heartbeat("a", 1)
    yield "unknown member", group.heartbeat("x", 2)
    yield "unknown member leaves", group.heartbeat("x", -1)
    for task in ("0_2", "0_-1", "7_0"):
        yield f"unknown task {task}", group.heartbeat("a", 2, [task])
    yield "another topology", group.join("b", topology=group.stateful())
    yield "another topology epoch", group.join("b", topology=topology(EVENTS, epoch=1))
    yield "b joins", group.join("b")
    yield "describe", group.describe()
    yield "a must revoke", (revoking := group.heartbeat("a", 2))
    kept = tasks(revoking.active_tasks)
    yield "b waits", group.heartbeat("b", 3)
    yield "a has revoked", group.heartbeat("a", 2, kept)
    yield "a with the previous epoch and too much", group.heartbeat("a", 2, ["0_0", "0_1"])
    yield "a with the previous epoch and no list", group.heartbeat("a", 2)
    yield "a with the previous epoch", error_name(group.heartbeat("a", 2, kept).error_code)
    yield "b gets its task", group.heartbeat("b", 3)
    yield "describe again", group.describe(include_topology_description=True)
    partition = int(kept[0][-1])
    yield "a commits what it kept at the old epoch", group.commit("a", 2, partition)
    yield "a commits what it lost at the old epoch", group.commit("a", 2, 1 - partition)
    yield "b commits before its assignment epoch", group.commit("b", 2, 1 - partition)
    yield "c joins", group.join("c")
    yield "d joins a full group", group.join("d")
    description = {"member_id": "a", "topology_description": {"subtopologies": [], "global_stores": []}}
    yield "topology description", group.ask("StreamsGroupTopologyDescriptionUpdate", 0, group_id=group.name, **description)


def static_members(group: StreamsGroup) -> Steps:
    yield "a joins", group.join("a", instance_id="i")
    yield "b joins with a's instance id", group.join("b", instance_id="i")
    yield "b uses a's instance id", group.heartbeat("b", 2, instance_id="i")
    yield "unknown instance id", group.heartbeat("a", 2, instance_id="x")
    yield "a leaves for a while", group.heartbeat("a", -2, instance_id="i")
    yield "a after leaving", group.heartbeat("a", 2, instance_id="i")
    yield "b replaces a", group.join("b", instance_id="i", process_id="a")
    yield "a after its replacement", group.heartbeat("a", 2, instance_id="i")
    yield "b leaves", group.heartbeat("b", -1, instance_id="i")
    yield "describe", group.describe()


def offsets(group: StreamsGroup) -> Steps:
    def deletions() -> Steps:
        fields = {"group_id": group.name, "topics": [{"name": group.topic, "partitions": [{"partition_index": 0}]}]}
        yield "delete offset", group.ask("OffsetDelete", 0, lambda response: response.topics[0].partitions[0], **fields)
        yield "delete", group.ask("DeleteGroups", 2, lambda response: response.results[0], groups_names=[group.name])

    yield "a joins", group.join("a")
    for member, epoch in (("a", 2), ("a", 3), ("a", 1), ("x", 2), ("", -1)):
        yield f"commit by '{member}' at {epoch}", group.commit(member, epoch)
        yield f"fetch by '{member}' at {epoch}", group.fetch(member or None, epoch)
    yield "commit v8", group.commit("a", 2, version=8)
    yield from deletions()
    yield "a leaves", group.heartbeat("a", -1)
    yield "commit without a member", group.commit("", -1)
    yield from deletions()
    yield "describe", group.describe()


def other_types(group: StreamsGroup) -> Steps:
    consumers = BareGroup(group.router, group.name, group.topic)
    old = group.classic_join().member_id
    assert group.classic_sync(old, 1, [0, 1]).error_code == group.commit(old, 1).error_code == 0
    yield "join a classic group", group.join("a")
    yield "describe a classic group", group.describe()
    assert group.classic_leave(old).error_code == 0
    yield "join an empty classic group", group.join("a")
    yield "its offset", str(group.fetch(None, -1).topics[0].partitions[0].committed_offset)
    listed = next(one for one in group.ask("ListGroups", 5, types_filter=["streams"]).groups if one.group_id == group.name)
    yield "list", f"{listed.group_type} {listed.protocol_type} {listed.group_state}"
    yield "classic join", group.classic_join()
    yield "classic heartbeat", group.classic_heartbeat("a", 2)
    yield "classic sync", group.classic_sync("a", 2)
    yield "classic leave", group.classic_leave("a")
    yield "consumer join", consumers.join("c")
    yield "consumer describe", consumers.describe()
    yield "a leaves", group.heartbeat("a", -1)
    yield "consumer join of the empty group", consumers.join("c")
    yield "classic join of the empty group", group.classic_join()
    yield "describe after that", group.describe()


def statuses(group: StreamsGroup) -> Steps:
    for number, (step, sent) in enumerate((
        ("missing source", topology({"source_topics": ["events", "absent"]})),
        ("unequal counts", topology({"source_topics": ["events", "wide"], "copartition_groups": [{"source_topics": [0, 1]}]})),
        ("unequal counts without a join", topology({"source_topics": ["events", "wide"]})),
        ("internal topic of another size", group.stateful(name="wide")),
        ("internal topic that cannot be created", group.stateful(replication_factor=9)),
    )):  # fmt: skip
        other = StreamsGroup(group.router, f"{group.name}-{number}", group.topic)
        yield step, other.join("a", topology=sent)
        yield "describe", other.describe()
    configure(group, "initial.rebalance.delay.ms", LONG_MS)
    yield "initial delay", group.join("a")
    yield "describe", group.describe()
    yield "shutdown", group.heartbeat("a", 1, shutdown_application=True)
    yield "b joins during the shutdown", group.join("b")
    assert group.heartbeat("a", -1).error_code == group.heartbeat("b", -1).error_code == 0
    yield "c joins after it", group.join("c")


def tags(group: StreamsGroup) -> Steps:
    configure(group, "rack.aware.assignment.tags", "zone")
    yield "without the tag", group.join("a")
    yield "without the tag, v0", group.heartbeat("a", 2, version=0)
    yield "with the tag", group.join("b", client_tags=[{"key": "zone", "value": "east"}])


def internal_topics(group: StreamsGroup) -> Steps:
    """A chain in reverse order, a join that narrows a repartition topic, and a fixed count."""
    group.router.create_topic("growing", 3)
    joined = {"copartition_groups": [{"source_topics": [0], "repartition_source_topics": [0]}]}
    sent = topology(
        EVENTS | joined | {"repartition_source_topics": [{"name": "joined"}], "state_changelog_topics": [{"name": "join-log"}]},
        {"repartition_source_topics": [{"name": "keyed"}], "repartition_sink_topics": ["joined"]},
        {"source_topics": ["growing"], "repartition_sink_topics": ["fixed", "keyed"]},
        {"repartition_source_topics": [{"name": "fixed", "partitions": 5}], "state_changelog_topics": [{"name": "fixed-log"}]},
    )
    yield "a joins", group.join("a", topology=sent)
    described = group.settle()
    yield "tasks", " ".join(tasks(described.members[0].assignment.active_tasks))
    internal = [topic for one in described.topology.subtopologies for topic in one.repartition_source_topics + one.state_changelog_topics]
    yield "partitions", str(sorted((topic.name, topic.partitions) for topic in internal))
    more = [{"name": "growing", "count": 4, "assignments": None}]
    assert group.ask("CreatePartitions", 3, lambda response: response.results[0], topics=more, timeout_ms=60_000).error_code == 0
    (member,) = group.settle("NotReady").members
    codes = [status.status_code for status in group.heartbeat("a", member.member_epoch).status]
    yield "after the source has grown", f"status={codes} tasks={tasks(member.assignment.active_tasks)}"


def standbys(group: StreamsGroup) -> Steps:
    configure(group, "num.standby.replicas", 1)
    for member, process in (("a", "one"), ("b", "one"), ("c", "two")):
        assert group.join(member, process_id=process, topology=group.stateful()).error_code == 0
        yield f"with {member}", str(sorted(task for one in group.settle().members for task in tasks(one.assignment.standby_tasks)))


def configuration(group: StreamsGroup) -> Steps:
    for key, value in (
        ("session.timeout.ms", 44_999),
        ("heartbeat.interval.ms", 15_001),
        ("num.standby.replicas", 3),
        ("task.offset.interval.ms", 14_999),
        ("assignor.name", "range"),
        ("assignor.name", "sticky"),
        ("heartbeat.interval.ms", 7000),
    ):
        yield f"{key}={value}", group.configure(key, value)
    wait_for(lambda: group.join("a").heartbeat_interval_ms == 7000, 60, "the group's own heartbeat interval")
    joined = group.join("a")
    yield "settings", f"{joined.task_offset_interval_ms} {joined.acceptable_recovery_lag} {joined.topology_description_required}"


SECTIONS = (malformed, epochs, static_members, offsets, other_types, statuses, tags, internal_topics, standbys, configuration)


def summary(response) -> str:
    if isinstance(response, str):
        return response
    words = [error_name(response.error_code)]
    if response.error_code == 0:
        names = ("group_state", "group_epoch", "assignment_epoch", "assignor_name", "topology_description_status", "member_epoch")
        words += [f"{name}={getattr(response, name)}" for name in names if hasattr(response, name)]
        if hasattr(response, "status"):
            words.append(f"status={sorted(status.status_code for status in response.status)}")
        if getattr(response, "active_tasks", None) is not None:
            words.append(f"tasks={len(tasks(response.active_tasks))}")
    return " ".join(words)


@pytest.fixture(scope="module")
def router(shared_broker):
    shared_broker.expect_complaint("assignor.offload.enable .* has no effect")
    with Router.of_address(shared_broker.bootstrap) as router:
        router.create_topic("events", 2)
        router.create_topic("wide", 3)
        router.query(lambda: router.ask(1, "FindCoordinator", 3, key="any", key_type=0))
        yield router
    assert not shared_broker.unexpected_complaints()


@pytest.fixture
def group(request, router, topic_name) -> StreamsGroup:
    if request.config.getoption("--kafka"):
        pytest.skip("this broker differs on purpose")
    return StreamsGroup(router, topic_name("group"), "events")


def test_responses_are_those_of_kafka(request, router):
    lines = [
        f"{section.__name__} | {step} | {summary(response)}"
        for section in SECTIONS
        for step, response in section(StreamsGroup(router, section.__name__, "events"))
    ]
    compare_with_kafka(request, Path(__file__).with_name("streams_groups.txt"), lines)


def test_an_empty_group_takes_a_new_topology_and_keeps_its_offsets(group):
    assert group.commit("a", group.join("a").member_epoch).error_code == group.heartbeat("a", -1).error_code == 0
    joined = group.join("b", topology=topology(EVENTS, {"source_topics": ["wide"]}))
    assert tasks(joined.active_tasks) == ["0_0", "0_1", "1_0", "1_1", "1_2"]
    assert group.fetch(None, -1).topics[0].partitions[0].committed_offset == 1


def test_a_lost_assignment_is_sent_again(group):
    assert tasks(group.heartbeat("a", group.join("a").member_epoch, []).active_tasks) == ["0_0", "0_1"]


def test_a_static_member_restarts_after_a_shutdown(group):
    assert group.join("a", instance_id="i").error_code == 0
    assert group.heartbeat("a", -2, instance_id="i", shutdown_application=True).error_code == 0
    assert group.join("b", instance_id="i").status == []


def test_members_learn_where_to_query(group):
    def hosts(response) -> dict[str, int]:
        entries = response.partitions_by_user_endpoint
        return {one.user_endpoint.host: sum(len(topic.partitions) for topic in one.active_partitions) for one in entries}

    first = group.join("a", user_endpoint={"host": "east", "port": 65_535})
    assert hosts(first) == {"east": 2}
    known = {"endpoint_information_epoch": first.endpoint_information_epoch}
    assert group.heartbeat("a", first.member_epoch, **known).partitions_by_user_endpoint is None
    group.join("b", user_endpoint={"host": "west", "port": 80})
    assert hosts(group.heartbeat("a", group.settle().group_epoch, **known)) == {"east": 1, "west": 1}


def many_sources(count: int) -> dict:
    return topology({"source_topics": [f"{number:0249}" for number in range(count)]})


@pytest.mark.parametrize(
    ("sent", "message"),
    [
        (topology(*[EVENTS] * 1001), "1000 subtopologies"),
        (topology(EVENTS | {"subtopology_id": "s" * 65}), "64 bytes"),
        (many_sources(8000), "2097152 bytes"),
        (topology(EVENTS, EVENTS | {"subtopology_id": "0"}), "appears twice"),
        (topology({}), "reads no topic"),
        (topology(EVENTS | {"copartition_groups": [{"source_topics": [0, -1]}]}), "copartition group"),
    ],
)
def test_an_invalid_topology_creates_no_group(group, sent, message):
    response = group.join("a", topology=sent)
    assert error_name(response.error_code) == "STREAMS_INVALID_TOPOLOGY"
    assert message in response.error_message
    assert error_name(group.describe().error_code) == "GROUP_ID_NOT_FOUND"


def test_members_and_tasks_are_limited(group):
    assert error_name(group.join("m" * 32_767).error_code) == "INVALID_REQUEST"
    (status,) = group.join("a", topology=topology({"repartition_source_topics": [{"name": "vast", "partitions": 2**31 - 1}]})).status
    assert "The limits are 20000" in status.status_detail


def test_offsets_that_are_reported_before_the_group_is_ready_are_kept(group):
    group.join("a", topology=group.stateful(), task_offsets=[{"subtopology_id": "0", "partition": 1, "offset": 7}] * 2)
    assert [task.offset for task in group.settle().members[0].task_offsets] == [7]


def test_an_assignment_waits_for_memory(group):
    group.router.create_topic("twenty", 20)
    joined = group.join("a", topology=topology(*[{"source_topics": ["twenty"]}] * 1000))
    assert (joined.active_tasks, "hanzo.memory.bytes" in joined.status[0].status_detail) == ([], True)


def test_topologies_are_charged_to_the_memory_budget(group):
    """They may take 4 MiB here, and each of these counts 1.6 MiB."""
    first, second, third = (StreamsGroup(group.router, f"{group.name}-{number}", "events") for number in range(3))
    large = many_sources(3000)
    errors = [error_name(one.join("a", topology=large).error_code) for one in (first, second, third, second)]
    assert errors == ["NONE", "NONE", "GROUP_MAX_SIZE_REACHED", "NONE"]
    assert first.heartbeat("a", -1).error_code == 0
    assert first.ask("DeleteGroups", 2, lambda response: response.results[0], groups_names=[first.name]).error_code == 0
    assert third.join("a", topology=large).error_code == 0
