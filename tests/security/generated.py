"""Makes random requests of any API and version from Kafka's message definitions.

Fields get values that a broker acts on. Names that begin with `m-` are the sender's own, and those with `x-` are protected.
"""

import random
import uuid
from dataclasses import dataclass

from lib.batch import Batch
from lib.wire import MESSAGES

TOPICS = ["m-topic", "x-topic", "m-new", "x-new"]
TOPIC, BROKER, LOGGER, CLIENT_METRICS, GROUP = 2, 4, 8, 16, 32
NODE = 4

# By `Api.field`, or by field. Every other field has its default.
VALUES = {
    "acks": [1, -1],
    "acknowledge_types": [[1]],
    "assignments": [[]],
    "CreatePartitions.assignments": [None],
    "broker_id": [NODE],
    "client_software_name": ["tests"],
    "client_software_version": ["1"],
    "committed_offset": [1],
    "configuration_keys": [None],
    "controller_id": [NODE],
    "count": [2, 3],
    "cursor": [None],
    "DescribeQuorum.topic_name": ["__cluster_metadata"],
    "AlterUserScramCredentials.name": ["x-user"],
    "AlterUserScramCredentials.mechanism": [1, 2],
    "DescribeUserScramCredentials.name": ["x-user"],
    "entity_name": ["x-user"],
    "entity_type": ["user"],
    "AlterClientQuotas.key": ["producer_byte_rate"],
    "AlterClientQuotas.value": [5.0],
    "match": [None],
    "match_type": [2],
    "feature": ["transaction.version"],
    "max_version_level": [1],
    "upgrade_type": [2],
    "host": ["*"],
    "iterations": [4096],
    "key_type": [0, 1],
    "max_bytes": [1 << 20],
    "max_records": [10],
    "batch_size": [10],
    "num_partitions": [1],
    "offset": [1],
    "operation": [2],
    "owner_principal_name": ["x-user"],
    "owner_principal_type": ["User"],
    "partition_max_bytes": [1 << 20],
    "CreateAcls.permission_type": [3],
    "principal": ["User:*"],
    "principal_name": ["admin"],
    "principal_type": ["User"],
    "protocol_type": ["consumer"],
    "rebalance_timeout_ms": [1],
    "replica_id": [-1, -1, -2, 1],
    "replicas": [[1], None],
    "replication_factor": [1],
    "resource_pattern_type": [3],
    "resource_types": [[], [TOPIC], [GROUP], [CLIENT_METRICS]],
    "salt": [b"salt"],
    "salted_password": [bytes(32), bytes(64)],
    "session_timeout_ms": [6000],
    "subscribed_topic_regex": [None, ".*"],
    "subtopology_id": ["0"],
    "timeout_ms": [30_000],
    "timestamp": [-1, -2, 0],
    "transaction_timeout_ms": [60_000],
    "voter_id": [3, NODE],
    "ConsumerGroupHeartbeat.topic_partitions": [[]],
    "StreamsGroupHeartbeat.partitions": [0],
    "StreamsGroupHeartbeat.user_endpoint": [None],
    "JoinGroup.name": ["range"],
    **dict.fromkeys(["resource_type_filter", "pattern_type_filter", "permission_type"], [1]),
    **dict.fromkeys(["resource_name_filter", "principal_filter", "host_filter"], [None]),
    **dict.fromkeys(["active_tasks", "standby_tasks", "warmup_tasks", "copartition_groups", "topic_configs"], [[]]),
    **dict.fromkeys(["forgotten_topics_data", "repartition_sink_topics", "repartition_source_topics"], [[]]),
}
CONFIGS = {
    TOPIC: [("retention.ms", "9000000000"), ("hanzo.dead.letter.topic", "x-topic"), ("hanzo.retention.groups", "x-holder")],
    GROUP: [("share.auto.offset.reset", "earliest")],
    BROKER: [("log.retention.ms", "9000000000")],
    LOGGER: [("root", "ERROR")],
    CLIENT_METRICS: [("interval.ms", "60000")],
}
TOPIC_FIELDS = {"name", "topic", "topic_name", "topic_names", "subscribed_topic_names", "source_topics"}
GROUP_FIELDS = {"group_id", "group_ids", "groups", "groups_names", "key", "coordinator_keys"}


@dataclass
class Generator:
    random: random.Random
    topic_ids: list[uuid.UUID]
    groups: list[str]
    # The producer id and epoch of each transactional id.
    transactions: dict[str, tuple[int, int]]

    def request(self, api: str, version: int) -> dict:
        return self._struct(api, version, MESSAGES[f"{api}Request"]._struct.fields.values())

    def _struct(self, api: str, version: int, fields) -> dict:
        transaction = self.random.choice(list(self.transactions))
        values = {field.name: self._field(api, version, field, transaction) for field in fields if field.for_version_q(version)}

        # These fields only make sense together.
        kind = TOPIC
        if "resource_name" in values:
            kind = TOPIC if api == "CreateAcls" else self.random.choice([TOPIC, *CONFIGS])
            names = {TOPIC: TOPICS, GROUP: self.groups, CLIENT_METRICS: ["x-metrics"]}.get(kind, [str(NODE)])
            values |= {"resource_type": kind, "resource_name": self.random.choice(names)}
        if "configs" in values:
            key, value = self.random.choice(CONFIGS[kind])
            values["configs"] = self.random.choice([[], [{"name": key, "value": value}]])
        if "name" in values and "topic_id" in values:
            is_by_id = (api != "Metadata" or version >= 12) and self.random.random() < 0.5
            values |= {"name": None} if is_by_id else {"topic_id": uuid.UUID(int=0)}
        return values

    def _field(self, api: str, version: int, field, transaction: str):
        name = field.name.removeprefix("v3_and_below_")
        if choices := VALUES.get(f"{api}.{name}") or VALUES.get(name):
            return self.random.choice(choices)
        if field.nullable_for_version_q(version) and name != "name" and self.random.random() < 0.3:
            return None
        if field.is_struct():
            return self._struct(api, version, field.fields.values())
        if field.is_struct_array():
            return self._list(lambda: self._struct(api, version, field.fields.values()))

        identity = dict(zip(("producer_id", "producer_epoch"), self.transactions[transaction], strict=True))
        if name in identity and api != "InitProducerId":
            return identity[name]
        choices = [transaction] if name == "transactional_id" else self._choices(api, name, field)
        if not choices:
            return [] if field.is_array() else field.default
        return self._list(lambda: self.random.choice(choices)) if field.is_array() else self.random.choice(choices)

    def _choices(self, api: str, name: str, field) -> list:
        if name in TOPIC_FIELDS:
            return TOPICS
        if name in GROUP_FIELDS:
            return self.groups
        if name == "member_id" and (api.endswith("GroupHeartbeat") or api.startswith("Share")):
            return ["A" * 21 + "Q"]
        if field.type_str == "bool":
            return [False, False, True]
        if name == "records":
            return [Batch([b"forged"]).encode()]
        by_name = {"topic_id": self.topic_ids, "transactional_ids": list(self.transactions), "partitions": [0], "partition_indexes": [0]}
        return by_name.get(name, [])

    def _list(self, entry) -> list:
        """One entry, mixed entries, a repeated one, or none."""
        shape = self.random.choice(["a", "a", "a", "a", "ab", "ab", "aa", "aa", "aba", ""])
        entries = {letter: entry() for letter in sorted(set(shape))}
        return [entries[letter] for letter in shape]
