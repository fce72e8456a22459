"""Legal and illegal requests of consumer groups (KIP-848) get the responses that Apache Kafka gives.

`consumer_groups.txt` holds Kafka's error codes, epochs and numbers of partitions. To record it again:

    UPDATE_DECISIONS=1 tests/run --kafka wire -- -k test_consumer_groups.py
"""

import os
import struct
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer

from conftest import broker_class
from lib.apache_kafka import version
from lib.broker import wait_for
from lib.group_members import BareGroup, assigned
from lib.router import Router, error_name

RECORDING = Path(__file__).with_name("consumer_groups.txt")
SETTINGS = {
    "group.consumer.assignment.interval.ms": "0",
    "group.consumer.assignor.offload.enable": "false",
    "group.consumer.max.size": "3",
    "offsets.topic.num.partitions": "2",
}
GROUP_RESOURCE = 32
Steps = Iterator[tuple[str, object]]


def malformed(group: BareGroup) -> Steps:
    yield "no group id", group.join("a", group_id="")
    yield "no member id", group.join("")
    yield "no member id after joining, v0", group.heartbeat("", 1, version=0)
    yield "empty instance id", group.join("a", instance_id="")
    yield "empty rack", group.join("a", rack_id="")
    yield "no rebalance timeout", group.join("a", rebalance_timeout_ms=-1)
    yield "owned partitions missing", group.join("a", owns=None)
    yield "owned partitions not empty", group.join("a", owns=[0])
    yield "no subscription", group.join("a", subscribed_topic_names=None)
    yield "epoch -3", group.heartbeat("a", -3)
    yield "epoch -2 without instance id", group.heartbeat("a", -2)
    yield "unknown assignor", group.join("a", server_assignor="sticky")
    for regex in ("[", "a)(b", "(?=a)", r"(a)\1"):
        yield f"regex {regex}", group.join("a", subscribed_topic_regex=regex)
    yield "describe", group.describe()
    yield "heartbeat", group.heartbeat("a", 1)
    yield "leave", group.heartbeat("a", -1)
    yield "no member id, v0", group.join("", version=0)


def epochs(group: BareGroup) -> Steps:
    yield "a joins", group.join("a")
    yield "a again", group.heartbeat("a", 2)
    yield "a joins again", group.join("a")
    yield "a ahead", group.heartbeat("a", 3)
    yield "a behind", group.heartbeat("a", 1)
    yield "unknown member", group.heartbeat("x", 2)
    yield "unknown member leaves", group.heartbeat("x", -1)
    yield "b joins", group.join("b")
    yield "describe", group.describe()
    yield "a must revoke", (revoking := group.heartbeat("a", 2))
    kept = assigned(revoking.assignment)
    yield "a has not revoked", group.heartbeat("a", 2, [0, 1])
    yield "b waits", group.heartbeat("b", 3)
    yield "a has revoked", group.heartbeat("a", 2, kept)
    yield "a with the previous epoch and too much", group.heartbeat("a", 2, [0, 1])
    yield "a with the previous epoch and no list", group.heartbeat("a", 2)
    yield "a with the previous epoch", group.heartbeat("a", 2, kept, rebalance_timeout_ms=60_000, subscribed_topic_names=[group.topic])
    yield "b gets its partition", group.heartbeat("b", 3)
    yield "describe again", group.describe()
    yield "a commits what it kept at the old epoch", group.commit("a", 2, kept[0])
    yield "a commits what it lost at the old epoch", group.commit("a", 2, 1 - kept[0])
    yield "b commits before its assignment epoch", group.commit("b", 2, 1 - kept[0])
    yield "c joins", group.join("c")
    yield "d joins a full group", group.join("d")
    yield "c leaves", group.heartbeat("c", -1)


def static_members(group: BareGroup) -> Steps:
    yield "a joins", group.join("a", instance_id="i")
    yield "b joins with a's instance id", group.join("b", instance_id="i")
    yield "b uses a's instance id", group.heartbeat("b", 2, instance_id="i")
    yield "b leaves with a's instance id", group.heartbeat("b", -2, instance_id="i")
    yield "unknown instance id", group.heartbeat("a", 2, instance_id="x")
    yield "a leaves for a while", group.heartbeat("a", -2, instance_id="i")
    yield "a after leaving", group.heartbeat("a", 2, instance_id="i")
    yield "b replaces a", group.join("b", instance_id="i")
    yield "a after its replacement", group.heartbeat("a", 2, instance_id="i")
    yield "LeaveGroup of an unknown instance", group.classic_leave("", "x")
    yield "LeaveGroup with the wrong member id", group.classic_leave("a", "i")
    yield "LeaveGroup of the instance", group.classic_leave("", "i")
    yield "describe", group.describe()


