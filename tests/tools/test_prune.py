"""`apply --prune` keeps the topics, groups, users and ACLs that the cluster itself needs or makes, so its plan converges."""

import json

import pytest

from lib import archive, capture, mirror, queues, streams_group
from lib.broker import wait_for
from lib.object_store import Directory
from lib.production import Deployment, OneNode, deployed, password
from lib.router import Router
from lib.streams_group import StreamsGroup

SECONDS = 60
AUDIT = {"hanzo.audit.topic": "broker_audit"}


def topics(cluster: Deployment) -> dict[str, str]:
    """The id of each topic, which changes if a broker creates it again."""
    cluster.sync()
    with cluster.connect() as connection:
        found = connection.ask("Metadata", 12, topics=None).topics
    return {topic.name: topic.topic_id for topic in found if not topic.name.startswith("_")}


def prune(cluster: Deployment, catalog: str, kind: str = "topics") -> list[str]:
    """Returns what was deleted, and checks that nothing is left to do."""
    file = cluster.directory / "catalog.yaml"
    file.write_text(catalog)
    flags = [file, "--only", kind, "--output", "json"]

    undeclared = json.loads(cluster.command("plan", *flags))["undeclared"]
    changes = json.loads(cluster.command("apply", *flags, "--prune", "--yes"))["changes"]
    deleted = sorted(change["name"] for change in changes if change["action"] == "delete")
    assert sorted(change["name"] for change in undeclared) == deleted

    cluster.sync()
    cluster.command("plan", *flags, "--prune", "--detailed-exitcode")
    return deleted


def test_the_topics_that_brokers_make_are_kept(own_deployment):
    cluster = own_deployment(AUDIT | capture.SETTINGS | queues.SETTINGS | streams_group.SETTINGS)
    cluster.start()
    for name in ("orders", "scratch", capture.TOPIC):
        cluster.create_topic(name)
    cluster.command("queues", "create", "tasks", "--group", "workers")
    with Router(cluster.connect, list(cluster.brokers)) as router:
        router.create_internal_topics()
        application = StreamsGroup(router, "totals", "orders")
        assert application.join("member", topology=application.stateful()).error_code == 0

    cluster.command("topics", "create", capture.DEAD_LETTERS, "--if-not-exists")
    needed = {"broker_audit", capture.TOPIC, capture.DEAD_LETTERS, "tasks.dlq", "totals-store-changelog"}
    wait_for(lambda: needed <= set(topics(cluster)), SECONDS, lambda: f"the brokers create their topics: {topics(cluster)}")
    before = topics(cluster)

    assert prune(cluster, "topics: {orders: {}, tasks: {}}") == ["scratch"]

    del before["scratch"]
    assert topics(cluster) == before


def test_a_dead_letter_topic_that_a_group_is_about_to_get_is_kept(tmp_path):
    with deployed(OneNode(tmp_path)) as node:
        node.start()
        node.create_topic("failed", config={"errors.deadletterqueue.group.enable": "true"})
        group = "groups: {workers: {config: {errors.deadletterqueue.topic.name: failed}}}"

        assert prune(node, f"topics: {{tasks: {{}}}}\n{group}") == []
        # Without that key, the topic would refuse the group's dead letters.
        assert prune(node, f"topics: {{tasks: {{}}, failed: {{}}}}\n{group}") == []
        # Capture is off, so its default names are ordinary.
        node.create_topic(capture.TOPIC)
        assert prune(node, "topics: {tasks: {}}") == [capture.TOPIC, "failed"]


def test_the_groups_that_topics_need_are_kept(tmp_path):
    with deployed(OneNode(tmp_path, Directory(tmp_path / "store").settings())) as node:
        node.start()
        node.create_topic("orders", config=archive.ARCHIVED | {"hanzo.retention.groups": "billing"})
        archive.send(node, "orders", [b"record"])
        archive.wait_for_group_offset(node, "orders", 1)
        for group in ("billing", "forgotten"):
            mirror.commit(node, group, "orders", 1)

        assert prune(node, "groups: {}", "groups") == ["forgotten"]


def test_a_mirror_keeps_its_topics_and_groups_until_they_are_promoted(tmp_path):
    source, target = OneNode(tmp_path / "source"), OneNode(tmp_path / "target", mirror.mirror_settings(tmp_path / "source.properties"))
    with deployed(source), deployed(target):
        source.start()
        source.create_topic("orders")
        mirror.write(source, "orders", ["a"])
        mirror.commit(source, "billing", "orders", 1)
        mirror.write_source_file(tmp_path / "source.properties", source)
        target.start()
        mirror.mirror(target, "start", "--all")
        mirror.catch_up(target)
        wait_for(lambda: mirror.committed(target, "billing", "orders") == 1, SECONDS, "the group is copied")

        assert prune(target, "topics: {}") == []
        assert prune(target, "groups: {}", "groups") == []

        source.command("mirror", "demote", "--all")
        mirror.mirror(target, "promote", "--all", "--quiet-time", "1s")
        assert prune(target, "topics: {}") == ["orders"]


def test_the_nodes_keep_their_user_and_its_acl(own_production):
    cluster = own_production()
    cluster.start()
    for user in ("node", "former"):
        created = cluster.run("users", "create", user, "--password-file", "-", stdin=password(user))
        assert created.returncode == 0, created.stderr
        cluster.allow(user, "--cluster", "--operation", "Describe")

    assert prune(cluster, "credentials: []", "users") == ["former"]
    assert len(prune(cluster, "credentials: []", "acls")) == 2

    [kept] = json.loads(cluster.command("acls", "list", "--output", "json"))
    assert (kept["principal"], kept["operation"]) == ("User:node", "CLUSTER_ACTION")
    assert mirror.write(cluster, cluster.create_topic("orders"), ["replicated"]) == [0]


@pytest.mark.parametrize(
    ("granted", "lacking"), [([], "the brokers' configuration"), (["--cluster"], "the groups' configuration")], ids=["brokers", "groups"]
)
def test_a_user_who_cannot_tell_what_is_needed_deletes_nothing(production, topic_name, tmp_path, granted, lacking):
    scratch, user = production.create_topic(topic_name()), production.new_user()
    production.command("queues", "create", topic_name("tasks"), "--group", topic_name("workers"))
    production.allow(user, "--topic", "*", "--operation", "All")
    if granted:
        production.allow(user, *granted, "--operation", "Describe,DescribeConfigs")
    (tmp_path / "catalog.yaml").write_text("topics: {}")

    refused = production.run("apply", tmp_path / "catalog.yaml", "--prune", "--yes", user=user)
    assert refused.returncode == 1
    assert f"reading {lacking} with DescribeConfigs, so that --prune keeps" in refused.stderr
    assert scratch in topics(production)

    # Without --prune, only the list of what is undeclared depends on it.
    planned = production.run("plan", tmp_path / "catalog.yaml", user=user)
    assert planned.returncode == 0
    assert f"the cluster may need some of what is not declared: reading {lacking}" in planned.stdout
