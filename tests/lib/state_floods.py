"""One flood for each kind of state that a request can leave in a broker, and the requests that leave none.

A flood repeats a round of requests, each time with new names, until the broker refuses it. Where the broker evicts instead, it sends
all its rounds. Their number is for a container of 256 MiB. A new API gets a flood here, or a line in `STATELESS`.
"""

import base64
import json
import struct
import uuid
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from types import SimpleNamespace
from typing import NamedTuple

from lib import otlp
from lib.batch import Batch
from lib.broker import HanzoStream, wait_for
from lib.coordinator import wait_for_coordinator
from lib.costly import array, text
from lib.floods import PARTITION_RESPONSE, flood_producers, init_producer
from lib.health import http_get
from lib.metrics import metric
from lib.ports import free_port
from lib.queues import ACCEPT, RELEASE, Member, acquired, error_of
from lib.rest import Rest
from lib.router import error_name
from lib.transactional import TRANSACTIONAL
from lib.wire import Connection, framed, request_header

TOPIC = "events"
PASSWORD = "floods-secret-5d21"
SUBSCRIPTION_RESOURCE, GROUP_RESOURCE = 16, 32
SECONDS = 120
# A flood goes on for so many rounds after the first refusal.
ROUNDS_AT_THE_LIMIT = 5
# A segment rolls after 8,192 aborts, and only then can they leave memory.
ABORTS, ABORTING_PARTITIONS = 9000, 20

OK = "NONE"
POLICY_VIOLATION = "POLICY_VIOLATION"
GROUP_FULL = "GROUP_MAX_SIZE_REACHED"
METADATA_FULL = "hanzo.metadata.max.bytes"
# The round is repeated after these.
TRANSIENT = {
    "COORDINATOR_LOAD_IN_PROGRESS",
    "COORDINATOR_NOT_AVAILABLE",
    "NOT_COORDINATOR",
    "CONCURRENT_TRANSACTIONS",
    "NOT_LEADER_OR_FOLLOWER",
    "LEADER_NOT_AVAILABLE",
}

# ACLs need an authorizer, and delegation tokens a login.
SECURED = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS;User:owner",
    "sasl.enabled.mechanisms": "PLAIN",
    "listener.name.client.plain.sasl.jaas.config": (
        f'org.apache.kafka.common.security.plain.PlainLoginModule required user_owner="{PASSWORD}";'
    ),
    "delegation.token.secret.key": "floods-token-key-secret-08aa",
}


class Outcome(NamedTuple):
    """What became of one part of a request: the name of its error, or an HTTP error code."""

    error: str
    message: str = ""


class Target:
    """A broker, and a client's connection to it."""

    def __init__(self, own_broker: Callable[..., HanzoStream], settings: dict[str, str], is_secured: bool):
        self.rest_url = f"http://127.0.0.1:{free_port()}"
        if is_secured:
            self.broker = own_broker(settings | SECURED, listeners={"CLIENT": "SASL_PLAINTEXT"})
        else:
            self.broker = own_broker(settings | {"hanzo.rest.listener": self.rest_url, "hanzo.rest.queues": "true"})
        self.broker.expect_complaint("WARN")
        self.is_secured = is_secured
        self.topic_id: uuid.UUID | None = None
        self.connection: Connection | None = None

    def start(self) -> None:
        self.broker.start()
        self.close()
        self.connection = Connection(self.broker.address("CLIENT" if self.is_secured else "PLAINTEXT"), SECONDS)
        if self.is_secured:
            self.connection.log_in("owner", PASSWORD)

    def close(self) -> None:
        if self.connection:
            self.connection.socket.close()

    def ask(self, api: str, version: int, **fields):
        return self.connection.ask(api, version, **fields)

    def create_topics(self, names: Iterable[str], partitions: int = 1, configs: dict[str, str] | None = None) -> list:
        entries = [{"name": key, "value": value} for key, value in (configs or {}).items()]
        topic = {"num_partitions": partitions, "replication_factor": 1, "assignments": [], "configs": entries}
        topics = [topic | {"name": name} for name in names]
        return self.ask("CreateTopics", 7, topics=topics, timeout_ms=SECONDS * 1000, validate_only=False).topics

    def wait_until_loaded(self) -> None:
        def is_loaded() -> bool:
            transactions = self.ask("ListTransactions", 0, state_filters=["Dead"], producer_id_filters=[])
            return transactions.error_code == 0 and self.ask("ListGroups", 4, states_filter=["Dead"]).error_code == 0

        wait_for(is_loaded, SECONDS, "the coordinators have loaded")


