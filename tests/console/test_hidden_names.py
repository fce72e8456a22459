"""No page, API response or status names a topic, group or transactional id that the user may not describe.

The pages and previews come from the OpenAPI document, so a new one is checked without a change here.
"""

import json
import re

from lib.batch import Batch
from lib.broker import wait_for
from lib.console_cluster import SECONDS, api, commit
from lib.group_members import BareGroup
from lib.mirror import mirror, mirror_settings
from lib.object_store import Directory
from lib.produce import produce
from lib.production import ADMIN, OneNode, deployed
from lib.proxy import Visitor
from lib.queues import REJECT, SETTINGS, Queue, dead_letters_to, queues_of
from security.test_starting_node import OPEN

HIDDEN = re.compile(r"zz_[a-z_]+")
CLASSIC = "classic"
# Broker 4 serves the pages, so the denials of broker 1 reach them in a report.
DENYING, SERVING = 1, 4
COMMANDS = ("cluster status", "cluster check", "cluster set-aside", "backup list", "mirror status")


def deny_requests(cluster, visible_topic: str) -> None:
    with cluster.connect(DENYING, "bob") as connection:
        for topic in (visible_topic, "zz_denied_topic"):
            assert produce(connection, topic, Batch([b"x"]).encode()).error_code != 0
        connection.ask("DescribeGroups", 5, groups=["zz_denied_group"])
        connection.ask("DescribeTransactions", 0, transactional_ids=["zz_denied_id"])


def join_classic_group(cluster, router) -> None:
    """As a static member, which needs no second JoinGroup for its id."""
    group = BareGroup(router, CLASSIC, cluster.create_topic("zz_assigned"))
    assert group.commit("", -1).error_code == 0

    fields = {"group_id": CLASSIC, "member_id": "", "group_instance_id": "pod-1", "reason": "subscribed to zz_reason"}
    fields |= {"session_timeout_ms": 600_000, "rebalance_timeout_ms": 600_000}
    joined = group.ask("JoinGroup", 8, protocol_type="test", protocols=[{"name": "any", "metadata": b""}], **fields)
    assert joined.error_code == 0
    assert group.classic_sync(joined.member_id, joined.generation_id, assigns=[0]).error_code == 0


def reject_a_record(queue: Queue) -> None:
    queue.produce(1)
    member = queue.member()
    member.take()
    member.settle((0, 0, REJECT))


def set_a_copy_aside(cluster) -> None:
    [topic] = json.loads(cluster.command("topics", "describe", cluster.create_topic("zz_aside"), "--output", "json"))
    copy = cluster.brokers[1].data / f"hanzo-set-aside/zz_aside-0.{topic['id']}.1.diverged"
    copy.mkdir(parents=True)
    (copy / f"{0:020}.log").write_text("records")


def read(cluster, user: str, place: str) -> str:
    """`place` is a path of the console, POST and a path of its API, or a command."""
    if place.startswith("/"):
        return Visitor(cluster.tls).request(cluster.http_url(SERVING) + place, None, cluster.http_headers(user)).text
    if place.startswith("POST "):
        return json.dumps(api(cluster, SERVING, user).ask("POST", place.removeprefix("POST "), {})[1])

    done = cluster.run(*place.split(), "--output", "json", user=user)
    return done.stdout + done.stderr


def every_place(cluster, queue: Queue) -> list[str]:
    parameters = {"topic": queue.topic, "letters": queue.topic, "subject": f"{queue.topic}-value", "principal": "User:bob", "broker": "1"}
    places = {*COMMANDS, f"groups describe {queue.name}", "/", "/find?q=zz", "/api/v1/find?q=zz"}

    for route, methods in api(cluster, SERVING).get("/openapi.json")["paths"].items():
        for group in (CLASSIC, queue.name):
            path = route.format(group=group, **parameters)
            # The page, or the form of a change.
            places.add(path)
            if "get" in methods:
                places.add(f"/api/v1{path}")
            if "post" in methods:
                places.add(f"POST {path}")
    return sorted(places)


