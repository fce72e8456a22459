"""Every broker's events reach `hanzo.audit.topic`, whichever broker leads it."""

import json

import pytest

from lib.batch import Batch
from lib.broker import wait_for
from lib.health import gauge, wait_for_problems, wait_for_voters
from lib.produce import produce
from lib.wire import Connection

TOPIC_AUTHORIZATION_FAILED = 29


@pytest.mark.timeout(300)
def test_the_trail_has_the_events_of_all_brokers_across_a_failover(own_cluster):
    cluster = own_cluster(settings={"hanzo.audit.topic": "trail", "default.replication.factor": "3", "min.insync.replicas": "2"})
    cluster.start()
    wait_for_voters(cluster, 3)
    wait_for_problems(cluster, [])
    created = set()

    def recorded() -> set[str]:
        lines = cluster.run("consume", "trail", "--from-beginning", "--exit-at-end").stdout.splitlines()
        return {json.loads(line)["what"].split()[1] for line in lines}

    def create_a_topic_at_each_broker(prefix: str) -> None:
        running = {number: broker for number, broker in cluster.brokers.items() if broker.is_alive()}
        for number in running:
            cluster.command("topics", "create", f"{prefix}-{number}", broker=number)
            created.add(f"{prefix}-{number}")
        wait_for(lambda: recorded() == created, 60, lambda: f"{created} in the trail: {recorded()}", every=0.3)
        assert {gauge(broker, "hanzo_audit_dropped_total") for broker in running.values()} == {0}

    create_a_topic_at_each_broker("before")
    leader = cluster.leader_of("trail")
    with Connection(cluster.brokers[leader].bootstrap) as connection:
        assert produce(connection, "trail", Batch([b"{}"]).encode()).error_code == TOPIC_AUTHORIZATION_FAILED
    cluster.kill(leader)
    wait_for_problems(cluster, [("broker-down", str(leader))])
    create_a_topic_at_each_broker("after")
