"""Every command that we tell somebody to type works: in hints of errors, in alerts, in the examples of the help and in the documents.

They run against one broker. What a command needs is made before it, if one before has taken it away.
"""

import json
import os
import re
import signal
import subprocess
from pathlib import Path

import pytest
import yaml

from lib.broker import REPOSITORY, release_binary

PAGES = "catalog cli registry operations production cluster upgrade storage recovery troubleshooting moving-from-kafka security".split()
PAGES += ["reference/cluster", "reference/storage", "reference/versions"]
PAGES += ["reference/catalog", "reference/json", "reference/migration", "reference/producing", "reference/security"]
DOCUMENTS = [f"docs/{page}.md" for page in PAGES]
# What is not run here, and why. Each has to be told somewhere.
LEFT_OUT = {
    "hanzo-stream adopt": "takes over a directory of Apache Kafka: the suite adopt",
    "hanzo-stream cluster check": "fails for an open broker: cluster/test_check.py",
    "hanzo-stream backup": "needs an object store: the suite store",
    "hanzo-stream archive verify": "needs an object store: store/test_archive_verify.py",
    "--archive --config": "needs an object store: store/test_month_end.py",
    "teams/*.yaml": "needs a profile and several catalogs: test_several_clusters.py",
    "hanzo-stream store": "needs an object store: store/test_store_check.py",
    "hanzo-stream topics restore": "needs an object store: the suite store",
    "remote.storage.enable=true": "needs an object store: store/test_disk_full_remedies.py",
    "hanzo-stream capture": "runs until it is stopped: the suite capture",
    **{f"hanzo-stream mirror {name}": "needs two clusters: the suite mirror" for name in ("start", "verify", "promote", "demote", "skip", "resume")},
    "hanzo-stream schemas import": "needs two registries: the suite mirror",
    "mirror status --wait": "needs two clusters",
    "hanzo-stream restore": "needs a stopped node: the suite cluster",
    "hanzo-stream replay-journal": "needs a stopped node: the suite power",
    "hanzo-stream repair-log": "needs a stopped node: the suite faults",
    "hanzo-stream recover-quorum": "needs a stopped node: the suite cluster",
    "hanzo-stream recover-metadata": "needs a stopped node: the suite faults",
    "/hanzo-set-aside": "needs records that were set aside: the suite cluster",
    "dump --committed": "the same: the suite mirror",
    "dump /var/lib/": "shows a corrupt segment of a deployment",
    ".1.committed": "removes them",
    ".1.damaged": "reads and removes them",
    "hanzo-stream server": "starts a broker: every suite",
    "--command-config": "needs a file with a login: the suite security",
    ":9093": "needs TLS: the suite security",
    "/usr/local/bin": "changes this machine",
    "/etc/": "changes this machine",
    "man -l": "shows a page at a terminal",
    "127.0.0.1:17999": "has to fail, in the time that it says",
    "curl": "needs TLS, or shows what the suite observe looks at",
    "--forget": "gives a disk up: the suite faults",
    "/run/secrets/": "needs a secret of a deployment",
    "broker-1:9092": "needs another machine",
    "0000 --record-size 1000": "writes a gigabyte",
    "perf consume load --records 1000000": "reads it",
    "--throughput": "takes as long as it says",
    "cat client.properties": "shows such a file",
    "--offset 1500": "needs as many records",
    ".index": "needs more records",
    "reassign --replication-factor 3": "needs three brokers: the suite cluster",
    "orders --replication-factor 2": "needs two brokers",
    "transactions abort": "needs an open transaction: test_transactions.py",
    "transactions describe": "needs a transactional id: test_transactions.py",
    "acls list | grep": "needs an ACL for a subnet: security/test_subnet_acls.py",
    "--remove-broker": "needs several brokers",
    "cluster quorum --": "needs several brokers: the suite cluster",
}
# Names that stand for something in what is told.
PLACES = {
    "{{ $labels.topic }}": "orders", "{{ $labels.group }}": "billing", "topics create NAME": "topics create new", "NAME": "orders",
    "SUBJECT FILE": "new-value order.json", "SEGMENT": "data/payments-0/00000000000000000000.log",
}  # fmt: skip
TOPICS = {"orders": 4, "payments": 1, "usage": 1, "llm_usage": 2, "load": 4, "lat": 1, "copy": 8, "not_needed_any_more": 1}
TOPICS |= {"debug_log": 1, "page_views": 1, "billing_events": 1, "broker_audit": 1, "customers": 1}
# Subjects and their versions, in the order of their ids.
SCHEMAS = {"common": ["common.proto"], "orders-value": ["order.json", "wider.json"], "llm_usage-value": ["llm_usage.json"]}
FILES = {
    "order.json": '{"type": "object", "properties": {"id": {"type": "integer"}}, "additionalProperties": false}',
    "wider.json": '{"type": "object", "properties": {"id": {"type": "number"}}, "additionalProperties": false}',
    "changed.json": '{"type": "object", "properties": {"id": {"type": "string"}}, "additionalProperties": false}',
    "llm_usage.json": '{"type": "object", "required": ["team_id"]}',
    "new.password": "a-new-password",
    "usage.jsonl": '{"team_id": 7}',
    "payment.avsc": '{"type": "record", "name": "Payment", "fields": []}',
    "common.proto": 'syntax = "proto3"; package shop; message Money { int64 cents = 1; }',
    "bill.proto": 'syntax = "proto3"; package shop; import "common.proto"; message Bill { Money sum = 1; }',
}
GROUPS = {"billing": "orders", "billing-agg": "llm_usage"}


