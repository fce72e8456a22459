"""Costs that must not grow with the number of offsets, ACLs, fetch sessions, deleted topics or metadata entries."""

import json
import os
import re
import struct
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest

from lib.batch import Batch
from lib.broker import wait_for
from lib.console import console_of
from lib.console_cluster import SECONDS, append, place
from lib.metrics import metric, samples
from lib.object_store import Directory
from lib.production import OneNode, deployed
from lib.tiered import wait_until_tiered
from lib.vitals import MIB, Vitals
from lib.wire import Connection, framed, request_header

GROUPS, PARTITIONS = 10_000, 10
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}


@pytest.fixture
def own_node(tmp_path):
    node = OneNode(tmp_path)

    def start(settings: dict[str, str]) -> OneNode:
        node.brokers[1].settings |= settings
        node.start()
        return node

    with deployed(node):
        yield start


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def commit_all(connection: Connection, topic: str) -> None:
    """Group N has the offset N in every partition. OffsetCommit v2 is encoded by hand, for speed."""
    for first in range(0, GROUPS, 200):
        for number in range(first, first + 200):
            offsets = b"".join(struct.pack(">iq", index, number) + string("") for index in range(PARTITIONS))
            topics = struct.pack(">i", 1) + string(topic) + struct.pack(">i", PARTITIONS) + offsets
            body = string(f"group-{number:05}") + struct.pack(">i", -1) + string("") + struct.pack(">q", -1) + topics
            connection.send_raw(framed(request_header(8, 2) + body))
        for _ in range(200):
            assert connection.receive_frame()[-2:] == b"\0\0"


def test_pages_and_scrapes_of_many_offsets_keep_to_the_memory_budget(own_node):
    node = own_node({"hanzo.memory.bytes": str(2048 * MIB), "offsets.topic.num.partitions": "3"})
    console, topic = console_of(node), node.create_topic("events", PARTITIONS)
    for index in range(PARTITIONS):
        append(node, topic, index, [b"x"] * GROUPS)
    node.wait_for_coordinator("any")
    with node.connect() as connection:
        commit_all(connection, topic)
    # This budget would reject so many new groups, but a broker loads all that exist.
    node.brokers[1].settings["hanzo.memory.bytes"] = str(32 * MIB)
    node.brokers[1].restart()
    for number in range(20):
        node.wait_for_coordinator(f"group-{number:05}")
    vitals = Vitals(node.brokers[1])
    assert console.api().get("/groups/group-00007")["lag"] == (GROUPS - 7) * PARTITIONS
    with ThreadPoolExecutor(4) as tabs:
        for path in ("/", "/groups", "/topics/events", "/metrics") * 2:
            assert [status for status, _, _ in tabs.map(console.request, [path] * 4)] == [200] * 4
    # The budget, the texts of two scrapes, and the cache of 100,000 different positions. One copy of all lags for each tab takes over 300.
    vitals.check_growth(100)

    overview, lags = console.api().get("/overview"), [(GROUPS - number) * PARTITIONS for number in range(GROUPS)]
    assert (overview["groups"], overview["lag"]) == (GROUPS, sum(lags))
    assert [reader["lag"] for reader in console.api().get("/topics/events")["readers"]] == lags
    assert [(row["groups"], row["lag"]) for row in console.api().get("/topics?q=events")["rows"]] == [(GROUPS, lags[0])]
    for query, first in (("", 0), ("?groups_page=100", GROUPS - 100)):
        page = console.request(f"/topics/events{query}")[2]
        assert re.findall(r'href="/groups/group-(\d+)"', page) == [f"{number:05}" for number in range(first, first + 100)]
    text = node.scrape()
    assert samples(text, "kafka_consumer_lag") == lags
    shown = samples(text, "kafka_consumer_group_lag")
    assert shown == [lag / PARTITIONS for lag in lags for _ in range(PARTITIONS)][: len(shown)]
    assert len(shown) + metric(text, "hanzo_metrics_series_left_out", family="kafka_consumer_group_lag") == GROUPS * PARTITIONS


def test_a_scrape_wakes_no_thread_for_each_partition_of_the_offsets_topic(own_node):
    partitions = 300
    node = own_node({"offsets.topic.num.partitions": str(partitions)})
    node.wait_for_coordinator("any")

    def context_switches() -> Counter:
        by_thread = Counter()
        for thread in Path(f"/proc/{node.brokers[1].pid}/task").iterdir():
            with suppress(FileNotFoundError, ProcessLookupError):  # it has just ended
                by_thread[thread] = sum(map(int, re.findall(r"ctxt_switches:\s+(\d+)", (thread / "status").read_text())))
        return by_thread

    costs = []

    def is_cheap() -> bool:
        before = context_switches()
        node.scrape()
        costs.append((context_switches() - before).total())
        return costs[-1] < partitions

    # Background work, such as opening the partitions, only adds to the count.
    wait_for(is_cheap, SECONDS, lambda: f"a scrape with few context switches; the fewest were {min(costs)}")
    print(f"context switches of a scrape: {costs}")


def create_acls(connection: Connection, numbers: range) -> None:
    """CreateAcls v1: each user may read one topic."""
    acls = [b"\2" + string(f"topic-{number}") + b"\3" + string(f"User:{number}") + string("*") + b"\3\3" for number in numbers]
    connection.send_raw(framed(request_header(30, 1) + struct.pack(">i", len(acls)) + b"".join(acls)))
    assert connection.receive_frame().endswith(b"\0\0\xff\xff" * len(acls))


