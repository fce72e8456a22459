"""Streams groups and client metrics on the production cluster: Kafka's tools, real clients, the command line, the console and ACLs."""

import json

import pytest
from confluent_kafka import Producer

from lib import otlp
from lib.broker import wait_for
from lib.console import console_of
from lib.metrics import samples
from lib.router import Router, error_name
from lib.streams_group import SETTINGS, StreamsGroup, tasks, topology

BROKER_SETTINGS = SETTINGS
SECONDS = 90


@pytest.fixture
def kafka_tool(tools, production):
    def run(tool: str, arguments: str) -> str:
        ran = tools.run(tool, *production.flags(), *arguments.split())
        assert ran.status == 0, ran
        production.sync()
        return " ".join(ran.output.split())

    return run


@pytest.fixture
def router(shared_production):
    with Router(shared_production.connect, shared_production.running()) as router:
        yield router


def await_instances(api, client_ids: set[str], path: str = "/clients") -> list[dict]:
    """The first list that has these clients: the console leaves out a broker that reports late."""

    def listed() -> list[dict] | None:
        instances = api.get(path)["instances"]
        return instances if client_ids <= {one["client_id"] for one in instances} else None

    return wait_for(listed, SECONDS, f"the console lists {client_ids}")


def test_clients_push_what_kafkas_tool_subscribes_to(production, kafka_tool):
    topic, console = production.create_topic("pushed"), console_of(production)
    kafka_tool("kafka-client-metrics", "--alter --name apps --metrics org.apache.kafka.producer. --interval 200 --match client_id=app-.*")
    assert "apps" in kafka_tool("kafka-client-metrics", "--list")
    assert "interval.ms=200" in kafka_tool("kafka-client-metrics", "--describe --name apps")

    def connections(client_id: str) -> list[float]:
        name = "org.apache.kafka.producer.connection.creation.total"
        return samples(production.scrape(), "hanzo_client_metric_total", name=name, client_id=client_id)

    def java_has_pushed() -> float:
        load = f"--topic {topic} --num-records 10 --throughput 10 --record-size 10"
        kafka_tool("kafka-producer-perf-test", f"{load} --command-property client.id=app-java")
        return sum(connections("app-java"))

    producers = [Producer(console.client("alice") | {"client.id": name}) for name in ("unmatched", "app-<c>")]
    for producer in producers:
        producer.list_topics(timeout=SECONDS)
    # librdkafka counts from its subscription on, so its value may be zero.
    wait_for(lambda: connections("app-<c>"), SECONDS, "librdkafka's push", every=0.2)
    wait_for(java_has_pushed, SECONDS, "a push of Java's producer")

    instances = {one["client_id"]: one for one in await_instances(console.api(), {"app-<c>", "app-java"})}
    assert instances.keys() == {"app-<c>", "app-java"}
    assert instances["app-<c>"]["user"] == "User:alice"
    path = f"/clients?instance={instances['app-<c>']['instance_id']}"
    page = wait_for(lambda: "connection.creation.total" in (text := console.request(path)[2]) and text, SECONDS, "the page has the metric")
    assert "<c>" not in page
    kafka_tool("kafka-client-metrics", "--delete --name apps")
    assert "apps" not in kafka_tool("kafka-client-metrics", "--list")


def test_any_broker_takes_a_push_and_users_are_kept_apart(production):
    with production.connect() as admin:
        assert otlp.subscribe(admin, "bare", metrics="*", match="client_id=wire-test") == "NONE"
    viewer = production.new_user()
    production.allow(viewer, "--cluster", "--operation", "describe")
    with production.connect(1, "alice") as first, production.connect(2, "alice") as second, production.connect(2, "bob") as other:
        instance = first.ask("GetTelemetrySubscriptions", 0)
        assert otlp.push(other, instance, terminating=True).error_code == 0
        assert otlp.push(second, instance, otlp.payload(otlp.gauge("size", 1), otlp.gauge("lag", 2, {"topic": "secret"}))).error_code == 0
    console = console_of(production)
    (listed,) = (one for one in await_instances(console.api(), {"wire-test"}) if one["client_id"] == "wire-test")
    for user, names in (("admin", ["lag", "size"]), (viewer, ["size"])):
        instances = await_instances(console.api(user), {"wire-test"}, f"/clients?instance={listed['instance_id']}")
        assert [metric["name"] for one in instances for metric in one["metrics"] or []] == names