@dataclass(frozen=True)
class Flood:
    """`requests` are the APIs and routes whose state it grows. `send` sends the round with a number."""

    requests: tuple[str, ...]
    send: Callable[[Target, int], list[Outcome]]
    rounds: int
    # The error at the limit, and a part of its message.
    refusal: str | None = None
    message: str = ""
    # The broker need not refuse it: it evicts, or the rounds stay within the limit.
    may_pass: bool = False
    # Of `TOPIC`, which is created first.
    partitions: int = 1
    prepare: Callable[[Target], None] = lambda _: None
    # Shows that the state is bounded, where no refusal does.
    check: Callable[[Target], None] = lambda _: None
    is_secured: bool = False

    def begin(self, target: Target) -> None:
        (created,) = target.create_topics([TOPIC], self.partitions)
        assert created.error_code == 0, created
        target.topic_id = created.topic_id
        self.prepare(target)

    def round(self, target: Target, number: int) -> list[Outcome]:
        """Fails on any error but the flood's refusal."""
        outcomes: list[Outcome] = []

        def is_decided() -> bool:
            outcomes[:] = self.send(target, number)
            return not any(outcome.error in TRANSIENT for outcome in outcomes)

        wait_for(is_decided, SECONDS, lambda: f"round {number} is decided: {set(outcomes)}", every=0.005)
        assert outcomes
        for error, message in set(outcomes):
            assert error in (OK, self.refusal), f"round {number}: {error} {message}"
            assert error == OK or self.message in message, f"round {number}: {message}"
        return outcomes

    def fill(self, target: Target) -> int:
        """Floods the broker up to its limit, and a little beyond. Returns the number of rounds."""
        accepted = refused_rounds = number = 0
        while number < self.rounds and refused_rounds < ROUNDS_AT_THE_LIMIT:
            errors = [outcome.error for outcome in self.round(target, number)]
            accepted += errors.count(OK)
            refused_rounds += self.refusal in errors
            number += 1

        assert accepted, "nothing was accepted"
        assert refused_rounds or self.may_pass, f"no refusal in {number} rounds"
        self.check(target)
        return number


def _outcomes(rows: Iterable) -> list[Outcome]:
    return [Outcome(error_name(row.error_code), getattr(row, "error_message", None) or "") for row in rows]


def _partition_outcomes(topics: Iterable) -> list[Outcome]:
    return _outcomes(row for topic in topics for row in topic.partitions)


def _names(number: int, count: int, length: int = 0) -> list[str]:
    return [f"n{number}-{index}-".ljust(length, "x") for index in range(count)]


def _name(number: int, length: int = 0) -> str:
    return _names(number, 1, length)[0]


def _http(url: str, method: str, path: str, body: dict, content_type: str = "application/json") -> Outcome:
    status, response = Rest(url).ask(method, path, body, {"Content-Type": content_type})
    return Outcome(OK) if status == 200 else Outcome(str(response.get("error_code", status)), json.dumps(response))


# Metadata

_THROTTLED_REPLICAS = ",".join(f"{number}:1" for number in range(10_000, 13_750))


def _topic_configs(target: Target, number: int) -> list[Outcome]:
    configs = {f"{role}.replication.throttled.replicas": _THROTTLED_REPLICAS for role in ("leader", "follower")}
    return _outcomes(target.create_topics(_names(number, 10), configs=configs))


def _topics(target: Target, number: int) -> list[Outcome]:
    return _outcomes(target.create_topics(_names(number, 200, 200)))


def _partitions(target: Target, number: int) -> list[Outcome]:
    topics = [{"name": TOPIC, "count": 500 * (number + 1), "assignments": None}]
    return _outcomes(target.ask("CreatePartitions", 3, topics=topics, timeout_ms=SECONDS * 1000, validate_only=False).results)


