"""The most expensive request of each API that a broker still has to serve, encoded by hand: a client library takes seconds for one.

What makes them expensive differs: lists as long as they may be, names that repeat, few bytes that ask for much. A list may hold about
250,000 small things, fewer where each has several parts.
"""

import struct
from dataclasses import dataclass

import zstandard

from lib import otlp
from lib.batch import Batch, uvarint
from lib.wire import framed, request_header

ZSTD = 4
NULL = struct.pack(">h", -1)
FALSE, TRUE = b"\0", b"\1"


@dataclass
class World:
    """What the requests speak of."""

    node_id: int
    # With 1,000 partitions, and one that the DeleteTopics request takes away.
    topic: str
    deletable: str
    # `group` has committed offsets; the other one waits for its leader to assign.
    group: str
    rebalancing: str
    member_id: str
    generation_id: int
    log_dir: str
    # The instance id and subscription id of a client that is to push all its metrics.
    telemetry_ids: bytes = bytes(20)


def i8(value: int) -> bytes:
    return struct.pack(">b", value)


def i32(value: int) -> bytes:
    return struct.pack(">i", value)


def i64(value: int) -> bytes:
    return struct.pack(">q", value)


def text(value: str | bytes) -> bytes:
    data = value.encode() if isinstance(value, str) else value
    return struct.pack(">h", len(data)) + data


def array(count: int, elements: bytes) -> bytes:
    return i32(count) + elements


def numbers(first: int, count: int) -> bytes:
    return struct.pack(f">{count}i", *range(first, first + count))


def compact_text(value: str | bytes) -> bytes:
    data = value.encode() if isinstance(value, str) else value
    return uvarint(len(data) + 1) + data


def compact_array(count: int, elements: bytes) -> bytes:
    return uvarint(count + 1) + elements


def each(count: int, before: bytes, after: bytes = b"") -> bytes:
    """Elements that differ in a name of six letters between `before` and `after`."""
    return before + (after + before).join([b"%06x" % number for number in range(count)]) + after


# Lengths of such a name.
SIX, COMPACT_SIX = b"\0\6", b"\7"


def opened(size: int) -> bytes:
    """A batch of a few KB that opens to `size` bytes."""
    plain = Batch([bytes(size)]).encode()[61:]
    packed = zstandard.ZstdCompressor().compress(plain)

    class Packed(Batch):
        def _record(self, index: int, value: bytes | None) -> bytes:
            return packed

    return Packed([None], attributes=ZSTD).encode()


def _streams_group_heartbeat(world: World) -> bytes:
    """A join with as many tasks as a group may have."""
    empty = compact_array(0, b"")
    subtopologies = compact_array(20, each(20, COMPACT_SIX, compact_array(1, compact_text(world.topic)) + 5 * empty + b"\0"))
    member = compact_text("costly-streams") + compact_text("member") + i32(0) + i32(0) + b"\0\0" + i32(30_000)
    return member + i8(1) + i32(0) + subtopologies + b"\0" + 3 * empty + compact_text("process") + i8(-1) + b"\0\0\0" + FALSE + b"\0"


def _push_telemetry(world: World) -> bytes:
    """Half a million empty data points of one gauge."""
    payload = otlp.payload(otlp.field(1, b"n" * 256) + otlp.field(5, otlp.field(1, b"") * 500_000))
    return world.telemetry_ids + FALSE + i8(ZSTD) + compact_text(zstandard.compress(payload)) + b"\0"


def _consumer_group_heartbeat(world: World) -> bytes:
    """A join with as many topics as a member may have, and an expression that compiles to much."""
    topics = compact_array(100_001, each(100_000, COMPACT_SIX) + compact_text(world.topic))
    member = compact_text("costly-consumers") + compact_text("member") + i32(0) + b"\0\0" + i32(30_000)
    return member + topics + compact_text("(.{1,100}x){1,50}") + b"\0" + compact_array(0, b"") + b"\0"


