"""Controllers that are no brokers, and brokers that are no controllers: these need no listener that others connect to."""

import subprocess

import pytest

from lib.acknowledged import Ledger
from lib.broker import HanzoStream, wait_for

PARTITIONS = 4
PATIENT = {"broker.session.timeout.ms": "120000", "replica.lag.time.max.ms": "120000"}


class ControllerAlone(HanzoStream):
    """There are no clients who could ask it whether it serves."""

    def start(self) -> float:
        with open(self.log_file, "ab") as log:
            self.process = subprocess.Popen(self.command(), stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT)
        wait_for(lambda: any("ready: 0 partitions" in line for line in self.log_lines()), 60, self.log_tail)
        return 0.0


@pytest.fixture
def cluster(own_cluster):
    """Two controllers would stop together with either: three, and two brokers."""
    cluster = own_cluster(settings=PATIENT, count=5, kind=lambda number: ControllerAlone if number <= 3 else HanzoStream)
    voters = ",".join(cluster.brokers[1].settings["controller.quorum.voters"].split(",")[:3])
    for number, broker in cluster.brokers.items():
        broker.settings["controller.quorum.voters"] = voters
        if number <= 3:
            listeners = f"CONTROLLER://127.0.0.1:{broker.controller_port}"
            broker.settings |= {"process.roles": "controller", "listeners": listeners, "advertised.listeners": ""}
        else:
            broker.settings |= {"process.roles": "broker", "listeners": f"PLAINTEXT://{broker.bootstrap}"}
    cluster.start()
    return cluster


@pytest.mark.timeout(400)
def test_roles_apart(cluster, topic_name, seed):
    brokers = ",".join(cluster.brokers[number].bootstrap for number in (4, 5))
    topic = topic_name()
    cluster.command("topics", "create", topic, "--partitions", str(PARTITIONS), "--replication-factor", "2", broker=4)
    ledger = Ledger(brokers, topic, PARTITIONS, seed, idempotent=True)
    ledger.start()
    ledger.wait_for_progress(200, seconds=60)

    def shown() -> str:
        return cluster.command("cluster", "quorum", broker=5)

    # The first controller lets the other two vote once they have caught up.
    wait_for(lambda: (shown().count("observer"), shown().count("voter")) == (2, 2), 30, shown)
    leader = int(shown().split()[1].strip(","))
    cluster.kill(leader)
    cluster.command("topics", "create", topic_name("later"), broker=5)
    cluster.start(leader)
    cluster.command("cluster", "status", "--wait", "60s", broker=4)

    cluster.brokers[5].stop()
    ledger.wait_for_progress(200, seconds=60)
    cluster.brokers[5].start()
    cluster.command("cluster", "status", "--wait", "60s", broker=4)

    # Nobody waits for the session of a broker whose process is gone.
    cluster.kill(5)
    ledger.wait_for_every_partition(seconds=60)
    cluster.brokers[5].start()
    cluster.command("cluster", "status", "--wait", "60s", broker=4)
    ledger.stop(seconds=120)
    print(ledger.check())
