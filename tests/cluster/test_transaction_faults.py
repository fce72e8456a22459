"""Transactions stay atomic and isolated, without faults and under kill -9, pauses, network partitions and power loss."""

import time
from contextlib import ExitStack

import pytest

from cluster.test_faults import Ground, needs_power
from lib import workload
from lib.hosts import Hosts
from lib.power import PowerCutDisk
from lib.transaction_history import Outcome
from lib.transaction_workload import SETTINGS, TransactionWorkload

# Three seconds of silence fence a broker; Kafka's default is nine.
THREE_NODES = workload.SETTINGS | {"broker.session.timeout.ms": "3000", "replica.lag.time.max.ms": "3000"}
pytestmark = pytest.mark.timeout(600)


class Faults(Ground):
    """Each fault strikes a broker that leads a partition of `__transaction_state`, and ends before its method returns."""

    hosts: Hosts

    def victim(self) -> int:
        return self.cluster.leader_of("__transaction_state", self.chance.randrange(int(SETTINGS["transaction.state.log.num.partitions"])))

    def outage(self) -> None:
        """Until the other brokers have taken over. A single node is away for longer than abandoned transactions may stay open."""
        if len(self.cluster.brokers) > 1:
            self.workload.wait_for_progress()
        else:
            time.sleep(0.5 + self.chance.random())

    def kill_and_restart(self) -> None:
        victim = self.victim()
        self.cluster.kill(victim)
        self.cluster.start(victim)

    def kill(self) -> None:
        victim = self.victim()
        self.cluster.kill(victim)
        self.outage()
        self.cluster.start(victim)

    def kill_all(self) -> None:
        self.cluster.kill()
        self.cluster.start()

    def pause(self) -> None:
        with self.cluster.frozen(self.victim()):
            self.outage()

    def unplug(self) -> None:
        victim = self.victim()
        self.hosts.unplug(victim)
        self.outage()
        self.hosts.plug_in(victim)

    def cut_from_other_brokers(self) -> None:
        """Clients still reach it, and it believes for a while that it coordinates."""
        victim = self.victim()
        others = [number for number in self.cluster.brokers if number != victim]
        self.hosts.cut(victim, *others)
        self.outage()
        self.hosts.mend(victim, *others)

    def one_loses_power(self) -> None:
        victim = self.victim()
        self.cut_power(victim)
        self.give_power(victim)

    def all_lose_power(self) -> None:
        self.cut_power(*self.cluster.brokers)
        self.give_power(*self.cluster.brokers)


@pytest.fixture
def faults(own_cluster, topic_name, tmp_path, seed):
    """`faults(nodes, **settings)` starts a cluster with the workload. Each node has a network namespace and a disk that can lose power."""
    with ExitStack() as stack:

        def make(nodes: int, **settings: str) -> Faults:
            hosts = stack.enter_context(Hosts(nodes))
            cluster = own_cluster(count=nodes, hosts=hosts, settings=SETTINGS | (THREE_NODES if nodes > 1 else {}) | settings)
            made = Faults(cluster, TransactionWorkload(cluster, topic_name(), seed), tmp_path, seed)
            made.hosts = hosts
            for number, broker in cluster.brokers.items():
                made.disks[number] = disk = PowerCutDisk(tmp_path / f"power-{number}")
                stack.callback(disk.remove)
                broker.data = disk.mountpoint / "data"
            stack.callback(cluster.kill)
            cluster.start()
            stack.enter_context(made.workload).start()
            return made

        yield make


def test_without_faults(own_deployment, topic_name, seed, long_run):
    deployment = own_deployment(SETTINGS)
    deployment.start()
    with TransactionWorkload(deployment, topic_name(), seed) as load:
        load.start()
        load.wait_for_progress(1000 if long_run else 25)
        load.stop_clients()
        load.check()
    outcomes = load.outcomes()
    assert outcomes[Outcome.ABORTED] > 0 and outcomes[Outcome.UNKNOWN] == 0, outcomes


@needs_power
def test_one_node(faults, long_run):
    """With the default flush policy, by which a single node syncs before it responds."""
    here = faults(1)
    here.suffer([here.kill_and_restart, here.kill, here.pause, here.unplug, here.all_lose_power], rounds=10 if long_run else 1)


@needs_power
def test_one_of_three_nodes(faults, long_run):
    here = faults(3)
    chosen = [here.kill, here.one_loses_power]
    # Each of these takes about ten seconds, until every producer commits again.
    silences = [here.pause, here.cut_from_other_brokers, here.unplug]
    here.suffer([*chosen, *silences, here.kill_and_restart, here.kill_all] if long_run else chosen, rounds=2 if long_run else 1)


@needs_power
def test_all_three_nodes_lose_power(faults, long_run):
    here = faults(3)
    here.suffer([here.all_lose_power], rounds=15 if long_run else 1)