def offsets(group: BareGroup) -> Steps:
    def delete():
        return group.ask("DeleteGroups", 2, lambda response: response.results[0], groups_names=[group.name])

    def delete_offset():
        topics = [{"name": group.topic, "partitions": [{"partition_index": 0}]}]
        return group.ask("OffsetDelete", 0, lambda response: response.topics[0].partitions[0], group_id=group.name, topics=topics)

    yield "a joins", group.join("a")
    for member, epoch in (("a", 2), ("a", 3), ("a", 1), ("a", -1), ("x", 2), ("", -1)):
        yield f"commit by '{member}' at {epoch}", group.commit(member, epoch)
    yield "commit v8", group.commit("a", 2, version=8)
    for member, epoch in (("a", 2), ("a", 3), ("a", 1), ("x", 2), (None, -1)):
        yield f"fetch by {member} at {epoch}", group.fetch(member, epoch)
    for number in (5, 6):
        yield f"DescribeGroups v{number}", group.ask("DescribeGroups", number, lambda response: response.groups[0], groups=[group.name])
    yield "delete offset", delete_offset()
    yield "delete", delete()
    yield "a leaves", group.heartbeat("a", -1)
    yield "commit without a member", group.commit("", -1)
    yield "commit by a former member", group.commit("a", 2)
    yield "delete offset of the empty group", delete_offset()
    yield "delete the empty group", delete()
    yield "describe", group.describe()


def migration(group: BareGroup) -> Steps:
    yield "classic member joins", (joined := group.classic_join())
    old = joined.member_id
    yield "it assigns", group.classic_sync(old, 1, [0, 1])
    yield "describe the classic group", group.describe()
    yield "heartbeat to the classic group", group.heartbeat("a", 1)
    yield "a joins", group.join("a")
    yield "classic heartbeat", group.classic_heartbeat(old, 1)
    yield "classic heartbeat, wrong generation", group.classic_heartbeat(old, 7)
    yield "classic heartbeat of a", group.classic_heartbeat("a", 2)
    yield "classic sync before joining", group.classic_sync(old, 1)
    yield "classic commit", group.commit(old, 1, version=8)
    yield "classic commit, wrong generation", group.commit(old, 7, version=8)
    yield "classic join", group.classic_join(old)
    yield "classic sync, wrong generation", group.classic_sync(old, 1)
    yield "classic sync", group.classic_sync(old, 2)
    yield "classic join, other protocol", group.classic_join(protocol="sticky")
    yield "classic join, other type", group.classic_join(protocol_type="connect")
    yield "a gets its partition", group.heartbeat("a", 2)
    yield "describe the mixed group", group.describe()
    yield "a leaves", group.heartbeat("a", -1)
    yield "describe after the downgrade", group.describe()
    yield "classic heartbeat after the downgrade", group.classic_heartbeat(old, 2)
    yield "classic member leaves", group.classic_leave(old)
    yield "a joins the empty classic group", group.join("a")
    yield "a leaves again", group.heartbeat("a", -1)
    yield "classic member joins the empty consumer group", group.classic_join()


def refused_migration(group: BareGroup) -> Steps:
    for reason, join, user_data in (
        ("not consumers", {"protocol_type": "connect"}, b""),
        ("malformed subscription", {"metadata": b"\0\0\1"}, b""),
        ("custom assignor", {"protocol": "custom"}, b"state"),
    ):
        joined = group.classic_join(**join)
        assert group.classic_sync(joined.member_id, joined.generation_id, [0, 1], user_data).error_code == 0
        yield reason, group.join("a")
        assert group.classic_leave(joined.member_id).error_code == 0


def configuration(group: BareGroup) -> Steps:
    for key, value in (
        ("session.timeout.ms", 44_999),
        ("session.timeout.ms", 60_001),
        ("heartbeat.interval.ms", 4999),
        ("heartbeat.interval.ms", 15_001),
        ("assignment.interval.ms", 15_001),
        ("heartbeat.interval.ms", 7000),
    ):
        configs = [{"name": f"consumer.{key}", "config_operation": 0, "value": str(value)}]
        resources = [{"resource_type": GROUP_RESOURCE, "resource_name": group.name, "configs": configs}]
        yield f"{key}={value}", group.ask("IncrementalAlterConfigs", 1, lambda response: response.responses[0], resources=resources)
    wait_for(lambda: group.join("a").heartbeat_interval_ms == 7000, 30, "the group's own heartbeat interval")


SECTIONS = (malformed, epochs, static_members, offsets, migration, refused_migration, configuration)


def summary(response) -> str:
    words = [error_name(response.error_code)]
    if response.error_code == 0:
        names = ("group_state", "group_epoch", "assignment_epoch", "assignor_name", "member_epoch", "generation_id")
        words += [f"{name}={getattr(response, name)}" for name in names if hasattr(response, name)]
        if hasattr(getattr(response, "assignment", None), "topic_partitions"):
            words.append(f"partitions={len(assigned(response.assignment))}")
    return " ".join(words)


