"""ACLs, users, quotas, offsets, schemas and replicas, changed through broker 4, which is no controller and holds none of the records."""

import base64
import json
import os

import pytest

from lib.broker import wait_for
from lib.console_cluster import SECONDS, api, append, commit, logged_in, place
from lib.group_members import BareGroup
from lib.production import ADMIN, OneNode, deployed
from lib.proxy import Visitor
from lib.router import Router

BROKER_SETTINGS = {
    "group.consumer.session.timeout.ms": "900000",
    "group.consumer.max.session.timeout.ms": "900000",
    "share.coordinator.state.topic.num.partitions": "2",
}
# Every change, with fields that pass its parser.
CHANGES = {
    "/access/acls/add": {"principal": "User:NAME", "operations": ["all"], "type": "cluster"},
    "/access/acls/remove": {"principal": "User:NAME", "operations": ["all"], "type": "cluster"},
    "/access/users/create": {"user": "NAME", "password": "x"},
    "/access/users/password": {"user": "NAME", "password": "x"},
    "/access/users/delete": {"user": "NAME", "confirm": "NAME"},
    "/access/quotas/set": {"user": "NAME", "key": "producer_byte_rate", "limit": 1},
    "/access/quotas/remove": {"user": "NAME", "key": "producer_byte_rate"},
    "/topics/NAME/replication": {"replicas": 1},
    "/cluster/brokers/1/drain": {},
    "/cluster/reassignments/throttle": {"throttle": 1},
    "/cluster/reassignments/cancel": {},
    "/groups/NAME/copy-offsets": {"target": "other"},
    "/groups/NAME/delete-offsets": {"topic": "NAME", "confirm": "NAME"},
    "/schemas/NAME-value/delete": {"confirm": "NAME-value"},
    "/schemas/NAME-value/compatibility": {"level": "NONE"},
}


@pytest.fixture(scope="module")
def browser(shared_production):
    browser = logged_in(shared_production, 4)
    yield browser
    troubles = browser.troubles()
    browser.close()
    assert troubles == []


def post(cluster, path: str, status: int = 200, caller: str = ADMIN, **body) -> str:
    """The response as text."""
    found, response = api(cluster, 4, caller).ask("POST", path, body)
    assert found == status, (path, response)
    return json.dumps(response, ensure_ascii=False)


def preview(browser, page: str, link: str, **fields: str) -> str:
    """Follows a link to its form, fills that in, and returns the preview."""
    browser.open(page)
    browser.click(f"main a:text-is('{link}')")
    submit(browser, **fields)
    assert browser.text("h1") == "Preview", browser.text()
    return browser.text()


def submit(browser, **fields: str) -> str:
    for name, value in fields.items():
        if name == "operations":
            for operation in value.split(", "):
                browser.check(f"[name=operations][value={operation}]")
        else:
            browser.call("selectOption" if name == "level" else "fill", f"#{name}", value)
    browser.click("main .buttons button")
    return browser.text()


def logs(cluster) -> list[str]:
    return [line for broker in cluster.brokers.values() for line in broker.log_lines()]


def audited(cluster, action: str, text: str, caller: str = ADMIN) -> None:
    parts = ("audit", f"action={action}", f"principal=User:{caller}", text)
    wait_for(lambda: any(all(part in line for part in parts) for line in logs(cluster)), SECONDS, str(parts))


def offsets(cluster, group: str) -> dict[str, int]:
    with cluster.connect(cluster.coordinator(group)) as connection:
        response = connection.ask("OffsetFetch", 7, group_id=group, topics=None)
    assert response.error_code == 0, response
    return {f"{topic.name}-{one.partition_index}": one.committed_offset for topic in response.topics for one in topic.partitions}


