"""A request for each API that makes an audited change, and how to see its effect. test_audited_disconnects.py sends them.

Each function prepares a change of something called `name`, which no other request touches.
"""

import http.client
import json
import socket
from collections.abc import Callable
from dataclasses import dataclass
from urllib.parse import urlsplit

from lib.console_cluster import append, commit, place
from lib.production import ProductionCluster
from lib.rest import JSON
from lib.router import Partition, Router
from lib.share_groups import ShareGroup
from lib.transactional import TransactionalProducer
from security.rows import PROBE_ACL, PROBE_SCRAM, TOPIC, acl_filter

# No controller, so that it forwards the changes of metadata.
FORWARDER = 4
TIMEOUT = {"timeout_ms": 60_000}
RETENTION = {"name": "retention.ms", "value": "7777777"}


@dataclass(frozen=True)
class Change:
    # Sends the request on a new connection, and returns that.
    send: Callable[[], socket.socket]
    has_effect: Callable[[], bool]
    # A part of its audit event that no other has.
    mention: str


@dataclass(frozen=True)
class World:
    cluster: ProductionCluster
    router: Router

    def ask(self, api: str, version: int, **fields):
        return self.router.ask(FORWARDER, api, version, **fields)

    def kafka(self, api: str, version: int, broker: int = FORWARDER, **fields) -> Callable[[], socket.socket]:
        def send() -> socket.socket:
            connection = self.cluster.connect(broker)
            connection.send(api, version, **fields)
            return connection.socket

        return send

    def http(self, method: str, url: str, body: dict | None = None) -> Callable[[], socket.socket]:
        def send() -> socket.socket:
            parts = urlsplit(url)
            connection = http.client.HTTPSConnection(parts.netloc, timeout=60, context=self.cluster.tls)
            content_type = "application/json" if parts.path.startswith("/api/") else JSON
            headers = self.cluster.http_headers() | {"Content-Type": content_type}
            connection.request(method, parts.path, body and json.dumps(body), headers)
            return connection.sock

        return send

    def partitions(self, topic: str) -> list:
        [found] = self.ask("Metadata", 12, topics=[{"name": topic}], allow_auto_topic_creation=False).topics
        return found.partitions

    def has_retention(self, topic: str) -> bool:
        resource = {"resource_type": TOPIC, "resource_name": topic, "configuration_keys": [RETENTION["name"]]}
        [result] = self.ask("DescribeConfigs", 4, resources=[resource]).results
        return result.configs[0].value == RETENTION["value"]

    def has_acl(self, principal: str) -> bool:
        return bool(self.ask("DescribeAcls", 3, **acl_filter(principal)).resources)

    def tokens(self, owner: str) -> list:
        return self.ask("DescribeDelegationToken", 3, owners=[{"principal_type": "User", "principal_name": owner}]).tokens

    def offset(self, group: str, topic: str) -> int:
        return self.router.committed_offset(group, Partition(topic, 0))[1]

    def log_start(self, topic: str) -> int:
        topics = [{"name": topic, "partitions": [{"partition_index": 0, "current_leader_epoch": -1, "timestamp": -2}]}]
        return self.router.ask(Partition(topic, 0), "ListOffsets", 7, replica_id=-1, topics=topics).topics[0].partitions[0].offset


# Metadata


def create_topics(world: World, name: str) -> Change:
    topic = {"name": name, "num_partitions": 1, "replication_factor": 1}
    return Change(world.kafka("CreateTopics", 7, topics=[topic], **TIMEOUT), lambda: bool(world.partitions(name)), name)


def metadata(world: World, name: str) -> Change:
    send = world.kafka("Metadata", 12, topics=[{"name": name}], allow_auto_topic_creation=True)
    return Change(send, lambda: bool(world.partitions(name)), name)