def hints() -> set[str]:
    texts = (path.read_text() for path in (REPOSITORY / "crates").rglob("*.rs"))
    found = {command for text in texts for command in re.findall(r"'(hanzo-stream [^'{}]+)'", text)}
    return {command for command in found if not command.startswith("hanzo-stream --")}


def alerts() -> set[str]:
    rules = yaml.safe_load((REPOSITORY / "deploy/prometheus/rules.yaml").read_text())
    actions = [rule["annotations"]["action"] for group in rules["groups"] for rule in group["rules"] if "alert" in rule]
    return {command for action in actions for command in re.findall(r"`(hanzo-stream [^`]+)`", action)}


def leaves(*command: str) -> list[tuple[str, ...]]:
    """The commands that have none below them."""
    text = subprocess.run([release_binary(), *command, "--help"], capture_output=True, text=True, timeout=30).stdout
    below = "\n".join(re.findall(r"^(?:Commands|[\w ]+ commands):\n(.*?)\n\n", text, re.DOTALL | re.MULTILINE))
    names = [name for name in re.findall(r"^  ([a-z][a-z-]*)", below, re.MULTILINE) if name != "help"]
    return [leaf for name in names for leaf in leaves(*command, name)] or [command]


def examples() -> list[str]:
    found: list[str] = []
    for command in leaves():
        text = subprocess.run([release_binary(), *command, "--help"], capture_output=True, text=True, timeout=30).stdout
        found += re.findall(r"^  (hanzo-stream .+)$", text.partition("\nExamples:\n")[2].replace("\\\n", ""), re.MULTILINE)
    return found


def documented() -> list[tuple[str, bool]]:
    """Commands of the documents, and whether an error is shown below."""
    found = []
    for document in DOCUMENTS:
        text = (REPOSITORY / document).read_text().replace("\\\n", "")
        # A block is indented further inside a numbered step.
        for command, below in re.findall(r"^ {4,}\$ (.+)\n(?= *(.*))", text, re.MULTILINE):
            is_error = below.startswith("hanzo-stream: ") and not below.startswith("hanzo-stream: warning: ")
            fails = is_error or "schemas check orders-value changed.json" in command
            found.append((re.sub(r" {2,}# .*", "", command), fails))
    return found


