"""Turning tiering off previews the records that are only in the store. Scripts need no confirmation for it."""

import json

import pytest

from lib.backups import SETTINGS
from lib.broker import release_binary, wait_for
from lib.console_cluster import SECONDS, api, append, commit
from lib.produce import EARLIEST, offset_for
from lib.terminal import Terminal
from lib.tiered import first_local_offset

TOPIC = "orders"
KEY = "remote.storage.enable"
OFF = f"{KEY}=false"
CONFIG = {"segment.bytes": "1048576", "local.retention.bytes": "1", "remote.log.delete.on.disable": "true"}
LOSS = "up to 3 records (1.8 MB); group billing has not read 2 of them"


@pytest.fixture
def node(start_node, directory):
    """Three of four records are only in the store. The hold does not keep them."""
    node = start_node(SETTINGS | directory.settings() | {"log.retention.check.interval.ms": "100"})
    node.create_topic(TOPIC, config=CONFIG | {KEY: "true", "hanzo.retention.groups": "billing"})
    for _ in range(4):
        append(node, TOPIC, 0, [b"." * 600_000])
    commit(node, "billing", TOPIC, {0: 1})
    wait_for(lambda: first_local_offset(node.brokers[1], TOPIC) == 3, SECONDS, "local retention")
    return node


def catalog(path, config: dict[str, str], **more):
    path.write_text(json.dumps({"topics": {TOPIC: {"config": CONFIG | config, "retention_groups": ["billing"], **more}}}))
    return path


def wait_for_log_start(node, offset: int) -> None:
    with node.connect() as connection:
        wait_for(lambda: offset_for(connection, TOPIC, EARLIEST).offset == offset, SECONDS, f"the log starts at {offset}")


def test_every_command_previews_the_loss_even_while_the_store_is_down(node, directory, tmp_path):
    directory.stop()
    for command in [
        ["topics", "alter", TOPIC, "--config", OFF],
        ["topics", "alter", TOPIC, "--delete-config", KEY],
        ["configs", "alter", "--topic", TOPIC, "--set", OFF],
        ["configs", "alter", "--topic", TOPIC, "--delete", KEY],
        ["apply", catalog(tmp_path / "off.yaml", {KEY: "false"})],
        ["apply", catalog(tmp_path / "pruned.yaml", {}), "--prune"],
    ]:
        done = node.run(*command, "--dry-run")
        assert done.returncode == 0, done
        assert LOSS in done.stdout + done.stderr, done

        terminal = Terminal([release_binary(), *command, *node.flags()], columns=300)
        terminal.wait_for("[y/N]")
        assert LOSS in terminal.shown
        terminal.type("n\n")
        assert terminal.finish() == 1

    assert node.run("topics", "alter", TOPIC, "--config", f"{KEY}=true", "--dry-run").stderr == ""
    wait_for_log_start(node, 0)


def test_a_script_applies_it_without_yes_unless_there_is_another_danger(node, tmp_path):
    assert "--yes" in node.refusal("apply", catalog(tmp_path / "more.yaml", {KEY: "false"}, partitions=2))
    assert "--yes" in node.refusal("apply", catalog(tmp_path / "shorter.yaml", {KEY: "false", "retention.bytes": "1"}))
    assert LOSS in node.command("apply", catalog(tmp_path / "off.yaml", {KEY: "false"}))
    wait_for_log_start(node, 3)


def test_kafka_configs_prints_the_loss(node):
    done = node.run("kafka-configs", "--alter", "--topic", TOPIC, "--add-config", OFF)
    assert done.returncode == 0, done
    assert LOSS in done.stderr
    wait_for_log_start(node, 3)


def test_the_console_previews_it_and_its_api_needs_no_confirmation(node):
    def post(*lines: str, **fields):
        return api(node, 1).ask("POST", f"/topics/{TOPIC}/configuration", {"configuration": "\n".join(lines), **fields})

    for line in (f"{KEY}=", OFF):
        _, preview = post(line)
        assert "Turning tiering off deletes up to 3 records" in "".join(preview["warnings"]), preview

    assert "To confirm" in post(OFF, "retention.bytes=1", execute=True)[1]["error"]
    assert post(OFF, plan=preview["plan"])[1]["is_done"]
    wait_for_log_start(node, 3)


def test_the_previewed_command_brings_the_records_back(node):
    assert f"topics restore {TOPIC} --as NAME" in node.run("topics", "alter", TOPIC, "--config", OFF, "--dry-run").stderr
    node.command("topics", "alter", TOPIC, "--config", OFF)
    wait_for_log_start(node, 3)
    node.command("backup", "now")

    assert "offsets 0 to 3" in node.command("topics", "restore", TOPIC, "--as", "before")