def delete_topics(world: World, name: str) -> Change:
    world.cluster.create_topic(name, replicas=1)
    return Change(world.kafka("DeleteTopics", 5, topic_names=[name], **TIMEOUT), lambda: not world.partitions(name), name)


def create_partitions(world: World, name: str) -> Change:
    world.cluster.create_topic(name, replicas=1)
    send = world.kafka("CreatePartitions", 3, topics=[{"name": name, "count": 2, "assignments": None}], **TIMEOUT)
    return Change(send, lambda: len(world.partitions(name)) == 2, name)


def alter_configs(world: World, name: str) -> Change:
    world.cluster.create_topic(name, replicas=1)
    resource = {"resource_type": TOPIC, "resource_name": name, "configs": [RETENTION]}
    return Change(world.kafka("AlterConfigs", 2, resources=[resource]), lambda: world.has_retention(name), name)


def incremental_alter_configs(world: World, name: str) -> Change:
    world.cluster.create_topic(name, replicas=1)
    resource = {"resource_type": TOPIC, "resource_name": name, "configs": [RETENTION | {"config_operation": 0}]}
    return Change(world.kafka("IncrementalAlterConfigs", 1, resources=[resource]), lambda: world.has_retention(name), name)


def _reversed_replicas(name: str) -> dict:
    return {"topics": [{"name": name, "partitions": [{"partition_index": 0, "replicas": [2, 1]}]}], **TIMEOUT}


def alter_partition_reassignments(world: World, name: str) -> Change:
    place(world.cluster, name, [[1, 2]])
    send = world.kafka("AlterPartitionReassignments", 0, **_reversed_replicas(name))
    return Change(send, lambda: world.partitions(name)[0].replica_nodes == [2, 1], name)


def elect_leaders(world: World, name: str) -> Change:
    place(world.cluster, name, [[1, 2]])
    world.ask("AlterPartitionReassignments", 0, **_reversed_replicas(name))
    send = world.kafka("ElectLeaders", 2, election_type=0, topic_partitions=[{"topic": name, "partitions": [0]}], **TIMEOUT)
    return Change(send, lambda: world.partitions(name)[0].leader_id == 2, name)


# Security


def create_acls(world: World, name: str) -> Change:
    send = world.kafka("CreateAcls", 3, creations=[PROBE_ACL | {"principal": f"User:{name}"}])
    return Change(send, lambda: world.has_acl(f"User:{name}"), name)


def delete_acls(world: World, name: str) -> Change:
    world.ask("CreateAcls", 3, creations=[PROBE_ACL | {"principal": f"User:{name}"}])
    return Change(world.kafka("DeleteAcls", 3, filters=[acl_filter(f"User:{name}")]), lambda: not world.has_acl(f"User:{name}"), name)


def alter_client_quotas(world: World, name: str) -> Change:
    entry = {"entity": [{"entity_type": "user", "entity_name": name}], "ops": [{"key": "producer_byte_rate", "value": 1e9}]}
    component = {"entity_type": "user", "match_type": 0, "match": name}
    return Change(
        world.kafka("AlterClientQuotas", 1, entries=[entry]),
        lambda: bool(world.ask("DescribeClientQuotas", 1, components=[component]).entries),
        name,
    )


def alter_user_scram_credentials(world: World, name: str) -> Change:
    return Change(
        world.kafka("AlterUserScramCredentials", 0, deletions=[], upsertions=[PROBE_SCRAM | {"name": name}]),
        lambda: world.ask("DescribeUserScramCredentials", 0, users=[{"name": name}]).results[0].error_code == 0,
        name,
    )


def _new_token(owner: str) -> dict:
    return {"owner_principal_type": "User", "owner_principal_name": owner, "renewers": [], "max_lifetime_ms": -1}


def create_delegation_token(world: World, name: str) -> Change:
    return Change(world.kafka("CreateDelegationToken", 3, **_new_token(name)), lambda: bool(world.tokens(name)), name)


