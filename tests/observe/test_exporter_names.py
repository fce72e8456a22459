"""Rules that were written for kafka_exporter and the JMX exporter work on a real Prometheus, with `hanzo.metrics.exporter.names`."""

import json
import re
from contextlib import ExitStack

import pytest

from lib.batch import Batch
from lib.broker import REPOSITORY, wait_for
from lib.group_members import BareGroup
from lib.produce import produce
from lib.prometheus import Prometheus, scrape
from lib.router import Router

ON = {"hanzo.metrics.exporter.names": "true"}
ALERTS = {
    "BrokerUnderReplicated": "kafka_server_replicamanager_underreplicatedpartitions > 0",
    "TopicUnderReplicated": 'kafka_topic_partition_under_replicated_partition{topic="events"} == 1',
    "IsrShrinking": "increase(kafka_server_replicamanager_isrshrinks_total[10m]) > 0",
    "LeadersImbalanced": "kafka_controller_kafkacontroller_preferredreplicaimbalancecount > 0",
}
RULES = json.dumps({"groups": [{"name": "kafka", "rules": [{"alert": name, "expr": rule} for name, rule in ALERTS.items()]}]})


def wait_for_sums(prometheus: Prometheus, expected: dict[str, float]) -> None:
    def wrong() -> dict[str, float | None]:
        found = {query: prometheus.query(f"sum({query})").get("{}") for query in expected}
        return {query: value for query, value in found.items() if value != expected[query]}

    wait_for(lambda: not wrong(), 90, lambda: f"sums over the cluster: {wrong()}", every=0.3)


@pytest.mark.timeout(400)
def test_sums_are_right_and_a_dead_broker_fires_the_under_replicated_alert(own_production, tmp_path):
    cluster = own_production(ON | {"group.consumer.session.timeout.ms": "600000", "group.consumer.max.session.timeout.ms": "600000"})
    cluster.start()
    # Broker 4 is no voter, has a replica of each partition, and is the preferred leader of one.
    cluster.create_topic("events", 3, replicas=3, config={"min.insync.replicas": "2"}, avoid=1)
    cluster.wait_until_in_sync("events")
    with ExitStack() as stack:
        group = BareGroup(stack.enter_context(Router(cluster.connect, list(cluster.brokers))), "billing", "events")
        for index, count in enumerate([5, 8]):
            with cluster.connect(cluster.leader_of("events", index)) as connection:
                assert produce(connection, "events", Batch([b"x"] * count).encode(), partition=index).error_code == 0
            assert group.commit("", -1, index).error_code == 0
        prometheus = Prometheus(tmp_path / "prometheus", cluster, RULES)
        stack.callback(prometheus.stop)
        prometheus.wait_until_up()
        assert group.join("reader").error_code == 0
        healthy = {
            "kafka_controller_kafkacontroller_activecontrollercount": 1,
            "kafka_controller_kafkacontroller_activebrokercount": 4,
            "kafka_server_replicamanager_underreplicatedpartitions": 0,
            "kafka_broker_info": 4,
            'kafka_topic_partitions{topic="events"}': 3,
            'kafka_topic_partition_in_sync_replica{topic="events"}': 9,
            'kafka_topic_partition_current_offset{topic="events"}': 13,
            'kafka_cluster_partition_atminisr{topic="events"}': 0,
            'kafka_log_log_logendoffset{topic="events"}': 39,
            'kafka_server_brokertopicmetrics_messagesin_total{topic="events"}': 13,
            'kafka_server_brokertopicmetrics_totalproducerequests_total{topic="events"}': 2,
            'kafka_consumergroup_lag{consumergroup="billing",topic="events",partition="1"}': 7,
            'kafka_consumergroup_lag_sum{consumergroup="billing",topic="events",partition=""}': 11,
            'kafka_consumergroup_current_offset_sum{consumergroup="billing"}': 2,
            'kafka_consumergroup_members{consumergroup="billing"}': 1,
            'max(kafka_network_requestmetrics_totaltimems{request="Fetch",quantile="0.99"}) > bool 0': 1,
        }
        wait_for_sums(prometheus, healthy)
        wait_for(lambda: not prometheus.alerts("BrokerUnderReplicated"), 60, "no alert")

        cluster.expect_complaint("WARN")
        cluster.kill(4)
        firing = {f'max(ALERTS{{alertname="{name}",alertstate="firing"}})': 1 for name in ALERTS}
        wait_for_sums(prometheus, firing | {'kafka_cluster_partition_atminisr{topic="events"}': 3})


def test_the_manual_lists_exactly_the_names_that_the_key_adds(own_broker):
    names = []
    for settings in ({}, ON):
        broker = own_broker(settings)
        broker.start()
        names.append(re.findall(r"^# TYPE (\S+)", scrape(broker.http_port), re.M))
    rows = re.findall(r"^\| `(kafka_\w*)` \| (.*?) \|", (REPOSITORY / "docs/reference/migration.md").read_text(), re.M)
    listed = [prefix + name for prefix, cell in rows for name in re.findall(r"`(\w+)`", cell)]
    assert sorted(names[1]) == sorted(names[0] + listed)
