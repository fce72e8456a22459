"""Brokers and controllers talk over TLS with passwords, and need their permission, where that is configured."""

import pytest

from lib.acknowledged import Ledger
from lib.broker import wait_for
from lib.certificates import Certificates
from lib.probe import wait_until_serving

PARTITIONS = 3
PASSWORD = "secret-between-the-nodes"
LOGIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"


def settings(certificates: Certificates, password: str = PASSWORD, user: str = "node") -> dict[str, str]:
    login = f'{LOGIN} username="{user}" password="{password}" user_node="{PASSWORD}" user_other="{PASSWORD}";'
    return {
        **certificates.server_settings(),
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,NODES:SASL_SSL,CONTROLLER:SASL_SSL",
        "inter.broker.listener.name": "NODES",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "sasl.mechanism.controller.protocol": "PLAIN",
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.nodes.plain.sasl.jaas.config": login,
        "listener.name.controller.plain.sasl.jaas.config": login,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:node;User:ANONYMOUS",
    }


@pytest.mark.timeout(200)
def test_nodes_log_in_at_each_other(own_cluster, topic_name, seed, tmp_path):
    certificates = Certificates(tmp_path)
    cluster = own_cluster(settings=settings(certificates), listeners={"NODES": "SASL_SSL"})
    cluster.start()
    topic = cluster.create_topic(topic_name(), PARTITIONS, config={"min.insync.replicas": "2"})
    ledger = Ledger(cluster.bootstrap, topic, PARTITIONS, seed, idempotent=True)
    ledger.start()
    ledger.wait_for_progress(200, seconds=60)
    victim = cluster.controller()
    cluster.kill(victim)
    ledger.wait_for_progress(200, seconds=60)
    # With another password it is not let in, and says so.
    stranger = cluster.brokers[victim]
    stranger.settings.update(settings(certificates, password="another-password-than-theirs"))
    seen = len(stranger.log_lines())
    stranger.launch()
    wait_for(lambda: any("authentication failed" in line for line in stranger.log_lines()[seen:]), 60, stranger.log_tail)
    with pytest.raises(TimeoutError):
        wait_until_serving(stranger.bootstrap, 5, stranger.is_alive)
    stranger.kill()
    # The others know this user, who may do nothing there.
    stranger.settings.update(settings(certificates, user="other"))
    stranger.seconds_to_start = 30
    with pytest.raises(RuntimeError, match="grant its principal ClusterAction on the cluster"):
        stranger.start()
    stranger.settings.update(settings(certificates))
    stranger.seconds_to_start = 30
    cluster.start(victim)
    cluster.wait_until_in_sync(topic)
    ledger.stop(seconds=120)
    print(ledger.check())
