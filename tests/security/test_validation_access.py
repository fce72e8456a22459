"""ACLs around schemas and dead letters, and replays that must not repeat, on the production cluster."""

import json
import struct
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext

from lib.batch import Batch
from lib.broker import release_binary, wait_for
from lib.commands import run
from lib.produce import end_offset, produce
from lib.rest import Rest
from lib.terminal import Terminal
from lib.wire import Connection

# Concurrent replays then meet during the first rebalance, as they do with the default.
BROKER_SETTINGS = {"group.initial.rebalance.delay.ms": "200"}
TARGET = "hanzo.dead.letter.topic"
TOPIC_AUTHORIZATION_FAILED, INVALID_REQUEST, INVALID_RECORD = 29, 42, 87
TOPIC_EXISTS = 36
JSON = {"Content-Type": "application/json"}
NUMBERS = {"type": "object", "additionalProperties": {"type": "integer"}}


def append(cluster, topic: str, *batches: Batch, user: str = "admin") -> None:
    with cluster.connect(cluster.leader_of(topic), user) as connection:
        for batch in batches:
            assert produce(connection, topic, batch.encode()).error_code == 0


def count(cluster, topic: str) -> int:
    with cluster.connect(cluster.leader_of(topic)) as connection:
        return end_offset(connection, topic)


def register(cluster, subject: str, schema: dict, *schema_type: str, **parts) -> int:
    schema_id = cluster.rest().register(subject, schema, *schema_type, **parts)
    rests = [cluster.rest(broker=number) for number in cluster.running()]
    wait_for(lambda: all(rest.ask("GET", f"/schemas/ids/{schema_id}")[0] == 200 for rest in rests), 60, "every broker has the schema")
    return schema_id


def test_a_reader_of_a_schema_may_read_what_it_refers_to(production):
    def record(subject: str, name: str, field: str, kind: str) -> int:
        references = [{"name": kind, "subject": kind, "version": 1}] if kind.istitle() else []
        schema = {"type": "record", "name": name, "fields": [{"name": field, "type": kind}]}
        return register(production, subject, schema, "AVRO", references=references)

    record("Amount", "Amount", "cents", "int")
    record("Price", "Price", "amount", "Amount")
    record("Amount", "Amount", "cents", "long")
    record("Buyer", "Buyer", "name", "string")
    record("orders-value", "Order", "buyer", "Buyer")
    offer = record("offers-value", "Offer", "price", "Price")
    production.allow("bob", "--operation", "Read", "--topic", "offers")
    deserialize = AvroDeserializer(SchemaRegistryClient(production.registry_client("bob")))
    value = deserialize(struct.pack(">bib", 0, offer, 14), SerializationContext("offers", MessageField.VALUE))
    assert value == {"price": {"amount": {"cents": 7}}}
    bob = production.rest("bob")
    assert bob.ask("POST", "/subjects/Amount", {"schema": bob.get("/subjects/Amount/versions/1")["schema"]})[0] == 200
    for method, path in [("GET", "Buyer/versions/1"), ("GET", "Amount/versions/2"), ("GET", "Amount/versions/latest"), ("DELETE", "Price")]:
        assert bob.ask(method, f"/subjects/{path}")[0] == 403, path
    assert production.rest("alice").ask("GET", "/subjects/Price/versions/1")[0] == 403


def set_target(cluster, user: str, api: str, topic: str, target: str) -> int:
    return configure(cluster, user, api, topic, {TARGET: target})


def configure(cluster, user: str, api: str, topic: str, values: dict[str, str | None]) -> int:
    """None removes a key."""
    configs = [{"name": key, "value": value} for key, value in values.items() if value is not None]
    with cluster.connect(user=user) as connection:
        if api == "CreateTopics":
            new = {"name": topic, "num_partitions": 1, "replication_factor": 3, "assignments": [], "configs": configs}
            return connection.ask(api, 7, topics=[new], timeout_ms=60_000).topics[0].error_code
        if api == "IncrementalAlterConfigs":
            configs = [{"name": key, "value": value, "config_operation": int(value is None)} for key, value in values.items()]
        resource = {"resource_type": 2, "resource_name": topic, "configs": configs}
        return connection.ask(api, 1, resources=[resource], validate_only=False).responses[0].error_code


