"""`apply` leaves the cluster as the catalog declares it, or refuses before it changes anything. Each test has an empty broker."""

import json
import shutil
from pathlib import Path

import pytest
import yaml

from lib.batch import Batch
from lib.broker import REPOSITORY, wait_for
from lib.events import Generator
from lib.produce import fetch, produce
from lib.production import OneNode

CATALOGS = Path(__file__).parent / "catalogs"
CONFIG = REPOSITORY / "config"
GOOD, BAD = b'{"n":1}', b"x"
ADDITIVE = "schema_evolution: additive\n"


class Node(OneNode):
    """One node, and a copy of the example catalogs."""

    def write(self, name: str, content) -> str:
        (self.directory / name).write_text(content if isinstance(content, str) else json.dumps(content))
        return name

    def cli(self, verb: str, file, *flags: str, status: int = 0, registry: str | None = None) -> str:
        done = self.run(verb, self.directory / file, *flags, "--registry", registry or self.registry_url())
        assert done.returncode == status, done.stdout + done.stderr
        return done.stdout + done.stderr

    def apply(self, file, *flags: str) -> str:
        """Also checks that nothing is left to do."""
        output = self.cli("apply", file, "--yes", *flags)
        self.cli("plan", file, "--detailed-exitcode", *flags)
        return output

    def refuses(self, file, reason: str, **options) -> None:
        def state():
            rest = self.rest()
            return rest.get("/schemas"), rest.ask("GET", "/config/usage-value"), self.topics()

        before = state()
        for verb, *flags in (("plan",), ("plan", "--output", "json"), ("apply", "--yes")):
            assert reason in self.cli(verb, file, *flags, status=1, **options)
        assert state() == before

    def topics(self) -> dict[str, dict]:
        described = json.loads(self.command("topics", "describe", "--output", "json"))
        return {topic["name"]: topic["configs"] for topic in described if not topic["name"].startswith("_")}

    def stores(self, topic: str, value: bytes, key: bytes | None = None) -> bool:
        """False if the record becomes a dead letter."""
        with self.connect() as connection:
            wait_for(lambda: fetch(connection, topic, 0, wait_ms=0).error_code == 0, 30, "the broker leads")
            produced = produce(connection, topic, Batch([value, None], [key, None], headers=[(b"probe", b"")]).encode())
            assert produced.error_code == 0
            return bytes(fetch(connection, topic, produced.base_offset).records).count(b"probe") == 2

    def references(self, subject: str) -> list[str]:
        return [used["name"] for used in self.rest().get(f"/subjects/{subject}/versions/latest").get("references", [])]


@pytest.fixture
def node(tmp_path):
    shutil.copytree(CATALOGS, tmp_path, dirs_exist_ok=True)
    node = Node(tmp_path)
    node.start()
    yield node
    node.kill()
    assert not node.unexpected_complaints()


def usage(extra: str = "", schema: str = "usage.json") -> str:
    return f"topics:\n  usage: {{schema: schemas/{schema}, validation: dead_letter, {extra}}}\n"


def test_a_compatible_schema_that_rejects_current_records_is_marked(node):
    node.apply("01-usage.yaml")
    assert "! records that are valid now may fail validation: /currency" in node.cli("plan", "02-currency.yaml")
    node.cli("apply", "02-currency.yaml", status=1)
    assert node.stores("usage", GOOD)


def test_a_reverted_schema_becomes_the_newest_version(node):
    for file in ("01-usage.yaml", "02-currency.yaml", "01-usage.yaml"):
        node.apply(file)
    assert node.rest().get("/subjects/usage-value/versions") == [1, 2, 3]
    assert node.stores("usage", GOOD)


def test_validation_is_switched_off_without_prune(node):
    node.apply("03-off.yaml")
    assert "hanzo.validation" not in node.topics()["usage"], "Apache Kafka would refuse the key"
    node.apply("01-usage.yaml")
    wait_for(lambda: not node.stores("usage", BAD), 30, "validation is on")
    assert "hanzo.validation dead_letter -> off" in node.apply("03-off.yaml")
    wait_for(lambda: node.stores("usage", BAD), 30, "validation is off")


def test_other_declared_defaults_replace_earlier_values(node):
    for target, lenient in (("rejects", "true"), ("dead_letter", "false")):
        rest = f"dead_letter: {{topic: {target}}}\nschemas: {{other: {{file: schemas/usage.json, lenient: {lenient}}}}}"
        node.apply(node.write("c.yaml", usage() + rest))
        assert node.topics()["usage"]["hanzo.dead.letter.topic"] == target
    assert node.rest().get("/config/other")["compatibilityPolicy"] == "STRICT"


def test_the_key_field_is_case_sensitive(node):
    for key in ("teamid", "teamId"):
        assert f"has no field {key}" in node.apply(node.write("c.yaml", usage(f"key: {key}")))
        assert node.topics()["usage"]["hanzo.validation.key"] == key


