"""Restricted users send generated requests of every API in every version. Nothing forbidden changes, or appears in a response.

They send them to broker 4, which is no controller, and which leads the topics and coordinates the groups and transactions.
What a user must not see has `secret` in it, or is one of `SECRET_NUMBERS`.
"""

import itertools
import random
import struct
import uuid
from collections.abc import Iterator

import pytest

from lib.broker import wait_for
from lib.console_cluster import append
from lib.production import ADMIN, ProductionCluster
from lib.router import SECONDS, TRANSACTION, Coordinator, Partition, Router
from lib.transactional import TransactionalProducer
from lib.wire import MESSAGES, build
from security.conftest import add_scram_user
from security.generated import BROKER, CLIENT_METRICS, GROUP, LOGGER, NODE, TOPIC, Generator
from security.test_starting_node import QUORUM

SETTINGS = {
    "delegation.token.secret.key": "key-of-the-tokens",
    "transaction.state.log.num.partitions": "8",
    "connection.failed.authentication.delay.ms": "0",
    "auto.leader.rebalance.enable": "false",
}
RECORD_COUNT, COMMITTED_OFFSET = 54_321, 43_210
SECRET_NUMBERS = [struct.pack(">q", number) for number in (RECORD_COUNT, COMMITTED_OFFSET)]
PROTECTED_TOPICS = ("x-topic", "secret-topic")
# The quota lets one entry of a request through, even if the request repeats it.
QUOTA_APIS = ("CreateTopics", "CreatePartitions", "DeleteTopics")
# The same requests must succeed for a super user, or they would prove nothing.
REVEALING = "DescribeAcls DescribeClientQuotas DescribeConfigs Fetch ListGroups ListOffsets ListTransactions Metadata OffsetFetch".split()
CHANGING = "CreateTopics AlterClientQuotas CreateAcls DeleteRecords OffsetCommit Produce CreatePartitions AlterConfigs DeleteTopics".split()
API_NAMES = {message.API_KEY: name.removesuffix("Request") for name, message in MESSAGES.items() if name.endswith("Request")}


def resources(name: str) -> list[str]:
    return ["--topic", name, "--group", name, "--transactional-id", name]


