"""The metadata of an earlier release migrates by itself, also where that is hard. The other files here have the usual case."""

import itertools
import json
import shutil

import pytest

from lib import backups, power, released, seen, strace
from lib.broker import HanzoStream, wait_for
from lib.cluster import Cluster
from lib.file_faults import flip_bit
from lib.object_store import Directory
from lib.production import OneNode, deployed
from lib.quorum import digests
from released import record_cluster
from released.record_cluster import ENDINGS, client_view, wait_until_in_sync
from released.record_recovery import continuous_settings
from security.test_subnet_acls import is_allowed

pytestmark = pytest.mark.timeout(300)

CLUSTERS = [recording for ending in ENDINGS for recording in released.having(f"cluster-{ending}")]
ACCEPT = {"hanzo.upgrade.accept.subnet.acls": "true"}
# The clients here are no super users, so that the ACLs apply to them.
OPEN = {"super.users": "", "allow.everyone.if.no.acl.found": "true"}


@pytest.fixture
def three_nodes(tmp_path):
    """Not started yet."""
    cluster = Cluster(tmp_path, settings=record_cluster.SETTINGS | {"broker.session.timeout.ms": "2000"})
    yield cluster
    cluster.kill()


@pytest.mark.parametrize("recording", CLUSTERS, ids=lambda recording: f"{recording.parent.name}-{recording.name}")
def test_a_dead_node_does_not_block_it_and_follows_later(three_nodes, tmp_path, recording):
    expected = released.load(recording, tmp_path)
    three_nodes.start(1, 2)
    assert released.is_migrated(three_nodes.brokers[1].bootstrap)
    if recording == released.RELEASES / "2ddb31d" / "cluster-stopped":
        # The marks of the clean stop still count. Later releases record enough to show that these files are copies, and must be compared.
        three_nodes.wait_until_in_sync("orders", replicas=2)

    # Its own metadata is old, and no reason to refuse or to ask again.
    three_nodes.start(3)
    wait_until_in_sync(three_nodes)
    assert client_view(three_nodes) == expected
    assert not [line for line in three_nodes.brokers[3].log_lines() if "migrating" in line]


def test_voters_log_in_to_each_other_as_a_user_of_the_old_metadata(three_nodes, tmp_path):
    expected = released.load(released.RELEASES / "c69edbb" / "cluster-stopped", tmp_path)
    login = 'org.apache.kafka.common.security.scram.ScramLoginModule required username="billing" password="only-for-tests";'
    for broker in three_nodes.brokers.values():
        broker.settings |= {
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms": "SCRAM-SHA-512",
            "sasl.mechanism.controller.protocol": "SCRAM-SHA-512",
            "listener.name.controller.scram-sha-512.sasl.jaas.config": login,
            "super.users": "User:ANONYMOUS;User:billing",
        }

    three_nodes.start()
    wait_until_in_sync(three_nodes)
    assert client_view(three_nodes) == expected


def test_a_power_loss_at_each_sync_of_the_metadata_loses_nothing(tmp_path):
    if reason := strace.why_not(tmp_path):
        pytest.skip(reason)
    if not power.is_possible():
        pytest.skip("needs root and loop devices")

    release = released.RELEASES / "f9cd4f0"
    disk = power.PowerCutDisk(tmp_path)
    broker = HanzoStream(tmp_path / "broker", released.SETTINGS, data=disk.mountpoint / "data")
    metadata = broker.data / "hanzo-metadata"

    def is_interrupted(call: str, number: int) -> bool:
        shutil.rmtree(broker.data, ignore_errors=True)
        released.unpack(release, broker.data)
        disk.power_on()

        paths = [word for path in (metadata, *metadata.iterdir(), metadata / "quorum-state.tmp") for word in ("-P", str(path))]
        fault = f"inject={call}:error=EIO:signal=SIGKILL:when={number}"
        # With -D the broker is the child, so that a kill reaches it.
        broker.prefix = ("strace", "-D", "-f", "-o", "/dev/null", *paths, "-e", f"trace={call}", "-e", fault)
        broker.log_file.unlink(missing_ok=True)
        broker.launch()
        wait_for(lambda: not broker.is_alive() or "ready: " in broker.log_tail(), 60, broker.log_tail)

        was_killed = not broker.is_alive()
        broker.kill()
        broker.prefix = ()
        return was_killed

    migrated_again = []
    try:
        for call in ("fsync", "fdatasync"):
            for number in itertools.takewhile(lambda number, call=call: is_interrupted(call, number), itertools.count(1)):
                disk.cut()
                disk.power_on()
                broker.log_file.unlink()

                broker.start()
                found = seen.in_short({"bootstrap.servers": broker.bootstrap, "log_level": 0})
                assert found == json.loads((release / "seen.json").read_text()), (call, number)
                assert released.is_migrated(broker.bootstrap)
                migrated_again.append(any("migrating" in line for line in broker.log_lines()))
                broker.kill()
    finally:
        broker.kill()
        disk.remove()
    assert set(migrated_again) == {True, False}, "the power fails both before and after the migration's commit"


@pytest.fixture
def node(tmp_path):
    """Not started yet. At its level, an ACL that allows 127.0.0.0/8 has no effect."""
    assert released.load(released.RELEASES / released.PREVIOUS / "subnet-acl", tmp_path) == {"hanzo.version": 4}
    with deployed(OneNode(tmp_path, continuous_settings(Directory(tmp_path / "store")) | OPEN)) as node:
        yield node


def check_refusal(output: str) -> None:
    [line] = [line for line in output.splitlines() if "127.0.0.0/8" in line]
    assert "allowed" in line
    assert "denied" not in line
    assert "hanzo.upgrade.accept.subnet.acls=true" in line


def check_subnets(node: OneNode) -> None:
    assert released.is_migrated(node.bootstrap)
    assert [is_allowed(node.bootstrap, topic) for topic in ("allowed", "denied")] == [True, False]


def test_a_start_names_an_acl_that_would_allow_a_subnet_and_changes_nothing(node, tmp_path):
    broker = node.brokers[1]
    before = released.log_digests(broker.data), digests(tmp_path / "store")
    assert broker.data / ".kafka_cleanshutdown" in before[0]

    for flags in (["--check"], [], []):
        check_refusal(backups.run(broker, "server", *flags, status=2))
        assert (released.log_digests(broker.data), digests(tmp_path / "store")) == before

    broker.settings |= ACCEPT
    node.start()
    check_subnets(node)

    # The setting is needed only once.
    del broker.settings["hanzo.upgrade.accept.subnet.acls"]
    broker.restart()


@pytest.mark.parametrize("command", ["restore --force", "restore --clone", "restore --in-place", "recover-metadata --accept-loss"])
def test_an_offline_command_does_the_same(node, tmp_path, command):
    broker = node.brokers[1]
    if command.startswith("recover-metadata"):
        [segment] = broker.data.glob("hanzo-metadata/*.log")
        flip_bit(segment, segment.read_bytes().index(b"max.message.bytes"))
    elif command != "restore --in-place":
        backups.lose_volume(broker)

    before = released.log_digests(broker.data), digests(tmp_path / "store")
    check_refusal(backups.run(broker, command, status=2))
    assert (released.log_digests(broker.data), digests(tmp_path / "store")) == before

    backups.run(broker, command, "--set", "hanzo.upgrade.accept.subnet.acls=true")
    node.start()
    check_subnets(node)
    assert not [line for line in broker.log_lines() if "migrating" in line]
