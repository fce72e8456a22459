"""The metadata quorum of a test cluster, and copies of a node's data directory."""

import hashlib
import json
import shutil
import subprocess
from pathlib import Path

from lib.broker import Broker, release_binary, wait_for
from lib.cluster import Cluster
from lib.wire import Connection


def describe(cluster: Cluster, broker: int) -> dict:
    """`cluster quorum` as JSON; no leader while the broker cannot tell."""
    done = cluster.run("cluster", "quorum", "--output", "json", broker=broker)
    return json.loads(done.stdout) if done.returncode == 0 else {"leader": -1, "replicas": []}


def wait_for_voters(cluster: Cluster, broker: int, voters: list[int]) -> int:
    """Until exactly these nodes vote; returns the leader."""

    def leader() -> int:
        quorum = describe(cluster, broker)
        return sorted(row["node"] for row in quorum["replicas"] if row["role"] != "observer") == voters and quorum["leader"]

    return wait_for(leader, 60, lambda: f"the voters are {voters}: {describe(cluster, broker)}", every=0.3)


def use_up_producer_ids(broker: Broker) -> None:
    """Takes the whole first block of a broker that has issued no id yet. Its next id needs the controller."""
    with Connection(broker.bootstrap, timeout=60) as connection:

        def take() -> bool:
            return connection.ask("InitProducerId", 1, transactional_id=None, transaction_timeout_ms=1000).error_code == 0

        for _ in range(1000):
            wait_for(take, 60, "a producer id")


def new_producer_id(broker: Broker) -> int:
    def granted() -> list[int]:
        with Connection(broker.bootstrap, timeout=60) as connection:
            response = connection.ask("InitProducerId", 1, transactional_id=None, transaction_timeout_ms=1000)
        return [response.producer_id] if response.error_code == 0 else []

    return wait_for(granted, 60, "a producer id")[0]


def snapshot(cluster: Cluster, number: int, target: Path) -> Path:
    """What a volume snapshot of the running node would hold."""
    with cluster.frozen(number):
        return shutil.copytree(cluster.brokers[number].data, target)


def put_back(backup: Path, broker: Broker) -> None:
    shutil.rmtree(broker.data)
    shutil.copytree(backup, broker.data)


def digests(directory: Path) -> dict[Path, str]:
    return {path: hashlib.sha256(path.read_bytes()).hexdigest() for path in directory.rglob("*") if path.is_file()}


def offline(data: Path, *arguments: str, status: int = 0) -> str:
    """Runs an offline command on a data directory; returns all that it printed."""
    command = [release_binary(), *arguments, "--data-dir", data]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120)
    assert done.returncode == status, f"{arguments}: {done.returncode} {done.stdout}{done.stderr}"
    return done.stdout + done.stderr