class World:
    def __init__(self, cluster: ProductionCluster, router: Router, seed: int):
        self.cluster = cluster
        self.router = router
        self.client_numbers = itertools.count()
        self.generator = Generator(random.Random(seed), [], [], {})
        router.create_internal_topics()
        self.groups = {owner: self._coordinated_here(0, f"{owner}-group") for owner in ("m", "x", "secret")}
        self.generator.groups = [self.groups["m"], self.groups["x"], *(self._coordinated_here(0, f"{owner}-new") for owner in "mx")]
        self._create_protected()

    def ask(self, api: str, version: int, **fields):
        return self.router.ask(NODE, api, version, **fields)

    def _coordinated_here(self, kind: int, stem: str) -> str:
        return next(name for name in (f"{stem}-{number}" for number in range(1000)) if self.router.owner(Coordinator(kind, name)) == NODE)

    def _create_topic(self, name: str, **config: str) -> None:
        topic = {"name": name, "num_partitions": -1, "replication_factor": -1}
        topic["assignments"] = [{"partition_index": 0, "broker_ids": [NODE]}]
        topic["configs"] = [{"name": key, "value": value} for key, value in config.items()]
        self.ask("CreateTopics", 7, topics=[topic], timeout_ms=60_000)

    def _commit(self, group: str, topic: str) -> int:
        partition = {"partition_index": 0, "committed_offset": COMMITTED_OFFSET, "committed_metadata": "secret-metadata"}
        response = self.ask("OffsetCommit", 8, group_id=group, topics=[{"name": topic, "partitions": [partition]}])
        return response.topics[0].partitions[0].error_code

    def _create_protected(self) -> None:
        for topic in PROTECTED_TOPICS:
            self._create_topic(topic, **{"hanzo.validation.subject": "secret-subject"})
            append(self.cluster, topic, 0, [b"secret"])
            append(self.cluster, topic, 0, [b""] * (RECORD_COUNT - 2))
        for owner in ("x", "secret"):
            wait_for(lambda owner=owner: self._commit(self.groups[owner], "secret-topic") == 0, SECONDS, "a commit")

            producer = TransactionalProducer(self.router, self._coordinated_here(TRANSACTION, f"{owner}-txn"), 900_000)
            producer.must(producer.init)
            producer.must(producer.produce, Partition(f"{owner}-topic", 0), b"secret")
            if owner == "x":
                self.generator.transactions[producer.transactional_id] = (producer.producer_id, producer.epoch)
        self.own_producer = TransactionalProducer(self.router, self._coordinated_here(TRANSACTION, "m-txn"))

        with self.cluster.connect() as connection:
            for user in ("x-user", "secret-user"):
                add_scram_user(connection, user, "a password")
        renewer = {"principal_type": "User", "principal_name": "secret-user"}
        assert self.ask("CreateDelegationToken", 2, renewers=[renewer], max_lifetime_ms=-1).error_code == 0
        self.cluster.command("configs", "alter", "--user", "secret-user", "--set", "producer_byte_rate=1000")
        # The telemetry APIs are advertised only with a subscription.
        subscription = {"resource_type": CLIENT_METRICS, "resource_name": "secret-metrics", "configs": [{"name": "metrics", "value": "a"}]}
        assert self.ask("AlterConfigs", 2, resources=[subscription]).responses[0].error_code == 0

    def restore_own(self) -> None:
        """The users may have deleted their own resources. Their group also has an offset in a topic that they cannot see."""
        self._create_topic("m-topic")
        self._commit(self.groups["m"], "secret-topic")
        self.own_producer.must(self.own_producer.init)
        self.generator.transactions[self.own_producer.transactional_id] = (self.own_producer.producer_id, self.own_producer.epoch)
        ids = {topic.name: topic.topic_id for topic in self.ask("Metadata", 12, topics=None).topics}
        self.generator.topic_ids = [*(ids[name] for name in ("m-topic", *PROTECTED_TOPICS)), uuid.UUID(int=4711)]

    def responses(self, user: str, api: str, version: int, count: int) -> Iterator[tuple[dict, bytes]]:
        """Requests with their responses, until the broker closes the connection."""
        with self.cluster.connect(NODE, user) as connection:
            for _ in range(count):
                fields = self.generator.request(api, version)
                request = build(MESSAGES[f"{api}Request"], fields, version)
                # Each client id has a quota of its own.
                request.with_header(correlation_id=1, client_id=f"client-{next(self.client_numbers)}")
                try:
                    connection.send_raw(request.encode(header=True, framed=True))
                    yield fields, connection.receive_frame()
                except ConnectionError:
                    assert api.startswith("Sasl") or (api == "Produce" and version < 3), f"{api} v{version} is malformed: {fields}"
                    return

    def protected_state(self) -> dict[str, list[str]]:
        """Everything but what belongs to the users."""
        ask = self.ask
        configured = [(TOPIC, name) for name in PROTECTED_TOPICS] + [(GROUP, name) for name in self.generator.groups if name[0] == "x"]
        configured += [(BROKER, str(NODE)), (LOGGER, str(NODE)), (CLIENT_METRICS, "x-metrics")]
        every_acl = dict.fromkeys(["resource_type_filter", "pattern_type_filter", "operation", "permission_type"], 1)
        every_acl |= dict.fromkeys(["resource_name_filter", "principal_filter", "host_filter"])
        metadata = ask("Metadata", 12, topics=None)
        own_configs = self._configs([(TOPIC, "m-topic"), (TOPIC, "m-new")])
        offsets = ask("OffsetFetch", 8, groups=[{"group_id": group, "topics": None} for group in self.generator.groups]).groups
        transactions = [name for name in self.generator.transactions if name[0] == "x"]

        state = {
            "brokers": metadata.brokers,
            "topics": [topic for topic in metadata.topics if not topic.name.startswith(("m-", "__"))],
            "logs": self._offsets(-2) + self._offsets(-1),
            "configs": self._configs(configured),
            "own configs that use protected resources": [config for config in own_configs if str(config[2]).startswith("x-")],
            "groups": [group for group in ask("ListGroups", 5).groups if not group.group_id.startswith("m-")],
            "offsets": [topic for group in offsets for topic in group.topics if "x" in (group.group_id[0], topic.name[0])],
            "transactions": ask("DescribeTransactions", 0, transactional_ids=transactions).transaction_states,
            "acls": ask("DescribeAcls", 3, **every_acl).resources,
            "quotas": ask("DescribeClientQuotas", 1, components=[]).entries,
            "users": ask("DescribeUserScramCredentials", 0, users=None).results,
            "tokens": [token for token in ask("DescribeDelegationToken", 3, owners=None).tokens if "user-" not in token.principal_name],
            "features": ask("ApiVersions", 3, client_software_name="tests", client_software_version="1").finalized_features,
            "voters": [voter.replica_id for voter in ask("DescribeQuorum", 0, topics=QUORUM).topics[0].partitions[0].current_voters],
        }
        return {name: sorted(map(str, entries)) for name, entries in state.items()}

    def _configs(self, wanted: list[tuple[int, str]]) -> list[tuple]:
        named = [{"resource_type": kind, "resource_name": name, "configuration_keys": None} for kind, name in wanted]
        results = self.ask("DescribeConfigs", 4, resources=named).results
        return [(result.resource_name, config.name, config.value) for result in results for config in result.configs]

    def _offsets(self, timestamp: int) -> list:
        topics = [{"name": name, "partitions": [{"partition_index": 0, "timestamp": timestamp}]} for name in PROTECTED_TOPICS]
        return self.ask("ListOffsets", 6, replica_id=-1, topics=topics).topics