@pytest.mark.parametrize("api", ["CreateTopics", "AlterConfigs", "IncrementalAlterConfigs"])
def test_a_dead_letter_target_needs_write_and_create(production, topic_name, api):
    user, ledger, missing = production.new_user(), production.create_topic(topic_name("ledger")), topic_name("missing")
    production.allow(user, "--operation", "All", "--topic", f"{user}_", "--prefixed")
    first, second = f"{user}_first", f"{user}_second"
    if api != "CreateTopics":
        second = production.create_topic(first)
    for target in (ledger, missing, "other.{topic}"):
        assert set_target(production, user, api, first, target) == TOPIC_AUTHORIZATION_FAILED, target
    production.allow(user, "--operation", "Write", "--topic", ledger, "--topic", missing)
    assert set_target(production, user, api, first, missing) == TOPIC_AUTHORIZATION_FAILED
    assert set_target(production, user, api, first, ledger) == 0
    assert set_target(production, user, api, second, "{topic}.dlq") == 0


@pytest.mark.parametrize("api", ["CreateTopics", "AlterConfigs", "IncrementalAlterConfigs"])
def test_diverting_records_needs_read_on_their_topic(production, api):
    user = production.new_user()
    topic, mode = f"{user}_payments", "hanzo.validation"
    production.allow(user, "--operation", "All", "--topic", f"{user}_", "--prefixed")
    production.allow(user, "--deny", "--operation", "Read", "--topic", topic)
    if api != "CreateTopics":
        stored = {mode: "dead_letter", f"{mode}.subject": "s", f"{mode}.key": "k", TARGET: "guarded"}
        production.create_topic(topic, config=stored)
        for change in [{key: value} for key in stored if key != mode for value in (f"{user}_own", None)]:
            values = stored | change if api == "AlterConfigs" else change
            assert configure(production, user, api, topic, values) == TOPIC_AUTHORIZATION_FAILED, change
        assert configure(production, user, api, topic, stored | {"retention.ms": "9000000"}) == 0
        assert configure(production, user, api, topic, {mode: "off"}) == 0
    for values in ({mode: "dead_letter"}, {TARGET: f"{user}_own"}):
        assert configure(production, user, api, topic, values) == TOPIC_AUTHORIZATION_FAILED, values
    assert configure(production, user, api, topic, {mode: "reject", f"{mode}.key": "id"}) == 0


@pytest.mark.parametrize("api", ["CreateTopics", "AlterConfigs", "IncrementalAlterConfigs"])
def test_the_effective_target_needs_write_when_diversion_begins_or_it_changes(production, api):
    user = production.new_user()
    production.allow(user, "--operation", "All", "--topic", f"{user}_", "--prefixed")
    on = {"hanzo.validation": "dead_letter"}
    # What is stored, and the change.
    cases = {"default": ({}, on), "stored": ({TARGET: "dead_letter"}, on), "removed": (on | {TARGET: f"{user}_own"}, {TARGET: None})}
    requests = {}
    for name, (stored, change) in cases.items():
        if api == "CreateTopics" and name == "stored":
            continue
        if api != "CreateTopics":
            production.create_topic(f"{user}_{name}", config=stored)
        requests[f"{user}_{name}"] = change if api == "IncrementalAlterConfigs" else stored | change

    for topic, values in requests.items():
        assert configure(production, user, api, topic, values) == TOPIC_AUTHORIZATION_FAILED, topic
    unchanged = production.create_topic(f"{user}_unchanged", config=on)
    assert configure(production, user, api, unchanged, on | {"retention.ms": "9000000"}) == (TOPIC_EXISTS if api == "CreateTopics" else 0)

    production.allow(user, "--operation", "Write", "--topic", "dead_letter")
    for topic, values in requests.items():
        assert configure(production, user, api, topic, values) == 0, topic


def test_two_allowed_requests_do_not_add_up_to_the_default_target(production):
    user = production.new_user()
    production.allow(user, "--operation", "All", "--topic", f"{user}_", "--prefixed")
    topic = production.create_topic(f"{user}_raced")
    resource = {"resource_type": 2, "resource_name": topic}
    changes = [{"name": "hanzo.validation", "value": "dead_letter"}, {"name": TARGET, "value": None, "config_operation": 1}]

    with production.connect(user=user) as first, production.connect(user=user) as second:
        for _ in range(20):
            assert set_target(production, user, "AlterConfigs", topic, f"{user}_own") == 0
            for connection, change in zip((first, second), changes, strict=True):
                connection.send("IncrementalAlterConfigs", 1, resources=[{**resource, "configs": [change]}])
            first.receive_frame()
            second.receive_frame()
            [result] = first.ask("DescribeConfigs", 4, resources=[{**resource, "configuration_keys": ["hanzo.validation", TARGET]}]).results
            values = {config.name: config.value for config in result.configs}
            assert values.get("hanzo.validation") != "dead_letter" or values.get(TARGET) == f"{user}_own", values


