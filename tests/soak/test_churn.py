"""Everything that is created and deleted again leaves no memory, descriptors, series or files behind.

Retention, expiry and snapshots are set to seconds, so that minutes stand for weeks. SOAK_ROUNDS sets the length.
"""

import os
import struct
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import pytest

from lib.broker import wait_for
from lib.object_store import Directory
from lib.production import ADMIN, Deployment, password
from lib.proxy import Visitor
from lib.router import GROUP, Coordinator, Partition, Router, error_name
from lib.transactional import TransactionalProducer

pytestmark = pytest.mark.timeout(7200)

ROUNDS = int(os.environ.get("SOAK_ROUNDS", "2000"))
# What the allocator and bounded caches add over a run without a leak.
MEMORY_SLACK = 2 * 1024 * 1024
MEMORY_PER_ROUND_MAX = 1024
# The metadata log is deleted in segments of 16 MiB, and the journal is preallocated.
METADATA_LOG, JOURNAL = "hanzo-metadata", "hanzo-journal"
COMPRESSED_TIME = {
    "log.roll.ms": "1000",
    "log.retention.ms": "2000",
    "log.retention.check.interval.ms": "500",
    "log.cleaner.backoff.ms": "500",
    "log.cleaner.delete.retention.ms": "1000",
    "log.cleaner.min.cleanable.ratio": "0.01",
    "producer.id.expiration.ms": "2000",
    "transactional.id.expiration.ms": "5000",
    "transaction.remove.expired.transaction.cleanup.interval.ms": "500",
    "transaction.state.log.num.partitions": "4",
    "offsets.topic.num.partitions": "4",
    "group.initial.rebalance.delay.ms": "0",
    "remote.log.storage.system.enable": "true",
    "hanzo.backup.continuous": "false",
    "hanzo.backup.interval.ms": "1000",
    "hanzo.backup.retention.ms": "2000",
    "remote.log.manager.task.interval.ms": "200",
    "metadata.log.max.snapshot.interval.ms": "2000",
}


@dataclass
class Usage:
    memory: int
    descriptors: int
    series: int
    files: int
    disk: int


def usage(deployment: Deployment, number: int) -> Usage:
    broker = deployment.brokers[number]
    series = sum(not line.startswith("#") for line in deployment.scrape(number).splitlines())
    files = disk = 0
    for parent, directories, names in os.walk(broker.data):
        files += len(directories) + len(names)
        for name in names:
            with suppress(FileNotFoundError):
                disk += 0 if name == JOURNAL or parent.endswith(METADATA_LOG) else os.stat(Path(parent, name)).st_size
    return Usage(broker.allocated_bytes(), len(os.listdir(f"/proc/{broker.pid}/fd")), series, files, disk)


def use_groups(router: Router, name: str) -> None:
    """A classic and a consumer group are joined, left and deleted."""
    classic, consumer = f"{name}-classic", f"{name}-consumer"
    subscription = struct.pack(">hih", 0, 1, len(name)) + name.encode() + struct.pack(">i", -1)
    join = {"session_timeout_ms": 30_000, "rebalance_timeout_ms": 30_000, "protocol_type": "consumer"}

    def ask(group: str, api: str, version: int, **fields):
        return router.query(lambda: router.ask(Coordinator(GROUP, group), api, version, group_id=group, **fields))

    joined = ask(classic, "JoinGroup", 3, member_id="", protocols=[{"name": "range", "metadata": subscription}], **join)
    ask(classic, "SyncGroup", 2, member_id=joined.member_id, generation_id=joined.generation_id, assignments=[])
    ask(classic, "LeaveGroup", 2, member_id=joined.member_id)
    member = {"member_id": "member", "rebalance_timeout_ms": 30_000}
    ask(consumer, "ConsumerGroupHeartbeat", 1, member_epoch=0, subscribed_topic_names=[name], topic_partitions=[], **member)
    ask(consumer, "ConsumerGroupHeartbeat", 1, member_epoch=-1, **member)
    for group in (classic, consumer):
        delete_group(router, group)


def delete_group(router: Router, group: str) -> None:
    def attempt() -> str:
        return error_name(router.ask(Coordinator(GROUP, group), "DeleteGroups", 2, groups_names=[group]).results[0].error_code)

    assert router.retry(attempt) == "NONE"


