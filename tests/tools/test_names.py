"""Kafka's tools by our binary, beside transcripts of Kafka's own (lib/names.py says what they are and how they are recorded)."""

import subprocess
from pathlib import Path

import pytest

from conftest import broker_class
from lib.broker import release_binary
from lib.commands import run
from lib.image import tools
from lib.names import FOLDER, Runner, check

AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"


@pytest.fixture(autouse=True)
def binary(request) -> Path:
    if request.config.getoption("--kafka"):
        pytest.skip("the transcripts are of this broker, and no binary is built")
    return release_binary().resolve()


@pytest.fixture
def names_broker(own_broker):
    broker = own_broker({"node.id": "1", "authorizer.class.name": AUTHORIZER, "super.users": "User:ANONYMOUS"})
    broker.start()
    return broker


@pytest.mark.parametrize("name", sorted(path.stem for path in FOLDER.glob("*.txt")))
def test_transcript(request, tmp_path, names_broker, name):
    links = tmp_path / "bin"
    links.mkdir()
    check(name, Runner(links, names_broker, is_java=request.config.getoption("--record")))


def test_commands_of_older_releases(binary, names_broker, tmp_path):
    """What the requirement documents still write: Kafka 4 has neither the class nor these options."""
    server = names_broker.bootstrap
    run([binary, "kafka-topics", "--bootstrap-server", server, "--create", "--topic", "usage-events", "--partitions", "2"])
    link = tmp_path / "kafka-run-class.sh"
    link.symlink_to(binary)
    for name in ("kafka.tools.GetOffsetShell", "org.apache.kafka.tools.GetOffsetShell"):
        assert run([link, name, "--broker-list", server, "--topic", "usage-events"]) == "usage-events:0:0\nusage-events:1:0\n"
    described = run([binary, "kafka-log-dirs", "--bootstrap-server", server, "--describe", "--topic", "usage-events"])
    assert '"partition":"usage-events-1","size":0,"offsetLag":0,"isFuture":false' in described


def test_api_versions_reports_an_unreachable_broker_and_succeeds(binary, own_broker):
    broker = own_broker(listeners={"OUTSIDE": "PLAINTEXT"})
    broker.settings["advertised.listeners"] = f"PLAINTEXT://{broker.bootstrap},OUTSIDE://127.0.0.1:1"
    broker.start()
    listed = run([binary, "kafka-broker-api-versions", "-bootstrap-server", broker.address("OUTSIDE")])
    assert listed.startswith("127.0.0.1:1 (id: 1 rack: null isFenced: false) -> ERROR: "), listed


def test_every_link_of_the_image_answers(binary, tmp_path):
    names = tools()
    assert "kafka-topics" in names and len(names) >= 10
    for name in (spelled for tool in names for spelled in (tool, f"{tool}.sh")):
        link = tmp_path / name
        link.symlink_to(binary)
        # kafka-run-class runs what is named first.
        words = ["kafka.tools.GetOffsetShell"] if name.startswith("kafka-run-class") else []
        assert run([link, *words, "--version"]).startswith("4.4.0 ")


def test_help_and_version_and_unknown_names(binary):
    shown = run([binary, "kafka-topics.sh", "--help"])
    assert shown.startswith("Create, list, describe, alter and delete topics\n") and "--topics-with-overrides" in shown
    assert run([binary, "kafka-topics", "--version"]).startswith("4.4.0 ")
    for words, complaint in [
        (["kafka-nothing.sh"], "kafka-nothing: hanzo-stream does not implement this tool; it implements kafka-"),
        (["kafka-run-class", "kafka.Nothing"], "kafka-run-class: hanzo-stream does not implement kafka.Nothing; it implements "),
        (["kafka-topics", "--lits"], "kafka-topics: --lits is not a recognized option; did you mean --list?"),
    ]:
        done = subprocess.run([binary, *words], capture_output=True, text=True)
        assert done.returncode == 1 and done.stderr.startswith(complaint) and done.stderr.count("\n") == 1, done
