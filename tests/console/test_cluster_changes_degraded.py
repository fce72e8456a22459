"""With one broker down, a preview says what it lacks, and a change that would be partial is refused."""

import json

from lib.broker import wait_for
from lib.console_cluster import SECONDS, STRANDED, UP, api, commit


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
    assert status == 400 and "nothing was deleted, because these partitions are offline: 2" in refusal["error"], refusal
    assert "offline: 2" in degraded.refusal("topics", "purge", STRANDED, broker=4)
    loss, offline = preview(degraded, 4, f"/topics/{STRANDED}/purge", {})["warnings"]
    assert "up to 30 records" in loss and "The purge fails while a partition is offline" in offline


def test_a_reset_of_some_partitions_is_refused(degraded):
    commit(degraded, "stuck", STRANDED, dict.fromkeys(range(4), 5))
    console, path = api(degraded, 4), "/groups/stuck/offsets"
    assert [row["partition"] for row in preview(degraded, 4, path, {"to": "earliest"})["offsets"]] == [0, 1, 3]
    status, refusal = console.ask("POST", path, {"to": "earliest", "execute": True})
    assert status == 400 and f"No offset was reset. Partition 2 of {STRANDED}" in refusal["error"], refusal
    assert console.ask("POST", path, {"to": "latest", "topic": STRANDED, "partition": 1, "execute": True})[0] == 200
    [group] = json.loads(degraded.command("groups", "describe", "stuck", "--output", "json", broker=4))
    assert [row["committed_offset"] for row in group["partitions"]] == [5, 10, 5, 5]


def test_producing_to_an_offline_partition_fails(degraded):
    status, refusal = api(degraded, 4).ask("POST", f"/topics/{STRANDED}/send", {"value": "x", "partition": 2, "execute": True})
    assert status == 400 and f"{STRANDED}-2 is offline" in refusal["error"], refusal