def test_a_key_field_that_an_avro_schema_lacks_is_refused(node):
    catalog = "topics: {offers: {schema: schemas/offer.avsc, references: [schemas/price.avsc], validation: reject, key: KEY}}"
    node.refuses(node.write("c.yaml", catalog.replace("KEY", "cents")), "has no field cents")
    node.apply(node.write("c.yaml", catalog.replace("KEY", "/price/cents")))


def test_a_renamed_field_is_refused_by_the_rule_and_noted_without_it(node):
    node.apply("01-usage.yaml")
    assert "note: schema usage-value: /n: the field is removed or renamed" in node.cli("plan", "04-renamed.yaml")
    node.refuses(node.write("c.yaml", ADDITIVE + usage(schema="usage-renamed.json")), "/n: the field is removed or renamed")
    node.cli("apply", "04-renamed.yaml")


def test_the_rule_covers_referenced_avro_types(node):
    file = node.write("c.yaml", ADDITIVE + (CATALOGS / "06-shared-types.yaml").read_text())
    node.apply(file)
    node.write("schemas/price.avsc", (CATALOGS / "schemas/price.avsc").read_text().replace("int", "long"))
    node.refuses(file, "/price/cents: the type changes from int to long")


def test_a_json_reference_is_found_beside_its_file(node):
    node.apply("05-neighbour.yaml")
    assert node.references("events-value") == ["usage.json"]


def test_a_protobuf_import_is_found_beside_its_file_or_the_catalog(node):
    node.write("schemas/money.proto", 'syntax = "proto3"; message Money { int64 cents = 1; }')
    for topic, name in (("near", "money.proto"), ("far", "schemas/money.proto")):
        node.write("schemas/bill.proto", f'syntax = "proto3"; import "{name}"; message Bill {{ Money sum = 1; }}')
        node.apply(node.write("c.yaml", f"topics: {{{topic}: {{schema: schemas/bill.proto, references: [schemas/money.proto]}}}}"))
        assert node.references(f"{topic}-value") == [name]


def test_a_broken_schema_with_new_references_changes_nothing(node):
    for schema, reason in (({"allOf": [{"$ref": "usage.json"}], "type": "objekt"}, "objekt"), ({"$ref": "nowhere.json"}, "nowhere.json")):
        node.write("schemas/event.json", schema)
        node.refuses("05-neighbour.yaml", reason)


def test_a_schema_that_cannot_validate_is_refused_only_with_validation(node):
    node.write("schemas/usage.json", {"type": "string", "pattern": "^(?!x)"})
    node.apply("03-off.yaml")
    node.refuses("01-usage.yaml", "uses look-around")


def test_shared_types_refer_only_to_what_they_use(node):
    for _ in range(3):
        node.apply("06-shared-types.yaml")
    assert {schema["version"] for schema in node.rest().get("/schemas")} == {1}
    assert [node.references(subject) for subject in ("Price", "offers-value", "orders-value")] == [[], ["Price"], ["Buyer", "Price"]]
    node.apply(CONFIG / "data-pipeline.yaml", "--only", "schemas")


def test_the_data_pipeline_can_validate(node):
    shutil.copytree(CONFIG / "schemas/data-pipeline", node.directory / "schemas/data-pipeline")
    catalog = yaml.safe_load((CONFIG / "data-pipeline.yaml").read_text())
    for topic in catalog["topics"].values():
        topic |= {"validation": "dead_letter", "partitions": 1}
    node.apply(node.write("pipeline.yaml", catalog), "--replication", "1")


def test_unused_references_of_an_earlier_release_cause_no_new_version(node):
    references = []
    for subject, file in (("Buyer", "buyer"), ("Price", "price"), ("orders-value", "order")):
        node.rest().register(subject, (CATALOGS / f"schemas/{file}.avsc").read_text(), "AVRO", references=references)
        references.append({"name": subject, "subject": subject, "version": 1})
    node.apply("06-shared-types.yaml")
    assert {schema["version"] for schema in node.rest().get("/schemas")} == {1}


@pytest.mark.parametrize("level", ["", "compatibility: FULL_TRANSITIVE"])
def test_plan_fails_for_an_incompatible_schema(node, level):
    node.apply("01-usage.yaml")
    node.write("schemas/usage.json", {"type": "object", "properties": {"n": {"type": "string"}}})
    node.refuses(node.write("c.yaml", usage(level)), "cannot read what version 1 wrote")
    assert "may fail validation" in node.apply(node.write("c.yaml", usage("compatibility: NONE")))


def test_plan_fails_for_an_incompatible_schema_whose_reference_changes_too(node):
    node.apply("06-shared-types.yaml")
    for file, field in (("price", {"default": 0}), ("offer", {})):
        schema = json.loads((CATALOGS / f"schemas/{file}.avsc").read_text())
        schema["fields"].append({"name": "added", "type": "int", **field})
        node.write(f"schemas/{file}.avsc", schema)
    node.refuses("06-shared-types.yaml", "registering the schema of 'offers-value'")