def test_a_user_is_created_changed_and_deleted(production, browser):
    def logs_in(secret: str) -> bool:
        headers = {"Authorization": "Basic " + base64.b64encode(f"carol:{secret}".encode()).decode()}
        return Visitor(production.tls).request(production.http_url(4) + "/api/v1/topics", None, headers).status == 200

    assert "New user: carol" in preview(browser, "/access", "Create a user", user="carol")
    assert browser.inputValue("[autocomplete=username]") == "carol"
    assert "passwords differ" in submit(browser, password="hush-1", password_again="hush-2")
    assert "hush-" not in browser.content()
    submit(browser)
    assert "User:carol" in submit(browser, password="hush-1", password_again="hush-1")
    wait_for(lambda: logs_in("hush-1"), SECONDS, "the first password")
    audited(production, "AlterUserScramCredentials", "carol")
    assert "exists already" in post(production, "/access/users/create", 400, user="carol", password="hush-2", execute=True)
    assert "no stored credentials" in post(production, "/access/users/password", 400, user="karol", password="hush-2", execute=True)
    assert "Enter a password" in post(production, "/access/users/password", 400, user="carol", execute=True)
    assert "hush-" not in post(production, "/access/users/password", user="carol", password="hush-2")
    assert logs_in("hush-1")
    expired = Visitor(production.tls).request(production.http_url(4) + "/access/users/password", {"user": "carol", "password": "hush-2"})
    assert expired.status == 401 and "carol" in expired.text and "hush-" not in expired.text

    assert "Replaces the password of carol" in preview(browser, "/access/User:carol", "Change the password")
    submit(browser, password="hush-2", password_again="hush-2")
    wait_for(lambda: logs_in("hush-2") and not logs_in("hush-1"), SECONDS, "only the second password")
    assert "type the name carol" in post(production, "/access/users/delete", 400, user="carol", execute=True)
    assert "can no longer log in" in preview(browser, "/access/User:carol", "Delete the user")
    assert "User:carol" not in submit(browser, confirm="carol")
    wait_for(lambda: not logs_in("hush-2"), SECONDS, "no password")
    assert "hush-" not in "".join(logs(production))


def test_acls_are_added_and_removed(production, browser):
    user, topic = production.new_user(), place(production, "guarded", [[1, 2]])
    page = f"/access/User:{user}"
    assert "gains READ, WRITE, DESCRIBE on topic guarded" in preview(browser, page, "Add ACLs", operations="read, write", name=topic)
    post(production, f"/topics/{topic}/send", 403, user, value="x")
    submit(browser)
    post(production, f"/topics/{topic}/send", 200, user, value="x")
    assert browser.audit() == []
    assert f"User:{user} loses READ on topic guarded" in preview(browser, page, "Remove")
    submit(browser)
    assert [acl["operation"] for acl in api(production, 4).get(page)["acls"]] == ["WRITE"]
    audited(production, "CreateAcls", topic)
    audited(production, "DeleteAcls", topic)
    acl = {"principal": f"User:{user}", "operations": ["read"], "name": topic}
    assert "no such ACL" in post(production, "/access/acls/remove", 400, **acl)
    for wrong, why in [
        ({"principal": user}, "not a principal"),
        ({"operations": ["fly"]}, "Unknown operation fly"),
        ({"operations": ["write"], "type": "group"}, "does not apply"),
        ({"host": "laptop"}, "not an IP address"),
        ({"name": "orders*"}, "choose prefixed"),
    ]:
        assert why in post(production, "/access/acls/add", 400, **acl | wrong)


def test_locking_out_needs_a_confirmation(production):
    user = production.new_user()
    own = {"principal": f"User:{user}", "operations": ["alter"], "type": "cluster", "execute": True}
    post(production, "/access/acls/add", **own)
    assert "locks you out" in post(production, "/access/acls/remove", 400, user, **own)
    assert "locks out every user" in post(production, "/access/acls/add", 400, **own | {"principal": "User:*", "permission": "deny"})
    brokers = own | {"principal": "User:node", "operations": ["cluster_action"]}
    assert "replication stops" in post(production, "/access/acls/remove", 400, **brokers)
    post(production, "/access/acls/remove", 200, user, confirm=f"User:{user}", **own)
    post(production, "/access/acls/add", 403, user, **own)
    audited(production, "DeleteAcls", user, caller=user)


def test_quotas_are_set_and_removed(production, browser):
    def quotas() -> list[tuple]:
        return [(row["user"], row["client_id"], row["value"]) for row in api(production, 4).get("/access")["quotas"]]

    assert "none → 10000000" in preview(browser, "/access", "Set a quota", user="<default>", client_id="etl", limit="10MB")
    assert quotas() == []
    submit(browser)
    assert quotas() == [("<default>", "etl", 10_000_000)]
    audited(production, "AlterClientQuotas", "etl")
    assert "→ none" in preview(browser, "/access", "Remove")
    assert "No quotas are set" in submit(browser)
    assert "Invalid limit" in post(production, "/access/quotas/set", 400, user="a", key="producer_byte_rate", limit="fast")
    assert "speed" in post(production, "/access/quotas/set", 400, user="a", key="speed", limit=1)
    assert "There is no" in post(production, "/access/quotas/remove", 400, user="a", key="producer_byte_rate")