def test_importing_a_high_schema_id_needs_alter_configs_on_the_cluster(production):
    user = production.new_user()
    production.allow(user, "--operation", "All", "--topic", "imported")
    registry = production.rest(user)
    # In a context of its own, because the last import leaves no id there.
    subject = ":.imports:imported-value"
    assert registry.ask("PUT", f"/mode/{subject}", {"mode": "IMPORT"})[0] == 200

    for schema_id in (2**30 + 1, 2**31 - 1):
        status, _, message = registry.refused("POST", f"/subjects/{subject}/versions", {"schema": '"int"', "id": schema_id, "version": 1})
        assert (status, "AlterConfigs on the cluster" in message) == (403, True)
    assert registry.register(subject, '"int"', "AVRO", id=2**30, version=1) == 2**30
    assert registry.register(":.imports:imported-key", '"long"', "AVRO") == 2**30 + 1

    production.allow(user, "--operation", "AlterConfigs", "--cluster")
    assert registry.register(subject, '"string"', "AVRO", id=2**31 - 1, version=2) == 2**31 - 1


def test_dead_letters_are_validated_by_a_target_that_rejects(production, topic_name):
    target = production.create_topic(topic_name("strict"), config={"hanzo.validation": "reject"})
    config = {"hanzo.validation": "dead_letter", TARGET: target}
    topic = production.create_topic(topic_name(), config=config, avoid=production.leader_of(target))
    register(production, f"{target}-value", {"type": "object", "title": target})
    register(production, f"{topic}-value", {**NUMBERS, "title": topic})
    with production.connect(production.leader_of(topic)) as connection:
        assert produce(connection, topic, Batch([b"{}", b"[]"]).encode()).error_code == INVALID_RECORD
    append(production, topic, Batch([b'{"n": "an object"}']))
    assert count(production, target) == 1


@pytest.fixture
def validated(production, topic_name) -> tuple[str, str]:
    """A topic that accepts numbers, and its dead-letter topic."""
    letters = production.create_topic(topic_name("letters"))
    topic = production.create_topic(topic_name(), config={"hanzo.validation": "dead_letter", TARGET: letters})
    register(production, f"{topic}-value", {**NUMBERS, "title": topic})
    return topic, letters


def test_a_configured_target_keeps_working(production, validated):
    (topic, letters), user = validated, production.new_user()
    production.allow(user, "--operation", "All", "--topic", topic)
    append(production, topic, Batch([b"x"]), user=user)
    assert count(production, letters) == 1
    assert set_target(production, user, "AlterConfigs", topic, letters) == 0
    assert production.run("configs", "alter", "--topic", topic, "--delete", TARGET, user=user).returncode == 0


def test_the_content_of_rejected_records_needs_read(production, validated):
    (topic, _), user = validated, production.new_user()
    append(production, topic, Batch([b'{"private-key": "private-value"}']))
    console = Rest(f"{production.http_url(production.leader_of(topic))}/api/v1", production.http_headers(user) | JSON, production.tls)

    def views() -> list[str]:
        return [production.run("topics", "problems", topic, user=user).stdout, json.dumps(console.get(f"/topics/{topic}"))]

    production.allow(user, "--operation", "Write", "--topic", topic)
    for view in views():
        assert "private" not in view and "needs Read" in view, view
    _, sent = console.ask("POST", f"/topics/{topic}/send", {"value": '{"n": "own-value"}', "execute": True})
    assert "own-value" in sent["error"] and "private" not in sent["error"], sent
    production.allow(user, "--operation", "Read", "--topic", topic)
    for view in views():
        assert "private-key" in view and "private-value" in view, view