def use_security(deployment: Deployment, name: str, number: int) -> None:
    """An ACL, a user and a console session come and go."""
    acl = {"resource_type": 2, "host": "*", "operation": 3, "permission_type": 3}
    user = {"name": name, "mechanism": 1}
    with deployment.connect(number) as connection:
        connection.ask("CreateAcls", 2, creations=[acl | {"resource_name": name, "resource_pattern_type": 3, "principal": "User:a"}])
        everything = {"resource_type_filter": 1, "pattern_type_filter": 1, "operation": 1, "permission_type": 1}
        named = {"resource_name_filter": name, "principal_filter": None, "host_filter": None}
        assert len(connection.ask("DeleteAcls", 2, filters=[everything | named]).filter_results[0].matching_acls) == 1
        credential = user | {"iterations": 4096, "salt": b"s" * 16, "salted_password": b"p" * 32}
        for change in ({"upsertions": [credential], "deletions": []}, {"upsertions": [], "deletions": [user]}):
            assert connection.ask("AlterUserScramCredentials", 0, **change).results[0].error_code == 0
    visitor, console = Visitor(deployment.tls), deployment.http_url(number)
    visitor.log_in(console, ADMIN, password(ADMIN))
    assert visitor.request(f"{console}/topics/{name}").status == 200
    visitor.log_out(console)


def churn(deployment: Deployment, router: Router, number: int) -> None:
    name, broker = f"round-{number:06}", router.nodes[number % len(router.nodes)]
    rest = deployment.rest()
    rest.register(f"{name}-value", {"type": "object", "title": name})
    # The objects of a tiered topic are deleted by a task that lasts a minute.
    config = {"hanzo.validation": "dead_letter", "remote.storage.enable": str(number % 20 == 0).lower()}
    topic = {"name": name, "num_partitions": 2, "replication_factor": deployment.replication_factor, "assignments": []}
    topic["configs"] = [{"name": key, "value": value} for key, value in config.items()]
    assert router.ask(broker, "CreateTopics", 7, topics=[topic], timeout_ms=60_000).topics[0].error_code == 0
    deployment.sync()
    partition, producer = Partition(name, number % 2), TransactionalProducer(router, name)
    producer.must(producer.init)
    producer.must(producer.produce, partition, b"{}")
    producer.must(producer.commit_offset, name, partition, 1)
    producer.must(producer.end, True)
    idempotent = TransactionalProducer(router, None)
    idempotent.must(idempotent.init)
    idempotent.must(idempotent.produce, partition, b"{}", b"invalid", attributes=0)
    router.fetch(partition)
    use_groups(router, name)
    if deployment.tls:
        use_security(deployment, name, broker)
    assert router.committed_offset(name, partition) == ("NONE", 1)
    delete_group(router, name)
    assert router.ask(broker, "DeleteTopics", 5, topic_names=[name], timeout_ms=60_000).responses[0].error_code == 0
    for query in ("", "?permanent=true"):
        assert rest.ask("DELETE", f"/subjects/{name}-value{query}")[0] == 200


def test_churn_leaves_nothing_behind(own_deployment, tmp_path, monkeypatch):
    # With an arena for each thread, resident memory is the sum of their peaks, which keeps creeping without a leak.
    monkeypatch.setenv("MALLOC_ARENA_MAX", "1")
    store = Directory(tmp_path / "store")
    deployment = own_deployment(COMPRESSED_TIME | store.settings())
    deployment.start()
    nodes = list(deployment.brokers)
    rounds = ROUNDS // len(nodes)
    deployment.create_topic("dead_letter")
    with Router(deployment.connect, nodes) as router:
        router.create_internal_topics()
        # Caches, pools and the allocator fill during the first half.
        for number in range(2 * rounds):
            if number == rounds:
                before = {node: usage(deployment, node) for node in nodes}
            churn(deployment, router, number)
            if number % (rounds // 10 + 1) == 0:
                print(number, [usage(deployment, node) for node in nodes])

    def growth() -> list[str]:
        grown = []
        for node, old in before.items():
            memory = old.memory + MEMORY_SLACK + MEMORY_PER_ROUND_MAX * rounds
            limit, new = Usage(memory, old.descriptors + 20, old.series + 50, old.files + 50, old.disk + 100_000), usage(deployment, node)
            grown += [f"{kind} of node {node}: {old} became {new}" for kind, value in vars(new).items() if value > vars(limit)[kind]]
        return grown + [f"{path} is in the store" for path in store.path.glob("tier/*")][:3]

    wait_for(lambda: not growth(), 120, growth, every=1)
    assert deployment.complaints_since_start() == []