def test_offsets_are_copied_and_deleted(production, browser):
    for topic, config in [("held", {"hanzo.retention.groups": "green"}), ("plain", {})]:
        place(production, topic, [[1, 2]], config)
        append(production, topic, 0, [b"x"] * 10)
        commit(production, "blue", topic, {0: 7})
    production.wait_for_coordinator("green")
    text = preview(browser, "/groups/blue", "Copy offsets", target="green")
    assert "the new consumer group green" in text and offsets(production, "green") == {}, text
    submit(browser, confirm="green")
    assert offsets(production, "green") == offsets(production, "blue") == {"held-0": 7, "plain-0": 7}
    audited(production, "OffsetCommit", "group green reset held-0=none->7")
    assert "overwrites" in post(production, "/groups/blue/copy-offsets", 400, target="green", topic="plain", execute=True)
    assert "no committed offsets" in post(production, "/groups/blue/copy-offsets", 400, target="green", topic="other")

    with Router(production.connect, production.running()) as router:
        group = BareGroup(router, "green", "plain")
        wait_for(lambda: group.join("member").assignment.topic_partitions, SECONDS, "an assignment")
    assert "active members" in post(production, "/groups/blue/copy-offsets", 400, target="green")
    assert "GROUP_SUBSCRIBED_TO_TOPIC" in post(production, "/groups/green/delete-offsets", 400, topic="plain")
    text = preview(browser, "/groups/green", "Delete the offsets of a topic", topic="held")
    assert "held-0 at 7" in text and "holds every record" in text, text
    assert "Offsets deleted" in submit(browser, confirm="green")
    assert offsets(production, "green") == {"plain-0": 7}
    audited(production, "OffsetDelete", "green")


def test_the_offsets_of_a_share_group(production):
    topic = place(production, "jobs", [[1, 2]])
    append(production, topic, 0, [b"x"] * 10)

    def is_created() -> bool:
        wanted = [{"topic_name": topic, "partitions": [{"partition_index": 0, "start_offset": 3}]}]
        with production.connect(production.coordinator("workers")) as connection:
            response = connection.ask("AlterShareGroupOffsets", 0, group_id="workers", topics=wanted)
        return response.error_code == 0 and response.responses[0].partitions[0].error_code == 0

    wait_for(is_created, SECONDS, "the share group")
    post(production, "/groups/workers/copy-offsets", target="readers", execute=True)
    assert offsets(production, "readers") == {"jobs-0": 3}
    commit(production, "readers", topic, {0: 5})
    post(production, "/groups/readers/copy-offsets", target="workers", confirm="workers", execute=True)
    assert "jobs-0 at 5" in post(production, "/groups/workers/delete-offsets", topic=topic, confirm="workers", execute=True)
    post(production, "/groups/workers/delete-offsets", 400, topic=topic)
    audited(production, "DeleteShareGroupOffsets", "workers")


def test_schemas_are_linked_configured_and_deleted(production, browser):
    rest = production.rest(broker=4)
    topic = place(production, "typed", [[1, 2]], {"hanzo.validation": "reject", "hanzo.validation.subject": "events"})
    rest.register("typed-key", {"type": "string"})
    first = rest.register("events", {"type": "integer"})
    rest.register("events", {"type": "number"})
    rest.register("wrapper", {"$ref": "event"}, references=[{"name": "event", "subject": "events", "version": 1}])
    assert rest.ask("PUT", "/config/events", {"protected": True})[0] == 200
    wait_for(lambda: "Value schema: events" in browser.open(f"/topics/{topic}"), SECONDS, "the link")
    assert "Key schema: typed-key" in browser.text()
    browser.click("main a[href='/schemas/events']")
    browser.click(f"main a[href='/topics/{topic}']")

    assert "BACKWARD → FULL" in preview(browser, "/schemas/events", "Set the compatibility", level="FULL")
    assert rest.get("/config/events")["compatibilityLevel"] == "BACKWARD"
    assert "Compatibility: FULL" in submit(browser)
    assert rest.get("/config/events")["protected"]
    audited(production, "SetSchemaConfig", "FULL")
    assert "Valid values" in post(production, "/schemas/events/compatibility", 400, level="sideways")
    assert "no version 3" in post(production, "/schemas/events/delete", 400, version=3)
    assert "references exist" in post(production, "/schemas/events/delete", 400)
    text = preview(browser, "/schemas/events", "Delete this version")
    assert "validated with version 1" in text and "A catalog declares" in text, text
    submit(browser, confirm="events")
    assert rest.get("/subjects/events/versions") == [1]
    post(production, "/schemas/wrapper/delete", confirm="wrapper", execute=True)
    assert "are all rejected" in post(production, "/schemas/events/delete", 400, execute=True)
    post(production, "/schemas/events/delete", confirm="events", execute=True)
    assert "events" not in rest.get("/subjects") and "integer" in rest.get(f"/schemas/ids/{first}")["schema"]
    audited(production, "DeleteSchema", "subject events")


