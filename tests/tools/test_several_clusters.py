"""Prompts and plans name their cluster, a catalog may have several files, and a script destroys records only with --yes."""

import json
import os
import subprocess
import time

import pytest

from lib.batch import Batch
from lib.broker import release_binary
from lib.console_cluster import SECONDS, commit
from lib.produce import produce
from lib.terminal import Terminal

HOUR_MS = 3_600_000


@pytest.fixture(scope="module")
def node(shared_one_node):
    return shared_one_node


@pytest.fixture(scope="module")
def cluster_id(node) -> str:
    return node.admin().list_topics(timeout=SECONDS).cluster_id


@pytest.fixture
def profile(node, tmp_path, monkeypatch) -> str:
    (tmp_path / "hanzo-stream").mkdir()
    (tmp_path / "hanzo-stream/staging.properties").write_text(f"bootstrap.servers={node.bootstrap}\n")
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    return "staging"


def answer(arguments: list[str], reply: str) -> tuple[int, str]:
    environment = f"XDG_CONFIG_HOME={os.environ['XDG_CONFIG_HOME']}"
    terminal = Terminal(["env", environment, release_binary(), *arguments], columns=300)
    terminal.wait_for("[y/N]", SECONDS)
    terminal.type(f"{reply}\n")
    return terminal.finish(SECONDS), terminal.shown


def topic_with_records(node, topic: str) -> str:
    node.create_topic(topic)
    with node.connect() as connection:
        batch = Batch([b"value"] * 10, [b"key"] * 10, timestamp_ms=int(time.time() * 1000) - HOUR_MS)
        assert produce(connection, topic, batch.encode()).error_code == 0
    return topic


@pytest.mark.parametrize(
    "command",
    [
        "topics alter TOPIC --config retention.ms=30",
        "topics alter TOPIC --config cleanup.policy=compact",
        "configs alter --topic TOPIC --set retention.ms=30",
    ],
)
def test_a_script_destroys_records_only_with_yes(node, cluster_id, topic_name, command):
    topic = topic_with_records(node, topic_name())
    arguments = command.replace("TOPIC", topic).split()
    key = arguments[-1].partition("=")[0]

    refusal = node.refusal(*arguments)
    assert "confirm with --yes" in refusal
    assert f"cluster {cluster_id}" in refusal
    assert key not in node.command("configs", "describe", "--topic", topic)

    node.command(*arguments, "-y")
    assert key in node.command("configs", "describe", "--topic", topic)


def test_a_script_needs_no_yes_for_a_change_that_deletes_nothing(node, topic_name):
    topic = topic_with_records(node, topic_name())

    for setting in ("retention.ms=30d", "retention.ms=2d", "segment.ms=1d"):
        done = node.run("topics", "alter", topic, "--config", setting)
        assert (done.returncode, done.stderr) == (0, "")


def test_a_retention_without_its_unit_gets_a_warning(node, topic_name):
    topic = node.create_topic(topic_name())

    for command in (f"topics alter {topic} --config retention.ms=14", f"configs alter --topic {topic} --set retention.ms=14"):
        assert "14 milliseconds; for days, write 14d" in node.run(*command.split(), "--dry-run").stderr


def test_groups_delete_previews_and_prompts(node, cluster_id, profile, topic_name):
    topic = topic_with_records(node, topic_name())
    commit(node, "leaving", topic, {0: 5})
    delete = ["groups", "delete", "leaving"]

    preview = node.run(*delete, "--dry-run")
    assert f"loses its offsets in {topic}" in preview.stderr
    assert "dry run" in preview.stdout
    assert "GROUP_ID_NOT_FOUND" in node.refusal(*delete, "mistyped", "--dry-run")

    status, shown = answer([*delete, "--profile", profile], "n")
    assert status == 1
    assert f"cluster {cluster_id} at {node.bootstrap}, profile staging: delete group leaving? [y/N]" in shown
    assert "leaving" in node.command("groups", "list")

    assert answer([*delete, "--profile", profile], "y")[0] == 0
    assert "leaving" not in node.command("groups", "list")


