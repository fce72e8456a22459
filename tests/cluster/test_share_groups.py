"""Operating share groups (docs/queues.md): lag, resets, deletion, permissions, failover and pruning."""

import json
from collections.abc import Iterator
from contextlib import contextmanager

from lib.broker import wait_for
from lib.console import Console
from lib.console_cluster import append
from lib.metrics import samples
from lib.produce import EARLIEST, delete_records, offset_for
from lib.production import ADMIN, Deployment
from lib.router import SECONDS, Partition, Router, error_name
from lib.share_groups import ACCEPTED, AVAILABLE, SETTINGS, STATE_TOPIC, ShareGroup

BROKER_SETTINGS = SETTINGS | {"share.coordinator.state.topic.prune.interval.ms": "500", "log.retention.check.interval.ms": "500"}


def router_of(deployment: Deployment, user: str = ADMIN) -> Router:
    return Router(lambda number: deployment.connect(number, user), deployment.running())


@contextmanager
def half_done(deployment: Deployment, name: str) -> Iterator[ShareGroup]:
    """A group and a topic of this name. Of 20 records, 0 to 3 and 10 to 14 are accepted."""
    deployment.create_topic(name)
    append(deployment, name, 0, [b"task"] * 20)
    deployment.command("groups", "reset-offsets", name, "--share", "--topic", name, "--to-earliest", "--execute")
    with router_of(deployment) as router:
        group = ShareGroup(router, name, name)
        group.store(0, 3)
        group.store(10, 14)
        assert group.offsets() == {0: (4, 11)}
        yield group


def test_lag_counts_unfinished_records_everywhere(deployment):
    def wait_for_metric(name: str, value: int) -> None:
        wait_for(lambda: samples(deployment.scrape(), f"kafka_consumer_group_{name}", topic="lagging") == [value], SECONDS, name)

    with half_done(deployment, "lagging") as group:
        group.assignment("worker", 1)
        wait_for_metric("lag", 11)
        # The lag is unknown whenever the leader responds late.
        describe = ("groups", "describe", "lagging")
        [described] = wait_for(
            lambda: [one for one in json.loads(deployment.command(*describe, "--output", "json")) if one["lag"]], SECONDS, "a lag"
        )
        assert (described["type"], described["state"], described["lag"]) == ("share", "Stable", 11)
        wait_for(lambda: "lagging 0 4 20 11 1" in " ".join(deployment.command(*describe).split()), SECONDS, "the table has the lag")
        assert "lagging Stable share" in " ".join(deployment.command("groups", "list").split())
        console = Console(deployment, deployment.running()[-1])
        wait_for(lambda: console.api().ask("GET", "/groups/lagging")[1].get("lag") == 11, SECONDS, "the console has the lag")
        wait_for(lambda: "wire-test" in console.request("/groups/lagging")[2], SECONDS, "the console has the member")

        with deployment.connect(deployment.leader_of("lagging")) as connection:
            assert delete_records(connection, "lagging", 12, timeout_ms=60_000) == (0, 12)
        assert group.offsets() == {0: (4, 5)}
        wait_for_metric("lost_records", 6)
        group.heartbeat("worker", -1)
        group.reset({0: 1000})
        assert group.offsets() == {0: (1000, 0)}


def test_an_empty_group_is_reset_and_deleted(deployment):
    shift = ("groups", "reset-offsets", "rewound", "--all-topics", "--shift-by", "-1", "--execute")
    api = Console(deployment, deployment.running()[-1]).api()
    with half_done(deployment, "rewound") as group:
        group.assignment("worker", 1)
        assert "members" in deployment.refusal(*shift)
        deployment.refusal("groups", "delete", "rewound")
        group.heartbeat("worker", -1)
        epoch = group.summary().state_epoch
        deployment.command(*shift)
        assert group.offsets() == {0: (3, 17)} and group.summary().state_epoch > epoch
        assert api.ask("POST", "/groups/rewound/offsets", {"to": "latest", "execute": True})[0] == 200
        assert group.offsets() == {0: (20, 0)}
        assert api.ask("POST", "/groups/rewound/delete", {"confirm": "rewound", "execute": True})[0] == 200
        assert (error_name(group.describe().error_code), group.summary().start_offset) == ("GROUP_ID_NOT_FOUND", -1)


def test_the_group_follows_its_topic(deployment):
    with half_done(deployment, "growing") as group:
        deployment.command("topics", "alter", "growing", "--partitions", "2")
        append(deployment, "growing", 1, [b"early"])
        assert group.assignment("worker", 2) == [0, 1]
        assert group.offsets() == {0: (4, 11), 1: (0, 1)}
        deployment.command("topics", "delete", "growing", "--yes")
        deployment.create_topic("growing", 3)
        assert group.assignment("worker", 3) == [0, 1, 2]
        assert group.offsets() == dict.fromkeys(range(3), (-1, -1))


def test_offsets_need_permissions_on_the_topic(production):
    user, named = production.new_user(), [{"topic_name": "guarded", "partitions": [0]}]
    with half_done(production, "guarded") as admins, router_of(production, user) as router:
        production.allow(user, "--operation", "All", "--group", "guarded")
        group = ShareGroup(router, "guarded", "guarded")
        admins.assignment("worker", 1)
        denied = [group.describe(), group.describe_offsets(named).topics[0].partitions[0]]
        assert (group.offsets(), denied[1].start_offset) == ({}, -1)
        admins.heartbeat("worker", -1)
        production.allow(user, "--operation", "Describe", "--topic", "guarded")
        denied += [group.reset({0: 0}).responses[0].partitions[0], group.delete_offsets().responses[0]]
        assert {error_name(one.error_code) for one in denied} == {"TOPIC_AUTHORIZATION_FAILED"}
        assert group.offsets() == {0: (4, 11)}
        production.allow(user, "--operation", "Read", "--topic", "guarded")
        assert (group.delete_offsets().responses[0].error_code, group.offsets()) == (0, {})


def test_members_and_idle_state_survive_pruning_and_crashes(deployment):
    def is_pruned(shard: Partition) -> bool:
        with deployment.connect(deployment.leader_of(*shard)) as connection:
            return offset_for(connection, STATE_TOPIC, EARLIEST, shard.number).offset >= ends[shard]

    with half_done(deployment, "idle") as idle:
        idle.assignment("worker", 1)
        # The keys of neighbouring partitions are on both shards.
        busy = ShareGroup(idle.router, "busy:with:colons", deployment.create_topic("busy", 2))
        busy.reset({0: 0, 1: 0})
        shards = [Partition(STATE_TOPIC, number) for number in range(2)]
        # Twice, so that the idle group has no update since its last snapshot.
        for first in (0, 20):
            ends = {shard: idle.router.end_offset(shard) for shard in shards}
            for offset in range(first, first + 20):
                busy.store(offset, offset, AVAILABLE, 0)
                busy.store(offset, offset, ACCEPTED, 1)
            wait_for(lambda: all(map(is_pruned, shards)), SECONDS, "the state topic is pruned")

        deployment.expect_complaint("")
        for number in {deployment.coordinator("idle"), *(deployment.leader_of(*shard) for shard in shards)}:
            deployment.wait_until_in_sync(STATE_TOPIC, deployment.replication_factor)
            deployment.kill(number)
            deployment.start(number)
            assert idle.offsets() == {0: (4, 11)}, "idle state is lost"
        assert idle.heartbeat("worker", idle.epochs["worker"]).error_code == 0
        assert busy.offsets() == {0: (0, 0), 1: (40, 0)}
