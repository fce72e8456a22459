"""A disk stops responding (docs/storage.md, "Hung disk"): it is reported, others take over, and the broker returns."""

import json
import os
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from lib import power
from lib.batch import Batch
from lib.broker import wait_for
from lib.cluster import Cluster
from lib.history import Acknowledged, CommitAcknowledged
from lib.produce import produce, produce_request
from lib.prometheus import scrape
from lib.wire import Connection
from lib.workload import PARTITIONS, SETTINGS, Workload

pytestmark = [pytest.mark.skipif(not power.is_possible(), reason="needs root, loop devices and ext4"), pytest.mark.timeout(300)]

# Neither a silent broker's session nor a follower's lag may be what moves the leadership.
PATIENT = {"broker.session.timeout.ms": "120000", "replica.lag.time.max.ms": "120000", "offsets.topic.num.partitions": "3"}


@pytest.fixture
def make_disk(tmp_path):
    disks = []

    def make() -> Path:
        disks.append(power.PowerCutDisk(tmp_path / f"disk-{len(disks)}"))
        return disks[-1].mountpoint

    yield make
    for disk in disks:
        disk.remove()


@contextmanager
def frozen(mountpoint: Path) -> Iterator[None]:
    """The shell thaws the file system when its input ends, so also when this process is killed."""
    assert os.path.ismount(mountpoint), "fsfreeze would freeze the enclosing file system"
    command = ["sh", "-c", 'fsfreeze --freeze "$0" && { echo frozen; read -r line; fsfreeze --unfreeze "$0"; }', mountpoint]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True) as shell:
        assert shell.stdout.readline() == b"frozen\n"
        yield
    assert shell.returncode == 0


def wait_until_reported(cluster: Cluster, number: int, directory: Path) -> None:
    broker = cluster.brokers[number]
    wait_for(lambda: any("ERROR" in line and f"{directory} hangs" in line for line in broker.log_lines()), 60, "the ERROR line")
    assert f'hanzo_log_directory_hung{{directory="{directory}"}} 1' in scrape(broker.http_port)

    def is_named(bootstrap: int) -> bool:
        status = cluster.run("cluster", "status", "--check", "--output", "json", broker=bootstrap)
        assert status.returncode != 0, status.stdout
        problems = json.loads(status.stdout or "{}").get("problems", [])
        return any(problem["kind"] == "hung-log-directory" and str(directory) in problem["message"] for problem in problems)

    for bootstrap in {number, number % len(cluster.brokers) + 1}:
        wait_for(lambda bootstrap=bootstrap: is_named(bootstrap), 60, f"cluster status at broker {bootstrap} names the directory")


def wait_until_clients_have_moved(workload: Workload) -> None:
    """The producers and the group that were running before the hang have found the new leaders."""
    seen = len(workload.events)

    def have_moved() -> bool:
        events = workload.events[seen:]
        logs = {event.record.log for event in events if isinstance(event, Acknowledged) and event.record.log.topic == workload.topic}
        return len(logs) == PARTITIONS and any(isinstance(event, CommitAcknowledged) for event in events)

    wait_for(have_moved, 90, "records in every partition, and a committed offset", every=0.2)


def check_recovery(cluster: Cluster, workload: Workload, number: int, directory: Path) -> None:
    workload.wait_for_progress()
    workload.stop_clients()
    cluster.command("cluster", "status", "--wait=90s")
    assert f'hanzo_log_directory_hung{{directory="{directory}"}} 0' in scrape(cluster.brokers[number].http_port)
    workload.check()


@pytest.mark.parametrize(("holds_metadata", "flush_policy"), [(True, "auto"), (False, "never")])
def test_leadership_leaves_a_broker_whose_disk_hangs(make_disk, own_cluster, topic_name, holds_metadata, flush_policy):
    """The broker is also the active controller, which is the slowest case."""
    cluster = own_cluster(settings={**SETTINGS, **PATIENT, "hanzo.flush.policy": flush_policy})
    disks = {number: make_disk() for number in cluster.brokers}
    for number, broker in cluster.brokers.items():
        broker.data = disks[number] / "data" if holds_metadata else Path(f"{broker.data},{disks[number]}/data")
    cluster.start()
    hung = cluster.controller()
    directory = disks[hung] / "data"
    topics = (cluster.create_topic(topic_name(), 1) for _ in range(10))
    topic = next(topic for topic in topics if cluster.wait_until_in_sync(topic) or (directory / f"{topic}-0").exists())
    cluster.lead(topic, hung)

    def successor() -> int | None:
        with Connection(cluster.brokers[hung % 3 + 1].bootstrap, timeout=30) as connection:
            leader = connection.ask("Metadata", 12, topics=[{"name": topic}]).topics[0].partitions[0].leader_id
        return leader if leader not in (-1, hung) else None

    with Workload(cluster, topic_name, seed=17) as workload:
        workload.start()
        with frozen(disks[hung]), Connection(cluster.brokers[hung].bootstrap, timeout=60) as waiting:
            began = time.monotonic()
            waiting.send_raw(produce_request(topic, Batch([b"hangs"]).encode(), timeout_ms=600_000))
            leader = wait_for(successor, 60, "another broker leads", every=0.2)
            print(f"leadership moved after {time.monotonic() - began:.1f} s")
            # Under `never` one connection's own thread can be inside the write; that client has to time out.
            if flush_policy != "never":
                with pytest.raises(ConnectionError):
                    waiting.receive_frame()
            with Connection(cluster.brokers[leader].bootstrap, timeout=60) as connection:
                wait_for(lambda: produce(connection, topic, Batch([b"stored"]).encode()).error_code == 0, 30, "the new leader stores")
            wait_until_reported(cluster, hung, directory)
            with pytest.raises(urllib.error.HTTPError, match="503"):
                urllib.request.urlopen(f"http://127.0.0.1:{cluster.brokers[hung].http_port}/readyz", timeout=30)
            wait_until_clients_have_moved(workload)
        check_recovery(cluster, workload, hung, directory)


def test_a_single_node_reports_its_hung_disk_and_resumes(make_disk, own_cluster, topic_name):
    cluster = own_cluster(count=1, settings={**PATIENT, "hanzo.disk.timeout.ms": "3000"})
    disk = make_disk()
    directory = cluster.brokers[1].data = disk / "data"
    cluster.start()
    with Workload(cluster, topic_name, seed=17) as workload:
        workload.start()
        with frozen(disk):
            wait_until_reported(cluster, 1, directory)
        check_recovery(cluster, workload, 1, directory)
    assert not any("is fenced and rejects clients" in line for line in cluster.brokers[1].log_lines())