def _share_group_heartbeat(world: World) -> bytes:
    topics = compact_array(100_001, each(100_000, COMPACT_SIX) + compact_text(world.topic))
    return compact_text("costly-workers") + compact_text("member") + i32(0) + b"\0" + topics + b"\0"


def _share_session(epoch: int, fields: bytes, batches: int) -> bytes:
    """10,000 partitions, each with so many acknowledgement batches."""
    acknowledgements = compact_array(batches, (i64(0) + i64(7) + compact_array(8, b"\1\2" * 4) + b"\0") * batches)
    partitions = compact_array(10_000, b"".join(i32(index) + acknowledgements + b"\0" for index in range(10_000)))
    return compact_text("g" * 1024) + compact_text("member") + i32(epoch) + fields + compact_array(1, bytes(16) + partitions + b"\0")


def _share_partitions(topic: bytes, fields: bytes) -> bytes:
    """The longest group id, and as many partitions as a request may name. `fields` follow each partition's number."""
    partitions = compact_array(10_000, b"".join(i32(number % 1000) + fields for number in range(10_000)))
    return compact_text("g" * 1024) + compact_array(1, topic + partitions + b"\0") + b"\0"


def _produce(world: World) -> bytes:
    records = opened(120_000_000)
    partition = i32(0) + i32(len(records)) + records
    return NULL + struct.pack(">hi", -1, 30_000) + array(1, text(world.topic) + array(12, partition * 12))


def _fetch(world: World) -> bytes:
    count = 80_000
    rows = b"".join([struct.pack(">iiqqi", number, -1, 0, -1, 1 << 20) for number in range(count)])
    topics = array(1, text(world.topic) + array(count, rows))
    return struct.pack(">iiiibii", -1, 0, 0, 1 << 20, 0, 0, 0) + topics + array(0, b"") + text("")


def fetch_again(session_id: int) -> bytes:
    """The whole frame of the second Fetch of a session."""
    body = struct.pack(">iiiibii", -1, 0, 0, 1 << 20, 0, session_id, 1) + array(0, b"") + array(0, b"") + text("")
    return framed(request_header(1, 11) + body)


def _list_offsets(world: World) -> bytes:
    count = 200_000
    rows = b"".join([struct.pack(">iiq", number, -1, 0) for number in range(count)])
    return i32(-1) + i8(0) + array(1, text(world.topic) + array(count, rows))


def _offset_commit(world: World) -> bytes:
    partition = array(1, struct.pack(">iqi", 0, 5, -1) + NULL)
    topics = (text(world.topic) + partition) * 20_000 + each(20_000, SIX, partition)
    return text(world.group) + i32(-1) + text("") + NULL + array(40_000, topics)


def _txn_offset_commit(world: World) -> bytes:
    partition = array(1, struct.pack(">iqi", 0, 5, -1) + NULL)
    topics = (text(world.topic) + partition) * 20_000 + each(20_000, SIX, partition)
    return text("costly-offsets") + text(world.group) + struct.pack(">qh", 1, 0) + array(40_000, topics)


_PRODUCER = struct.pack(">qh", 1, 0)


def _add_partitions_to_txn(world: World) -> bytes:
    def rest(count: int) -> bytes:
        return _PRODUCER + FALSE + compact_array(1, compact_text(world.topic) + compact_array(count, numbers(0, count)) + b"\0") + b"\0"

    return compact_array(20_001, compact_text("wide") + rest(100_000) + each(20_000, COMPACT_SIX, rest(1))) + b"\0"


def _list_transactions(_: World) -> bytes:
    producer_ids = compact_array(100_000, struct.pack(">100000q", *range(100_000)))
    return compact_array(150_000, each(150_000, COMPACT_SIX)) + producer_ids + i64(0) + compact_text("(a|b*){50}" * 10) + b"\0"


def _write_txn_markers(world: World) -> bytes:
    """One partition gets a marker 20,000 times; the others do not exist."""
    topic = compact_text(world.topic) + compact_array(200_000, i32(7) * 20_000 + numbers(1_000, 180_000)) + b"\0"
    return compact_array(1, struct.pack(">qh", 1, 0) + FALSE + compact_array(1, topic) + i32(0) + b"\0") + b"\0"