def _automatic_topics(target: Target, number: int) -> list[Outcome]:
    topics = [{"name": name} for name in _names(number, 100)]
    return _outcomes(target.ask("Metadata", 8, topics=topics, allow_auto_topic_creation=True).topics)


def _set_configs(target: Target, resource_type: int, names: list[str], key: str, value: str) -> list[Outcome]:
    configs = [{"name": key, "config_operation": 0, "value": value}]
    resources = [{"resource_type": resource_type, "resource_name": name, "configs": configs} for name in names]
    return _outcomes(target.ask("IncrementalAlterConfigs", 1, resources=resources, validate_only=False).responses)


def _group_settings(target: Target, number: int) -> list[Outcome]:
    return _set_configs(target, GROUP_RESOURCE, _names(number, 500), "share.auto.offset.reset", "earliest")


def _settings_of_long_groups(target: Target, number: int) -> list[Outcome]:
    configs = [{"name": "share.auto.offset.reset", "value": "earliest"}, {"name": "share.isolation.level", "value": "read_committed"}]
    resources = [{"resource_type": GROUP_RESOURCE, "resource_name": name, "configs": configs} for name in _names(number, 10, 10_000)]
    return _outcomes(target.ask("AlterConfigs", 2, resources=resources, validate_only=False).responses)


def _metrics_subscriptions(target: Target, number: int) -> list[Outcome]:
    return _set_configs(target, SUBSCRIPTION_RESOURCE, _names(number, 10), "match", "client_id=([a-z]{20}x){20}")


def _acls(target: Target, number: int) -> list[Outcome]:
    acl = {"resource_type": 2, "resource_pattern_type": 3, "principal": "User:a", "host": "*", "operation": 3, "permission_type": 3}
    return _outcomes(target.ask("CreateAcls", 3, creations=[acl | {"resource_name": name} for name in _names(number, 1000)]).results)


def _quotas(target: Target, number: int) -> list[Outcome]:
    ops = [{"key": "producer_byte_rate", "value": 1e9, "remove": False}]
    entries = [{"entity": [{"entity_type": "client-id", "entity_name": name}], "ops": ops} for name in _names(number, 1000)]
    return _outcomes(target.ask("AlterClientQuotas", 1, entries=entries, validate_only=False).entries)


def _users(target: Target, number: int) -> list[Outcome]:
    credential = {"mechanism": 1, "iterations": 4096, "salt": b"s" * 16, "salted_password": b"p" * 32}
    upsertions = [credential | {"name": name} for name in _names(number, 1000)]
    return _outcomes(target.ask("AlterUserScramCredentials", 0, deletions=[], upsertions=upsertions).results)


def _tokens(target: Target, number: int) -> list[Outcome]:
    renewers = [{"principal_type": "User", "principal_name": name} for name in _names(number, 200)]
    return _outcomes([target.ask("CreateDelegationToken", 2, renewers=renewers, max_lifetime_ms=-1)])


# Groups


def _create_offsets_topic(target: Target) -> None:
    wait_for_coordinator(target.connection, "first")


def _offset_rows(count: int, metadata: str = "") -> list[dict]:
    row = {"committed_offset": 1, "committed_leader_epoch": -1, "committed_metadata": metadata}
    return [{"name": TOPIC, "partitions": [row | {"partition_index": index} for index in range(count)]}]


def _commit(target: Target, group: str, partitions: int) -> list[Outcome]:
    fields = {"group_id": group, "generation_id_or_member_epoch": -1, "member_id": "", "topics": _offset_rows(partitions)}
    return _partition_outcomes(target.ask("OffsetCommit", 8, **fields).topics)


def _offsets(target: Target, number: int) -> list[Outcome]:
    return _commit(target, _name(number, 200), 200)


def _join(target: Target, version: int, group: str, protocol_type: str, metadata: bytes):
    fields = {"group_id": group, "session_timeout_ms": 1_800_000, "rebalance_timeout_ms": 1_800_000, "member_id": ""}
    return target.ask("JoinGroup", version, protocol_type=protocol_type, protocols=[{"name": "range", "metadata": metadata}], **fields)


