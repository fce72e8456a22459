"""Consumer groups (KIP-848) with librdkafka: on one node, and on the production cluster with TLS, ACLs and failover."""

import json
import urllib.request
from contextlib import ExitStack, suppress

import pytest
from confluent_kafka import Consumer, KafkaException, TopicPartition

from lib.broker import wait_for
from lib.group_members import BareGroup, assigned
from lib.production import ADMIN, Deployment
from lib.router import Router, error_name

BROKER_SETTINGS = {
    # librdkafka gives up on a heartbeat after one interval, and its retry does not request the assignment that it has missed.
    "group.consumer.min.heartbeat.interval.ms": "3000",
    "group.consumer.heartbeat.interval.ms": "3000",
    "group.consumer.assignment.interval.ms": "100",
    "offsets.topic.num.partitions": "4",
}
SECONDS = 90
CLASSIC = {"group.protocol": "classic", "heartbeat.interval.ms": 100, "partition.assignment.strategy": "cooperative-sticky"}


class Members(ExitStack):
    """The consumers of one group. Their callbacks note any partition that is lost, or assigned while another consumer has it."""

    def __init__(self, deployment: Deployment, group: str):
        super().__init__()
        self.deployment, self.group = deployment, group
        self.consumers: dict[str, Consumer] = {}
        self.owners: dict[tuple[str, int], str] = {}
        self.problems: list[str] = []
        self.revocations = 0

    def start(self, name: str, topic: str, settings: dict | None = None, user: str = ADMIN) -> None:
        def assign(_, partitions):
            for place in ((one.topic, one.partition) for one in partitions):
                if self.owners.setdefault(place, name) != name:
                    self.problems.append(f"{name} got {place} from {self.owners[place]} too early")

        def revoke(_, partitions):
            self.revocations += len(partitions)
            for one in partitions:
                self.owners.pop((one.topic, one.partition), None)

        own = {"group.id": self.group, "client.id": name, "group.protocol": "consumer", "enable.auto.commit": False, "log_level": 0}
        # A request that was meant for a killed broker is repeated after this time.
        own["socket.timeout.ms"] = 15_000
        self.consumers[name] = Consumer(self.deployment.client(user) | own | (settings or {}))
        self.callback(self.stop, name)
        self.consumers[name].subscribe([topic], on_assign=assign, on_revoke=revoke, on_lost=lambda *_: self.problems.append(f"{name} lost"))

    def stop(self, name: str) -> None:
        if consumer := self.consumers.pop(name, None):
            consumer.close()

    def shares(self) -> list[int]:
        for consumer in self.consumers.values():
            consumer.poll(0.01)
        assert not self.problems
        return sorted(list(self.owners.values()).count(name) for name in self.consumers)

    def settle(self, *shares: int) -> None:
        """Call it after each start: a heartbeat that librdkafka repeats disowns partitions whose callback has not run yet."""
        wait_for(lambda: self.shares() == sorted(shares), SECONDS, lambda: f"shares of {shares}, not {self.owners}")

    def commit(self, name: str, offset: int) -> None:
        def is_committed() -> bool:
            self.shares()
            offsets = [TopicPartition(*place, offset) for place, owner in self.owners.items() if owner == name]
            with suppress(KafkaException):
                return not any(one.error for one in self.consumers[name].commit(offsets=offsets, asynchronous=False))
            return False

        wait_for(is_committed, SECONDS, f"a commit by {name}")

    def described(self) -> dict:
        (group,) = json.loads(self.deployment.command("groups", "describe", self.group, "--output", "json"))
        return group


def console(deployment: Deployment, group: str) -> dict:
    url = f"{deployment.http_url(deployment.coordinator(group))}/api/v1/groups/{group}"
    with urllib.request.urlopen(
        urllib.request.Request(url, headers=deployment.http_headers()), timeout=SECONDS, context=deployment.tls
    ) as response:
        return json.load(response)