def test_another_clusters_registry_is_refused_for_validation_only(node, broker):
    node.refuses("01-usage.yaml", "it belongs to cluster", registry=broker.registry)
    node.cli("apply", "03-off.yaml", registry=broker.registry)


def test_discovery_of_a_registry_on_a_port_chosen_by_the_system(node):
    node.brokers[1].settings["hanzo.registry.listener"] = "127.0.0.1:0"
    node.brokers[1].restart()
    node.command("apply", CATALOGS / "01-usage.yaml")
    assert "usage-value" in node.command("export")


def test_prune_keeps_dead_letter_topics_in_use_and_throttles(node):
    throttles = {f"{role}.replication.throttled.replicas": "0:1" for role in ("leader", "follower")}
    moves = {"hanzo.validation": "dead_letter"}
    node.create_topic("usage", config=throttles | {"segment.ms": "3600000"})
    node.create_topic("tool-events", config=moves)
    node.create_topic("scratch", config=moves | {"hanzo.dead.letter.topic": "scratch.dlq"})
    for name in ("usage.dlq", "dead_letter", "scratch.dlq"):
        node.create_topic(name)
    config = "{hanzo.validation: dead_letter, hanzo.dead.letter.topic: '{topic}.dlq'}"
    node.apply(node.write("c.yaml", f"naming: {{except: ['tool-*']}}\ntopics: {{usage: {{config: {config}}}}}"), "--prune")
    topics = node.topics()
    assert set(topics) == {"usage", "usage.dlq", "tool-events", "dead_letter"}
    assert throttles.items() <= topics["usage"].items() and "segment.ms" not in topics["usage"]


def test_a_catalog_of_two_thousand_topics_is_read(node):
    rows = "".join(f"  t{number}: {{partitions: 1, replication: 1, retention: 1d, config: {{segment.ms: 1d}}}}\n" for number in range(2000))
    assert "2000 to create" in node.cli("plan", node.write("c.yaml", f"topics:\n{rows}"))


def test_the_standard_applies_over_its_released_version_and_accepts_its_events(node):
    only = ("--only", "topics,schemas")
    node.apply("released/topics.yaml", *only)
    assert "done: 11 altered" in node.cli("apply", CONFIG / "topics.yaml", *only)

    def stores(topic: str, without: str = "", key: bytes | None = None, **fields) -> bool:
        event = Generator(seed=1).of(topic)
        value = {name: content for name, content in (json.loads(event.value) | fields).items() if name != without}
        return node.stores(topic, json.dumps(value).encode(), key if without or key else event.key)

    assert stores("audit_log", type="iam.auth.login_failed", data={"email": "ada@example.com"})
    assert stores("audit_log", type="iam.api-key.created", data={"key_id": 7, "method": {}})
    assert not stores("audit_log", type="iam.auth.login_success", data={})
    assert not stores("audit_log", type="login")
    key_fields = {"audit_log": "org_id", "billing_events": "org_id", "llm_usage": "team_id", "events_plugin_ingestion": "team_id"}
    for topic, field in key_fields.items():
        assert stores(topic, without=field) and stores(topic, without=field, key=b"any")
        assert not stores(topic, key=b"another")
    for topic in ("billing_events", "llm_usage", "events_plugin_ingestion", "agent_rpc_metering"):
        assert stores(topic) and stores(topic, type="some.new-type", data={})
        assert not stores(topic, data={}) and not stores(topic, type="some.new-type", id="")


def test_a_payload_of_the_standard_can_gain_a_field_and_not_lose_one(node):
    shutil.copytree(CONFIG, node.directory / "config")
    node.apply("config/topics.yaml", "--only", "schemas")
    schema = json.loads((CONFIG / "schemas/llm_usage.json").read_text())
    fields = schema["then"]["properties"]["data"]["properties"]
    fields["region"] = {"type": "string", "default": "eu"}
    node.write("config/schemas/llm_usage.json", schema)
    assert "version 1 -> 2" in node.cli("apply", "config/topics.yaml", "--only", "schemas")
    del fields["provider"]
    node.write("config/schemas/llm_usage.json", schema)
    node.refuses("config/topics.yaml", "/data/provider: the field is removed or renamed")


def test_every_topic_and_group_of_the_standard_has_a_user():
    standard, services = (yaml.safe_load((CONFIG / name).read_text()) for name in ("topics.yaml", "services.yaml"))
    users = standard["credentials"] + services["credentials"]
    assert {topic for user in users for topic in user.get("write", [])} == set(standard["topics"]) - {"dead_letter"}
    assert {group: user["read"] for user in users for group in user.get("groups", [])} == {
        name: group["topics"] for name, group in standard["groups"].items()
    }


def test_leaving_out_the_schemas_of_a_validating_topic_is_pointed_out(node):
    note = "--only leaves out schemas"
    assert note in node.cli("plan", CONFIG / "topics.yaml", "--only", "topics", "--replication", "1")
    assert note not in node.cli("plan", CONFIG / "topics.yaml", "--only", "schemas,topics", "--replication", "1")
