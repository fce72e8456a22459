"""An operator's change is in the audit log once, and a dry run or a broker's own work is not.

Takeovers are in store/test_one_writer.py, and set-aside records in faults/test_copied_directory.py.
"""

from lib import audit
from lib.console_cluster import append
from lib.router import Partition, Router
from lib.transactional import TransactionalProducer
from released.record_recovery import BATCHES, damage_batch, wait_for_hole

BROKER_SETTINGS = {"transaction.state.log.num.partitions": "4"}


def test_an_automatically_created_topic(production):
    user = production.new_user()
    production.allow(user, "--producer", "--topic", "automatic")
    with production.connect(user=user) as connection:
        for _ in range(2):
            connection.ask("Metadata", 12, topics=[{"name": "automatic"}, {"name": "forbidden"}], allow_auto_topic_creation=True)

    created = [event for event in audit.changes(production, "CreateTopics") if event.startswith(f"User:{user} ")]
    assert created == [f"User:{user} topic automatic partitions=1 replicas=3"]


def test_forced_aborts_but_not_the_markers_of_coordinators(production):
    topic = production.create_topic("payments", 4)
    with Router(production.connect, list(production.brokers)) as router:
        router.create_internal_topics()
        producers = {name: TransactionalProducer(router, name, 600_000) for name in ("committed", "aborted", "fenced", "marked")}
        for producer in producers.values():
            producer.must(producer.init)
            for index in range(4):
                producer.must(producer.produce, Partition(topic, index), b"payment")
        for name in ("committed", "aborted"):
            producers[name].must(producers[name].end, name == "committed")
            producers[name].must(producers[name].init)
        production.command("cluster", "transactions", "abort", "fenced", "--dry-run")
        assert audit.changes(production, "(?:Abort|Commit)Transaction") == []

    production.command("cluster", "transactions", "abort", "fenced")
    expected = [f"User:admin transaction fenced producer={producers['fenced'].producer_id}"]

    # The second marker claims to be a coordinator's.
    operator = production.new_user()
    production.allow(operator, "--cluster", "--operation", "Alter")
    marked = producers["marked"]
    for index, user in enumerate(["admin", operator]):
        marker = {"producer_id": marked.producer_id, "producer_epoch": marked.epoch, "coordinator_epoch": 1000}
        marker |= {"transaction_version": index, "topics": [{"name": topic, "partition_indexes": [index]}]}
        with production.connect(production.leader_of(topic, index), user) as connection:
            assert connection.ask("WriteTxnMarkers", 2, markers=[marker]).markers[0].topics[0].partitions[0].error_code == 0
        expected.append(f"User:{user} partition {topic}-{index} producer={marked.producer_id}")
    assert sorted(audit.changes(production, "AbortTransaction")) == sorted(expected)


def test_an_accepted_loss_with_exactly_the_documented_permissions(own_production):
    cluster = own_production({"hanzo.journal.bytes": "0"})
    cluster.start()
    cluster.create_topic("orders", replicas=1)
    cluster.create_topic("replicated")
    for values in BATCHES:
        append(cluster, "orders", 0, values)
    leader = cluster.leader_of("orders")
    cluster.kill(leader)
    damage_batch(cluster.brokers[leader].data, "orders")
    cluster.start(leader)
    wait_for_hole(cluster, "orders")

    cluster.allow("alice", "--cluster", "--operation", "Alter")
    assert "TOPIC_AUTHORIZATION_FAILED" in cluster.run("cluster", "accept-loss", "orders-0", user="alice").stderr
    cluster.allow("alice", "--topic", "orders", "--operation", "Describe")
    assert "confirm with --yes" in cluster.run("cluster", "accept-loss", "orders-0", user="alice").stderr
    for flags in (["--dry-run"], ["--yes"]):
        done = cluster.run("cluster", "accept-loss", "orders-0", *flags, user="alice")
        assert "lost: offsets 10 to 19" in done.stdout, done
    assert audit.changes(cluster, "AcceptLoss") == ["User:alice partition orders-0 offsets=10-19 force=false"]

    # The command goes to all three replicas.
    cluster.command("cluster", "accept-loss", "replicated-0", "--yes")
    assert len(audit.changes(cluster, "AcceptLoss")) == 2
