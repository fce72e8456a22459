"""The log says what a coordinator has decided and why, and its levels change at run time. tests/embedded has elections and the ISR."""

import json
import re

import pytest

from lib.broker import wait_for
from lib.console import console_of
from lib.group_members import BareGroup
from lib.router import Partition, Router
from lib.transactional import TransactionalProducer

BROKER_SETTINGS = {"group.min.session.timeout.ms": "500", "group.initial.rebalance.delay.ms": "0"}
SECONDS = 60


@pytest.fixture
def router(deployment):
    with Router(deployment.connect, list(deployment.brokers)) as router:
        router.create_internal_topics()
        yield router


def logged(deployment, pattern: str) -> list[str]:
    return [line for broker in deployment.brokers.values() for line in broker.log_lines() if re.search(pattern, line)]


def wait_for_line(deployment, pattern: str) -> str:
    return wait_for(lambda: logged(deployment, f"INFO .*{pattern}"), SECONDS, pattern)[0]


def join_and_sync(group: BareGroup, reason: str, session_timeout_ms: int = 600_000) -> str:
    """As a static member, which needs no second JoinGroup for its id."""
    fields = {"group_id": group.name, "member_id": "", "group_instance_id": "pod-1", "reason": reason}
    fields |= {"session_timeout_ms": session_timeout_ms, "rebalance_timeout_ms": 600_000}
    joined = group.ask("JoinGroup", 8, protocol_type="test", protocols=[{"name": "any", "metadata": b""}], **fields)
    assert joined.error_code == 0
    group.classic_sync(joined.member_id, joined.generation_id)
    return joined.member_id


def test_a_rebalance_and_an_eviction_are_in_the_log_and_on_the_groups_page(deployment, router, topic_name):
    group = BareGroup(router, "billing", deployment.create_topic(topic_name()))
    assert group.commit("", -1).error_code == 0
    member = join_and_sync(group, "the pod has started", session_timeout_ms=500)

    joined = "member pod-1 joined (client's reason: the pod has started)"
    silent = "sent no heartbeat within its session timeout"
    wait_for_line(deployment, re.escape(f"group billing rebalances: {joined}"))
    wait_for_line(deployment, f"group billing evicted member {member}: it {silent}")
    for broker in deployment.brokers:
        api = console_of(deployment).at(broker).api()

        def causes(api=api) -> list[str]:
            return [row["cause"] for row in api.get("/groups/billing")["last_rebalances"]]

        wait_for(lambda: causes() == [f"member {member} {silent}", joined], SECONDS, causes)


def test_members_of_the_consumer_protocol_join_and_leave(deployment, router, topic_name):
    group = BareGroup(router, "usage", deployment.create_topic(topic_name()))
    epoch = group.join("first").member_epoch
    assert group.heartbeat("first", epoch).error_code == 0
    assert group.heartbeat("first", -1).error_code == 0
    wait_for_line(deployment, r"group usage rebalances: member first \(client \S+ at [\d.:]+\) left")
    assert [line.split()[-1] for line in logged(deployment, "group usage rebalances")] == ["joined", "left"]


def test_a_clients_reason_is_one_short_line(deployment, router, topic_name):
    join_and_sync(BareGroup(router, "wordy", deployment.create_topic(topic_name())), "first\nsecond " + "x" * 20_000)
    line = wait_for_line(deployment, "group wordy rebalances")
    assert "second" in line and len(line) < 500


def test_fenced_and_timed_out_transactions_are_logged(deployment, router, topic_name):
    partition = Partition(deployment.create_topic(topic_name()), 0)
    old, new = TransactionalProducer(router, "sink"), TransactionalProducer(router, "sink", timeout_ms=500)
    for producer in (old, new):
        assert router.retry(producer.init) == "NONE"
        assert router.retry(lambda producer=producer: producer.add_partitions(partition)) == "NONE"
    wait_for_line(deployment, f"producer {old.producer_id} with epoch {old.epoch} fenced: .* id sink; its open transaction is aborted")
    wait_for_line(deployment, f"transaction of sink aborted: producer {new.producer_id} did not end it within 500 ms")
    assert len(logged(deployment, "fenced: .* id sink")) == 1


def levels(deployment, broker: int) -> dict[str, str]:
    described = json.loads(deployment.command("configs", "describe", "--broker-logger", str(broker), "--output", "json"))
    return {row["name"]: row["value"] for row in described}


@pytest.mark.parametrize(
    "change, error",
    [("audit=warn", "audit cannot be lowered"), ("kafka.server=debug", "no logger 'kafka.server'"), ("root=loud", "not a log level")],
)
def test_a_refused_level_changes_no_other(deployment, change, error):
    before = levels(deployment, 1)
    assert error in deployment.refusal("configs", "alter", "--broker-logger", "1", "--set", "groups=off", "--set", change)
    assert levels(deployment, 1) == before


def test_a_level_needs_alter_configs_and_changes_one_broker(production):
    user = production.new_user()
    alter = ("configs", "alter", "--broker-logger", "1", "--set", "stream_store=warn")
    production.allow(user, "--cluster", "--operation", "describe-configs")
    assert production.run(*alter, user=user).returncode == 1
    assert levels(production, 1)["stream_store"] == "INFO"

    production.allow(user, "--cluster", "--operation", "alter-configs")
    assert production.run(*alter, user=user).returncode == 0
    assert [levels(production, broker)["stream_store"] for broker in (1, 2)] == ["WARN", "INFO"]
    wait_for_line(production, "log level of stream_store set to warn")


def test_a_level_applies_at_once_and_lasts_until_a_restart(shared_one_node, topic_name):
    one_node = shared_one_node
    topic = one_node.create_topic(topic_name())

    def join(group: str) -> None:
        with Router(one_node.connect, [1]) as router:
            router.create_internal_topics()
            assert BareGroup(router, group, topic).join("member").error_code == 0

    join("before")
    wait_for_line(one_node, "group before rebalances")
    one_node.command("configs", "alter", "--broker-logger", "1", "--set", "root=error")
    join("silenced")
    one_node.brokers[1].restart()
    join("after")
    wait_for_line(one_node, "group after rebalances")
    assert not logged(one_node, "group silenced rebalances")
    assert logged(one_node, "log level of root set to error"), "the audit trail follows no other level"