def _offset_delete(world: World) -> bytes:
    topics = (text(world.topic) + array(1, i32(1))) * 20_000 + each(20_000, SIX, array(1, i32(1)))
    return text(world.group) + array(40_000, topics)


def _join_group(_: World) -> bytes:
    count = 100_000
    return text("joined") + i32(10_000) + i32(10_000) + text("") + text("consumer") + array(count, each(count, SIX, i32(0)))


def _sync_group(world: World) -> bytes:
    count = 100_000
    assignments = array(count, each(count, SIX, i32(0)))
    return text(world.rebalancing) + i32(world.generation_id) + text(world.member_id) + NULL + assignments


def _create_topics(_: World) -> bytes:
    topics = each(10_000, COMPACT_SIX, i32(1) + b"\0\1" + b"\1\1\0")
    return compact_array(10_000, topics) + i32(60_000) + TRUE + b"\0"


def _alter_configs(_: World) -> bytes:
    resource = array(1, text("retention.ms") + text("1"))
    return array(50_000, each(50_000, i8(2) + SIX, resource)) + FALSE


def _incremental_alter_configs(world: World) -> bytes:
    items = ",".join(f"{number}:1" for number in range(4_000))
    config = text("leader.replication.throttled.replicas") + i8(2) + text(items)
    resources = i8(2) + text(world.topic) + array(1, config) + each(50_000, i8(2) + SIX, array(0, b""))
    return array(50_001, resources) + TRUE


def _alter_client_quotas(_: World) -> bytes:
    operations = array(1, text("producer_byte_rate") + struct.pack(">d", 1e9) + FALSE)
    return array(30_000, each(30_000, i32(1) + text("client-id") + SIX, operations)) + FALSE


def _alter_scram(_: World) -> bytes:
    upsertion = i8(1) + i32(4096) + compact_text(b"s" * 16) + compact_text(b"p" * 32) + b"\0"
    return b"\1" + compact_array(20_000, each(20_000, COMPACT_SIX, upsertion)) + b"\0"


_ACL_END = i8(3) + text("User:somebody") + text("*") + i8(3) + i8(3)