def test_an_acl_needs_a_host(production):
    acl = {"resource_type": 2, "resource_name": "t", "resource_pattern_type": 3, "principal": "User:x"}
    acl |= {"operation": 3, "permission_type": 3}
    with production.connect() as connection:
        results = connection.ask("CreateAcls", 3, creations=[{**acl, "host": ""}, {**acl, "host": "*"}]).results
    assert [result.error_code for result in results] == [INVALID_REQUEST, 0]


def letter(topic: str, *values: bytes, **headers) -> Batch:
    fields = {"topic": topic, "partition": 0, **headers}
    return Batch(list(values), headers=[(f"dead_letter.{name}".encode(), str(value).encode()) for name, value in fields.items()])


def replay(cluster, letters: str, topic: str, *flags: str) -> dict:
    return json.loads(cluster.command("dead-letters", "replay", letters, "--topic", topic, *flags, "--output", "json"))


@pytest.fixture
def topics(production, topic_name) -> tuple[str, str]:
    return production.create_topic(topic_name()), production.create_topic(topic_name("letters"))


def test_concurrent_replays_send_each_dead_letter_once(production, topics):
    topic, letters = topics
    append(production, letters, letter(topic, *[b"{}"] * 2500))
    terminal = Terminal([release_binary(), "dead-letters", "replay", letters, "--topic", topic, *production.flags()], columns=400)
    terminal.wait_for("[y/N]")
    with ThreadPoolExecutor() as pool:
        sent = list(pool.map(lambda _: replay(production, letters, topic)["sent"], range(3)))
    terminal.type("y\n")
    assert terminal.finish() == 0
    assert (sorted(sent), count(production, topic)) == ([0, 0, 2500], 2500)
    assert "another replay has sent" in terminal.shown


def test_a_dead_letter_that_was_written_twice_is_replayed_once(production, topics):
    topic, letters = topics
    first, following = (letter(topic, b"a", producer_id=7, producer_epoch=0, sequence=sequence) for sequence in (0, 1))
    other_value = letter(topic, b"b", producer_id=7, producer_epoch=0, sequence=0)
    batches = [first, following, first, other_value]
    for batch in (first, following, other_value):
        batch.timestamp_ms -= 7_200_000
    append(production, letters, *batches)
    done = replay(production, letters, topic)
    assert (done["sent"], done.get("duplicates")) == (3, 1)
    first.timestamp_ms += 7_200_000
    append(production, letters, first)
    assert replay(production, letters, topic, "--since", "1h")["sent"] == replay(production, letters, topic)["sent"] == 0
    assert count(production, topic) == 3


def test_a_replay_lists_every_target_and_skips_internal_topics(own_broker):
    broker = own_broker()
    broker.start()
    registry, console = Rest(broker.registry), Rest(f"http://127.0.0.1:{broker.http_port}/api/v1", JSON)
    registry.register("kept", {})
    for name in ("letters", "usage", "ledger"):
        assert console.ask("POST", "/topics", {"name": name, "execute": True})[0] == 200
    # The table of reasons has 1,000 rows, so the last target is in none of them.
    batches = [letter("usage", b"{}", error=f"error{number}") for number in range(1000)]
    batches += [letter(name, b"{}", key="k") for name in ("ledger", "_schemas", "__consumer_offsets")]
    with Connection(broker.bootstrap, 60) as connection:
        for batch in batches:
            assert produce(connection, "letters", batch.encode(), acks=1).error_code == 0
        wait_for(lambda: end_offset(connection, "letters") == len(batches), 60, "the dead letters are committed")
        schemas = end_offset(connection, "_schemas")
        preview = json.dumps(console.ask("POST", "/dead-letters/letters/replay", {})[1])
        assert "Target topics: ledger, usage" in preview and "2 dead letters skipped: replay never writes to internal" in preview
        words = ["dead-letters", "replay", "letters", "--topic", "usage", "--topic", "ledger", "--topic", "_schemas"]
        assert "target topics: ledger, usage\n" in run([release_binary(), *words, "--bootstrap-server", broker.bootstrap])
        assert [end_offset(connection, name) for name in ("usage", "ledger", "_schemas")] == [1000, 1, schemas]


def stored_values(cluster, topic: str) -> list[str]:
    return cluster.command("consume", topic, "--exit-at-end").split()


def writer_of(cluster, *topics: str) -> str:
    user = cluster.new_user()
    cluster.allow(user, "--operation", "Write", *(word for topic in topics for word in ("--topic", topic)))
    return user


