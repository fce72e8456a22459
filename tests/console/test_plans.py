"""A preview is a plan. Broker 4 makes the previews, and broker 2 gets the confirmations."""

import json
import random
import re
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from confluent_kafka import Consumer

from lib.batch import Batch
from lib.broker import wait_for
from lib.console_cluster import SECONDS, api, append, commit, logged_in, place
from lib.production import ADMIN, password
from lib.terminal import asked_again

DAY = 86_400_000


@pytest.fixture(scope="module")
def browser(shared_production):
    browser = logged_in(shared_production, 4)
    yield browser
    troubles = browser.troubles()
    browser.close()
    assert troubles == []


def post(cluster, path: str, body: dict, status: int = 200, broker: int = 4, user: str = ADMIN) -> dict:
    found, response = api(cluster, broker, user).ask("POST", path, body)
    assert found == status, (path, response)
    return response


def get(cluster, path: str) -> dict:
    return api(cluster, 2).get(path)


def starts(cluster, topic: str) -> list[int]:
    return [row["earliest"] for row in json.loads(cluster.command("topics", "offsets", topic, "--output", "json"))]


def committed(cluster, group: str) -> int:
    return get(cluster, f"/groups/{group}")["positions"][0]["committed"]


def retention(cluster, topic: str) -> str:
    return next(entry["value"] for entry in get(cluster, f"/topics/{topic}")["configuration"] if entry["name"] == "retention.ms")


def test_every_kind_of_preview_is_what_its_confirmation_does(production):
    """Records arrive between each preview and its confirmation. The state afterwards is computed from the preview alone."""
    cluster, rng, name = production, random.Random(1), "planned"
    topic, group, subject, user = f"/topics/{name}", f"/groups/{name}", f"/schemas/{name}-key", f"/access/User:{name}"

    def check(path: str, body: dict, observe, expect) -> None:
        cluster.sync()
        preview = post(cluster, path, body)
        if path != "/topics":
            append(cluster, name, 0, [b"x"] * rng.randint(1, 20))
        assert post(cluster, path, body | {"plan": preview["plan"]}, broker=2)["is_done"], path
        wait_for(lambda: observe() == expect(preview), SECONDS, lambda: (path, observe(), preview))
        status, again = api(cluster, 1).ask("POST", path, body | {"plan": preview["plan"]})
        assert status in (400, 409) and "already confirmed" in again["error"], (path, again)
        assert observe() == expect(preview), path

    def number(pattern: str):
        return lambda preview: int(re.search(pattern, " ".join(preview["warnings"] + preview["says"]))[1])

    def exists(path: str) -> bool:
        return api(cluster, 2).ask("GET", path)[0] == 200

    def partitions() -> list[dict]:
        return get(cluster, topic)["partition_list"] if exists(topic) else []

    def after(preview: dict) -> int:
        return preview["offsets"][0]["after"]

    def sent() -> list[int]:
        return [record["partition"] for record in get(cluster, f"{topic}/messages?key=k")["records"]]

    def quotas() -> list[float]:
        return [row["value"] for row in get(cluster, "/access")["quotas"] if row["user"] == name]

    def named(**fields) -> dict:
        return fields | {"confirm": name}

    new = {"name": name, "partitions": rng.randint(1, 3), "replicas": 2}
    check("/topics", new, lambda: len(partitions()), number(r"Partitions: (\d+)"))
    check(f"{topic}/partitions", named(partitions=rng.randint(4, 5)), lambda: len(partitions()), number(r"→ (\d+)"))
    days = {"retention.ms": f"{rng.randint(8, 99)}d"}
    check(f"{topic}/configuration", {"configuration": days}, lambda: int(retention(cluster, name)), number(r"→ (\d+)"))
    commit(cluster, name, name, {0: 1})
    for target in ({"to": "latest"}, {"by": -rng.randint(1, 2)}, {"time": "0s"}):
        check(f"{group}/offsets", target, lambda: committed(cluster, name), after)
    cluster.wait_for_coordinator(f"{name}-copy")
    check(f"{group}/copy-offsets", {"target": f"{name}-copy"}, lambda: committed(cluster, f"{name}-copy"), after)
    check(f"{topic}/purge", named(), lambda: sum(starts(cluster, name)), number(r"up to (\d+) record"))
    check(f"{topic}/send", {"key": "k", "value": "v"}, sent, lambda preview: [number(rf"partition {name}-(\d+)")(preview)])
    check(
        f"{topic}/replication",
        {"replicas": 3},
        lambda: [sorted(row["replicas"]) for row in partitions() if len(row["in_sync"]) == 3],
        lambda preview: [sorted(move["to"]) for move in preview["moves"]],
    )
    acls = {"principal": f"User:{name}", "preset": "operator", "name": name, "group": name}
    check("/access/acls/add", acls, lambda: len(get(cluster, user)["acls"]), lambda preview: str(preview["says"]).count("New ACL"))
    check("/access/acls/remove", acls, lambda: get(cluster, user)["acls"], lambda _: [])
    check("/access/users/create", {"user": name, "password": "x-y-z-1"}, lambda: get(cluster, user)["has_stored_password"], bool)
    check("/access/users/delete", named(user=name), lambda: not get(cluster, user)["has_stored_password"], bool)
    quota = {"user": name, "key": "producer_byte_rate"}
    check("/access/quotas/set", quota | {"limit": rng.randint(1, 10**6)}, quotas, lambda preview: [number(r"→ (\d+)")(preview)])
    check("/access/quotas/remove", quota, quotas, lambda _: [])
    check("/schemas", {"subject": f"{name}-key", "schema": '{"type": "string"}'}, lambda: exists(subject), bool)
    check(f"{subject}/delete", {"confirm": f"{name}-key"}, lambda: not exists(subject), bool)
    check(f"{group}/delete-offsets", named(topic=name), lambda: get(cluster, f"{topic}")["readers"][1:], lambda _: [])
    check(f"{group}-copy/delete", {"confirm": f"{name}-copy"}, lambda: not exists(f"{group}-copy"), bool)
    check(f"{topic}/delete", named(), partitions, lambda _: [])