# API: version and what makes its body. Those that fill the broker come before those that list what it has.
REQUESTS = {
    "ApiVersions": (0, lambda _: b""),
    "SaslHandshake": (1, lambda _: text("x" * 32_767)),
    "SaslAuthenticate": (0, lambda _: i32(1 << 20) + bytes(1 << 20)),
    "Produce": (7, _produce),
    "Fetch": (11, _fetch),
    "ListOffsets": (4, _list_offsets),
    "OffsetForLeaderEpoch": (3, lambda world: i32(-2) + array(1, text(world.topic) + array(200_000, struct.pack(">iii", 7, -1, 0) * 200_000))),
    "Metadata": (8, lambda _: array(150_000, each(150_000, SIX)) + FALSE * 3),
    "DescribeTopicPartitions": (0, lambda _: compact_array(200_000, each(200_000, COMPACT_SIX, b"\0")) + i32(2000) + b"\xff\0"),
    "FindCoordinator": (4, lambda _: i8(0) + compact_array(200_000, each(200_000, COMPACT_SIX)) + b"\0"),
    "JoinGroup": (3, _join_group),
    "SyncGroup": (3, _sync_group),
    "Heartbeat": (3, lambda _: text("g" * 32_767) + i32(1) + text("m" * 32_767) + text("i" * 32_767)),
    "LeaveGroup": (3, lambda world: text(world.rebalancing) + array(60_000, each(60_000, SIX, NULL))),
    "OffsetCommit": (7, _offset_commit),
    "TxnOffsetCommit": (2, _txn_offset_commit),
    "OffsetFetch": (8, lambda _: compact_array(30_000, each(30_000, COMPACT_SIX, b"\0\0")) + FALSE + b"\0"),
    "OffsetDelete": (0, _offset_delete),
    "DescribeGroups": (4, lambda _: array(200_000, each(200_000, SIX)) + TRUE),
    "ConsumerGroupHeartbeat": (1, _consumer_group_heartbeat),
    "ConsumerGroupDescribe": (1, lambda _: compact_array(200_000, each(200_000, COMPACT_SIX)) + TRUE + b"\0"),
    "ListGroups": (4, lambda _: compact_array(250_000, each(250_000, COMPACT_SIX)) + b"\0"),
    "DeleteGroups": (1, lambda _: array(200_000, each(200_000, SIX))),
    "ShareGroupHeartbeat": (1, _share_group_heartbeat),
    "ShareFetch": (1, lambda _: _share_session(0, i32(1) * 5, 0) + compact_array(0, b"") + b"\0"),
    "ShareAcknowledge": (1, lambda _: _share_session(1, b"", 1) + b"\0"),
    "ShareGroupDescribe": (1, lambda _: compact_array(200_000, each(200_000, COMPACT_SIX)) + TRUE + b"\0"),
    "AlterShareGroupOffsets": (0, lambda world: _share_partitions(compact_text(world.topic), bytes(9))),
    "DescribeShareGroupOffsets": (1, lambda world: compact_array(1, _share_partitions(compact_text(world.topic), b"")) + b"\0"),
    "DeleteShareGroupOffsets": (0, lambda world: compact_text("g" * 1024) + compact_array(10_000, (compact_text(world.topic) + b"\0") * 10_000) + b"\0"),
    "InitializeShareGroupState": (0, lambda _: _share_partitions(bytes(16), bytes(13))),
    "ReadShareGroupState": (0, lambda _: _share_partitions(bytes(16), bytes(5))),
    "WriteShareGroupState": (0, lambda _: _share_partitions(bytes(16), bytes(16) + compact_array(20, bytes(20 * 20)) + b"\0")),
    "DeleteShareGroupState": (0, lambda _: _share_partitions(bytes(16), bytes(1))),
    "ReadShareGroupStateSummary": (1, lambda _: _share_partitions(bytes(16), bytes(5))),
    "StreamsGroupHeartbeat": (1, _streams_group_heartbeat),
    "StreamsGroupDescribe": (0, lambda _: compact_array(200_000, each(200_000, COMPACT_SIX)) + TRUE + b"\0"),
    "StreamsGroupTopologyDescriptionUpdate":
        (0, lambda _: 2 * compact_text("any") + i32(0) + compact_array(100_000, each(100_000, COMPACT_SIX, b"\1\0")) + b"\1\0\0"),
    "GetTelemetrySubscriptions": (0, lambda _: bytes(16) + b"\0"),
    "PushTelemetry": (0, _push_telemetry),
    "InitProducerId": (1, lambda _: NULL + i32(1)),
    "AddPartitionsToTxn": (4, _add_partitions_to_txn),
    "AddOffsetsToTxn": (1, lambda _: text("t" * 32_767) + _PRODUCER + text("g" * 32_767)),
    "EndTxn": (1, lambda _: text("t" * 32_767) + _PRODUCER + TRUE),
    "DescribeTransactions": (0, lambda _: compact_array(200_000, each(200_000, COMPACT_SIX)) + b"\0"),
    "ListTransactions": (2, _list_transactions),
    "DescribeProducers": (0, lambda world: compact_array(1, compact_text(world.topic) + compact_array(200_000, bytes(4 * 200_000)) + b"\0") + b"\0"),
    "WriteTxnMarkers": (1, _write_txn_markers),
    "DeleteRecords": (1, lambda world: array(1, text(world.topic) + array(200_000, (i32(3) + i64(0)) * 200_000)) + i32(30_000)),
    "AlterReplicaLogDirs": (1, lambda world: array(1, text(world.log_dir) + array(1, text(world.topic) + array(250_000, numbers(0, 250_000))))),
    "DescribeLogDirs": (1, lambda world: array(1, text(world.topic) + array(250_000, numbers(0, 250_000)))),
    "CreateTopics": (5, _create_topics),
    "CreatePartitions": (1, lambda _: array(80_000, each(80_000, SIX, i32(5) + i32(-1))) + i32(30_000) + TRUE),
    "ElectLeaders": (1, lambda world: i8(0) + array(1, text(world.topic) + array(200_000, numbers(0, 200_000))) + i32(30_000)),
    "AlterPartitionReassignments": (0, lambda world: i32(30_000) + compact_array(1, compact_text(world.topic) + compact_array(
        80_000, b"".join(i32(number) + b"\0\0" for number in range(80_000))) + b"\0") + b"\0"),
    "ListPartitionReassignments": (0, lambda _: i32(30_000) + compact_array(80_000, each(80_000, COMPACT_SIX, b"\2\0\0\0\0\0")) + b"\0"),
    "DescribeConfigs": (1, lambda world: array(12_000, (i8(4) + text(str(world.node_id)) + i32(-1)) * 12_000) + TRUE),
    "AlterConfigs": (1, _alter_configs),
    "IncrementalAlterConfigs": (0, _incremental_alter_configs),
    "ListConfigResources": (1, lambda _: compact_array(40_000, b"\2" * 40_000) + b"\0"),
    "CreateAcls": (1, lambda _: array(10_000, each(10_000, i8(2) + SIX, _ACL_END))),
    "DescribeAcls": (1, lambda _: i8(1) + NULL + i8(1) + NULL + NULL + i8(1) + i8(1)),
    "DeleteAcls": (1, lambda _: array(10_000, each(10_000, i8(2) + SIX, _ACL_END))),
    "AlterClientQuotas": (0, _alter_client_quotas),
    "DescribeClientQuotas": (0, lambda _: array(0, b"") + FALSE),
    "AlterUserScramCredentials": (0, _alter_scram),
    "DescribeUserScramCredentials": (0, lambda _: compact_array(200_000, each(200_000, COMPACT_SIX, b"\0")) + b"\0"),
    "CreateDelegationToken": (1, lambda _: array(100_000, each(100_000, text("User") + SIX)) + i64(-1)),
    "DescribeDelegationToken": (1, lambda _: array(100_000, each(100_000, text("User") + SIX))),
    "RenewDelegationToken": (1, lambda _: i32(1 << 20) + bytes(1 << 20) + i64(-1)),
    "ExpireDelegationToken": (1, lambda _: i32(1 << 20) + bytes(1 << 20) + i64(-1)),
    "DescribeQuorum": (0, lambda _: compact_array(1, compact_text("__cluster_metadata") + compact_array(200_000, bytes(5 * 200_000)) + b"\0") + b"\0"),
    "DescribeCluster": (0, lambda _: TRUE + b"\0"),
    "UpdateFeatures": (0, lambda _: i32(30_000) + compact_array(200_000, each(200_000, COMPACT_SIX, b"\0\1\0\0")) + b"\0"),
    "AddRaftVoter": (0, lambda _: b"\0" + i32(1) + i32(9) + bytes(16) + compact_array(60_000, each(60_000, COMPACT_SIX, b"\1\0\0\0")) + b"\0"),
    "RemoveRaftVoter": (0, lambda _: b"\0" + i32(9) + bytes(16) + b"\0"),
    "UnregisterBroker": (0, lambda _: i32(9) + b"\0"),
    "UnregisterController": (0, lambda _: i32(9) + b"\0"),
    "DeleteTopics": (3, lambda world: array(100_001, text(world.deletable) + each(100_000, SIX)) + i32(30_000)),
}  # fmt: skip

# They need a listener on which clients log in.
WITH_LOGIN = ("CreateDelegationToken", "DescribeDelegationToken", "RenewDelegationToken", "ExpireDelegationToken")


def request(api: str, key: int, flexible: bool, world: World) -> bytes:
    """The whole frame, with its size in front."""
    version, body = REQUESTS[api]
    return framed(request_header(key, version, flexible=flexible) + body(world))