class World:
    """A folder to work in, the broker's data beside it, and what the commands are about."""

    def __init__(self, broker, folder: Path):
        self.folder, self.bootstrap = folder, broker.bootstrap
        (folder / "data").symlink_to(broker.data)
        (folder / "bin").mkdir()
        tools = "topics consumer-groups console-producer console-consumer configs delete-records".split()
        for name in ["hanzo-stream", *(f"kafka-{tool}.sh" for tool in tools)]:
            (folder / "bin" / name).symlink_to(release_binary().resolve())
        (folder / ".config/fish/completions").mkdir(parents=True)
        self.environment = {
            **os.environ, "HOME": str(folder), "HANZO_STREAM_BOOTSTRAP": broker.bootstrap, "HANZO_STREAM_REGISTRY": broker.registry,
            "PATH": f"{folder}/bin:{os.environ['PATH']}", "BILLING_PASSWORD": "correct-horse",
        }  # fmt: skip
        (folder / "orders.jsonl").write_text('{"n": 1}\n')
        (folder / "topics.yaml").write_text("topics: {}\n")
        (folder / "secret").write_text("correct-horse\n")
        for name, text in FILES.items():
            (folder / name).write_text(text)

    def prepare(self) -> None:
        there = {topic["name"] for topic in json.loads(self._run("topics list --output json"))}
        for topic, partitions in TOPICS.items():
            if topic not in there:
                policy = " --config cleanup.policy=compact" if topic == "customers" else ""
                self._run(f"topics create {topic} --partitions {partitions}{policy}")
                lines = [json.dumps({"key": str(n), "value": {"team_id": 7, "items": [{"price": 5}]}}) for n in range(120)]
                self._run(f"produce {topic} --format json", "\n".join(lines))
        groups = {group["group"] for group in json.loads(self._run("groups list --output json"))}
        for group, topic in GROUPS.items():
            if group not in groups:
                self._run(f"consume {topic} --group {group} --from-beginning -n 3")
        self._run("groups reset-offsets billing --all-topics --to-current --export > offsets.csv")
        self._run("users create billing --password-file secret")

    def prepare_schemas(self) -> None:
        there = {listed["subject"]: listed["versions"] for listed in json.loads(self._run("schemas list --deleted --output json"))}
        for subject, files in SCHEMAS.items():
            if there.get(subject) != list(range(1, len(files) + 1)):
                if subject in there:
                    self._run(f"schemas delete {subject} --permanent")
                for file in files:
                    (self.folder / file).write_text(FILES[file])
                    self._run(f"schemas register {subject} {file}")

    def _run(self, command: str, stdin: str = "") -> str:
        done = subprocess.run(
            f"hanzo-stream {command}", shell=True, cwd=self.folder, env=self.environment, input=stdin, capture_output=True, text=True, timeout=60
        )  # fmt: skip
        assert done.returncode == 0, f"{command}: {done.stderr}"
        return done.stdout

    def try_out(self, command: str, fails: bool) -> tuple[int, str]:
        """Runs it in a shell; what goes on until it is stopped is stopped after a while."""
        for place, name in PLACES.items():
            command = command.replace(place, name)
        command = command.replace("localhost:9092", self.bootstrap)
        self.prepare()
        if "schemas " in command or " --schema " in command:
            self.prepare_schemas()
        if "delete-offsets" in command:
            self._run("groups reset-offsets billing --topic orders --to-earliest --execute")
        if created := re.search(r"topics create (\S+)", command):
            self._run(f"topics delete {created[1]} --if-exists")
        process = subprocess.Popen(
            ["bash", "-o", "pipefail", "-c", command], cwd=self.folder, env=self.environment, start_new_session=True,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
        )  # fmt: skip
        may_go_on = not fails and re.search(r"consume|perf|--watch|--rate", command)
        try:
            output, _ = process.communicate(timeout=4 if may_go_on else 60)
        except subprocess.TimeoutExpired:
            assert may_go_on, f"{command}: it does not end"
            os.killpg(process.pid, signal.SIGTERM)
            output, _ = process.communicate(timeout=20)
        if "topics alter" in command or "topics purge" in command:
            self._run("topics delete orders")
        return process.returncode, output


@pytest.fixture
def world(own_broker, tmp_path) -> World:
    authorizer = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
    broker = own_broker(authorizer)
    broker.start()
    return World(broker, tmp_path)


def test_what_is_left_out_is_told_somewhere():
    told = [*hints(), *alerts(), *examples(), *(command for command, _ in documented())]
    assert [words for words in LEFT_OUT if not any(words in command for command in told)] == []


@pytest.mark.parametrize("place", ["hints", "alerts", "examples", "documents"])
def test_every_command_works(place, world):
    told = {
        "hints": lambda: [(command, False) for command in sorted(hints())],
        "alerts": lambda: [(command, False) for command in sorted(alerts())],
        "examples": lambda: [(command, False) for command in examples()],
        "documents": documented,
    }[place]()
    # A password is asked for at a terminal.
    told = [row for row in told if not re.fullmatch(r"hanzo-stream users create \w+", row[0])]
    run = [(command, fails) for command, fails in told if not any(words in command for words in LEFT_OUT)]
    assert len(run) > 5
    problems = []
    for command, fails in run:
        status, output = world.try_out(command, fails)
        # What only watches ends by the signal.
        if (status not in (0, 128 + signal.SIGTERM, -signal.SIGTERM)) != fails:
            problems.append(f"$ {command}\n{output.strip()}\nexit status {status}")
        elif place == "alerts" and not output.strip():
            problems.append(f"$ {command}\nshows nothing")
    assert not problems, "\n\n".join(problems)
