"""What the commands tell a user: the groups of `--help`, quotas, and ACLs that look like patterns."""

import re

import pytest

from lib.broker import release_binary
from lib.commands import run
from lib.production import OneNode, deployed

THROTTLED = "THROTTLING_QUOTA_EXCEEDED"


@pytest.fixture
def node(request, tmp_path):
    if request.config.getoption("--bootstrap") or request.config.getoption("--kafka"):
        pytest.skip("needs a broker of its own")
    settings = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
    with deployed(OneNode(tmp_path, settings)) as node:
        node.start()
        yield node


def test_help_has_every_command_in_one_group():
    text = run([release_binary(), "--help"])
    sections = re.findall(r"^([\w ]+) commands:\n(.*?)\n\n", text, re.DOTALL | re.MULTILINE)
    groups = [(heading, re.findall(r"^  (\S+)", lines, re.MULTILINE)) for heading, lines in sections]
    manual = run([release_binary(), "man"]).replace("\\", "")

    assert sorted(name for _, names in groups for name in names) == sorted(re.findall(r"^hanzo-stream-(\S+)\(1\)", manual, re.MULTILINE))
    assert groups[0][0] == "Everyday"
    assert groups[0][1][:4] == ["server", "topics", "produce", "consume"]
    assert "--version" in text
    assert "\x1b" not in text


def test_a_refused_change_names_the_quota(node):
    node.command("configs", "alter", "--client", "hanzo-stream", "--set", "controller_mutation_rate=0.001")
    node.command("kafka-topics", "--create", "--topic", "first", "--partitions", "5")

    for command in (
        "topics create second",
        "topics alter first --partitions 6",
        "topics delete first --yes",
        "kafka-topics --create --topic second",
        "kafka-topics --alter --topic first --partitions 6",
        "kafka-topics --delete --topic first",
    ):
        done = node.run(*command.split())
        assert done.returncode == 1, done
        assert THROTTLED in done.stdout + done.stderr, done


def test_a_short_throttle_is_waited_for(node):
    node.command("configs", "alter", "--client", "hanzo-stream", "--set", "controller_mutation_rate=1")
    node.command("topics", "create", "first", "--partitions", "13")
    node.command("topics", "create", "second")


def test_a_timeout_behind_a_byte_quota_names_it(node):
    node.create_topic("events")
    node.command("configs", "alter", "--client", "hanzo-stream", "--set", "producer_byte_rate=1")

    done = node.run("produce", "events", "--timeout", "5s", "--rate", "2", stdin=("x" * 600_000 + "\n") * 6)

    assert done.returncode == 3, done.stderr
    assert THROTTLED in done.stderr


def test_kafka_acls_warns_that_a_pattern_is_a_literal(node):
    def add(*flags: str) -> str:
        done = node.run("kafka-acls", "--add", "--allow-principal", "User:alice", *flags)
        assert done.returncode == 0, done
        return done.stderr

    [warning] = add("--producer", "--topic", "app.*").splitlines()
    assert "'app.*' is a literal" in warning
    assert "'app.' with --resource-pattern-type prefixed" in warning
    assert "name=app.*, patternType=LITERAL" in node.command("kafka-acls", "--list")
    assert "'*' alone" in add("--group", ".*")
    assert "is a literal" in add("--transactional-id", "app*", "--resource-pattern-type", "prefixed")
    assert add("--topic", "*", "--group", "app.one") == ""