def _classic_members(target: Target, number: int) -> list[Outcome]:
    # A repeated round must not join the same group, which would wait for the first member.
    group = str(uuid.uuid4())
    joined = _join(target, 3, group, _name(number, 30_000), bytes(10_000))
    if joined.error_code != 0:
        return _outcomes([joined])

    member = {"group_id": group, "generation_id": joined.generation_id, "member_id": joined.member_id}
    return _outcomes([target.ask("SyncGroup", 2, assignments=[{"member_id": joined.member_id, "assignment": bytes(10_000)}], **member)])


def _pending_members(target: Target, number: int) -> list[Outcome]:
    (outcome,) = _outcomes([_join(target, 4, _name(number, 8000), "consumer", b"")])
    return [Outcome(OK) if outcome.error == "MEMBER_ID_REQUIRED" else outcome]


def _consumer_members(target: Target, number: int) -> list[Outcome]:
    member = {"group_id": _name(number), "member_id": "member", "member_epoch": 0, "rack_id": "r" * 30_000, "topic_partitions": []}
    topics = [TOPIC, *_names(number, 100, 100)]
    return _outcomes([target.ask("ConsumerGroupHeartbeat", 1, rebalance_timeout_ms=60_000, subscribed_topic_names=topics, **member)])


def _streams_members(target: Target, number: int) -> list[Outcome]:
    member = {"group_id": _name(number, 15_000), "member_id": "member", "member_epoch": 0, "process_id": "process", "client_tags": []}
    tasks = {"active_tasks": [], "standby_tasks": [], "warmup_tasks": []}
    topology = {"epoch": 0, "subtopologies": [{"subtopology_id": "0", "source_topics": [TOPIC]}]}
    return _outcomes([target.ask("StreamsGroupHeartbeat", 1, rebalance_timeout_ms=60_000, topology=topology, **member, **tasks)])


# Share groups


def _create_share_topics(target: Target) -> None:
    _create_offsets_topic(target)
    key = f"first:{base64.urlsafe_b64encode(target.topic_id.bytes).decode().rstrip('=')}:0"

    def has_coordinator() -> bool:
        return target.ask("FindCoordinator", 6, key_type=2, coordinator_keys=[key]).coordinators[0].error_code == 0

    wait_for(has_coordinator, SECONDS, "the share coordinator")


def _share_groups(target: Target, number: int) -> list[Outcome]:
    member = {"group_id": _name(number), "member_id": "member", "member_epoch": 0}
    return _outcomes([target.ask("ShareGroupHeartbeat", 1, subscribed_topic_names=[TOPIC], **member)])


def _reset(target: Target, group: str, partitions: int) -> list[Outcome]:
    topics = [{"topic_name": TOPIC, "partitions": [{"partition_index": index, "start_offset": 0} for index in range(partitions)]}]
    response = target.ask("AlterShareGroupOffsets", 0, group_id=group, topics=topics)
    return _outcomes([response]) if response.error_code else _partition_outcomes(response.responses)


def _share_offsets(target: Target, number: int) -> list[Outcome]:
    return _reset(target, _name(number, 200), 200)


def _share_state(target: Target, number: int) -> list[Outcome]:
    def request(api: str, **fields) -> list[Outcome]:
        topics = [{"topic_id": target.topic_id, "partitions": [{"partition": 0} | fields]}]
        return _partition_outcomes(target.ask(api, 0, group_id=group, topics=topics).results)

    # A repeated round would be fenced in the same group.
    group = str(uuid.uuid4())
    outcomes = request("InitializeShareGroupState", state_epoch=1, start_offset=0)
    if outcomes[0].error == OK:
        outcomes = request("ReadShareGroupState", leader_epoch=0)
    if outcomes[0].error != OK:
        return outcomes

    batches = [{"first_offset": 2 * index, "last_offset": 2 * index, "delivery_state": 2, "delivery_count": 1} for index in range(1, 5000)]
    return request("WriteShareGroupState", state_epoch=1, leader_epoch=0, start_offset=0, state_batches=batches)


def _subscribe_workers(target: Target) -> None:
    _create_share_topics(target)
    wait_for(lambda: set(_reset(target, "workers", 500)) == {Outcome(OK)}, SECONDS, "the group has its state")