@pytest.mark.timeout(300)
def test_members_share_partitions_and_the_tools_show_them(deployment, topic_name):
    group = topic_name("group")
    topic = deployment.create_topic(topic_name(), 6, avoid=deployment.coordinator(group))
    with Members(deployment, group) as members:
        for name, shares in (("a", [6]), ("b", [3, 3]), ("c", [2, 2, 2])):
            members.start(name, topic)
            members.settle(*shares)
        assert members.revocations == 3 + 2, "only what the new members need has moved"
        deployment.command("topics", "alter", topic, "--partitions", "9")
        members.settle(3, 3, 3)
        for name in members.consumers:
            members.commit(name, 0)

        wait_for(lambda: members.described()["state"] == "Stable", SECONDS, "a stable group")
        described = members.described()
        assert (described["type"], described["assignor"], described["lag"]) == ("consumer", "uniform", 0)
        assert all(member["assignment"] == member["target_assignment"] != [] for member in described["members"])
        assert "TARGET" in deployment.command("groups", "describe", group, "--members")
        assert [group, "Stable", "consumer"] in [line.split()[:3] for line in deployment.command("groups", "list").splitlines()]
        page = console(deployment, group)
        assert (page["group_type"], len(page["members"]), len(page["positions"])) == ("consumer", 3, 9)
        assert f'group="{group}"' in deployment.scrape(deployment.coordinator(group))
        reset = ("groups", "reset-offsets", group, "--topic", topic, "--to-earliest", "--execute")
        assert "3 members" in deployment.refusal(*reset)
    wait_for(lambda: members.described()["state"] == "Empty", SECONDS, "an empty group")
    deployment.command(*reset)
    deployment.command("groups", "delete", group)
    assert group not in deployment.command("groups", "list")


@pytest.mark.timeout(300)
@pytest.mark.parametrize("strategy", ["range", "cooperative-sticky"])
def test_a_running_group_changes_its_protocol_and_back(deployment, topic_name, strategy):
    topic = deployment.create_topic(topic_name(), 6)
    classic = CLASSIC | {"partition.assignment.strategy": strategy}
    with Members(deployment, topic) as members:
        members.start("old-1", topic, classic)
        members.start("old-2", topic, classic)
        members.settle(3, 3)
        members.commit("old-1", 1)

        members.start("new", topic)
        members.settle(2, 2, 2)
        members.commit("old-2", 2)
        members.commit("new", 3)
        described = members.described()
        assert described["type"] == "consumer"
        assert sorted(member["protocol"] for member in described["members"]) == ["classic", "classic", "consumer"]

        members.stop("new")
        members.settle(3, 3)
        after = members.described()
        assert after["type"] == "classic"
        assert [row["committed_offset"] for row in after["partitions"]] == [row["committed_offset"] for row in described["partitions"]]


@pytest.mark.timeout(300)
def test_a_static_member_restarts_without_a_rebalance(deployment, topic_name):
    topic = deployment.create_topic(topic_name(), 4)
    with Members(deployment, topic) as members:
        for name, shares in (("a", [4]), ("b", [2, 2])):
            members.start(name, topic, {"group.instance.id": name, "group.remote.assignor": "range"})
            members.settle(*shares)
        owners, before = dict(members.owners), members.described()
        assert [owners[topic, number] for number in range(4)] == ["a", "a", "b", "b"]
        members.stop("a")
        wait_for(lambda: -2 in [member["epoch"] for member in members.described()["members"]], SECONDS, "a has left")
        members.start("a", topic, {"group.instance.id": "a", "group.remote.assignor": "range"})
        members.settle(2, 2)
        assert (members.owners, members.described()["epoch"]) == (owners, before["epoch"])


