"""DescribeConfigs returns values as Apache Kafka prints them. Terraform and operators compare them with what they want."""

from lib.broker import wait_for
from lib.wire import Connection

TOPIC, BROKER = 2, 4
SET, DELETE = 0, 1
RATE = "leader.replication.throttled.rate"


def describe(connection: Connection, kind: int, name: str) -> dict:
    resources = [{"resource_type": kind, "resource_name": name, "configuration_keys": None}]
    (result,) = connection.ask("DescribeConfigs", 4, resources=resources, include_synonyms=True, include_documentation=False).results
    assert result.error_code == 0, result
    return {entry.name: entry for entry in result.configs}


def test_values_of_a_topic_are_canonical(connection, make_topic):
    values = {
        "unclean.leader.election.enable": ("FALSE", "false"),
        "cleanup.policy": ("compact, delete", "compact,delete"),
        "retention.ms": (" +0100000 ", "100000"),
        "compression.type": (" lz4", "lz4"),
    }
    for ratio in [("0.0001", "1.0E-4"), ("1", "1.0"), (".50", "0.5")]:
        values["min.cleanable.dirty.ratio"] = ratio
        entries = describe(connection, TOPIC, make_topic(**{key: typed for key, (typed, _) in values.items()}))
        for key, (_, canonical) in values.items():
            assert (entries[key].value, entries[key].synonyms[0].value) == (canonical, canonical)


def test_a_broker_shows_its_id_and_neither_super_users_nor_a_deleted_rate(own_broker):
    authorizer = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
    broker = own_broker(authorizer | {"auto.create.topics.enable": "FALSE"})
    broker.start()
    with Connection(broker.bootstrap) as connection:
        entries = describe(connection, BROKER, "1")
        assert [entries[key].value for key in ("broker.id", "node.id", "auto.create.topics.enable")] == ["1", "1", "false"]
        users = entries["super.users"]
        assert (users.is_sensitive, users.value, [synonym.value for synonym in users.synonyms]) == (True, None, [None])
        assert RATE not in entries

        def alter(operation: int) -> None:
            configs = [{"name": RATE, "config_operation": operation, "value": "100"}]
            resources = [{"resource_type": BROKER, "resource_name": "1", "configs": configs}]
            assert connection.ask("IncrementalAlterConfigs", 1, resources=resources, validate_only=False).responses[0].error_code == 0

        alter(SET)
        assert wait_for(lambda: describe(connection, BROKER, "1").get(RATE), 60, "the rate is set").value == "100"
        alter(DELETE)
        wait_for(lambda: RATE not in describe(connection, BROKER, "1"), 60, "the rate is gone")
