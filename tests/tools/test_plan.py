"""Topics as code: plan, apply and export against a broker that begins empty."""

import json
import os
import re
import signal
import subprocess
import time
from pathlib import Path

import pytest

from conftest import broker_class
from lib import secrets
from lib.broker import REPOSITORY, WithVariables, release_binary, wait_for
from lib.ports import free_port
from lib.production import Deployment
from lib.terminal import Terminal

STANDARD = REPOSITORY / "config" / "topics.yaml"
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required"
LISTENERS = {"CLIENTS": "SASL_PLAINTEXT"}
SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS",
    "sasl.enabled.mechanisms": "SCRAM-SHA-512", "listener.name.clients.scram-sha-512.sasl.jaas.config": f"{SCRAM};",
    "controller.quota.window.num": "340",
}  # fmt: skip
NOTHING = "topics: {}\ngroups: {}\ncredentials: []\nacls: []\nquotas: []\n"
PASSWORD = "correct-horse-battery"
PASSWORDS = {
    f"{service}_PASSWORD": PASSWORD
    for service in ("INSIGHTS_CAPTURE", "LLM_GATEWAY", "IAM_SERVICE", "ANALYTICS_INGEST", "BILLING_AGGREGATOR", "AUDIT_ARCHIVER")
}
CHANGES = 5


