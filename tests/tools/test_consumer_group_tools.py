"""`kafka-consumer-groups` prints the same for a consumer group (KIP-848), whether it is Kafka's tool or a link to our binary."""

import pytest

from lib.broker import release_binary
from lib.commands import run
from lib.group_members import BareGroup
from lib.router import Router


@pytest.fixture(scope="module")
def migrating(shared_broker):
    """A classic member that still has both partitions, and a static member of the consumer protocol that waits for one."""
    with Router.of_address(shared_broker.bootstrap) as router:
        router.create_topic("orders", 2)
        router.query(lambda: router.ask(1, "FindCoordinator", 3, key="any", key_type=0))
        group = BareGroup(router, "billing", "orders")
        old = group.classic_join()
        assert group.classic_sync(old.member_id, old.generation_id, [0, 1]).error_code == 0
        assert group.commit(old.member_id, old.generation_id).error_code == 0
        assert group.join("new", instance_id="instance").error_code == 0
        yield group


def test_the_link_prints_what_kafka_prints(broker, migrating, tools, tmp_path):
    link = tmp_path / "kafka-consumer-groups"
    link.symlink_to(release_binary().resolve())
    for flags, expected in (
        ("--list --type consumer --state", "Reconciling"),
        ("--describe --group billing", "wire-test"),
        ("--describe --group billing --verbose", "LEADER-EPOCH"),
        ("--describe --group billing --members", "instance"),
        ("--describe --group billing --members --verbose", "UPGRADED"),
        ("--describe --group billing --state --verbose", "uniform"),
    ):
        # Keeps both sessions alive.
        for member in migrating.describe().members:
            send = migrating.heartbeat if member.member_type else migrating.classic_heartbeat
            send(member.member_id, member.member_epoch)
        arguments = ["--bootstrap-server", broker.bootstrap, *flags.split()]
        kafka = tools.run("kafka-consumer-groups", *arguments)
        assert expected in kafka.output, kafka
        assert sorted(run([link, *arguments]).splitlines()) == sorted(kafka.output.splitlines()), flags