def test_users_delete_previews_and_prompts(node, cluster_id, profile, tmp_path):
    (tmp_path / "password").write_text("a-long-password")
    node.command("users", "create", "ada", "--password-file", str(tmp_path / "password"))
    delete = ["users", "delete", "ada"]

    [previewed] = json.loads(node.command(*delete, "--dry-run", "-o", "json"))
    assert "RESOURCE_NOT_FOUND" in node.refusal(*delete, "mistyped", "--dry-run")

    status, shown = answer([*delete, "--profile", profile], "n")
    assert status == 1
    assert f"cluster {cluster_id} at {node.bootstrap}, profile staging: delete the credentials of ada? [y/N]" in shown

    [deleted] = json.loads(node.command(*delete, "-y", "-o", "json"))
    assert deleted["deleted"] == previewed["deleted"] != []


def test_several_files_are_one_catalog_for_one_cluster(node, cluster_id, profile, tmp_path):
    files = {
        "billing/topics.yaml": "topics: {bills: {partitions: 2}, searches: {retention: 3d}}",
        "search/topics.yaml": "topics: {searches: {partitions: 3}}\ncredentials: [{username: indexer, password_file: secret}]",
        "search/secret": "a-long-password",
        "staging.yaml": f"cluster: {cluster_id}",
        "production.yaml": "cluster: another-cluster",
        "conflict.yaml": "topics: {bills: {partitions: 4}}",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)

    def run(command: str, *more: str) -> subprocess.CompletedProcess[str]:
        arguments = [command, "billing/topics.yaml", "search/topics.yaml", *more, "--only", "topics,users", "--profile", profile]
        return subprocess.run([release_binary(), *arguments], cwd=tmp_path, capture_output=True, text=True, timeout=SECONDS, check=False)

    elsewhere = run("apply", "production.yaml", "--yes")
    assert elsewhere.returncode == 1
    assert f"the catalog is for cluster another-cluster, but this is cluster {cluster_id}" in elsewhere.stderr

    conflict = run("apply", "conflict.yaml", "--yes")
    assert conflict.returncode == 2
    assert "conflict.yaml line 1 column 30: topics > bills > partitions has another value in billing/topics.yaml" in conflict.stderr
    assert "bills" not in node.command("topics", "list")

    plan = run("plan", "staging.yaml")
    assert plan.stderr == f"plan for cluster {cluster_id} at {node.bootstrap}, profile staging\n"
    assert "+ topic searches: partitions 3, retention.ms 3d" in plan.stdout
    assert "apply billing/topics.yaml search/topics.yaml staging.yaml --only topics,users --profile=staging' does it" in plan.stdout

    applied = run("apply", "staging.yaml", "-o", "json")
    assert applied.returncode == 0, applied.stderr
    assert json.loads(applied.stdout)["cluster"] == {"id": cluster_id, "bootstrap_servers": node.bootstrap, "profile": "staging"}
    assert "indexer" in node.command("users", "list")
    assert "nothing to do" in run("plan", "staging.yaml").stdout


def test_a_broker_refuses_the_catalog_of_another_cluster(tmp_path):
    (tmp_path / "catalog.yaml").write_text("cluster: production")

    def check(*settings: str) -> subprocess.CompletedProcess[str]:
        lines = [f"log.dirs={tmp_path}/data", f"hanzo.catalog.file={tmp_path}/catalog.yaml", *settings]
        (tmp_path / "server.properties").write_text("\n".join(lines))
        command = [release_binary(), "server", "--config", tmp_path / "server.properties", "--check"]
        return subprocess.run(command, capture_output=True, text=True, timeout=SECONDS, check=False)

    for settings in ([], ["hanzo.cluster.id=staging"]):
        refused = check(*settings)
        assert refused.returncode == 2
        assert 'the catalog is for cluster "production"' in refused.stderr
    assert check("hanzo.cluster.id=production").returncode == 0