def test_a_replay_sends_only_the_previewed_dead_letters(production):
    production.rest().register("strict-value", {"type": "object"})
    place(production, "strict", [[1, 2]], {"hanzo.validation": "dead_letter"})
    append(production, "strict", 0, [b"first"])
    path = "/dead-letters/dead_letter/replay"
    wait_for(lambda: api(production, 4).ask("POST", path, {})[0] == 200, SECONDS, "a dead letter")
    preview = post(production, path, {})
    append(production, "strict", 0, [b"second"])
    wait_for(lambda: post(production, path, {})["says"][0].startswith("2 dead letters"), SECONDS, "another one")
    assert post(production, path, {"plan": preview["plan"]}, broker=2)["says"][0] == "Replayed 1 of 1 dead letter."


def test_a_plan_is_its_users_is_authorized_again_and_is_spent_once(production):
    topic, user = place(production, "once", [[1, 2]]), production.new_user()
    production.allow(user, "--operation", "write", "--topic", topic)
    path, body = f"/topics/{topic}/send", {"value": "v"}
    plan = body | {"plan": post(production, path, body, user=user)["plan"]}
    assert not post(production, path, plan | {"execute": False}, user=user)["is_done"]
    assert "has expired" in post(production, path, plan, 409)["error"]
    with ThreadPoolExecutor(4) as pool:
        statuses = pool.map(lambda broker: api(production, broker, user).ask("POST", path, plan)[0], [1, 2, 3, 4])
    assert sorted(statuses) == [200, 409, 409, 409] and len(get(production, f"/topics/{topic}/messages")["records"]) == 1

    other = {"value": "other", "plan": post(production, path, body, user=user)["plan"]}
    plan = body | {"plan": post(production, path, other, 409, user=user)["plan"]}
    post(production, "/access/acls/remove", {"principal": f"User:{user}", "operations": ["write"], "name": topic, "execute": True})
    post(production, path, plan, 403, user=user)


def test_a_changed_value_or_another_topic_of_the_same_name_is_previewed_again(production):
    topic = place(production, "moving", [[1, 2]])
    path, body = f"/topics/{topic}/configuration", {"configuration": {"retention.ms": "30d"}}
    plan = post(production, path, body)["plan"]
    post(production, path, {"configuration": {"retention.ms": "90d"}, "execute": True})
    again = post(production, path, body | {"plan": plan}, 409)
    assert "(90d) → " in again["says"][0] and retention(production, topic) == str(90 * DAY), again

    path, body = f"/topics/{topic}/delete", {"confirm": topic}
    plan = post(production, path, body)["plan"]
    post(production, path, body | {"execute": True})
    place(production, topic, [[1, 2]])
    plan = post(production, path, body | {"plan": plan}, 409)["plan"]
    append(production, topic, 0, [b"x"])
    assert "up to 1 record" in post(production, path, body | {"plan": plan}, 409)["warnings"][0]