def renew_delegation_token(world: World, name: str) -> Change:
    token = world.ask("CreateDelegationToken", 3, **_new_token(name))
    send = world.kafka("RenewDelegationToken", 2, hmac=token.hmac, renew_period_ms=3_600_000)
    return Change(send, lambda: world.tokens(name)[0].expiry_timestamp != token.expiry_timestamp_ms, token.token_id)


def expire_delegation_token(world: World, name: str) -> Change:
    token = world.ask("CreateDelegationToken", 3, **_new_token(name))
    send = world.kafka("ExpireDelegationToken", 2, hmac=token.hmac, expiry_time_period_ms=-1)
    return Change(send, lambda: not world.tokens(name), token.token_id)


# Records, groups and transactions


def delete_records(world: World, name: str) -> Change:
    place(world.cluster, name, [[1, 2]])
    append(world.cluster, name, 0, [b"record"])
    topics = [{"name": name, "partitions": [{"partition_index": 0, "offset": 1}]}]
    return Change(world.kafka("DeleteRecords", 2, 1, topics=topics, **TIMEOUT), lambda: world.log_start(name) == 1, name)


def _group_with_offset(world: World, name: str) -> int:
    """Returns its coordinator."""
    world.cluster.create_topic(name, replicas=1)
    commit(world.cluster, name, name, {0: 5})
    return world.cluster.coordinator(name)


def delete_groups(world: World, name: str) -> Change:
    send = world.kafka("DeleteGroups", 2, _group_with_offset(world, name), groups_names=[name])
    return Change(send, lambda: world.offset(name, name) != 5, name)


def offset_delete(world: World, name: str) -> Change:
    topics = [{"name": name, "partitions": [{"partition_index": 0}]}]
    send = world.kafka("OffsetDelete", 0, _group_with_offset(world, name), group_id=name, topics=topics)
    return Change(send, lambda: world.offset(name, name) != 5, name)


def _share_group(world: World, name: str) -> ShareGroup:
    """It starts at offset 1 of two records."""
    place(world.cluster, name, [[1, 2]])
    append(world.cluster, name, 0, [b"first", b"second"])
    group = ShareGroup(world.router, name, name)
    assert group.reset({0: 1}).error_code == 0
    return group


def alter_share_group_offsets(world: World, name: str) -> Change:
    group = _share_group(world, name)
    topics = [{"topic_name": name, "partitions": [{"partition_index": 0, "start_offset": 2}]}]
    send = world.kafka("AlterShareGroupOffsets", 0, world.cluster.coordinator(name), group_id=name, topics=topics)
    return Change(send, lambda: group.offsets()[0][0] == 2, f"{name}-0=2")


def delete_share_group_offsets(world: World, name: str) -> Change:
    group = _share_group(world, name)
    send = world.kafka("DeleteShareGroupOffsets", 0, world.cluster.coordinator(name), group_id=name, topics=[{"topic_name": name}])
    return Change(send, lambda: not group.offsets(), name)


def _open_transaction(world: World, name: str) -> tuple[TransactionalProducer, Callable[[], bool]]:
    """Returns its producer, and whether it has ended."""
    partition = Partition(place(world.cluster, name, [[1, 2]]), 0)
    producer = TransactionalProducer(world.router, name)
    producer.must(producer.init)
    producer.must(producer.produce, partition, b"open")
    return producer, lambda: world.router.end_offset(partition, read_committed=True) > 0


def init_producer_id(world: World, name: str) -> Change:
    producer, has_ended = _open_transaction(world, name)
    fields = {"transactional_id": name, "transaction_timeout_ms": 60_000, "producer_id": -1, "producer_epoch": -1}
    return Change(world.kafka("InitProducerId", 4, world.router.owner(producer.coordinator), **fields), has_ended, name)