@pytest.fixture(scope="module")
def router(request, tmp_path_factory):
    broker = broker_class(request.config)(tmp_path_factory.mktemp("broker"), SETTINGS)
    broker.start()
    try:
        with Router.of_address(broker.bootstrap) as router:
            router.create_topic("events", 2)
            router.query(lambda: router.ask(1, "FindCoordinator", 3, key="any", key_type=0))
            yield router
    finally:
        broker.kill()
    assert not broker.unexpected_complaints()


def test_responses_are_those_of_kafka(request, router):
    lines = [
        f"{section.__name__} | {step} | {summary(response)}"
        for section in SECTIONS
        for step, response in section(BareGroup(router, section.__name__, "events"))
    ]
    if os.environ.get("UPDATE_DECISIONS"):
        assert request.config.getoption("--kafka"), "only Apache Kafka is recorded"
        head = f"# What Apache Kafka {version()} responded, written by test_consumer_groups.py: section | step | response"
        RECORDING.write_text("\n".join([head, *lines, ""]))
    pairs = zip(RECORDING.read_text().splitlines()[1:], lines, strict=True)
    different = [f"Kafka: {recorded}\nhere:  {line}" for recorded, line in pairs if recorded != line]
    assert not different, "\n".join(different)


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({"member_id": "m" * 32_767}, "INVALID_REQUEST"),
        ({"subscribed_topic_names": [f"{number:0249}" for number in range(4200)]}, "INVALID_REQUEST"),
        ({"subscribed_topic_regex": "a" * (16 * 1024 + 1)}, "INVALID_REGULAR_EXPRESSION"),
        ({"subscribed_topic_regex": "((a{1000}){1000}){1000}"}, "INVALID_REGULAR_EXPRESSION"),
    ],
    ids=["member-id", "topic-names", "long-regex", "complex-regex"],
)
def test_limits_reject_a_member_and_create_no_group(request, router, fields, error):
    if request.config.getoption("--kafka"):
        pytest.skip("these limits are this broker's own")
    group = BareGroup(router, "limits", "events")
    response = group.join("a", **fields)
    assert error_name(response.error_code) == error
    assert response.error_message
    assert error_name(group.describe().error_code) == "GROUP_ID_NOT_FOUND"


def test_a_mislabelled_subscription_protects_only_the_offsets_of_its_topics(router):
    """kafka-go and @platformatic/kafka write version 0 and label it 1."""
    router.create_topic("unsubscribed", 1)
    group = BareGroup(router, "mislabelled", "events")
    joined = group.classic_join(metadata=struct.pack(">hih6si", 1, 1, 6, b"events", -1))
    assert group.classic_sync(joined.member_id, joined.generation_id, [0, 1]).error_code == 0
    topics = [{"name": name, "partitions": [{"partition_index": 0}]} for name in ("events", "unsubscribed")]
    response = group.ask("OffsetDelete", 0, group_id=group.name, topics=topics)
    errors = {topic.name: error_name(topic.partitions[0].error_code) for topic in response.topics}
    assert errors == {"events": "GROUP_SUBSCRIBED_TO_TOPIC", "unsubscribed": "NONE"}


def test_a_classic_member_of_another_protocol_is_refused_without_its_member_id(router):
    group = BareGroup(router, "inconsistent", "events")
    assert group.join("new").error_code == 0
    refused = group.classic_join("old", protocol_type="connect")
    assert (error_name(refused.error_code), refused.member_id) == ("INCONSISTENT_GROUP_PROTOCOL", "")


def test_librdkafka_joins_again_after_unsubscribing_during_a_revocation(request, own_broker):
    if request.config.getoption("--kafka"):
        pytest.skip("Apache Kafka returns INVALID_REQUEST, which is fatal to the client")
    broker = own_broker(SETTINGS | {"group.consumer.heartbeat.interval.ms": "200", "group.consumer.min.heartbeat.interval.ms": "200"})
    broker.start()
    settings = {"bootstrap.servers": broker.bootstrap, "group.id": "hasty", "group.protocol": "consumer", "client.rack": "east"}
    with Router.of_address(broker.bootstrap) as router, closing(Consumer(settings)) as consumer:
        for topic in "abc":
            router.create_topic(topic, 1)
        group = BareGroup(router, "hasty", "a")

        def poll() -> set[str]:
            message = consumer.poll(0.3)
            assert message is None, message.error()
            return {partition.topic for partition in consumer.assignment()}

        def is_subscribed() -> bool:
            # The client ignores a subscription until it has read the response to its leaving.
            if not group.describe().members:
                consumer.subscribe(["a", "c"], on_revoke=lambda *_: None)
            return poll() == {"a", "c"}

        consumer.subscribe(["a", "b"])
        wait_for(lambda: poll() == {"a", "b"}, 60, "the first assignment")
        consumer.subscribe(["b", "c"], on_revoke=lambda *_: consumer.unsubscribe())
        wait_for(lambda: "a" not in poll() and not group.describe().members, 60, "the member leaves")
        wait_for(is_subscribed, 60, "the last assignment")
        assert [member.rack_id for member in group.describe().members] == ["east"]
