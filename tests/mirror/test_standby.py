"""Two production clusters: failover, rejoin, and a planned switch back."""

from confluent_kafka import Producer

from lib import mirror as m
from lib.broker import wait_for
from lib.mirror import SECONDS, mirror

ACL = ("--topic", "events", "--operation", "Read")
SET_ASIDE = "hanzo-set-aside/**/*.log"


def check_security_is_copied(primary, standby) -> None:
    standby.allow("bob", *ACL)
    primary.allow("alice", *ACL)
    quota = {"entity": [{"entity_type": "user", "entity_name": "alice"}], "ops": [{"key": "producer_byte_rate", "value": 123456.0}]}
    with primary.connect() as there, standby.connect() as here:
        assert there.ask("AlterClientQuotas", 1, entries=[quota], validate_only=False).entries[0].error_code == 0
        [copy] = wait_for(lambda: here.ask("DescribeClientQuotas", 1, components=[], strict=False).entries, SECONDS, "the quota is copied")
        assert copy.values[0].value == 123456
    wait_for(lambda: "alice" in standby.command("acls", "list"), SECONDS, "the ACL is copied")
    primary.command("acls", "remove", "--principal", "User:alice", *ACL, "--yes")
    wait_for(lambda: "alice" not in standby.command("acls", "list"), SECONDS, "the ACL is removed")
    assert "bob" in standby.command("acls", "list")
    for user in ("alice", "bob"):
        standby.allow(user, "--cluster", "--operation", "Describe")
    alice, bob = (standby.run("mirror", "status", user=user).stdout for user in ("alice", "bob"))
    assert "role: standby" in alice and "events" not in alice and "events" in bob and "billing" not in bob
    both = ("--principal", "User:alice", "--principal", "User:bob")
    standby.command("acls", "remove", *both, "--cluster", "--operation", "Describe", "--yes")
    assert standby.run("mirror", "verify", "events", user="alice").returncode == 1
    assert standby.run("mirror", "verify", "events", user="bob").returncode == 0


def open_transaction(cluster, value: str) -> Producer:
    producer = Producer({**cluster.client(), "transactional.id": value, "transaction.timeout.ms": 600_000, "log_level": 0})
    producer.init_transactions(SECONDS)
    producer.begin_transaction()
    producer.produce("events", value)
    assert producer.flush(SECONDS) == 0
    return producer


def test_failover_and_the_way_back(own_production, tmp_path):
    first, second = (own_production(m.mirror_settings(tmp_path / name)) for name in ("second.properties", "first.properties"))
    for name, cluster in (("first", first), ("second", second)):
        m.write_source_file(tmp_path / f"{name}.properties", cluster)
        cluster.start()
    m.write(first, first.create_topic("events"), "abc")
    m.commit(first, "billing", "events", 2)
    torn = open_transaction(first, "torn")
    mirror(second, "start", "--all")
    m.catch_up(second)
    check_security_is_copied(first, second)

    second.kill()
    torn.commit_transaction(SECONDS)
    m.write(first, "events", ["never-copied"] * 5)
    m.commit(first, "billing", "events", 9)
    first.kill()
    second.start()
    mirror(second, "promote", "--all", "--force")
    assert m.write(second, "events", "de") == [5, 6]
    assert m.values(second, "events") == list("abcde")
    assert m.committed(second, "billing", "events") == 2
    m.commit(second, "billing", "events", 6)

    first.start()
    m.wait_for_finding(first, "mirror-peer-promoted", "events")
    first.allow("bob", *ACL)
    assert "already has records" in first.refusal("mirror", "start", "events")
    mirror(first, "start", "--all", "--rejoin")
    m.catch_up(first)
    m.assert_equal(second, first, "events")
    assert m.committed(first, "billing", "events") == 6

    second.command("acls", "remove", "--principal", "User:bob", *ACL, "--yes")
    wait_for(lambda: "bob" not in first.command("acls", "list"), SECONDS, "the former primary's own ACL is revoked")

    def replicas_that_set_aside() -> int:
        return sum(any(b"never-copied" in file.read_bytes() for file in node.data.glob(SET_ASIDE)) for node in first.brokers.values())

    wait_for(lambda: replicas_that_set_aside() == 3, SECONDS, "every replica has set its own records aside")

    mirror(second, "demote", "--all")
    mirror(second, "demote", "--all", "--undo")
    last = open_transaction(second, "f")
    mirror(second, "demote", "--all")
    assert m.write(second, "events", "x", retries=0, **{"enable.idempotence": False}) == ["NOT_ENOUGH_REPLICAS"]
    last.commit_transaction(SECONDS)
    first.kill(first.leader_of("events"))
    mirror(first, "promote", "--all")
    m.assert_equal(second, first, "events")
    assert m.write(first, "events", "g") == [9]
    assert m.values(first, "events") == list("abcdefg")

    mirror(second, "start", "--all", "--rejoin")
    m.catch_up(second)
    m.assert_equal(first, second, "events")
