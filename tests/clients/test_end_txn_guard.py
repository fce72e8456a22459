"""Each client library ends its transactions in each case in which the guard against delayed requests suspects an EndTxn."""

import pytest
from confluent_kafka import Producer

from lib import drivers, isolation
from lib.cluster import Cluster
from lib.delaying_proxy import DelayingProxy
from lib.drivers import Copier
from lib.router import SECONDS, Router
from lib.transactional import TransactionalProducer
from lib.wire import Connection

END_TXN, PARTITIONS, STEP = 26, 3, 6
SETTINGS = {"transaction.state.log.num.partitions": "1", "offsets.topic.num.partitions": "1", "group.initial.rebalance.delay.ms": "0"}
# Only the test moves leaders.
SETTINGS |= {"auto.leader.rebalance.enable": "false", "broker.session.timeout.ms": "60000"}


@pytest.fixture(scope="module")
def proxied(request, tmp_path_factory):
    """Three brokers, and a proxy through which clients of the listener PROXIED reach the first."""
    if request.config.getoption("--bootstrap") or request.config.getoption("--kafka"):
        pytest.skip("needs brokers of its own")
    cluster = Cluster(tmp_path_factory.mktemp("guard"), settings=SETTINGS, listeners={"PROXIED": "PLAINTEXT"})
    first = cluster.brokers[1]
    with DelayingProxy(first.ports["PROXIED"]) as proxy:
        first.settings["advertised.listeners"] = f"PLAINTEXT://{first.bootstrap},PROXIED://{proxy.address}"
        try:
            cluster.start()
            cluster.create_topic("all-brokers-serve", 1)
            with Router(cluster.connect, list(cluster.brokers)) as router:
                router.create_internal_topics()
            cluster.wait_until_in_sync("__transaction_state")
            yield cluster, proxy
        finally:
            cluster.kill()


@pytest.mark.parametrize("client", [client for client in drivers.CHOSEN if client.transactional], ids=lambda client: client.name)
def test_transactions_end_on_older_connections(proxied, topic_name, client):
    cluster, proxy = proxied
    settings = {"bootstrap.servers": cluster.bootstrap}
    source, target = (cluster.create_topic(topic_name(suffix), PARTITIONS) for suffix in ("in", "out"))
    producer = Producer(settings)

    def settle() -> None:
        """Until the coordinator has loaded its log, and written all markers: KafkaJS retries after neither, on any broker."""
        with Router(cluster.connect, list(cluster.brokers)) as router:
            TransactionalProducer(router, target).describe()

    def move_coordinator(*numbers: int) -> None:
        for number in numbers:
            cluster.lead("__transaction_state", number)
            settle()

    def copy() -> list[bytes]:
        """Writes to every partition, so the client has a connection to every broker."""
        settle()
        for number in range(STEP):
            producer.produce(source, b"%d" % (len(copier.records) + number), b"key", number % PARTITIONS)
        assert producer.flush(SECONDS) == 0
        return [record.value for record in copier.copy(STEP)]

    move_coordinator(2)
    with (
        Copier(client, proxy.address, source, target, source, target) as copier,
        Connection(cluster.brokers[1].address("PROXIED")) as older,
    ):
        older.ask("ApiVersions", 0)
        copier.wait_until_initialized()
        committed = []
        # To a broker that the client has produced to; then away and back, where the client keeps its coordinator's connection.
        for moves in ([1], [3, 1]):
            committed += copy()
            move_coordinator(*moves)
            copier.commit()
        # KafkaJS has one connection to its coordinator, so only a proxy that mixes connections could bring it here.
        if client.name != "kafkajs":
            committed += copy()
            proxy.divert_next(END_TXN, older.socket)
            copier.commit()
            assert proxy.has_diverted(END_TXN)
        copy()
        move_coordinator(2, 1)
        copier.abort()
        settle()
    assert sorted(message.value() for message in isolation.read(settings, target)) == sorted(committed)