def _share_sessions(target: Target, number: int) -> list[Outcome]:
    topics = [{"topic_id": target.topic_id, "partitions": [{"partition_index": it, "acknowledgement_batches": []} for it in range(500)]}]
    session = {"group_id": "workers", "member_id": f"member-{number}", "share_session_epoch": 0, "forgotten_topics_data": []}
    limits = {"max_wait_ms": 0, "min_bytes": 1, "max_bytes": 1 << 20, "max_records": 500, "batch_size": 500}
    return _outcomes([target.ask("ShareFetch", 1, topics=topics, **session, **limits)])


def _produce(target: Target, topic: str, batch: Batch) -> list[Outcome]:
    data = [{"name": topic, "partition_data": [{"index": 0, "records": batch.encode()}]}]
    response = target.ask("Produce", 8, transactional_id=None, acks=-1, timeout_ms=SECONDS * 1000, topic_data=data)
    return _outcomes(response.responses[0].partition_responses)


def _produce_tasks(target: Target) -> None:
    _create_share_topics(target)
    assert _produce(target, TOPIC, Batch([b"task"] * 100)) == [Outcome(OK)]


def _share_acknowledgements(target: Target, number: int) -> list[Outcome]:
    """A new group accepts every other task, which leaves the most ranges."""
    group = SimpleNamespace(name=str(uuid.uuid4()), topic_id=target.topic_id)
    outcomes = _reset(target, group.name, 1)
    if outcomes != [Outcome(OK)]:
        return outcomes

    member = Member(target.connection, group)
    assert acquired(member.await_records()) == [(0, 99, 1)]
    return [Outcome(error_of(member.acknowledge((0, 99, *[RELEASE, ACCEPT] * 50))))]


# Producers and transactions


def _producers(target: Target, number: int) -> list[Outcome]:
    return [Outcome(error_name(code)) for code in flood_producers(target.connection, TOPIC, 200, range(64 * number, 64 * (number + 1)))]


def _create_transactions_topic(target: Target) -> None:
    assert init_producer(target.connection, "first") == 0


def _init(target: Target, transactional_id: str) -> tuple[list[Outcome], dict]:
    response = target.ask("InitProducerId", 1, transactional_id=transactional_id, transaction_timeout_ms=900_000)
    identity = {"transactional_id": transactional_id, "producer_id": response.producer_id, "producer_epoch": response.producer_epoch}
    return _outcomes([response]), identity


def _transactional_ids(target: Target, number: int) -> list[Outcome]:
    return _init(target, _name(number, 16_000))[0]


def _begin(target: Target, transactional_id: str, partitions: int) -> tuple[list[Outcome], dict]:
    outcomes, identity = _init(target, transactional_id)
    if outcomes != [Outcome(OK)]:
        return outcomes, identity

    fields = identity | {"topics": [{"name": TOPIC, "partitions": list(range(partitions))}]}
    response = target.ask("AddPartitionsToTxn", 3, **{f"v3_and_below_{name}": value for name, value in fields.items()})
    codes = {row.partition_error_code for topic in response.results_by_topic_v3_and_below for row in topic.results_by_partition}
    return [Outcome(error_name(code)) for code in codes], identity


def _open_transactions(target: Target, number: int) -> list[Outcome]:
    return _begin(target, _name(number), 1000)[0]


def _commit_first_offsets(target: Target) -> None:
    _create_transactions_topic(target)
    _create_offsets_topic(target)
    assert set(_commit(target, "first", 200)) == {Outcome(OK)}


def _pending_offsets(target: Target, number: int) -> list[Outcome]:
    """Ever more open transactions overwrite the offsets of one group."""
    outcomes, identity = _init(target, str(uuid.uuid4()))
    if outcomes == [Outcome(OK)]:
        outcomes = _outcomes([target.ask("AddOffsetsToTxn", 3, group_id="first", **identity)])
    if outcomes != [Outcome(OK)]:
        return outcomes

    return _partition_outcomes(target.ask("TxnOffsetCommit", 2, group_id="first", topics=_offset_rows(200, "m" * 250), **identity).topics)


