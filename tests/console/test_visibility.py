"""Every page, as HTML and as JSON, names only what Kafka's API tells the same user."""

import re

import pytest

from lib.broker import wait_for
from lib.console_cluster import SECONDS, api, append, commit
from lib.group_members import BareGroup
from lib.proxy import Visitor
from lib.router import Partition, Router
from lib.transactional import TransactionalProducer

TOPIC, LETTERS, GROUP, TRANSACTION, CLIENT = "zz_topic", "zz_letters", "zz_group", "zz_transaction", "zz_client"
VALUE, SETTING = "zz_value", "zz_setting"
NAMES = {TOPIC, LETTERS, GROUP, TRANSACTION, CLIENT, VALUE, SETTING}
PARAMETERS = {"topic": TOPIC, "letters": LETTERS, "group": GROUP, "subject": f"{TOPIC}-value", "principal": "User:bob", "broker": "1"}
BROKER_SETTINGS = {
    "group.consumer.session.timeout.ms": "900000",
    "group.consumer.max.session.timeout.ms": "900000",
    "transaction.state.log.num.partitions": "2",
}


@pytest.fixture(scope="module")
def cluster(shared_production):
    production = shared_production
    production.rest().register(f"{TOPIC}-value", {"type": "object"})
    production.create_topic(LETTERS)
    production.create_topic(TOPIC, config={"hanzo.dead.letter.topic": LETTERS, "hanzo.validation.key": SETTING})
    append(production, TOPIC, 0, [VALUE.encode()])
    commit(production, GROUP, TOPIC, {0: 0})
    with production.connect() as connection:
        entity, quota = {"entity_type": "client-id", "entity_name": CLIENT}, {"key": "producer_byte_rate", "value": 1e6, "remove": False}
        connection.ask("AlterClientQuotas", 1, entries=[{"entity": [entity], "ops": [quota]}], validate_only=False)
    with Router(production.connect, production.running()) as router:
        group = BareGroup(router, GROUP, TOPIC)
        wait_for(lambda: group.join("member").assignment.topic_partitions, SECONDS, "an assignment")
        producer = TransactionalProducer(router, TRANSACTION, timeout_ms=900_000)
        producer.must(producer.init)
        producer.must(producer.add_partitions, Partition(TOPIC, 0))
    return production


def named(response, *requested: str) -> set[str]:
    return {name for name in NAMES if name in str(response) and name not in "".join(requested)}


def on_pages(cluster, user: str) -> dict[str, set[str]]:
    routes = [path for path, methods in api(cluster, 4).get("/openapi.json")["paths"].items() if "get" in methods]
    paths = [path.format(**PARAMETERS) for path in routes] + ["/find?q=zz", f"/history?group={GROUP}", f"/history?topic={TOPIC}"]
    paths = [re.sub("^/overview", "/", prefix + path) for prefix in ("", "/api/v1") for path in paths]
    replies = {path: Visitor(cluster.tls).request(cluster.http_url(4) + path, None, cluster.http_headers(user)) for path in paths}
    return {path: named(reply.text, path) for path, reply in replies.items()}


def in_kafka_api(cluster, user: str) -> set[str]:
    every_acl = {"resource_type_filter": 1, "pattern_type_filter": 1, "operation": 1, "permission_type": 1}
    every_acl |= dict.fromkeys(["resource_name_filter", "principal_filter", "host_filter"])
    records = {"topic": TOPIC, "partitions": [{"partition": 0, "fetch_offset": 0, "partition_max_bytes": 1000}]}
    requests = [
        ("Metadata", 12, {"topics": None}),
        ("ListGroups", 4, {}),
        ("ConsumerGroupDescribe", 1, {"group_ids": [GROUP]}),
        ("OffsetFetch", 7, {"group_id": GROUP, "topics": None}),
        ("ListTransactions", 0, {}),
        ("DescribeTransactions", 0, {"transactional_ids": [TRANSACTION]}),
        ("DescribeConfigs", 4, {"resources": [{"resource_type": 2, "resource_name": TOPIC, "configuration_keys": None}]}),
        ("DescribeClientQuotas", 1, {"components": [], "strict": False}),
        ("DescribeLogDirs", 2, {"topics": None}),
        ("DescribeAcls", 2, every_acl),
        ("Fetch", 11, {"replica_id": -1, "max_bytes": 1000, "topics": [records]}),
    ]
    names = set()
    for broker in cluster.running():
        with cluster.connect(broker, user) as connection:
            for request, version, fields in requests:
                names |= named(connection.ask(request, version, **fields), str(fields))
    return names


def test_a_super_user_sees_every_name(cluster):
    wait_for(lambda: set().union(*on_pages(cluster, "admin").values()) == NAMES, SECONDS, lambda: on_pages(cluster, "admin"))
    assert in_kafka_api(cluster, "admin") == NAMES


@pytest.mark.parametrize(
    "resource", [f"--group={GROUP}", f"--topic={TOPIC}", f"--topic={LETTERS}", f"--transactional-id={TRANSACTION}", "--cluster"]
)
def test_pages_name_no_more_than_the_api(cluster, resource):
    user = cluster.new_user()
    cluster.allow(user, "--operation", "Describe", resource)
    pages, allowed = on_pages(cluster, user), in_kafka_api(cluster, user)
    assert {path: names - allowed for path, names in pages.items() if names - allowed} == {}