def test_kafkas_tool_describes_resets_and_deletes_a_streams_group(production, router, kafka_tool):
    group = StreamsGroup(router, "counts", production.create_topic("words", 2))
    assert group.join("thread", topology=group.stateful()).error_code == 0
    assert group.commit("thread", group.settle().group_epoch).error_code == 0
    production.sync()
    for arguments, expected in (
        ("--list --state", "counts Stable"),
        ("--describe --group counts", "counts words 0"),
        ("--describe --group counts --state --verbose", "Stable"),
        ("--describe --group counts --members --verbose", "ACTIVE: 0:[0,1]"),
    ):
        assert expected in kafka_tool("kafka-streams-groups", arguments)
    assert group.heartbeat("thread", -1).error_code == 0
    kafka_tool("kafka-streams-groups", "--reset-offsets --group counts --all-input-topics --to-earliest --execute")
    assert group.fetch(None, -1).topics[0].partitions[0].committed_offset == 0
    kafka_tool("kafka-streams-groups", "--delete --group counts --delete-all-internal-topics")
    assert error_name(group.describe().error_code) == "GROUP_ID_NOT_FOUND"
    assert "counts-store-changelog" not in production.command("topics", "list")


def test_internal_topics_need_the_members_permission_and_operators_see_why(production, router):
    production.expect_complaint("denied")
    topic, user, console = production.create_topic("clicks", 2), production.new_user(), console_of(production)
    production.allow(user, "--operation", "read", "--prefixed", "--topic", "clicks", "--group", "clicks")
    with Router(lambda node: production.connect(node, user), production.running()) as own:
        group = StreamsGroup(own, "clicks-app", topic)
        sent = group.stateful(topic_configs=[{"key": "cleanup.policy", "value": "compact"}])
        (status,) = group.join("thread", topology=sent).status
        assert f"User:{user} needs Create" in status.status_detail
        assert status.status_detail in production.command("groups", "describe", group.name)
        wait_for(lambda: status.status_detail in console.request(f"/groups/{group.name}")[2], SECONDS, "the console has the status")
        production.allow(user, "--operation", "create", "--prefixed", "--topic", "clicks-app-")
        assert group.commit("thread", group.settle().group_epoch).error_code == 0

        hidden = topology({"source_topics": ["hidden"]})
        assert StreamsGroup(router, "clicks-other", topic).join("thread", topology=hidden).error_code == 0
        assert error_name(StreamsGroup(own, "clicks-other", topic).describe().error_code) == "TOPIC_AUTHORIZATION_FAILED"
        assert "hidden" not in json.dumps(console.api(user).get("/groups/clicks-other"))

        production.sync()
        assert "compact" in production.command("topics", "describe", "clicks-app-store-changelog")
        (described,) = json.loads(production.command("groups", "describe", group.name, "--output", "json"))
        assert (described["type"], [row["member"] for row in described["partitions"]]) == ("streams", ["thread", "thread"])
        for shown in (described, console.api().get(f"/groups/{group.name}")):
            assert shown["statuses"] == []
            assert shown["members"][0]["tasks"] == {"process_id": "thread", "active": ["0_0", "0_1"], "standby": []}
        assert group.heartbeat("thread", -1).error_code == 0
        production.command("groups", "reset-offsets", group.name, "--all-topics", "--to-earliest", "--execute")
        assert group.fetch(None, -1).topics[0].partitions[0].committed_offset == 0
        production.command("groups", "delete", group.name)
        assert error_name(group.describe().error_code) == "GROUP_ID_NOT_FOUND"


def test_a_failover_during_a_revocation_gives_no_task_two_owners(shared_production, router):
    group = StreamsGroup(router, "failover", shared_production.create_topic("moves", 2))
    first, second = group.join("a"), group.join("b")
    kept = tasks(group.heartbeat("a", first.member_epoch).active_tasks)
    shared_production.kill(shared_production.coordinator(group.name))
    assert group.describe().group_state == "Reconciling"
    waiting = group.heartbeat("b", second.member_epoch, [])
    assert (waiting.error_code, tasks(second.active_tasks), waiting.active_tasks) == (0, [], None), "a task has two active owners"
    assert group.heartbeat("a", first.member_epoch, kept).member_epoch == second.member_epoch
    assert sorted(kept + tasks(group.heartbeat("b", second.member_epoch).active_tasks)) == ["0_0", "0_1"]