def aged(records: int, age_ms: int, step_ms: int = 1) -> Batch:
    return Batch([b"x"] * records, timestamp_ms=int(time.time() * 1000) - age_ms, timestamp_step_ms=step_ms)


@pytest.mark.parametrize("setting", ["retention.ms=1d", "retention.bytes=0", "cleanup.policy=compact"])
def test_a_backfill_is_previewed_again(production, setting):
    topic = place(production, "backfilled-" + setting.split("=")[0], [[1, 2]])
    path, body = f"/topics/{topic}/configuration", {"configuration": [setting], "confirm": topic}
    append(production, topic, 0, aged(1, 3 * DAY))
    shown = post(production, path, body)
    assert "up to 1 record " in shown["warnings"][0]
    append(production, topic, 0, aged(500, 3 * DAY))
    again = post(production, path, body | {"plan": shown["plan"]}, 409, broker=2)
    assert "delete more records" in again["error"] and "up to 501 records" in again["warnings"][0], again
    assert post(production, path, body | {"plan": again["plan"]})["is_done"]


def test_ageing_on_a_busy_topic_still_confirms(production):
    topic = place(production, "ageing", [[1, 2]])
    path, body = f"/topics/{topic}/configuration", {"configuration": {"retention.ms": "1d"}, "confirm": topic}

    def lost(preview: dict) -> int:
        return int(re.search(r"up to ([\d,]+) record", preview["warnings"][0])[1].replace(",", ""))

    append(production, topic, 0, aged(5000, DAY, step_ms=50))
    shown = post(production, path, body)
    append(production, topic, 0, aged(500, 0))
    wait_for(lambda: lost(post(production, path, body, broker=1)) > 2 * lost(shown), SECONDS, "the loss has doubled")
    assert post(production, path, body | {"plan": shown["plan"]}, broker=2)["is_done"]


def test_another_warning_in_the_place_of_one_is_previewed_again(production):
    topic = place(production, "shared", [[1, 2]])
    path, body = f"/topics/{topic}/delete", {"confirm": topic}
    commit(production, "first-reader", topic, {0: 0})
    shown = post(production, path, body)
    commit(production, "second-reader", topic, {0: 0})
    again = post(production, path, body | {"plan": shown["plan"]}, 409, broker=2)
    assert len(again["warnings"]) == len(shown["warnings"]) and "second-reader" in again["warnings"][-1]


def test_a_reassignment_is_planned_again_after_the_prompt(production):
    topic = "regrown"
    production.command("topics", "create", topic, "--partitions", "1", "--replication-factor", "3")

    def grow() -> None:
        production.command("topics", "alter", topic, "--partitions", "2")
        production.sync()

    production.sync()
    terminal = asked_again(production, ["cluster", "reassign", "--topic", topic, "--replication-factor", "2"], grow)
    terminal.type("y\n")
    assert terminal.finish() == 0 and "2 partitions reassigned" in terminal.shown


def test_a_group_is_not_caught_up_in_a_topic_without_commits(production, browser):
    topics = [place(production, name, [[1, 2]]) for name in ("consumed", "untouched")]
    append(production, "untouched", 0, [b"x"])
    commit(production, "partly", "consumed", {0: 0})
    settings = {"group.id": "partly", "group.protocol": "consumer", "enable.auto.commit": False}
    with closing(Consumer(production.client() | settings)) as consumer:
        consumer.subscribe(topics)
        wait_for(lambda: consumer.poll(0.1) is None and len(consumer.assignment()) == 2, SECONDS, "both topics are assigned")
        assert "no committed offset in 1 partition" in browser.open("/groups/partly") and "caught up" not in browser.text()