def restricted_users(cluster: ProductionCluster) -> dict[str, str]:
    users = {role: cluster.new_user() for role in ("stranger", "owner", "viewer", "denied", "throttled")}
    for role in ("owner", "viewer", "throttled"):
        cluster.allow(users[role], "--operation", "All", "--prefixed", *resources("m-"))
    cluster.allow(users["viewer"], "--operation", "Describe", "--prefixed", *resources("x-"))
    # Describe on a group is all that a retention hold needs.
    cluster.allow(users["viewer"], "--deny", "--operation", "Describe", "--group", "x-holder")
    cluster.allow(users["denied"], "--operation", "All", *resources("*"))
    cluster.allow(users["denied"], "--deny", "--operation", "All", "--prefixed", *resources("x-"), *resources("secret"), "--topic", "_")

    entity = [{"entity_type": "user", "entity_name": users["throttled"]}, {"entity_type": "client-id", "entity_name": None}]
    with cluster.connect(NODE) as connection:
        quota = {"entity": entity, "ops": [{"key": "controller_mutation_rate", "value": 0.01}]}
        assert connection.ask("AlterClientQuotas", 1, entries=[quota]).entries[0].error_code == 0
    return users


def reveals(response: bytes, role: str) -> bool:
    # Describe shows where a topic ends.
    numbers = SECRET_NUMBERS[1:] if role == "viewer" else SECRET_NUMBERS
    return any(secret in response for secret in [b"secret", *numbers])


@pytest.mark.timeout(1800)
def test_restricted_users_change_and_see_nothing_forbidden(own_production, seed, long_run):
    cluster = own_production(SETTINGS)
    cluster.start()
    users = restricted_users(cluster)
    throttled = users.pop("throttled")
    with Router(cluster.connect, list(cluster.brokers)) as router:
        world = World(cluster, router, seed)
        offered = world.ask("ApiVersions", 0).api_keys
        versions = {API_NAMES[api.api_key]: range(api.min_version, api.max_version + 1) for api in offered}
        before = world.protected_state()

        for api in versions:
            # An API with few versions gets more requests in each.
            count = (10 if long_run else 1) * max(5, 24 // len(versions[api]))
            for version in versions[api]:
                world.restore_own()
                for role, user in users.items():
                    for request, response in world.responses(user, api, version, count):
                        assert not reveals(response, role), f"{api} v{version} of the {role}: {request}\n{response[:2000]}"
            for _ in range(100 if api in QUOTA_APIS else 0):
                # One request for each connection, which the broker then mutes.
                list(world.responses(throttled, api, versions[api][-1], 1))
            assert world.protected_state() == before, api

        for api in REVEALING:
            assert any(reveals(response, ADMIN) for _, response in world.responses(ADMIN, api, versions[api][-1], 2000)), api
        # The super user's Metadata may have created it.
        world.ask("DeleteTopics", 5, topic_names=["x-new"], timeout_ms=60_000)
        for api in CHANGING:
            before = world.protected_state()
            assert any(world.protected_state() != before for _ in world.responses(ADMIN, api, versions[api][-1], 2000)), api
        print(f"{next(world.client_numbers)} requests in {sum(map(len, versions.values()))} versions of {len(versions)} APIs")
