"""Legal and illegal requests about the members, offsets and state of share groups get the error codes that Apache Kafka gives.

`share_groups.txt` holds Kafka's. To record it again:

    UPDATE_DECISIONS=1 tests/run --kafka wire -- -k test_share_groups.py
"""

import os
from collections.abc import Iterator
from pathlib import Path

from lib.apache_kafka import version
from lib.router import Router
from lib.share_groups import SETTINGS, SHARE, ShareGroup

RECORDING = Path(__file__).with_name("share_groups.txt")
BROKER_SETTINGS = SETTINGS | {"group.share.max.size": "2", "group.share.assignor.offload.enable": "false"}
# What this broker returns instead (docs/protocol.md).
DIFFERENT = {"offsets: reset to -2": "error=0 [[error=42]]"}
Steps = Iterator[tuple[str, object]]


def malformed(group: ShareGroup) -> Steps:
    yield "no group id", group.join("a", group_id="")
    yield "no member id", group.join("")
    yield "long member id", group.join("a" * 37)
    yield "empty rack", group.join("a", rack_id="")
    yield "no subscription", group.join("a", subscribed_topic_names=None)
    yield "empty subscription", group.join("a", subscribed_topic_names=[])
    yield "epoch -2", group.heartbeat("a", -2)
    group.name = ""
    yield from administer(group, "without a group id")


def administer(group: ShareGroup, when: str) -> Steps:
    yield f"describe {when}", group.describe()
    yield f"offsets {when}", group.describe_offsets()
    yield f"delete offsets {when}", group.delete_offsets()
    yield f"reset {when}", group.reset({0: 0})


def missing(group: ShareGroup) -> Steps:
    yield "heartbeat", group.heartbeat("a", 1)
    yield "leave", group.heartbeat("a", -1)
    yield "delete", group.delete()
    yield from administer(group, "before it exists")
    yield "describe after the reset", group.describe()


def members(group: ShareGroup) -> Steps:
    group.assignment("a", 1)
    yield "unknown member", group.heartbeat("b", 1)
    yield "unknown member leaves", group.heartbeat("b", -1)
    yield "future epoch", group.heartbeat("a", 100)
    first = group.epochs["a"]
    for topics in ([group.topic], [group.topic, "other"]):
        yield f"another joins with {len(topics)} topics", group.join("b", subscribed_topic_names=topics)
        yield f"heartbeat after join {len(topics)}", group.heartbeat("a", group.epochs["a"])
        yield f"epoch is {len(topics)} behind", group.heartbeat("a", first)
    yield "too many members", group.join("c")
    yield "a member joins again", group.join("a")
    yield from administer(group, "with members")
    yield "reset of an unknown topic with members", group.reset({0: 0}, "unknown")
    yield "delete with members", group.delete()
    for member in "ab":
        yield f"{member} leaves", group.heartbeat(member, -1)
    yield "delete", group.delete()
    yield "describe", group.describe()
    yield "state", group.summary()


def other_protocols(group: ShareGroup) -> Steps:
    yield "reset", group.reset({0: 0})
    yield "OffsetCommit", group.consumers.commit("", -1)
    yield "OffsetFetch", group.consumers.fetch(None, -1)
    yield "OffsetDelete", group.ask("OffsetDelete", 0, group_id=group.name, topics=[])
    yield "JoinGroup", group.consumers.classic_join()
    yield "Heartbeat", group.consumers.classic_heartbeat("a", 1)
    yield "ConsumerGroupHeartbeat", group.consumers.join("a")
    yield "ConsumerGroupDescribe", group.consumers.describe()
    yield "delete", group.delete()
    yield "OffsetCommit after the deletion", group.consumers.commit("", -1)
    yield "join a classic group", group.join("a")
    yield from administer(group, "of a classic group")
    yield "ConsumerGroupHeartbeat after the deletion", group.consumers.join("a")
    yield "join a consumer group", group.join("b")


def offsets(group: ShareGroup) -> Steps:
    yield "reset beyond the end", group.reset({0: 7})
    yield "describe", group.describe_offsets()
    yield "describe an unknown topic", group.describe_offsets([{"topic_name": "unknown", "partitions": [0]}])
    yield "describe an unknown partition", group.describe_offsets([{"topic_name": group.topic, "partitions": [9]}])
    yield "reset an unknown topic", group.reset({0: 0}, "unknown")
    yield "reset an unknown partition", group.reset({9: 0})
    yield "reset to -1", group.reset({0: -1})
    yield "reset to -2", group.reset({0: -2})
    yield "delete an unknown topic", group.delete_offsets("unknown")
    yield "delete", group.delete_offsets()
    yield "delete again", group.delete_offsets()
    yield "describe after the deletion", group.describe_offsets()


def state(group: ShareGroup) -> Steps:
    def write(state_epoch: int, leader_epoch: int):
        return group.state("WriteShareGroupState", state_epoch=state_epoch, leader_epoch=leader_epoch, start_offset=4, state_batches=[])

    for key in ("g", "g:id:0", f":{'A' * 21}Q:0", f"g:{'A' * 21}Q:x", f"with:colons:{'A' * 21}Q:0"):
        found = group.ask("FindCoordinator", 6, lambda it: it.coordinators[0], key_type=SHARE, coordinator_keys=[key])
        yield f"coordinator of {key}", found
    yield "read nothing", group.read()
    yield "write to nothing", write(5, 0)
    yield "summary of nothing", group.summary()
    yield "delete nothing", group.state("DeleteShareGroupState")
    for partition, epoch in ((-1, 5), (9, 5), (0, -1), (0, 5), (0, 4)):
        initialized = group.state("InitializeShareGroupState", 0, partition, state_epoch=epoch, start_offset=3)
        yield f"initialize partition {partition} in epoch {epoch}", initialized
    for epoch in (2, 1):
        yield f"read in leader epoch {epoch}", group.state("ReadShareGroupState", leader_epoch=epoch)
    for epochs in ((4, 2), (5, 1), (-1, 2), (5, -1), (5, 2)):
        yield f"write in epochs {epochs}", write(*epochs)
    yield "summary", group.summary()
    yield "delete", group.state("DeleteShareGroupState")
    yield "summary after the deletion", group.summary()


def facts(part) -> str:
    """The error codes of a response and of its parts, with states and start offsets."""
    code = getattr(part, "error_code", None)
    words = [] if code is None else [f"error={code}"]
    words += [f"{name}={getattr(part, name)}" for name in ("group_state", "start_offset") if not code and hasattr(part, name)]
    words += [f"[{facts(inner)}]" for name in ("topics", "responses", "partitions") for inner in getattr(part, name, [])]
    return " ".join(words)


def test_the_responses_are_kafkas(request, broker):
    with Router.of_address(broker.bootstrap) as router:
        router.create_topic("tasks", 1)
        responses = {
            f"{case.__name__}: {step}": facts(response)
            for case in (malformed, missing, members, other_protocols, offsets, state)
            for step, response in case(ShareGroup(router, case.__name__, "tasks"))
        }
    is_kafka = request.config.getoption("--kafka")
    if is_kafka and os.environ.get("UPDATE_DECISIONS"):
        lines = "".join(f"{step} | {response}\n" for step, response in responses.items())
        RECORDING.write_text(f"# Apache Kafka {version()}, recorded by test_share_groups.py\n{lines}")
    recorded = dict(line.split(" | ") for line in RECORDING.read_text().splitlines()[1:])
    assert responses == (recorded if is_kafka else recorded | DIFFERENT)
