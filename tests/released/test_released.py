"""The data directory of every release opens whole, and the flags, metrics and routes of the previous one (`interface.json`) are still there.

Each release has a folder: `stopped.tar.xz` is a data directory that it left, and `seen.json` what its own binary showed to clients in that directory:

    HANZO_STREAM_BINARY=the-released-binary UPDATE_SEEN=1 .tools/python/bin/pytest tests/released -k whole
"""

import json
import os
import re
import subprocess
from pathlib import Path

import pytest

from lib import released, seen
from lib.broker import HanzoStream, release_binary
from lib.commands import run
from lib.prometheus import scrape
from lib.rest import Rest
from lib.router import TRANSACTION, Router
from lib.streams_group import StreamsGroup
from lib.transactional import TransactionalProducer

HERE = Path(__file__).resolve().parent
RELEASES = sorted(path.name for path in HERE.iterdir() if (path / "stopped.tar.xz").exists())
of_the_previous_release = pytest.mark.parametrize("release", [HERE / released.PREVIOUS], ids=lambda release: release.name)
UPDATE = "UPDATE_SEEN" in os.environ
METRICS_DOCUMENT = HERE.parents[1] / "docs" / "metrics.md"


@pytest.fixture(params=RELEASES)
def release(request) -> Path:
    return HERE / request.param


@pytest.fixture
def broker_on_its_data(release, tmp_path, own_broker):
    """A broker on a copy of what the release left; `killed` takes away the mark of a clean stop."""

    def start(killed: bool = False) -> HanzoStream:
        data = tmp_path / "data"
        released.unpack(release, data)
        if killed:
            (data / ".kafka_cleanshutdown").unlink()
        broker = own_broker(released.SETTINGS, data=data)
        broker.start()
        return broker

    return start


def cluster(broker: HanzoStream) -> dict:
    return seen.in_short({"bootstrap.servers": broker.bootstrap, "log_level": 0})


@pytest.mark.parametrize("killed", (False, True), ids=("stopped", "killed"))
def test_its_data_directory_opens_whole(release, broker_on_its_data, killed):
    broker = broker_on_its_data(killed)
    now = cluster(broker)
    if UPDATE:
        (release / "seen.json").write_text(json.dumps(now, indent=1, sort_keys=True) + "\n")
    assert now == json.loads((release / "seen.json").read_text())
    assert released.is_migrated(broker.bootstrap)


@pytest.mark.parametrize("release", [HERE / "f9cd4f0", HERE / "2ddb31d"], ids=lambda release: release.name)
def test_only_transactions_wait_for_the_upgrade_command(release, broker_on_its_data):
    broker = broker_on_its_data()
    broker.expect_complaint("hanzo-stream cluster upgrade")
    with Router.of_address(broker.bootstrap) as router:
        join = {"member_id": "m", "member_epoch": 0, "rebalance_timeout_ms": 1000, "subscribed_topic_names": ["t"], "topic_partitions": []}
        assert router.query(lambda: router.ask(1, "ConsumerGroupHeartbeat", 1, group_id="readers", **join)).error_code == 0
        assert StreamsGroup(router, "application", "t").join("m").error_code == 0

        before = cluster(broker)
        found = router.ask(1, "FindCoordinator", 3, key="writer", key_type=TRANSACTION)
        assert found.error_code != 0 and "hanzo-stream cluster upgrade" in found.error_message, found
        assert "transaction.version raised from 0 to 2" in run([release_binary(), "cluster", "upgrade", "--bootstrap-server", broker.bootstrap])
        assert cluster(broker) == before
        router.create_internal_topics()
        producer = TransactionalProducer(router, "writer")
        producer.must(producer.init)
        producer.must(producer.produce, *router.create_topic("after-the-upgrade", 1), b"record")
        producer.must(producer.end, True)


@of_the_previous_release
def test_every_section_of_its_interface_has_a_test(release):
    tested = {"flags", "metrics", "metrics_once_there_is_something_to_count", "routes"}
    assert set(json.loads((release / "interface.json").read_text())) <= tested


@of_the_previous_release
def test_its_flags_are_taken(release):
    for command, flags in json.loads((release / "interface.json").read_text())["flags"].items():
        done = subprocess.run([release_binary(), *command.split(), "--help"], capture_output=True, text=True, timeout=10)
        assert done.returncode == 0, (command, done.stderr)
        there = set(re.findall(r"(?<![\w-])--[a-z][a-z-]*", done.stdout))
        assert set(flags) <= there, f"{command}: {sorted(set(flags) - there)}"


@of_the_previous_release
def test_its_metrics_are_there(release, broker_on_its_data):
    interface = json.loads((release / "interface.json").read_text())
    broker = broker_on_its_data()
    cluster(broker)
    samples = {}
    for name, labels in re.findall(r"^([a-z_]+)(?:\{(.*)\})? ", scrape(broker.http_port), re.MULTILINE):
        samples.setdefault(name, set(re.findall(r'(\w+)="', labels)))
    for name, labels in interface["metrics"].items():
        assert samples.get(name) == set(labels), name
    # A test beside the code holds this document to what is exported.
    documented = {name: set(labels.split(",")) for name, labels in re.findall(r"`([a-z_]+)\{([a-z_,]+)\}`", METRICS_DOCUMENT.read_text())}
    for name, labels in interface.get("metrics_once_there_is_something_to_count", {}).items():
        assert documented.get(name) == set(labels), name


@of_the_previous_release
def test_its_routes_are_there(release, broker_on_its_data):
    """The suite console holds the OpenAPI document to what is served."""
    paths = Rest(f"http://127.0.0.1:{broker_on_its_data().http_port}").get("/api/v1/openapi.json")["paths"]
    routes = {f"{method} {path}" for path, operations in paths.items() for method in operations}
    assert set(json.loads((release / "interface.json").read_text())["routes"]) <= routes