def test_a_long_user_name_does_not_wrap_the_header(production, browser):
    user = "site-reliability.on-call.europe@operations.example.com"
    post(production, "/access/users/create", {"user": user, "password": password(user), "execute": True})
    production.allow(user, "--cluster", "--operation", "describe")
    browser.open("/")
    height = "document.querySelector('header').offsetHeight"
    with closing(logged_in(production, 4, user)) as other:
        for width in (390, 1280):
            for page in (browser, other):
                page.setViewportSize({"width": width, "height": 720})
            assert other.evaluate(height) == browser.evaluate(height) and other.overflow() == 0, width
        assert user in other.getAttribute(".who span", "title")


def test_a_form_changes_only_what_was_edited_and_a_reload_shifts_nothing(production, browser):
    topic = place(production, "edited", [[1, 2]] * 3, {"retention.ms": str(7 * DAY), "hanzo.retention.groups": "waited"})
    browser.open(f"/topics/{topic}/configuration")
    browser.fill("[name='key.max.message.bytes']", "2000000")
    browser.click("main .buttons button")
    post(production, f"/topics/{topic}/configuration", {"configuration": {"retention.ms": "90d"}, "execute": True})
    browser.click("main .buttons button")
    assert "2000000" in browser.text() and retention(production, topic) == str(90 * DAY)

    append(production, topic, 0, [b"old"] * 9 + [b"the newest"])
    commit(production, "waited", topic, {0: 2})
    assert "the newest" in browser.open(f"/topics/{topic}") and browser.text("a.button.danger >> nth=1") == "Delete"
    browser.open("/groups/waited/offsets?to=by&by=3")
    browser.click("main .buttons button")
    assert "offsets of group waited" in browser.text() and "no longer keep up to 3 records" in browser.text()
    browser.click("main .buttons button")
    browser.reload()
    assert "already confirmed" in browser.text() and committed(production, "waited") == 5
    done = production.run("groups", "reset-offsets", "waited", "--topic", f"{topic}:0", "--to-latest", "--execute")
    assert "no longer keep up to 5 records" in done.stderr, done
    assert "no committed offset in 2 partitions" in browser.open("/groups/waited") and "caught up" not in browser.text()


def test_previews_of_access_and_of_internal_topics_say_what_happens(production):
    user = production.new_user()
    production.allow(user, "--operation", "read", "--topic", "orders")
    deny = {"principal": f"User:{user}", "permission": "deny", "operations": ["read"], "name": "*"}
    assert f"User:{user} loses READ on topic orders." in post(production, "/access/acls/add", deny)["says"]
    assert "with a capital" in post(production, "/access/acls/add", deny | {"principal": "user:reports"}, 400)["error"]
    assert "applies to nobody" in post(production, "/access/acls/add", deny | {"principal": "Group:sre"})["says"][-1]
    quota = {"user": "User:reports", "key": "producer_byte_rate", "limit": 1}
    assert "without User:" in post(production, "/access/quotas/set", quota, 400)["error"]
    production.coordinator("any")
    policy = {"configuration": {"cleanup.policy": "delete"}}
    assert "must stay compacted" in post(production, "/topics/__consumer_offsets/configuration", policy)["warnings"][0]
    done = production.run("configs", "alter", "--topic", "__consumer_offsets", "--set", "cleanup.policy=delete", "--dry-run")
    assert "must stay compacted" in done.stderr, done


def test_a_summary_counts_what_it_leaves_out(production, browser):
    topic = place(production, "gone", [[1, 2]])
    append(production, topic, 0, [b"x"] * 10)
    for number in range(9):
        commit(production, f"late-{number}", topic, {0: 1})
    production.command("topics", "purge", topic)

    def count(problems: list[dict]) -> int:
        return sum(problem["kind"] == "group-lost-records" for problem in problems)

    wait_for(lambda: count(get(production, "/overview")["problems"]) == 9, SECONDS, "the console has all")
    # The command leaves the warnings out if a broker collects them too slowly.
    wait_for(lambda: count(json.loads(production.command("cluster", "status", "--output", "json"))["notes"]) == 9, SECONDS, "JSON has all")
    wait_for(lambda: "and 4 more (group-lost-records)" in production.command("cluster", "status"), SECONDS, "the text counts the rest")
    assert "9 groups have lost records" in browser.open("/") and "And 4 more" in browser.text() and browser.audit() == []
    assert "Warning: 9 groups" in browser.text() and " warnings." in browser.text("h1")
    assert "view is limited" not in browser.text()
    assert api(production, 4, production.new_user()).get("/overview")["is_limited"]