def write_txn_markers(world: World, name: str) -> Change:
    producer, has_ended = _open_transaction(world, name)
    marker = {"producer_id": producer.producer_id, "producer_epoch": producer.epoch, "coordinator_epoch": 1000}
    marker |= {"topics": [{"name": name, "partition_indexes": [0]}]}
    return Change(world.kafka("WriteTxnMarkers", 1, 1, markers=[marker]), has_ended, name)


# HTTP


def register_schema(world: World, name: str) -> Change:
    send = world.http("POST", f"{world.cluster.registry_url()}/subjects/{name}/versions", {"schema": '"string"'})
    return Change(send, lambda: name in world.cluster.rest().get("/subjects"), name)


def delete_schema(world: World, name: str) -> Change:
    world.cluster.rest().register(name, '"string"', "AVRO")
    send = world.http("DELETE", f"{world.cluster.registry_url()}/subjects/{name}")
    return Change(send, lambda: name not in world.cluster.rest().get("/subjects"), name)


def set_schema_config(world: World, name: str) -> Change:
    send = world.http("PUT", f"{world.cluster.registry_url()}/config/{name}", {"compatibility": "FULL"})
    return Change(send, lambda: world.cluster.rest().ask("GET", f"/config/{name}")[0] == 200, name)


def create_topic_in_console(world: World, name: str) -> Change:
    send = world.http("POST", f"{world.cluster.http_url(FORWARDER)}/api/v1/topics", {"name": name, "execute": True})
    return Change(send, lambda: bool(world.partitions(name)), name)


def produce_in_console(world: World, name: str) -> Change:
    place(world.cluster, name, [[1, 2]])
    send = world.http("POST", f"{world.cluster.http_url(FORWARDER)}/api/v1/topics/{name}/send", {"value": "v", "execute": True})
    return Change(send, lambda: world.router.end_offset(Partition(name, 0)) > 0, name)


# By API: the action of its audit event, and its change.
CHANGES: dict[str, tuple[str, Callable[[World, str], Change]]] = {
    "CreateTopics": ("CreateTopics", create_topics),
    "Metadata": ("CreateTopics", metadata),
    "DeleteTopics": ("DeleteTopics", delete_topics),
    "CreatePartitions": ("CreatePartitions", create_partitions),
    "AlterConfigs": ("AlterConfigs", alter_configs),
    "IncrementalAlterConfigs": ("IncrementalAlterConfigs", incremental_alter_configs),
    "AlterPartitionReassignments": ("AlterPartitionReassignments", alter_partition_reassignments),
    "ElectLeaders": ("ElectLeaders", elect_leaders),
    "CreateAcls": ("CreateAcls", create_acls),
    "DeleteAcls": ("DeleteAcls", delete_acls),
    "AlterClientQuotas": ("AlterClientQuotas", alter_client_quotas),
    "AlterUserScramCredentials": ("AlterUserScramCredentials", alter_user_scram_credentials),
    "CreateDelegationToken": ("CreateDelegationToken", create_delegation_token),
    "RenewDelegationToken": ("RenewDelegationToken", renew_delegation_token),
    "ExpireDelegationToken": ("ExpireDelegationToken", expire_delegation_token),
    "DeleteRecords": ("DeleteRecords", delete_records),
    "DeleteGroups": ("DeleteGroups", delete_groups),
    "OffsetDelete": ("OffsetDelete", offset_delete),
    "AlterShareGroupOffsets": ("AlterShareGroupOffsets", alter_share_group_offsets),
    "DeleteShareGroupOffsets": ("DeleteShareGroupOffsets", delete_share_group_offsets),
    "InitProducerId": ("AbortTransaction", init_producer_id),
    "WriteTxnMarkers": ("AbortTransaction", write_txn_markers),
    "registry-register": ("RegisterSchema", register_schema),
    "registry-delete": ("DeleteSchema", delete_schema),
    "registry-configure": ("SetSchemaConfig", set_schema_config),
    "console-create-topic": ("CreateTopics", create_topic_in_console),
    "console-produce": ("Produce", produce_in_console),
}