def _aborts(target: Target, number: int) -> list[Outcome]:
    """One transaction in every partition."""
    outcomes, identity = _begin(target, "aborting", ABORTING_PARTITIONS)
    if outcomes != [Outcome(OK)]:
        return outcomes

    producer = {"producer_id": identity["producer_id"], "producer_epoch": identity["producer_epoch"], "base_sequence": 0}
    batch = Batch([b"v"], attributes=TRANSACTIONAL, **producer).encode()
    rows = b"".join(struct.pack(">ii", index, len(batch)) + batch for index in range(ABORTING_PARTITIONS))
    body = text("aborting") + struct.pack(">hi", -1, SECONDS * 1000) + array(1, text(TOPIC) + array(ABORTING_PARTITIONS, rows))
    target.connection.send_raw(framed(request_header(0, 7) + body))
    codes = {row[1] for row in PARTITION_RESPONSE.iter_unpack(target.connection.receive_frame()[14 + len(TOPIC) : -4])}

    return [Outcome(error_name(code)) for code in codes] + _outcomes([target.ask("EndTxn", 3, committed=False, **identity)])


def _check_aborts_left_memory(target: Target) -> None:
    def used() -> float:
        return metric(http_get(target.broker, "/metrics")[1], "hanzo_memory_used_bytes", purpose="log_indexes")

    all_bytes = 32 * ABORTS * ABORTING_PARTITIONS
    wait_for(lambda: 0 < used() < all_bytes / 4, SECONDS, lambda: f"the logs keep {used()} bytes, of {all_bytes} of aborts")


def _markers(target: Target, number: int) -> list[Outcome]:
    topics = [{"name": name, "partition_indexes": [0]} for name in (TOPIC, "__consumer_offsets")]
    marker = {"producer_epoch": 0, "transaction_result": False, "topics": topics, "coordinator_epoch": 0}
    markers = [marker | {"producer_id": 1000 * number + index} for index in range(1000)]
    return _partition_outcomes(topic for result in target.ask("WriteTxnMarkers", 1, markers=markers).markers for topic in result.topics)


# Sessions and telemetry


def _fetch_sessions(target: Target, number: int) -> list[Outcome]:
    partition = array(1, struct.pack(">iiqqi", 0, -1, 0, -1, 1 << 20))
    topics = array(2000, b"".join(text(name) + partition for name in _names(number, 2000, 249)))
    body = struct.pack(">iiiibii", -1, 0, 0, 1 << 20, 0, 0, 0) + topics + array(0, b"") + text("")
    target.connection.send_raw(framed(request_header(1, 11) + body))

    error, session_id = struct.unpack_from(">hi", target.connection.receive_frame(), 8)
    return [Outcome(error_name(error) if error or session_id else "no session")]


def _subscribe_to_metrics(target: Target) -> None:
    assert otlp.subscribe(target.connection, "all", metrics="*") == OK


_GAUGES = otlp.payload(*(otlp.gauge(name, 1) for name in _names(0, 200, 200)))


def _telemetry(target: Target, number: int) -> list[Outcome]:
    instance = target.ask("GetTelemetrySubscriptions", 0)
    return _outcomes([instance, otlp.push(target.connection, instance, _GAUGES)])


# HTTP


def _schemas(target: Target, number: int) -> list[Outcome]:
    """Most of it is in the metadata, which is no part of a schema's text."""
    schema = {"schemaType": "JSON", "schema": json.dumps({"title": _name(number)}), "metadata": {"properties": {"note": "n" * 100_000}}}
    return [_http(target.broker.registry, "POST", f"/subjects/{_name(number)}/versions", schema)]


def _subject_settings(target: Target, number: int) -> list[Outcome]:
    subject = _name(number, 500)
    return [
        _http(target.broker.registry, "PUT", f"/config/{subject}", {"compatibility": "NONE"}),
        _http(target.broker.registry, "PUT", f"/mode/{subject}", {"mode": "READONLY"}),
    ]


def _create_schemas_topic(target: Target) -> None:
    Rest(target.broker.registry).register("first", {"type": "null"})


def _schema_records(target: Target, number: int) -> list[Outcome]:
    keys = [json.dumps({"keytype": "CONFIG", "subject": name, "magic": 0}).encode() for name in _names(number, 200)]
    return _produce(target, "_schemas", Batch([b'{"compatibilityLevel":"NONE"}'] * len(keys), keys=keys))