def test_a_forged_dead_letter_waits_until_its_writer_is_trusted(production, topics, topic_name):
    (bills, letters), usage = topics, production.create_topic(topic_name("usage"))
    gateway = writer_of(production, usage, letters)
    append(production, letters, letter(bills, b"first"))
    [stamp, *_] = json.loads(production.command("consume", letters, "--exit-at-end", "--format", "json"))["headers"]
    assert stamp["key"] == "dead_letter.stamp"

    # They name another sender and copy its stamp. The progress could not list so many offsets.
    forged = letter(bills, *[b"forged"] * 150, user="User:admin")
    forged.headers.insert(0, (stamp["key"].encode(), stamp["value"].encode()))
    append(production, letters, forged, letter(usage, b"own"), user=gateway)
    append(production, letters, letter(bills, b"last"))
    shown = json.loads(production.command("dead-letters", "show", letters, "-n", "200", "--output", "json"))
    assert {(found["user"], found["writer"]) for found in shown if found["value"] == "forged"} == {("User:admin", f"User:{gateway}")}

    done = replay(production, letters, bills, "--topic", usage, "--yes", "--force")
    assert done["untrusted"] == [{"writer": f"User:{gateway}", "letters": 150, "targets": [bills]}]
    assert stored_values(production, bills) == ["first", "last"]
    assert stored_values(production, usage) == ["own"]

    words = ("dead-letters", "replay", letters, "--topic", bills)
    assert f"may not write {bills}; --trust User:{gateway} sends them" in production.command(*words, "--dry-run")
    assert "User:NAME or unknown" in production.run(*words, "--trust", gateway).stderr
    mistyped = production.run(*words, "--trust", f"User:{gateway}x")
    assert mistyped.returncode == 1
    assert "check the name" in mistyped.stderr
    assert replay(production, letters, bills, "--trust", "User:admin", "--trust", "unknown")["sent"] == 0

    # Trusting it sends what was held back, once, and nothing else again.
    trusting = ("--topic", usage, "--trust", f"User:{gateway}")
    assert [replay(production, letters, bills, *trusting)["sent"] for _ in range(2)] == [150, 0]


def test_a_full_batch_of_small_dead_letters_is_accepted(production, topics):
    """librdkafka's batches have 10,000 records, whose stamps alone are above `max.message.bytes`."""
    bills, letters = topics
    batch = letter(bills, *[b"x" * 10] * 10_000)
    batch.timestamp_step_ms = 0
    limit = len(batch.encode())
    production.command("topics", "alter", letters, "--config", f"max.message.bytes={limit}")
    production.sync()

    append(production, letters, batch)
    assert count(production, letters) == 10_000


def test_the_console_replays_by_the_writers_present_permissions(production, validated):
    topic, letters = validated
    user = writer_of(production, topic, letters)
    append(production, topic, Batch([b"invalid"]), user=user)
    append(production, letters, letter(topic, b'{"n":1}'), user=user)
    append(production, letters, letter("missing", b"{}"), user=writer_of(production, letters))
    console = Rest(f"{production.http_url(production.non_owner(letters))}/api/v1", production.http_headers() | JSON, production.tls)

    def says(body: dict) -> str:
        status, effect = console.ask("POST", f"/dead-letters/{letters}/replay", body)
        assert status == 200, effect
        return "\n".join(effect["says"])

    assert "2 dead letters will be replayed" in says({})

    # The broker's own letter is still sent.
    production.allow(user, "--deny", "--operation", "Write", "--topic", topic)
    done = says({"execute": True})
    assert "Replayed 1 of 1 dead letter." in done
    assert f"their writer User:{user}, or you, may not write {topic}" in done
    assert stored_values(production, topic) == []

    says({"execute": True, "trust": [f"User:{user}"]})
    assert stored_values(production, topic) == ['{"n":1}']


def test_a_replay_does_not_vouch_for_a_dead_letter_inside_another(production, topics):
    bills, letters = topics
    nested = letter(bills, b"forged")
    nested.headers += [(b"__dlq.errors.topic", letters.encode()), (b"__dlq.errors.group", b"workers")]
    append(production, letters, nested, user=writer_of(production, letters))

    assert replay(production, letters, letters)["sent"] == 1
    assert replay(production, letters, bills)["sent"] == 0
