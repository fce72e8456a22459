"""Links between three hosts fail: whoever leads without the others acknowledges nothing that is lost later."""

from contextlib import contextmanager
from pathlib import Path

import pytest

from lib.acknowledged import Ledger
from lib.broker import wait_for
from lib.hosts import DistantHosts, Hosts

PARTITIONS = 6
# Three seconds of silence are enough here; nine are Kafka's default.
SETTINGS = {"broker.session.timeout.ms": "3000", "replica.lag.time.max.ms": "3000"}


@contextmanager
def under_load(cluster, topic: str, seed):
    """A cluster whose topic is written to; in the end nothing that was acknowledged is missing."""
    cluster.start()
    cluster.create_topic(topic, PARTITIONS, config={"min.insync.replicas": "2"})
    ledger = Ledger(cluster.bootstrap, topic, PARTITIONS, seed, idempotent=True)
    ledger.start()
    ledger.wait_for_progress(200, seconds=60)
    yield ledger
    cluster.wait_until_in_sync(topic)
    ledger.stop(seconds=175)
    print(ledger.check())
    cluster.stop()


@pytest.fixture
def load(own_cluster, topic_name, seed):
    with Hosts(3) as hosts:
        cluster, topic = own_cluster(settings=SETTINGS, hosts=hosts), topic_name()
        with under_load(cluster, topic, seed) as ledger:
            yield hosts, cluster, topic, ledger


@pytest.mark.timeout(300)
def test_a_host_loses_its_link(load):
    """First the active controller's, then a leader's."""
    hosts, cluster, topic, ledger = load
    for find in (cluster.controller, lambda: cluster.leader_of(topic)):
        victim = find()
        hosts.unplug(victim)
        # More than the time-outs: others lead by then.
        ledger.wait_for_progress(3_000, seconds=100)
        hosts.plug_in(victim)
        cluster.wait_until_in_sync(topic)


def leader_known_to(cluster, number: int, topic: str) -> int:
    with cluster.connect(number) as connection:
        return connection.ask("Metadata", 12, topics=[{"name": topic}]).topics[0].partitions[0].leader_id


@pytest.mark.timeout(300)
def test_a_leader_is_cut_from_the_others_but_not_from_clients(load):
    """First it does not reach them, then another does not hear them."""
    hosts, cluster, topic, ledger = load
    for cut, mend in ((hosts.cut, hosts.mend), (hosts.deafen, hosts.undeafen)):
        victim = cluster.leader_of(topic)
        others = [number for number in cluster.brokers if number != victim]
        cut(victim, *others)
        wait_for(lambda victim=victim: leader_known_to(cluster, victim, topic) != victim, 30, "it stops naming itself")
        ledger.wait_for_progress(3_000, seconds=100)
        mend(victim, *others)
        cluster.wait_until_in_sync(topic)


@pytest.mark.skipif(not Path("/dev/net/tun").exists(), reason="needs TAP devices")
@pytest.mark.timeout(300)
def test_hosts_are_far_away_and_packets_get_lost(own_cluster, topic_name, seed):
    """Also when a leader is killed: three data centres rather than three racks."""
    with DistantHosts(3, delay_ms=10, loss_percent=1, seed=seed) as hosts:
        cluster, topic = own_cluster(settings=SETTINGS, hosts=hosts), topic_name()
        with under_load(cluster, topic, seed) as ledger:
            victim = cluster.leader_of(topic)
            cluster.kill(victim)
            ledger.wait_for_progress(300, seconds=100)
            cluster.start(victim)