def _create_rest_topics(target: Target) -> None:
    assert set(_outcomes(target.create_topics(f"rest-{number}" for number in range(1500)))) == {Outcome(OK)}


def _rest_writers(target: Target, number: int) -> list[Outcome]:
    body = {"records": [{"value": "v" * 10_000}]}
    return [_http(target.rest_url, "POST", f"/topics/rest-{number % 1500}", body, "application/vnd.kafka.json.v2+json")]


def _http_queues(target: Target, number: int) -> list[Outcome]:
    return [_http(target.rest_url, "POST", f"/queues/{_name(number, 500)}/{TOPIC}/acquire", {"wait_ms": 0})]


def _serve_first_queue(target: Target) -> None:
    _create_share_topics(target)
    wait_for(lambda: _http_queues(target, -1) == [Outcome(OK)], SECONDS, "a queue is served")


def _console_plans(target: Target, number: int) -> list[Outcome]:
    return [_http(f"http://{target.broker.host}:{target.broker.http_port}", "POST", "/api/v1/topics", {"name": _name(number, 200)})]


def _metadata(api: str, send: Callable[[Target, int], list[Outcome]], **options) -> Flood:
    return Flood((api,), send, 1000, POLICY_VIOLATION, **{"message": METADATA_FULL} | options)


FLOODS = {
    "topic_configs": _metadata("CreateTopics", _topic_configs),
    "long_topics": _metadata("CreateTopics", _topics, message="hanzo.replicas.max"),
    "partitions": _metadata("CreatePartitions", _partitions, message="hanzo.replicas.max"),
    "automatic_topics": Flood(("Metadata",), _automatic_topics, 200, "UNKNOWN_TOPIC_OR_PARTITION"),
    "group_settings": _metadata("IncrementalAlterConfigs", _group_settings),
    "long_groups": _metadata("AlterConfigs", _settings_of_long_groups),
    "metrics_subscriptions": _metadata("IncrementalAlterConfigs", _metrics_subscriptions),
    "acls": _metadata("CreateAcls", _acls, is_secured=True),
    "quotas": _metadata("AlterClientQuotas", _quotas),
    "users": _metadata("AlterUserScramCredentials", _users, is_secured=True),
    # Its response has no message.
    "tokens": _metadata("CreateDelegationToken", _tokens, message="", is_secured=True),
    "committed_offsets": Flood(
        ("OffsetCommit",), _offsets, 5000, "INVALID_COMMIT_OFFSET_SIZE", partitions=200, prepare=_create_offsets_topic
    ),
    "classic_members": Flood(("JoinGroup", "SyncGroup"), _classic_members, 5000, GROUP_FULL, prepare=_create_offsets_topic),
    "pending_members": Flood(("JoinGroup",), _pending_members, 20_000, GROUP_FULL, prepare=_create_offsets_topic),
    "consumer_members": Flood(("ConsumerGroupHeartbeat",), _consumer_members, 5000, GROUP_FULL, prepare=_create_offsets_topic),
    "streams_members": Flood(("StreamsGroupHeartbeat",), _streams_members, 10_000, GROUP_FULL, prepare=_create_offsets_topic),
    "share_groups": Flood(
        ("ShareGroupHeartbeat",), _share_groups, 1200, GROUP_FULL, may_pass=True, partitions=1000, prepare=_create_share_topics
    ),
    "share_offsets": Flood(
        ("AlterShareGroupOffsets",), _share_offsets, 2000, POLICY_VIOLATION, partitions=200, prepare=_create_share_topics
    ),
    "share_state": Flood(
        ("InitializeShareGroupState", "WriteShareGroupState"), _share_state, 2000, POLICY_VIOLATION, prepare=_create_share_topics
    ),
    "share_sessions": Flood(
        ("ShareFetch",), _share_sessions, 2000, "SHARE_SESSION_LIMIT_REACHED", partitions=500, prepare=_subscribe_workers
    ),
    "share_acknowledgements": Flood(
        ("ShareFetch", "ShareAcknowledge"), _share_acknowledgements, 1000, may_pass=True, prepare=_produce_tasks
    ),
    "producers": Flood(("Produce",), _producers, 500, "KAFKA_STORAGE_ERROR", partitions=200),
    "transactional_ids": Flood(("InitProducerId",), _transactional_ids, 20_000, POLICY_VIOLATION, prepare=_create_transactions_topic),
    "open_transactions": Flood(
        ("AddPartitionsToTxn",), _open_transactions, 5000, POLICY_VIOLATION, partitions=1000, prepare=_create_transactions_topic
    ),
    "pending_offsets": Flood(
        ("AddOffsetsToTxn", "TxnOffsetCommit"),
        _pending_offsets,
        5000,
        "INVALID_COMMIT_OFFSET_SIZE",
        partitions=200,
        prepare=_commit_first_offsets,
    ),
    "aborts": Flood(
        ("EndTxn",),
        _aborts,
        ABORTS,
        may_pass=True,
        partitions=ABORTING_PARTITIONS,
        prepare=_create_transactions_topic,
        check=_check_aborts_left_memory,
    ),
    "markers": Flood(("WriteTxnMarkers",), _markers, 150, may_pass=True, prepare=_create_offsets_topic),
    "fetch_sessions": Flood(("Fetch",), _fetch_sessions, 300, "no session"),
    "telemetry": Flood(("GetTelemetrySubscriptions", "PushTelemetry"), _telemetry, 6000, may_pass=True, prepare=_subscribe_to_metrics),
    "schemas": Flood(("registry Register",), _schemas, 3000, "42205", "hanzo.memory.bytes"),
    "subject_settings": Flood(("registry SetConfig", "registry SetMode"), _subject_settings, 10_000, "42205", "hanzo.memory.bytes"),
    "schema_records": Flood(("Produce",), _schema_records, 2000, POLICY_VIOLATION, "hanzo.memory.bytes", prepare=_create_schemas_topic),
    "rest_writers": Flood(("REST produce",), _rest_writers, 1500, may_pass=True, prepare=_create_rest_topics),
    "http_queues": Flood(("REST acquire",), _http_queues, 300, "503", may_pass=True, partitions=100, prepare=_serve_first_queue),
    "console_plans": Flood(("console POST",), _console_plans, 1500, may_pass=True),
}