def test_changes_need_their_permission_and_reveal_nothing(production):
    user = production.new_user()
    production.allow(user, "--operation", "Describe", "--operation", "DescribeConfigs", "--cluster")
    commit(production, "hidden", place(production, "hidden", [[1, 2]]), {0: 0})
    production.rest().register("hidden-value", {"type": "object"})
    post(production, "/access/users/create", user="hidden", password="x", execute=True)

    def refusal(path: str, name: str, execute: bool) -> str:
        body = json.loads(json.dumps(CHANGES[path]).replace("NAME", name))
        return post(production, path.replace("NAME", name), 403, user, execute=execute, **body).replace(name, "NAME")

    def get(path: str):
        return Visitor(production.tls).request(production.http_url(4) + path, None, production.http_headers(user))

    pages = "".join(get(path).text for path in ("/access", "/access/User:hidden", "/access/User:node", "/cluster/brokers/1"))
    for path in CHANGES:
        assert refusal(path, "hidden", False) == refusal(path, "hidden", True) == refusal(path, "absent", False)
        assert get(path).status == 403 and path not in pages, path
    production.allow(user, "--operation", "All", "--cluster")
    assert "DESCRIBE on every topic" in post(production, "/cluster/brokers/1/drain", 403, user, execute=True)


def test_a_read_only_console_refuses_every_change(tmp_path):
    with deployed(OneNode(tmp_path, {"hanzo.console": "read-only"})) as node:
        node.start()
        for path, body in CHANGES.items():
            status, refusal = api(node, 1).ask("POST", path, body | {"execute": True})
            assert status == 403 and "read-only" in refusal["error"], (path, refusal)


def progress(cluster) -> dict:
    return api(cluster, 4).get("/cluster/reassignments")


def wait_until_settled(cluster) -> None:
    wait_for(lambda: not (now := progress(cluster))["partitions"] and not now["is_throttled"], SECONDS, lambda: progress(cluster))


def test_a_replication_factor_is_changed_with_a_throttle(production, browser):
    topic, path = place(production, "grown", [[1, 2]]), "/topics/grown/replication"
    # Each batch takes a fetch of its own, and at one byte per second the next fetch is days away.
    for _ in range(12):
        append(production, topic, 0, [os.urandom(600_000)])

    def replicas() -> int:
        return api(production, 4).get(f"/topics/{topic}")["replicas"]

    assert "4 brokers are available; choose a lower" in post(production, path, 400, replicas=5)
    assert "Invalid throttle" in post(production, path, 400, replicas=3, throttle="slow")
    assert "lost with its disk" in post(production, path, 400, replicas=1, execute=True)
    assert "Reassigns 1 partition" in preview(browser, f"/topics/{topic}", "Replication factor", replicas="3", throttle="1")
    assert replicas() == 2 and not progress(production)["is_throttled"]
    assert "throttled" in submit(browser)
    audited(production, "AlterPartitionReassignments", topic)

    def is_partly_copied() -> bool:
        rows = [row for row in progress(production)["partitions"] if row["topic"] == topic]
        return any(0 < row["copied_bytes"] < (row["total_bytes"] or 0) for row in rows)

    wait_for(is_partly_copied, SECONDS, lambda: progress(production))
    assert browser.audit() == []
    assert "of 1 partition" in preview(browser, "/cluster/reassignments", "Cancel reassignments", topic=topic)
    submit(browser)
    wait_until_settled(production)
    assert replicas() == 2

    post(production, path, replicas=3, throttle=1, execute=True)
    assert "at most 1.0 GB/s" in preview(browser, "/cluster/reassignments", "Set the throttle", throttle="1GB")
    submit(browser)
    wait_until_settled(production)
    assert replicas() == 3
    assert "throttled" not in production.command("configs", "describe", "--topic", topic, broker=4)


def test_a_broker_is_drained(production, browser):
    topic = place(production, "evacuated", [[3, 1]])
    append(production, topic, 0, [b"kept"])
    assert "no broker 9" in post(production, "/cluster/brokers/9/drain", 400)
    loads = {row["broker"]: row for row in json.loads(post(production, "/cluster/brokers/3/drain"))["brokers"]}
    assert loads[3]["before"]["size_bytes"] > 0
    assert loads[3]["after"] == {"replicas": 0, "leaders": 0, "size_bytes": 0}
    shown = preview(browser, "/cluster/brokers/3", "Drain")
    assert topic in shown
    assert f"{loads[3]['before']['replicas']} to 0" in shown
    # A log that grows does not outdate the preview.
    append(production, topic, 0, [b"later"])
    assert progress(production)["drained"] == []
    submit(browser)
    browser.waitForSelector("text=is drained: it has no replicas")
    assert progress(production)["drained"] == [{"broker": 3, "replicas": 0}]
    assert production.command("consume", topic, "--from-beginning", "--exit-at-end") == "kept\nlater\n"