@pytest.mark.timeout(300)
def test_a_regular_expression_follows_topics_and_permissions(production, topic_name):
    prefix, user = topic_name(), production.new_user()
    for suffix in ("open-1", "secret"):
        production.create_topic(f"{prefix}-{suffix}")
    production.allow(user, "--operation", "read", "--group", prefix)
    production.allow(user, "--operation", "read", "--topic", f"{prefix}-open", "--prefixed")
    with Members(production, prefix) as members:
        members.start("a", f"^{prefix}-.*", user=user)
        members.settle(1)
        production.create_topic(f"{prefix}-open-2")
        members.settle(2)
        assert {topic for topic, _ in members.owners} == {f"{prefix}-open-1", f"{prefix}-open-2"}
        production.allow(user, "--operation", "read", "--topic", f"{prefix}-secret")
        members.settle(3)

    with Router(production.connect, production.running()) as router:
        assert BareGroup(router, prefix, f"{prefix}-secret").join("a").error_code == 0
    stranger = production.new_user()
    production.allow(stranger, "--operation", "describe", "--group", prefix)
    with production.connect(production.coordinator(prefix), stranger) as connection:
        (group,) = connection.ask("ConsumerGroupDescribe", 1, group_ids=[prefix]).groups
    assert (error_name(group.error_code), group.members) == ("TOPIC_AUTHORIZATION_FAILED", [])


@pytest.mark.timeout(400)
def test_members_keep_their_partitions_when_the_coordinator_is_killed(own_deployment):
    # Long sessions: the test must not depend on how soon a broker is back.
    deployment = own_deployment(BROKER_SETTINGS | {"group.consumer.session.timeout.ms": "300000"})
    deployment.start()
    topic = deployment.create_topic("events", 6)
    with Members(deployment, "readers") as members:
        members.start("a", topic)
        members.settle(6)
        members.start("b", topic)
        members.settle(3, 3)
        members.commit("a", 1)
        owners, revocations, epoch = dict(members.owners), members.revocations, members.described()["epoch"]

        coordinator = deployment.coordinator("readers")
        deployment.kill(coordinator)
        if len(deployment.brokers) == 1:
            deployment.start(coordinator)
        members.commit("b", 2)
        assert (members.owners, members.revocations, members.described()["epoch"]) == (owners, revocations, epoch)
        members.start("c", topic)
        members.settle(2, 2, 2)


def test_a_large_assignment_is_computed_in_the_background(own_broker):
    broker = own_broker(BROKER_SETTINGS)
    broker.start()
    with Router.of_address(broker.bootstrap) as router:
        topics = [f"topic-{number}" for number in range(60)]
        for topic in topics:
            router.create_topic(topic, 1)
        router.query(lambda: router.ask(1, "FindCoordinator", 3, key="large", key_type=0))
        group = BareGroup(router, "large", topics[0])
        # 200 members on 60 topics are more than the coordinator assigns by itself.
        epochs = {f"m{number}": group.join(f"m{number}", subscribed_topic_names=topics).member_epoch for number in range(200)}

        def is_stable() -> bool:
            for member, epoch in epochs.items():
                response = group.heartbeat(member, epoch, owns=[])
                assert response.error_code == 0, response
                epochs[member] = response.member_epoch
            return group.describe().group_state == "Stable"

        wait_for(is_stable, SECONDS, "a stable group")
        assert sorted(len(assigned(member.assignment)) for member in group.describe().members) == [0] * 140 + [1] * 60


def test_naming_rules_and_the_migration_policy_apply(own_broker, tmp_path):
    catalog = tmp_path / "catalog.yaml"
    catalog.write_text("naming: {groups: kebab-case}\n")
    broker = own_broker(BROKER_SETTINGS | {"group.consumer.migration.policy": "disabled"})
    broker.expect_complaint("a new group is rejected")
    broker.start()
    with Router.of_address(broker.bootstrap) as router:
        router.create_topic("events", 1)
        router.query(lambda: router.ask(1, "FindCoordinator", 3, key="any", key_type=0))
        old, new, classic = (BareGroup(router, name, "events") for name in ("Old_Name", "New_Name", "classic"))
        assert old.join("a").error_code == 0
        assert error_name(old.classic_join().error_code) == "INCONSISTENT_GROUP_PROTOCOL"
        assert classic.classic_join().error_code == 0
        assert "group.consumer.migration.policy" in classic.join("a").error_message

        broker.settings |= {"hanzo.catalog.file": str(catalog), "hanzo.catalog.enforce": "names"}
        broker.restart()
        assert error_name(new.join("a").error_code) == "INVALID_GROUP_ID"
        assert old.join("b").error_code == 0
