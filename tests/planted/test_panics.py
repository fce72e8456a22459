"""A panic in one of the broker's own tasks ends the process. One in a client's request ends only that request."""

import signal
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from lib.batch import Batch
from lib.broker import wait_for
from lib.cluster import Cluster
from lib.produce import produce
from lib.wire import Connection

pytestmark = pytest.mark.timeout(3600)


@pytest.fixture
def with_bug(binary, tmp_path, monkeypatch):
    @contextmanager
    def start(bug: str, count: int = 1, settings: dict[str, str] | None = None) -> Iterator[Cluster]:
        monkeypatch.setenv("HANZO_STREAM_PLANTED", bug)
        cluster = Cluster(tmp_path, count, settings)
        for broker in cluster.brokers.values():
            broker.binary = Path(binary)
        try:
            cluster.start()
            yield cluster
        finally:
            cluster.kill()

    return start


def create_topic(cluster: Cluster, replicas: list[int], **config: str) -> None:
    configs = [{"name": key.replace("_", "."), "value": value} for key, value in config.items()]
    topic = {"name": "events", "num_partitions": -1, "replication_factor": -1, "configs": configs}
    with suppress(OSError), cluster.connect(1) as connection:
        connection.ask("CreateTopics", 7, topics=[topic | {"assignments": [{"partition_index": 0, "broker_ids": replicas}]}])


def assert_aborts(cluster: Cluster, number: int, task: str) -> None:
    broker = cluster.brokers[number]
    wait_for(lambda: not broker.is_alive(), 60, lambda: f"the process ends:\n{broker.log_tail()}")
    assert broker.process.returncode == -signal.SIGABRT
    assert f"a bug has ended the task '{task}'" in broker.log_tail()


def test_the_metadata_publisher(with_bug):
    with with_bug("panic-in-the-publisher") as cluster:
        create_topic(cluster, [1])
        with suppress(OSError), cluster.connect(1) as connection:
            connection.ask("DeleteTopics", 5, topic_names=["events"], timeout_ms=30_000)
        assert_aborts(cluster, 1, "metadata publisher")


def test_a_fetcher(with_bug):
    with with_bug("panic-in-a-fetcher", 3) as cluster:
        create_topic(cluster, [1, 2])
        assert_aborts(cluster, 2, "replica fetcher")


def test_the_cleaner(with_bug):
    with with_bug("panic-in-the-cleaner", settings={"log.cleaner.backoff.ms": "50"}) as cluster:
        create_topic(cluster, [1], cleanup_policy="compact")
        assert_aborts(cluster, 1, "cleaner")


def test_a_direct_append(with_bug):
    with with_bug("panic-in-a-direct-append", settings={"hanzo.flush.policy": "never"}) as cluster:
        create_topic(cluster, [1])
        with suppress(OSError), cluster.connect(1) as connection:
            for _ in range(100):
                produce(connection, "events", Batch([b"one"]).encode())
        assert_aborts(cluster, 1, "direct append")


def test_a_request_ends_only_itself(with_bug):
    with with_bug("panic-in-a-request") as cluster:
        broker = cluster.brokers[1]
        # On the connection's task, and on the threads for long requests.
        for api, fields in (("Heartbeat", {"group_id": "g", "member_id": "m"}), ("DescribeProducers", {"topics": []})):
            with pytest.raises(OSError), cluster.connect(1) as connection:
                connection.ask(api, 0, **fields)
        # On an HTTP connection's task, and on a thread that may block.
        for path in ("readyz", "metrics"):
            with pytest.raises(OSError) as failure:
                urllib.request.urlopen(f"http://{broker.host}:{broker.http_port}/{path}", timeout=30)
            if isinstance(failure.value, urllib.error.HTTPError):
                failure.value.close()
        wait_for(lambda: sum("panicked at" in line for line in broker.log_lines()) == 4, 30, "four panics")
        create_topic(cluster, [1])
        with Connection(broker.bootstrap) as connection:
            assert produce(connection, "events", Batch([b"one"]).encode()).error_code == 0