# Why the other requests need no flood. Capture only produces, and the console applies a plan with the requests that are listed here.
# Its logins are limited to 1,000, and tests/soak/test_churn.py has them.
STATELESS = {
    "It only reads": """
        ApiVersions ListOffsets OffsetForLeaderEpoch OffsetFetch DescribeGroups ListGroups ConsumerGroupDescribe ShareGroupDescribe
        StreamsGroupDescribe DescribeShareGroupOffsets ReadShareGroupStateSummary DescribeAcls DescribeConfigs ListConfigResources
        DescribeLogDirs DescribeDelegationToken DescribeClientQuotas DescribeUserScramCredentials DescribeQuorum DescribeCluster
        DescribeProducers DescribeTransactions ListTransactions DescribeTopicPartitions ListPartitionReassignments TopicProblems
    """,
    "It only deletes": """
        DeleteTopics DeleteRecords DeleteGroups OffsetDelete LeaveGroup DeleteAcls ExpireDelegationToken DeleteShareGroupState
        DeleteShareGroupOffsets UnregisterBroker UnregisterController RemoveRaftVoter
    """,
    "It changes what exists, and adds nothing": """
        Heartbeat RenewDelegationToken ElectLeaders UpdateFeatures ReadShareGroupState AddRaftVoter
    """,
    "It moves replicas that exist, at most one to each broker or directory": "AlterPartitionReassignments AlterReplicaLogDirs",
    "It creates only the three internal topics": "FindCoordinator",
    "Its state ends with the connection, and connections are limited": "SaslHandshake SaslAuthenticate",
    "It is always declined": "StreamsGroupTopologyDescriptionUpdate",
    "It only reads, or passes on what another request has asked for, or requests the compaction of an existing replica": "NodeMessage",
}
STATELESS_IN_THE_REGISTRY = {"DeleteSubject", "DeleteVersion", "DeleteConfig", "DeleteMode"}