class Cluster:
    """A broker, and files in a folder that are compared with it."""

    def __init__(self, broker, folder: Path):
        self.broker, self.folder = broker, folder
        self.environment = {**os.environ, **PASSWORDS, "HANZO_STREAM_BOOTSTRAP": broker.bootstrap, "HANZO_STREAM_REGISTRY": getattr(broker, "registry", "")}

    def run(self, *words: str, status: int = 0, stdin: str = "", environment: dict[str, str] | None = None) -> str:
        """What a command prints, and its errors where it fails."""
        command = [release_binary(), *words]
        environment = self.environment if environment is None else environment
        done = subprocess.run(command, check=False, input=stdin, capture_output=True, text=True, timeout=60, cwd=self.folder, env=environment)
        output = done.stdout + done.stderr
        assert done.returncode == status, f"{words}: exit status {done.returncode}, expected {status}\n{output}"
        assert PASSWORD not in output
        return output if status in (1, 2, 3) else done.stdout

    def write(self, text: str, name: str = "topics.yaml") -> str:
        (self.folder / name).write_text(text)
        return name

    def plan(self, text: str, *words: str, status: int = 0) -> str:
        return self.run("plan", self.write(text), *words, status=status)

    def apply(self, text: str, *words: str, status: int = 0) -> str:
        return self.run("apply", self.write(text), *words, status=status)

    def login(self, user: str, password: str) -> list[str]:
        """Options that make a command log in."""
        login = f'{SCRAM} username="{user}" password="{password}";'
        self.write(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config={login}\n", "login.properties")
        return ["--bootstrap-server", self.broker.address("CLIENTS"), "--command-config", "login.properties"]

    def names(self) -> set[str]:
        """Of all topics."""
        return {topic["name"] for topic in json.loads(self.run("topics", "list", "--output", "json", "--exclude-internal"))} - {"_schemas"}

    def topics(self) -> dict[str, tuple[int, str]]:
        """Partitions and retention of each topic."""
        topics = json.loads(self.run("topics", "describe", "--output", "json"))
        return {topic["name"]: (len(topic["partitions"]), topic["configs"].get("retention.ms", "")) for topic in topics if not topic["internal"] and topic["name"] != "_schemas"}


@pytest.fixture(scope="module")
def running(request, tmp_path_factory):
    if request.config.getoption("--bootstrap"):
        pytest.skip("needs a broker of its own")
    secrets.plant({}, PASSWORDS)
    broker = broker_class(request.config)(tmp_path_factory.mktemp("broker"), SETTINGS, listeners=LISTENERS)
    # A test logs in with a wrong password.
    broker.expect_complaint("authenticat")
    broker.start()
    yield broker
    broker.stop()
    assert not broker.unexpected_complaints()


@pytest.fixture
def cluster(running, tmp_path) -> Cluster:
    """The broker without anything that people made."""
    cluster = Cluster(running, tmp_path)
    cluster.apply(NOTHING, "--prune", "--yes")
    # Apache Kafka's brokers hear of it a moment later.
    wait_for(lambda: cluster.names() == set(), 60, "an empty cluster")
    return cluster


@pytest.fixture
def own_cluster(request, tmp_path):
    if request.config.getoption("--bootstrap") or request.config.getoption("--kafka"):
        pytest.skip("needs two of this repository's brokers")
    cluster = Deployment(tmp_path, 2, {}, WithVariables)
    cluster.start()
    wait_for(lambda: len(json.loads(cluster.command("cluster", "brokers", "--output", "json"))) == 2, 60, "two brokers")
    cluster.sync()
    yield cluster, tmp_path
    cluster.stop()


def test_a_fresh_cluster_becomes_what_the_standard_declares(cluster):
    plan = cluster.run("plan", str(STANDARD), "--detailed-exitcode", status=CHANGES)
    assert "+ schema llm_usage-value: version 1\n" in plan
    assert re.search(r"\+ topic llm_usage: partitions 8, .*hanzo.validation dead_letter.*retention.ms 14d, segment.bytes .*\n", plan)
    assert "+ acl User:billing-aggregator on topic llm_usage: allow READ DESCRIBE\n" in plan
    assert cluster.topics() == {}, "plan changes nothing"
    assert "done: " in cluster.run("apply", str(STANDARD))
    day = 86_400_000
    assert cluster.topics() == {
        "events_plugin_ingestion": (16, str(7 * day)), "llm_usage": (8, str(14 * day)), "billing_events": (4, str(30 * day)),
        "audit_log": (4, str(90 * day)), "agent_rpc_metering": (8, str(7 * day)), "dead_letter": (1, str(30 * day)),
    }  # fmt: skip
    assert len(json.loads(cluster.run("users", "list", "--output", "json"))) == len(PASSWORDS)
    # Who has a password now may do what the file says.
    cluster.run("produce", "llm_usage", *cluster.login("llm-gateway", PASSWORD), stdin="{}\n")
    cluster.run("produce", "audit_log", *cluster.login("llm-gateway", PASSWORD), stdin="{}\n", status=1)
    assert "nothing to do" in cluster.run("apply", str(STANDARD))
    assert "nothing to do" in cluster.run("plan", str(STANDARD), "--detailed-exitcode", "--prune")


def test_what_drifts_is_shown_and_put_right(cluster):
    text = "topics:\n  orders: {partitions: 2, retention: 7d, config: {segment.ms: 1d}}\n"
    cluster.apply(text)
    cluster.run("topics", "alter", "orders", "--config", "segment.ms=2d", "--config", "max.message.bytes=2000000")
    cluster.run("topics", "create", "scratch")
    shown = cluster.plan(text, "--detailed-exitcode", status=CHANGES)
    assert "~ topic orders: segment.ms 2d -> 1d\n" in shown
    undeclared = shown.partition("not declared, so it stays")[2]
    assert "max.message.bytes 2000000 (2.0 MB) -> 1048588" in undeclared and "- topic scratch" in undeclared
    cluster.apply(text)
    assert "scratch" in cluster.topics(), "nothing is deleted without --prune"
    assert "nothing to do" in cluster.plan(text, "--detailed-exitcode")
    # More partitions than declared stay, and are spoken of.
    cluster.run("topics", "alter", "orders", "--partitions", "5")
    assert "topic orders has 5 partitions, and 2 are declared; they are never reduced" in cluster.apply(text)
    assert cluster.topics()["orders"][0] == 5


def test_a_dangerous_change_says_what_it_costs_and_asks(cluster):
    cluster.apply("topics: {orders: {partitions: 1, retention: 14d}}")
    week = (time.time() - 8 * 86_400) * 1000
    lines = [json.dumps({"value": "x" * 100, "timestamp": int(week) if place < 60 else int(time.time() * 1000)}) for place in range(100)]
    cluster.run("produce", "orders", "--format", "json", stdin="\n".join(lines))
    cluster.run("consume", "orders", "--group", "billing", "--from-beginning", "-n", "20")
    shorter = "topics: {orders: {partitions: 1, retention: 7d}}"
    shown = cluster.plan(shorter)
    assert "~ topic orders: retention.ms 14d -> 7d\n    ! deletes up to 60 records (" in shown
    assert "; group billing has not read 40 of them\n" in shown
    [change] = json.loads(cluster.plan(shorter, "--output", "json"))["changes"]
    assert change["dangerous"] and change["deletes"]["unread"] == [{"group": "billing", "records": 40}]
    assert "1 change may be destructive (! or -), and there is no terminal to prompt at; nothing was changed: confirm with --yes" in cluster.apply(shorter, status=1)
    terminal = Terminal([release_binary(), "apply", cluster.folder / "topics.yaml"], 200, cluster.environment)
    terminal.wait_for("make 1 change that may be destructive (! or -)? [y/N]")
    terminal.type("n\n")
    assert terminal.finish() == 1 and "nothing was changed" in terminal.shown
    assert cluster.topics()["orders"] == (1, str(14 * 86_400_000))
    cluster.apply(shorter, "--yes")
    assert cluster.topics()["orders"] == (1, str(7 * 86_400_000))


def test_who_is_killed_in_the_middle_goes_on(cluster):
    names = [f"orders_{number}" for number in range(150)]
    text = "topics:\n" + "".join(f"  {name}: {{partitions: 2, retention: 3d}}\n" for name in names)
    command = [release_binary(), "apply", cluster.write(text)]
    # The quota's burst of 340 partitions covers the validation of all topics and the creation of twenty. The rest are held up.
    cluster.run("configs", "alter", "--client", "hanzo-stream", "--set", "controller_mutation_rate=1")
    process = subprocess.Popen(command, cwd=cluster.folder, env=cluster.environment, stdout=subprocess.DEVNULL)
    try:
        wait_for(lambda: len(cluster.names()) > 3, 60, "a topic", 0.01)
    finally:
        process.send_signal(signal.SIGKILL)
    assert process.wait(10) == -signal.SIGKILL
    cluster.run("configs", "alter", "--client", "hanzo-stream", "--delete", "controller_mutation_rate")
    created = int(re.search(r"done: (\d+) created", cluster.apply(text))[1])
    assert 0 < created < len(names), "it was killed before it did anything, or after it did everything"
    wait_for(lambda: cluster.names() == set(names), 60, "every topic")
    assert cluster.topics() == dict.fromkeys(names, (2, str(3 * 86_400_000)))
    assert "nothing to do" in cluster.plan(text, "--detailed-exitcode")


def make_everything(cluster) -> None:
    cluster.run("topics", "create", "scratch", "--config", "retention.ms=1d", "--config", "cleanup.policy=compact,delete")
    cluster.run("topics", "create", "app-store-changelog", "--partitions", "3")
    cluster.run("produce", "scratch", "--key-separator", ":", stdin="a:1\na:2\n")
    cluster.run("consume", "scratch", "--group", "old", "--from-beginning", "-n", "1")
    cluster.run("configs", "alter", "--group", "old", "--set", "consumer.session.timeout.ms=50s")
    cluster.run("users", "create", "ada", "--password-env", "LLM_GATEWAY_PASSWORD")
    cluster.run("acls", "add", "--principal", "ada", "--operation", "read,describe", "--topic", "scratch")
    cluster.run("acls", "add", "--principal", "ada", "--operation", "write", "--topic", "audit_", "--prefixed", "--deny")
    cluster.run("configs", "alter", "--user", "ada", "--set", "producer_byte_rate=10MB")
    cluster.run("configs", "alter", "--user-default", "--set", "request_percentage=50")


def test_prune_takes_away_what_is_not_declared(cluster):
    make_everything(cluster)
    kept = "naming: {except: ['*-changelog']}\n" + NOTHING
    shown = cluster.plan(kept, "--detailed-exitcode")
    for line in ["- topic scratch", "- group old", "- user ada", "- acl User:ada on topic scratch", "- quota user 'ada'"]:
        assert f"\n  {line}" in shown
    assert "app-store-changelog" not in shown and "__consumer_offsets" not in shown
    assert "there is no terminal to prompt at" in cluster.apply(kept, "--prune", status=1)
    assert "scratch" in cluster.topics()
    cluster.apply(kept, "--prune", "--yes")
    assert list(cluster.topics()) == ["app-store-changelog"]
    for kind in ("users", "acls", "groups"):
        assert json.loads(cluster.run(kind, "list", "--output", "json")) == []
    assert "nothing to do" in cluster.plan(kept, "--prune", "--detailed-exitcode")


def test_only_some_kinds(cluster):
    text = "topics: {orders: {}}\nquotas: [{user: ada, consumer_byte_rate: 1MB}]\ncredentials: [{username: ada, read: [orders]}]\n"
    assert "done: 1 created" in cluster.apply(text, "--only", "topics")
    assert json.loads(cluster.run("acls", "list", "--output", "json")) == []
    shown = cluster.plan(text, "--only", "acls,quotas")
    assert "+ topic" not in shown and "2 to create" in shown
    cluster.apply(text)
    assert "nothing to do" in cluster.plan(text, "--detailed-exitcode")


def test_what_is_exported_is_what_there_is(cluster):
    make_everything(cluster)
    exported = cluster.run("export")
    assert '  scratch: {partitions: 1, replication: 1, retention: 1d, config: {cleanup.policy: "compact,delete"}}\n' in exported
    assert "  - {username: ada, read: [scratch]}\n" in exported
    assert '  - {user: "<default>", request_percentage: 50}\n' in exported
    assert "  old: {topics: [scratch], config: {consumer.session.timeout.ms: 50s}}\n" in exported
    shown = cluster.plan(exported, "--detailed-exitcode", "--prune")
    assert "nothing to do" in shown and "not declared" not in shown
    cluster.plan(cluster.run("export", "--output", "json"), "--detailed-exitcode", "--prune")
    # The same cluster again, made from the file alone.
    cluster.apply(NOTHING, "--prune", "--yes")
    cluster.apply(exported, "--yes")
    assert cluster.topics()["scratch"] == (1, "86400000")
    assert "nothing to do" in cluster.plan(exported, "--detailed-exitcode")


ORDER = {"type": "object", "properties": {"id": {"type": "integer"}}}
MONEY = 'syntax = "proto3";\npackage shop;\n// it\'s in cents\nmessage Money { int64 cents = 1; }\n'
BILL = 'syntax = "proto3"; package shop; import "money.proto"; message Bill { Money sum = 1; }'


def shown_schemas(cluster) -> dict[str, tuple]:
    """Of each subject the level, and the newest schema with what it uses."""
    shown = {}
    for listed in json.loads(cluster.run("schemas", "list", "--output", "json")):
        newest = json.loads(cluster.run("schemas", "get", listed["subject"], "--output", "json"))
        used = [(reference["name"], reference["subject"]) for reference in newest.get("references", [])]
        shown[listed["subject"]] = (listed["level"], newest["schema"], used)
    return shown


def test_schemas_are_exported_and_come_back(cluster, own_broker):
    if not hasattr(cluster.broker, "registry"):
        pytest.skip("needs a schema registry")
    for name, text in {"money.proto": MONEY, "bill.proto": BILL, "order.json": json.dumps(ORDER), "id.avsc": '"string"'}.items():
        cluster.write(text, name)
    wider = ORDER | {"properties": ORDER["properties"] | {"note": {"type": "string"}}}
    cluster.run("topics", "create", "orders", "--config", "hanzo.validation=dead_letter")
    cluster.run("schemas", "register", "orders-value", "order.json", "--lenient")
    cluster.run("schemas", "register", "orders-value", cluster.write(json.dumps(wider), "wider.json"))
    cluster.run("schemas", "register", "orders-key", "id.avsc")
    # It uses what comes after it in the alphabet, under another name.
    cluster.run("schemas", "register", "vault/money", "money.proto")
    cluster.run("schemas", "register", "bills-value", "bill.proto", "--reference", "money.proto=vault/money:1")
    cluster.apply("schemas: {orders-key: {file: id.avsc, compatibility: FULL}}")
    exported = cluster.run("export")
    assert "# Schemas are the newest ones of the registry http://" in exported
    assert "  orders-key: {type: AVRO, compatibility: FULL, text: '\"string\"'}\n" in exported
    cluster.run("export", "--schema-files", "files", "--output", "json")
    in_files = cluster.run("export", "--schema-files", "files")
    assert '"bills-value"' not in in_files and "  bills-value: {type: PROTOBUF, file: files/bills-value.proto, references: " in in_files
    expected = shown_schemas(cluster)
    for text in (exported, in_files):
        assert "nothing to do" in cluster.plan(text, "--detailed-exitcode", "--prune")
        another = own_broker(SETTINGS, listeners=LISTENERS)
        another.start()
        empty = Cluster(another, cluster.folder)
        empty.apply(text, "--yes")
        assert shown_schemas(empty) == expected
        assert "nothing to do" in empty.plan(text, "--detailed-exitcode", "--prune")
        # Objects may get fields there, too.
        more = wider | {"properties": wider["properties"] | {"more": {"type": "string"}}}
        empty.run("schemas", "register", "orders-value", empty.write(json.dumps(more), "more.json"))


def test_without_a_registry_the_rest_is_exported(cluster):
    cluster.run("topics", "create", "orders")
    nobody = f"http://127.0.0.1:{free_port()}"
    exported = cluster.run("export", "--registry", nobody)
    assert "# Schemas are omitted, because the registry could not be read: " in exported and "\n  orders: {" in exported
    assert "connection refused" in cluster.run("export", "--registry", nobody, "--only", "schemas", status=3)


def test_a_new_schema_is_tried_on_records_that_exist(cluster):
    if not hasattr(cluster.broker, "registry"):
        pytest.skip("needs a schema registry")
    cluster.run("topics", "create", "trials", "--partitions", "2")
    lines = [json.dumps({"key": str(n), "value": {"id": n if n % 10 else "ten"}}) for n in range(1, 31)]
    cluster.run("produce", "trials", "--format", "json", stdin="\n".join(lines))
    cluster.write(json.dumps(ORDER), "order.json")
    catalog = "topics:\n  trials: {schema: order.json, validation: reject, key: id}\n  fresh: {schema: order.json, validation: reject}\n"
    shown = cluster.plan(catalog)
    assert re.search(r"schema trials-value: version 1\n    ! 3 of the newest 30 records of topic trials fail validation; the first: offset \d+ of partition [01] \(/id: \"ten\" is not", shown)
    assert "topic fresh fail" not in shown and "there is no terminal to prompt at" in cluster.apply(catalog, status=1)
    # Whoever does not have the broker judge them is not told.
    assert "fail validation" not in cluster.plan("topics: {trials: {schema: order.json}}")
    wider = {"type": "object", "properties": {"id": {"type": ["integer", "string"]}}}
    cluster.write(json.dumps(wider), "order.json")
    assert "3 of the newest 30 records" in cluster.plan(catalog), "the key of ten is not ten"
    assert "the newest records of topic trials match its schema: 30 were tested" in cluster.apply(catalog.replace(", key: id", ""))
    # The schema is there; what is new is that the key counts.
    assert re.search(r"~ topic trials: hanzo.validation.key id\n    ! 3 of the newest 30 .*the record's key is \d+ and this field is ten", cluster.plan(catalog))


WRONG = {
    "topics: [": "topics.yaml line 2 column 1: this is not YAML",
    "topics: {orders: {partitons: 3}}": 'topics.yaml line 1 column 19: "partitons" is not a key of a topic; did you mean partitions?',
    "topics: {orders: {partitions: 0}}": "line 1 column 31: partitions must be a whole number from 1",
    "topics: {orders: {retention: soon}}": "line 1 column 30: retention: write a number and a unit (ms, s, m, h, d, w), such as 14d, or forever",
    "topics: {orders: {config: {segment.msx: 1d}}}": 'line 1 column 28: "segment.msx" is not a configuration of a topic; did you mean segment.ms?',
    "topics: {orders: {config: {cleanup.policy: never}}}": "line 1 column 44: invalid value never for configuration cleanup.policy",
    "topics: {orders: {replication: 3}}": "topic orders has replication factor 3, but the cluster has 1 available broker; start more brokers, or give --replication 1",
    "topics: {orders: {schema: nowhere.json}}": "the schema nowhere.json of topic orders cannot be read: No such file",
    "topics: {orders: {schema: topics.yaml}}": "the schema topics.yaml of topic orders is not JSON",
    "naming: {topics: snake_case}\ntopics: {orders: {}, Orders: {}}": 'line 2 column 22: topic "Orders" does not match naming.topics (snake_case)',
    "topics: {orders: {}, __consumer_offsets: {}}": "__consumer_offsets is an internal topic; remove it from topics",
    "topics: {orders: {}}\ncredentials: [{username: ada, password_env: NOBODY}]": "user ada has no password: the environment variable NOBODY is not set",
}


def test_a_refused_login_is_one_line_and_changes_nothing(cluster):
    file = cluster.write("topics: {orders: {}}")
    refused = cluster.run("apply", file, *cluster.login("llm-gateway", "wrong-horse"), status=1)
    assert "authentication failed" in refused and len(refused.splitlines()) == 1
    assert cluster.topics() == {}


def test_a_broker_that_reads_the_same_file_agrees(request, own_broker, tmp_path, monkeypatch):
    if request.config.getoption("--kafka"):
        pytest.skip("hanzo.catalog.file is this broker's own")
    for name, password in PASSWORDS.items():
        monkeypatch.setenv(name, password)
    broker = own_broker(SETTINGS | {"hanzo.catalog.file": str(STANDARD)}, listeners=LISTENERS)
    broker.start()
    cluster = Cluster(broker, tmp_path)
    kinds = "topics,groups,quotas,acls"
    assert " acl User:" not in cluster.run("plan", str(STANDARD), "--only", kinds, "--prune")
    cluster.run("apply", str(STANDARD), "--only", kinds, "--prune")
    broker.restart()
    assert "nothing to do" in cluster.run("plan", str(STANDARD), "--only", kinds, "--prune", "--detailed-exitcode")


def test_a_broker_says_what_it_does_not_make(tmp_path):
    file = tmp_path / "topics.yaml"
    file.write_text("acls: [{principal: ada, deny: [WRITE], topic: t}]")
    command = [release_binary(), "server", "--check", "--set", f"hanzo.catalog.file={file}", "--data-dir", tmp_path / "data"]
    checked = subprocess.run(command, check=True, capture_output=True, text=True, timeout=30)
    assert f"{file} line 1 column 8: a broker does not create the ACLs under acls" in checked.stdout + checked.stderr


def test_replication_grows_with_the_cluster(own_cluster):
    cluster, folder = own_cluster
    file = folder / "topics.yaml"
    file.write_text("topics: {orders: {partitions: 3, replication: 1}}")
    cluster.command("apply", str(file))
    cluster.sync()
    assert "replication 1 -> 2" in cluster.command("plan", str(file), "--replication", "2")
    cluster.command("apply", str(file), "--replication", "2")
    cluster.sync()
    [topic] = json.loads(cluster.command("topics", "describe", "orders", "--output", "json"))
    assert [sorted(partition["isr"]) for partition in topic["partitions"]] == [[1, 2]] * 3
    assert "each record is on 1 broker only" in cluster.command("apply", str(file), "--yes")
    cluster.sync()
    assert "nothing to do" in cluster.command("plan", str(file), "--detailed-exitcode")


def test_bad_input_is_one_line_with_its_place_and_changes_nothing(cluster):
    for text, expected in WRONG.items():
        status = 1 if "replication" in text else 2
        last = cluster.apply(text, status=status).splitlines()[-1]
        assert last.startswith("hanzo-stream: topics.yaml line ") and expected in last, last
    assert cluster.topics() == {}
    assert "reading the catalog nowhere.yaml: No such file" in cluster.run("plan", "nowhere.yaml", status=2)
    nobody = f"127.0.0.1:{free_port()}"
    unreachable = cluster.run("apply", cluster.write(NOTHING), "--bootstrap-server", nobody, "--timeout", "1s", status=3)
    assert f"cannot connect to {nobody}" in unreachable and len(unreachable.splitlines()) == 1


def test_schemas_are_registered_and_what_breaks_readers_changes_nothing(cluster):
    catalog = "topics:\n  reports: {schema: report.json, validation: dead_letter, key: id, compatibility: FULL}\n"
    schema = {"type": "object", "properties": {"id": {"type": "string"}}}
    cluster.write(json.dumps(schema), "report.json")
    words = ["--only", "schemas,topics", "--yes"]
    assert "+ schema reports-value: version 1, compatibility FULL" in cluster.apply(catalog, *words)
    assert "nothing to do" in cluster.plan(catalog, *words[:2])
    schema["properties"]["note"] = {"type": "string"}
    cluster.write(json.dumps(schema), "report.json")
    assert "~ schema reports-value: version 1 -> 2" in cluster.apply(catalog, *words)
    schema["properties"]["id"] = {"type": "integer"}
    cluster.write(json.dumps(schema), "report.json")
    refused = cluster.apply(catalog + "  other: {}\n", *words, status=1)
    assert "/properties/id" in refused and "other" not in cluster.names()


def test_a_schema_that_is_none_changes_nothing(cluster):
    cluster.write('{"type": "string"}', "good.json")
    cluster.write('{"type": "objekt"}', "bad.json")
    catalog = "topics:\n  first: {schema: good.json}\n  second: {schema: bad.json}\n"
    for command in (cluster.plan, cluster.apply):
        assert "objekt" in command(catalog, "--only", "schemas,topics", status=1)
    assert cluster.names() == set()
    assert "first-value" not in cluster.run("schemas", "list")
