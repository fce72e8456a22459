"""The standard's diagram on the production cluster, with the catalog's users, topics and schemas, while brokers and the store fail.

SDK, capture, events_plugin_ingestion, ClickHouse's Kafka engine; and audit_log, the archive, a DuckDB query.
"""

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from confluent_kafka import Producer

from lib import analytics
from lib.archive import wait_for_archived
from lib.backups import NOT_CONTINUOUS
from lib.broker import wait_for
from lib.capture import TEAM, TOPIC, Tail, enable_capture, event, run_sdk
from lib.catalog import login, start_with_catalog
from lib.events import Generator
from lib.ports import free_port
from lib.process import Process
from lib.production import ProductionCluster, password

SECONDS = 180


class Services:
    """An application with PostHog's SDK, and the IAM service. Both remember what was acknowledged."""

    def __init__(self, cluster: ProductionCluster, urls: dict[int, str]):
        self.cluster, self.urls, self.generator = cluster, urls, Generator(seed=32)
        self.iam = Producer({**login(cluster, "iam-service"), "enable.idempotence": True, "log_level": 0})
        self.captured: set[tuple[str, str, str]] = set()
        self.audited: list[str] = []

    def send(self, broker: int) -> None:
        """The SDK sends to this broker's capture port."""
        errors = []
        for audit in self.generator.many("audit_log", 200):
            self.iam.produce("audit_log", audit.value, audit.key, on_delivery=lambda error, _: errors.append(error))
            self.audited.append(json.loads(audit.value)["id"])
        events = [event(f"step_{number % 7}") for number in range(500)]
        assert run_sdk("python-8", self.urls[broker], events, self.cluster.ca_file, flush_at=20, max_retries=20) == []
        self.captured |= {(one["uuid"], TEAM, one["event"]) for one in events}
        assert self.iam.flush(SECONDS) == 0 and not any(errors), errors

    def send_and_kill(self, victim: int) -> None:
        """Kills a broker once the first of these events are stored."""
        survivor = next(number for number in self.cluster.running() if number != victim)
        stored = Tail(self.cluster)
        stored.records()
        with ThreadPoolExecutor() as threads:
            sending = threads.submit(self.send, survivor)
            wait_for(lambda: stored.records() or sending.done(), SECONDS, "capture stores events")
            self.cluster.kill(victim)
            sending.result()


def wait_until_fully_replicated(cluster: ProductionCluster) -> None:
    def is_complete() -> bool:
        with cluster.connect() as connection:
            topics = connection.ask("Metadata", 12, topics=None).topics
        return all(len(partition.isr_nodes) == len(partition.replica_nodes) for topic in topics for partition in topic.partitions)

    wait_for(is_complete, SECONDS, "every replica is in sync", every=0.2)


def add_listener_without_tls(cluster: ProductionCluster) -> str:
    """Returns its bootstrap servers. The librdkafka in chdb is built without TLS."""
    for broker in cluster.brokers.values():
        broker.ports["ANALYTICS"], broker.protocols["ANALYTICS"] = free_port(), "SASL_PLAINTEXT"
        broker.settings["listener.security.protocol.map"] += ",ANALYTICS:SASL_PLAINTEXT"
        if "listeners" in broker.settings:
            broker.settings["listeners"] += f",ANALYTICS://{broker.host}:{broker.ports['ANALYTICS']}"
    return ",".join(f"{broker.host}:{broker.ports['ANALYTICS']}" for broker in cluster.brokers.values())


def ingest(servers: str, directory: Path) -> Process:
    directory.mkdir()
    (directory / "rows").touch()
    program = [analytics.PYTHON, Path(__file__).with_name("clickhouse_ingest.py")]
    arguments = [directory, servers, password("analytics-ingest")]
    return Process([*program, *arguments], directory / "log", analytics.ENVIRONMENT)


@pytest.mark.timeout(900)
def test_every_acknowledged_event_reaches_clickhouse_and_the_archive(own_production, bucket, tmp_path):
    cluster = own_production({"group.initial.rebalance.delay.ms": "0", **NOT_CONTINUOUS, **bucket.settings()})
    urls, servers = enable_capture(cluster), add_listener_without_tls(cluster)
    start_with_catalog(cluster)
    cluster.command("topics", "alter", "audit_log", "--config", "hanzo.archive.interval.ms=200")
    cluster.sync()
    services = Services(cluster, urls)

    with ingest(servers, tmp_path / "clickhouse") as clickhouse:

        def wait_for_clickhouse() -> None:
            def rows() -> set[tuple[str, ...]]:
                return {tuple(line.split("\t")) for line in (tmp_path / "clickhouse/rows").read_text().splitlines()}

            clickhouse.wait_until(lambda: rows() == services.captured, SECONDS, "ClickHouse has every captured event")

        services.send(4)
        wait_for_clickhouse()
        wait_for_archived(bucket, "audit_log", len(services.audited))

        bucket.stop()
        [record, *_] = Tail(cluster).records()
        first = cluster.leader_of(TOPIC, record.partition())
        services.send_and_kill(first)
        cluster.start(first)
        wait_until_fully_replicated(cluster)
        cluster.wait_for_quorum(1, 2, 3)
        bucket.start()
        services.send_and_kill(cluster.leader_of("audit_log"))
        wait_for_clickhouse()

    wait_for_archived(bucket, "audit_log", len(services.audited))
    ids = analytics.duckdb(bucket, f"SELECT try_cast(value AS JSON)->>'id' FROM {analytics.duckdb_source('audit_log')}")
    assert sorted(found for [found] in ids) == sorted(services.audited)
    assert Tail(cluster, "dead_letter").records() == []