def test_nothing_names_what_the_user_may_not_describe(own_production, tmp_path):
    cluster = own_production(SETTINGS | Directory(tmp_path / "store").settings() | {"hanzo.backup.continuous": "true"})
    cluster.start()
    cluster.create_topic("zz_unsaved", config={"hanzo.backup.enable": "false"})

    with queues_of(cluster) as make_queue:
        queue = make_queue(dead_letters_to("zz_letters"))
        reject_a_record(queue)
        join_classic_group(cluster, queue.router)
    commit(cluster, "zz_group", queue.topic, {0: 0})
    cluster.command("backup", "now")
    set_a_copy_aside(cluster)
    deny_requests(cluster, queue.topic)

    # Each name has reached the places where it could leak.
    expected = {
        "/api/v1/clients": {"zz_denied_topic", "zz_denied_group", "zz_denied_id"},
        "/api/v1/overview": {"zz_unsaved", "zz_letters"},
        "/api/v1/cluster/brokers/1": {"zz_unsaved"},
        f"/api/v1/topics/{queue.topic}": {"zz_group"},
        f"/api/v1/groups/{CLASSIC}": {"zz_assigned", "zz_reason"},
        f"/api/v1/groups/{queue.name}": {"zz_letters"},
        "cluster status": {"zz_unsaved", "zz_letters"},
        "cluster set-aside": {"zz_aside"},
        "backup list": {"zz_unsaved"},
    }
    for place, names in expected.items():

        def has_names(place=place, names=names) -> bool:
            return names <= set(HIDDEN.findall(read(cluster, ADMIN, place)))

        wait_for(has_names, SECONDS, f"{place} shows {names} to a super user", every=0.2)

    user = cluster.new_user()
    cluster.allow(user, "--cluster", "--operation", "Describe", "--operation", "DescribeConfigs")
    cluster.allow(user, "--topic", queue.topic, "--operation", "All")
    cluster.allow(user, "--group", CLASSIC, "--group", queue.name, "--operation", "Read", "--operation", "Delete")

    # The user still gets what is theirs, and the cluster's health.
    assert f"User:bob may not write the topic {queue.topic}" in read(cluster, user, "/api/v1/clients")
    status = json.loads(cluster.run("cluster", "status", "--output", "json", user=user).stdout)
    assert "dead-letters-blocked" in [problem["kind"] for problem in status["problems"]]
    assert status["backup"].startswith("broker ")

    found = {place: set(HIDDEN.findall(read(cluster, user, place))) for place in every_place(cluster, queue)}
    assert {place: names for place, names in found.items() if names} == {}


def check_is_hidden_by(node: OneNode, command: str, name: str, *denials: tuple[str, ...]) -> str:
    """Returns what the command prints once its user is denied these."""
    assert name in read(node, ADMIN, command)
    for denial in denials:
        node.command("acls", "add", "--deny", "--principal", "User:*", *denial)
    wait_for(lambda: name not in read(node, ADMIN, command), SECONDS, f"{command} hides {name}", every=0.2)
    return read(node, ADMIN, command)


def test_the_checklist_does_not_quote_a_catalog_error(tmp_path):
    catalog = tmp_path / "catalog.yaml"
    catalog.write_text("naming: {groups: kebab-case}\n")
    with deployed(OneNode(tmp_path / "node", OPEN | {"hanzo.catalog.file": str(catalog)})) as node:
        node.start()
        catalog.write_text("topics:\n  zz_declared: {}\n  zz_declared: {}\n")

        shown = check_is_hidden_by(node, "cluster check", "zz_declared", ("--topic", "zz_declared", "--operation", "Describe"))
        assert f"a start would fail: {catalog} line 3" in shown


def test_a_mirror_does_not_name_what_only_its_source_has(tmp_path):
    with deployed(OneNode(tmp_path / "node", OPEN | mirror_settings(tmp_path / "source.properties"))) as node:
        node.start()
        mirror(node, "skip", "group:zz_skipped")
        node.command("acls", "add", "--principal", "User:*", "--cluster", "--operation", "All")

        denials = ("--group", "zz_skipped", "--operation", "Describe"), ("--cluster", "--operation", "Alter")
        assert json.loads(check_is_hidden_by(node, "mirror status", "zz_skipped", *denials))["skipped"] == []