def test_a_change_costs_the_same_with_many_acls(own_node):
    node = own_node(AUTHORIZER)
    cpu_ticks = Vitals(node.brokers[1]).cpu_ticks

    def cost_of_changes(connection: Connection, first: int) -> int:
        before = cpu_ticks()
        for number in range(first, first + 100):
            create_acls(connection, range(number, number + 1))
            user = {"name": str(number), "mechanism": 1, "iterations": 4096, "salt": b"s" * 16, "salted_password": b"p" * 32}
            assert connection.ask("AlterUserScramCredentials", 0, deletions=[], upsertions=[user]).results[0].error_code == 0
        return cpu_ticks() - before

    with node.connect() as connection:
        with_few, vitals = cost_of_changes(connection, 100_000), Vitals(node.brokers[1])
        for first in range(0, 50_000, 1000):
            create_acls(connection, range(first, first + 1000))
        with_many = cost_of_changes(connection, 200_000)
    # Copying all ACLs for each change takes a hundred times as much.
    assert with_many <= 10 * max(with_few, 5), (with_few, with_many)
    vitals.check_growth(100)
    assert len(json.loads(node.command("acls", "list", "--topic", "topic-49999", "--output", "json"))) == 1


def test_followers_get_a_fetch_session_from_a_cache_full_of_consumers(own_production):
    cluster = own_production({"max.incremental.fetch.session.cache.slots": "20", "num.replica.fetchers": "1"})
    cluster.start()
    place(cluster, "alone", [[1]])
    row = {"partition": 0, "fetch_offset": 0, "partition_max_bytes": 100}
    with cluster.connect(1) as connection:
        for _ in range(25):
            connection.ask("Fetch", 12, replica_id=-1, session_epoch=0, max_wait_ms=0, topics=[{"topic": "alone", "partitions": [row]}])

    def sessions() -> list[float]:
        text = cluster.scrape(1)
        return [metric(text, "kafka_fetch_sessions", client=client) for client in ("consumer", "follower")]

    assert sum(sessions()) == 20 and metric(cluster.scrape(1), "kafka_fetch_session_rejections_total") >= 5
    # A new partition makes followers reconnect, and leave their session behind.
    for number in range(4):
        append(cluster, place(cluster, f"replicated-{number}", [[1, 2, 3, 4]]), 0, [b"x"])
        wait_for(lambda: sessions() == [17, 3], SECONDS, sessions)
    assert metric(cluster.scrape(1), "kafka_fetch_session_evictions_total") <= 3


def test_nothing_remains_of_a_deleted_topic(own_production, tmp_path):
    store = Directory(tmp_path / "store")
    # Objects are kept for as long as a backup may need them.
    tiering = {"remote.log.storage.system.enable": "true", "remote.log.manager.task.interval.ms": "100", "hanzo.backup.interval.ms": "0"}
    cluster = own_production(store.settings() | tiering)
    cluster.start()
    cluster.rest().register("short-lived-value", {"type": "object"})
    config = {"hanzo.validation": "dead_letter", "remote.storage.enable": "true", "segment.ms": "1"}
    topic = place(cluster, "short-lived", [[1, 2, 3]], config)
    for number in range(3):
        append(cluster, topic, 0, Batch([b"{}", b"invalid"], timestamp_ms=Batch([]).timestamp_ms + number * 1000))
    wait_until_tiered(cluster, topic, 0)
    api = console_of(cluster).api()
    described = api.get(f"/topics/{topic}")
    assert described["misfits"] == 3 and all(f'topic="{topic}"' in cluster.scrape(number) for number in cluster.brokers)

    def in_store() -> list[str]:
        return [name for _, names, _ in os.walk(store.path) for name in names if described["id"] in name or topic in name]

    assert in_store()
    cluster.command("topics", "delete", topic, "--yes")
    wait_for(lambda: f'topic="{topic}"' not in cluster.scrape(), SECONDS, lambda: re.findall(f'.*topic="{topic}".*', cluster.scrape()))
    wait_for(lambda: not in_store(), SECONDS, in_store)
    place(cluster, topic, [[1, 2, 3]], config)
    described = api.get(f"/topics/{topic}")
    assert (described["misfits"], described["last_misfits"]) == (0, [])


@pytest.mark.parametrize("limit", ["max.record.bytes.between.snapshots=100000", "max.snapshot.interval.ms=200"])
def test_the_metadata_log_has_a_snapshot_after_kafkas_limits(own_node, limit):
    key, value = limit.split("=")
    node = own_node(AUTHORIZER | {f"metadata.log.{key}": value})
    # Not read afterwards, when the confirmation of their audit events may follow the ACLs.
    offset = node.metadata_offset(1) + 1
    with node.connect() as connection:
        create_acls(connection, range(5000))

    def newest_snapshot() -> int:
        return max((int(path.name.split("-")[0]) for path in node.brokers[1].data.glob("*/*.checkpoint")), default=-1)

    wait_for(lambda: newest_snapshot() >= offset, SECONDS, lambda: (newest_snapshot(), offset))
    node.kill()
    node.start()
    assert len(json.loads(node.command("acls", "list", "--output", "json"))) == 5000
