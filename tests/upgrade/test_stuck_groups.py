"""During a rolling upgrade from 0.8.0, a group is stuck only where its coordinator can tell, and no skip is guessed."""

import itertools
import json
import time

import pytest

from lib import released
from lib.batch import Batch
from lib.broker import WithVariables, wait_for
from lib.console_cluster import SECONDS, api, append, commit, place
from lib.group_members import BareGroup
from lib.production import Deployment, deployed
from lib.router import Router

NEW, OLD = 1, 2


@pytest.mark.timeout(300)
def test_old_leaders_and_old_coordinators(tmp_path):
    cluster = Deployment(tmp_path, 3, {"offsets.topic.num.partitions": "6"}, WithVariables)
    for broker in cluster.brokers.values():
        broker.binary = released.binary("c69edbb")
    with deployed(cluster):
        cluster.start()
        cluster.brokers[NEW].stop()
        cluster.brokers[NEW].binary = None
        cluster.brokers[NEW].settings["hanzo.group.stuck.ms"] = "1000"
        cluster.start(NEW)

        place(cluster, "orders", [[NEW], [OLD]])
        for partition in (0, 1):
            append(cluster, "orders", partition, Batch([b"value"] * 10, timestamp_ms=int(time.time() * 1000) - 3_600_000))
        names = (f"group-{number}" for number in itertools.count())
        groups = {node: next(name for name in names if cluster.coordinator(name) == node) for node in (OLD, NEW)}

        def described(node: int) -> list[dict]:
            return json.loads(cluster.command("groups", "describe", groups[node], "--output", "json"))[0]["partitions"]

        with Router(cluster.connect, cluster.running()) as router:
            for group in groups.values():
                commit(cluster, group, "orders", {0: 4, 1: 4})
                assert BareGroup(router, group, "orders").join("member").error_code == 0
        wait_for(lambda: all(row["stuck"] for row in described(NEW)), SECONDS, lambda: described(NEW), every=0.2)

        of_new_leader, of_old_leader = (row["stuck"] for row in described(NEW))
        assert "--to-offset 5" in of_new_leader["skip_command"]
        assert (of_old_leader["offset"], of_old_leader["skip_command"]) == (4, None)
        assert [(row["lag"], row["standstill_seconds"], row["stuck"]) for row in described(OLD)] == [(6, None, None)] * 2

        def stuck_partitions(node: int) -> dict[str, tuple]:
            return {row["group"]: (row["lag"], row.get("stuck_partitions")) for row in api(cluster, node).get("/groups")["rows"]}

        assert stuck_partitions(NEW) == {groups[NEW]: (12, 2), groups[OLD]: (12, 0)}
        assert stuck_partitions(OLD) == {groups[NEW]: (12, None), groups[OLD]: (12, None)}
        overview = api(cluster, NEW).get("/overview")
        assert overview["missing"] == []
        assert [problem["stuck"]["member"]["id"] for problem in overview["problems"] if "stuck" in problem] == ["member"]
