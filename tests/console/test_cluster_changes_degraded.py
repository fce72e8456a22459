"""With one broker down, a preview says what it lacks, and a change that would be partial is refused."""

import json
import time
from concurrent.futures import ThreadPoolExecutor

from lib.broker import wait_for
from lib.console_cluster import SECONDS, STRANDED, UP, api, append, commit, place


def preview(cluster, broker: int, path: str, body: dict) -> dict:
    """A preview that lacks nothing but the offline partition: on a busy machine a slow broker is reported as missing too."""
    seen = []

    def lacks_one() -> bool:
        status, effect = api(cluster, broker).ask("POST", path, body)
        assert status == 200, effect
        seen.append(effect)
        return [part["what"].split(":")[0] for part in effect["missing"]] == [f"Partition 2 of {STRANDED} is missing"]

    wait_for(lacks_one, SECONDS, lambda: f"only partition 2 is missing: {seen[-1]}")
    return seen[-1]


def test_previews_name_the_offline_partition(degraded):
    for broker in UP:
        for action, body in [("delete", {}), ("purge", {}), ("configuration", {"configuration": {"retention.bytes": "0"}})]:
            warning = preview(degraded, broker, f"/topics/{STRANDED}/{action}", body)["warnings"][0]
            assert "in 1 unavailable partition, and up to 30 records" in warning, warning


def test_a_purge_of_some_partitions_is_refused(degraded):
    status, refusal = api(degraded, 4).ask("POST", f"/topics/{STRANDED}/purge", {"execute": True, "confirm": STRANDED})
    assert status == 503 and "nothing was deleted, because these partitions are offline: 2" in refusal["error"], refusal
    assert "offline: 2" in degraded.refusal("topics", "purge", STRANDED, broker=4)
    loss, offline = preview(degraded, 4, f"/topics/{STRANDED}/purge", {})["warnings"]
    assert "up to 30 records" in loss and "The purge fails while a partition is offline" in offline
    body = {"confirm": STRANDED, "plan": preview(degraded, 4, f"/topics/{STRANDED}/purge", {})["plan"]}
    status, refusal = api(degraded, 4).ask("POST", f"/topics/{STRANDED}/purge", body)
    assert status == 503 and "offline or did not respond" in refusal["error"], refusal


def test_a_reset_of_some_partitions_is_refused(degraded):
    commit(degraded, "stuck", STRANDED, dict.fromkeys(range(4), 5))
    console, path = api(degraded, 4), "/groups/stuck/offsets"
    assert [row["partition"] for row in preview(degraded, 4, path, {"to": "earliest"})["offsets"]] == [0, 1, 3]
    status, refusal = console.ask("POST", path, {"to": "earliest", "execute": True})
    assert status == 503 and f"No offset was reset. Partition 2 of {STRANDED}" in refusal["error"], refusal
    assert console.ask("POST", path, {"to": "latest", "topic": STRANDED, "partition": 1, "execute": True})[0] == 200
    [group] = json.loads(degraded.command("groups", "describe", "stuck", "--output", "json", broker=4))
    assert [row["committed_offset"] for row in group["partitions"]] == [5, 10, 5, 5]


def test_producing_to_an_offline_partition_fails(degraded):
    status, refusal = api(degraded, 4).ask("POST", f"/topics/{STRANDED}/send", {"value": "x", "partition": 2, "execute": True})
    assert status == 503 and f"{STRANDED}-2 is offline" in refusal["error"], refusal


def test_offsets_are_exported_with_an_offline_partition(degraded):
    export = ("groups", "reset-offsets", "saved", "--topic", STRANDED, "--to-current", "--export")
    commit(degraded, "saved", STRANDED, {0: 3})
    # Its latest offset is unknown.
    assert degraded.run(*export, "--timeout", "3s").returncode != 0
    commit(degraded, "saved", STRANDED, {2: 7})
    assert degraded.command(*export).split() == [f"{STRANDED},{index},{offset}" for index, offset in enumerate([3, 10, 7, 10])]


def test_without_a_quorum(own_production):
    """Nobody fences the two dead brokers, so they stay leaders."""
    cluster = own_production()
    cluster.start()
    for topic, broker in [("alive", 1), ("dead", 2), ("dead-too", 3)]:
        append(cluster, place(cluster, topic, [[broker]]), 0, [b"x"])
    cluster.kill(2, 3)
    changes = [
        ("/topics", {"name": "new"}),
        ("/topics/alive/configuration", {"configuration": {"segment.ms": "1h"}}),
        ("/topics/alive/partitions", {"partitions": 2, "confirm": "alive"}),
        ("/topics/alive/delete", {"confirm": "alive"}),
        ("/schemas/alive-value/register", {"schema": "{}"}),
    ]
    with ThreadPoolExecutor(len(changes)) as threads:
        replies = threads.map(lambda change: api(cluster, 4).ask("POST", change[0], change[1] | {"execute": True}), changes)
        began = time.monotonic()
        listed = cluster.run("topics", "list", "--timeout", "10s", "--output", "json", broker=4)
        # It used to wait for each of four requests in turn.
        assert time.monotonic() - began < 30 and "record counts are missing" in listed.stderr, listed
        assert {topic["name"]: topic["records"] for topic in json.loads(listed.stdout)} == {"alive": 1, "dead": None, "dead-too": None}
        replies = list(replies)
    assert [status for status, _ in replies] == [503] * len(changes), replies
