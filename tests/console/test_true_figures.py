"""Previews and figures say what is true, in the console, its API and the command line.

tests/embedded compares previews with their changes on generated topics.
"""

import html
import json
import re
import time

from lib.batch import Batch
from lib.broker import wait_for
from lib.console import console_of
from lib.console_cluster import SECONDS, append, commit
from lib.group_members import BareGroup
from lib.production import Deployment
from lib.router import Router

DAY_MS = 86_400_000


def post(deployment: Deployment, path: str, **body: object) -> dict:
    status, effect = console_of(deployment).api().ask("POST", path, body)
    assert status == 200, effect
    return effect


def page(deployment: Deployment, path: str) -> str:
    status, _, text = console_of(deployment).request(path, headers=deployment.http_headers())
    assert status == 200, text
    return html.unescape(text)


def test_a_shorter_retention_says_that_nothing_goes_now(shared_one_node):
    node = shared_one_node
    topic = node.create_topic("mixed", config={"segment.ms": str(30 * DAY_MS)})
    append(node, topic, 0, Batch([b"old"] * 200, timestamp_ms=int(time.time() * 1000) - 3 * DAY_MS))
    append(node, topic, 0, Batch([b"new"], timestamp_ms=int(time.time() * 1000)))

    [in_console] = post(node, f"/topics/{topic}/configuration", configuration={"retention.ms": "1d"})["warnings"]
    at_terminal = node.run("topics", "alter", topic, "--config", "retention.ms=1d", "--dry-run").stderr
    for text in (in_console, at_terminal):
        assert re.search(r"up to 200 records .*: none now, .* and all at about \d{4}-", text), text


def test_a_reset_counts_only_offsets_in_the_log_and_is_undone_without_a_commit(shared_one_node):
    node, path = shared_one_node, "/groups/resetter/offsets"
    topic = node.create_topic("reset", 2)
    append(node, topic, 0, [b"x"] * 90)
    commit(node, "resetter", topic, {0: 0})
    node.command("topics", "purge", topic)
    for partition in (0, 1):
        append(node, topic, partition, [b"x"] * 10)

    moved = post(node, path, topic=topic, to="latest", execute=True)["offsets"]
    assert [(row["committed"], row["after"], row["skipped_offsets"]) for row in moved] == [(0, 100, 10), (None, 10, None)]

    undo = {"offsets": [f"{topic}:0=95", f"{topic}:1=none"]}
    assert post(node, path, **undo, plan=post(node, path, **undo)["plan"])["is_done"]
    positions = console_of(node).api().get("/groups/resetter")["positions"]
    assert [(row["partition"], row["committed"]) for row in positions] == [(0, 95)]
    assert "up to 20" in page(node, f"/topics/{topic}")


def test_the_lag_of_a_group_without_commits_is_unknown(shared_one_node):
    node = shared_one_node
    topic = node.create_topic("uncommitted")
    append(node, topic, 0, [b"x"] * 5)
    node.wait_for_coordinator("fresh")

    with Router(node.connect, node.running()) as router:
        assert BareGroup(router, "fresh", topic).join("member").error_code == 0

        assert ", lag unknown, " in node.command("groups", "describe", "fresh")
        assert json.loads(node.command("groups", "describe", "fresh", "--output", "json"))[0]["is_lag_unknown"]
        assert console_of(node).api().get("/groups/fresh")["is_lag_unknown"]


def test_validation_without_a_schema_is_warned_of(shared_one_node):
    node, rejects = shared_one_node, "has no schema, so topic checked rejects all records"
    topic = node.create_topic("checked")
    validation = {"hanzo.validation": "dead_letter"}
    alter = ("topics", "alter", topic, "--config", "hanzo.validation=dead_letter")

    assert rejects in post(node, f"/topics/{topic}/configuration", configuration=validation)["warnings"][0]
    assert "has no schema" in post(node, "/topics", name="created", configuration=validation)["warnings"][0]
    assert rejects in node.run(*alter, "--dry-run").stderr

    node.rest().register(f"{topic}-value", {"type": "integer"})
    altered = node.run(*alter)
    assert altered.returncode == 0, altered
    assert "schema" not in altered.stderr

    in_console = " ".join(post(node, f"/schemas/{topic}-value/delete")["warnings"])
    at_terminal = node.run("schemas", "delete", f"{topic}-value", "--dry-run", "--registry", node.registry_url()).stderr
    for text in (in_console, at_terminal):
        assert "checked validates with this subject: new records without a schema id are all rejected" in text


def test_records_in_leaves_out_offset_commits(shared_one_node):
    node, api = shared_one_node, console_of(shared_one_node).api()
    commit(node, "committer", node.create_topic("committed", 20), dict.fromkeys(range(20), 0))

    def rates() -> dict[str, float]:
        return {row["name"]: row["messages_in"] for row in api.get("/topics?internal=yes")["rows"]}

    def counts_only_other_topics() -> bool:
        by_topic = rates()
        others = sum(rate for name, rate in by_topic.items() if not name.startswith("__"))
        return by_topic["__consumer_offsets"] > 0 and abs(api.get("/overview")["messages_in"] - others) < 1e-6

    wait_for(counts_only_other_topics, SECONDS, rates, every=0.2)
