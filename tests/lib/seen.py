"""What clients see of a whole cluster, to compare before and after: topics, records, committed offsets, configurations, ACLs, users."""

import hashlib
import json
import time

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaError, TopicCollection, TopicPartition
from confluent_kafka.admin import (
    AclBindingFilter, AclOperation, AclPermissionType, AdminClient, ConfigResource, OffsetSpec, ResourcePatternType, ResourceType,
)  # fmt: skip

from lib.broker import wait_for

SECONDS = 60
# Settings of confluent-kafka.
Client = dict[str, object]


def cluster(client: Client, secured: bool) -> dict:
    """Everything that is the user's; `client` is how to connect. ACLs can only be asked for where there is an authorizer (`secured`)."""
    admin = AdminClient(client)
    names = sorted(name for name in admin.list_topics(timeout=SECONDS).topics if not name.startswith("__"))
    described = admin.describe_topics(TopicCollection(names))
    ids = {name: str(described[name].result(SECONDS).topic_id) for name in names}
    partitions = {name: len(described[name].result(SECONDS).partitions) for name in names}
    configs = {}
    resources = [ConfigResource(ConfigResource.Type.TOPIC, name) for name in names]
    for resource, future in admin.describe_configs(resources).items():
        configs[resource.name] = {key: entry.value for key, entry in sorted(future.result(SECONDS).items()) if entry.source == 1}
    offsets = {}
    for group in group_ids(admin):
        committed = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group].result(SECONDS)
        offsets[group] = sorted([each.topic, each.partition, each.offset, each.metadata] for each in committed.topic_partitions)
    everything = AclBindingFilter(ResourceType.ANY, None, ResourcePatternType.ANY, None, None, AclOperation.ANY, AclPermissionType.ANY)
    bindings = admin.describe_acls(everything).result(SECONDS) if secured else []
    acls = sorted(
        [acl.restype.name, acl.name, acl.resource_pattern_type.name, acl.principal, acl.host, acl.operation.name, acl.permission_type.name]
        for acl in bindings
    )
    users = {}
    for user, described_user in admin.describe_user_scram_credentials().result(SECONDS).items():
        users[user] = sorted([info.mechanism.name, info.iterations] for info in described_user.scram_credential_infos)
    starts = [TopicPartition(name, partition) for name in names for partition in range(partitions[name])]
    ends = {}
    for kind, spec in (("earliest", OffsetSpec.earliest()), ("latest", OffsetSpec.latest())):
        for place, future in admin.list_offsets({each: spec for each in starts}).items():
            ends.setdefault(f"{place.topic}-{place.partition}", {})[kind] = future.result(SECONDS).offset
    return {
        "topics": ids, "partitions": partitions, "configs": configs, "offsets": offsets, "acls": acls, "users": users, "ends": ends,
        "records": all_records(client, partitions, "read_uncommitted"),
        "committed": {place: [record[0] for record in records] for place, records in all_records(client, partitions, "read_committed").items()},
    }  # fmt: skip


def group_ids(admin: AdminClient) -> list[str]:
    """librdkafka does not retry while a coordinator loads, as after a start or a failover."""
    listed = None

    def is_complete() -> bool:
        nonlocal listed
        listed = admin.list_consumer_groups().result(SECONDS)
        return not listed.errors

    wait_for(is_complete, SECONDS, lambda: f"every broker lists its groups: {listed.errors}")
    return sorted(group.group_id for group in listed.valid)


def all_records(client: Client, topics: dict[str, int], isolation: str) -> dict[str, list]:
    consumer = Consumer({
        **client, "group.id": "reader", "enable.auto.commit": False, "isolation.level": isolation, "enable.partition.eof": True,
        "auto.offset.reset": "earliest", "fetch.wait.max.ms": 10,
    })  # fmt: skip
    places = [TopicPartition(topic, partition, 0) for topic, partitions in topics.items() for partition in range(partitions)]
    found = {f"{place.topic}-{place.partition}": [] for place in places}
    consumer.assign(places)
    ended = set()
    deadline = time.monotonic() + SECONDS
    while len(ended) < len(places):
        assert time.monotonic() < deadline, f"only {ended} were read to their ends"
        message = consumer.poll(1)
        if message is None:
            continue
        place = f"{message.topic()}-{message.partition()}"
        if message.error():
            assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
            ended.add(place)
            continue
        headers = [[name, text(value)] for name, value in message.headers() or []]
        found[place].append([message.offset(), message.timestamp()[1], text(message.key()), text(message.value()), headers])
    consumer.close()
    return found


def text(value: bytes | None) -> str | None:
    return None if value is None else value.decode()


def in_short(client: Client) -> dict:
    """As clients see a secured cluster, with a checksum in place of each partition's records."""
    everything = cluster(client, secured=True)
    for place, records in everything["records"].items():
        everything["records"][place] = [len(records), hashlib.sha256(json.dumps(records).encode()).hexdigest()]
    everything["committed"] = {place: len(offsets) for place, offsets in everything["committed"].items()}
    return everything
