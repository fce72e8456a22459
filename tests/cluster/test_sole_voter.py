"""`recover-metadata` on a sole voter that has a broker-only node beside it (docs/recovery.md)."""

import shutil

import pytest

from lib.broker import wait_for
from lib.file_faults import flip_bit
from lib.health import http_get, split_roles, wait_for_problems
from lib.metrics import samples
from lib.quorum import offline
from lib.recovery import SETTINGS, TOPIC, create, read, start, wait_for_isr, write

pytestmark = pytest.mark.timeout(300)


@pytest.mark.parametrize("source", ["--from", "--accept-loss"])
def test_the_other_broker_follows_the_recovered_metadata(own_cluster, source):
    cluster = own_cluster(count=2, settings=SETTINGS | {"default.replication.factor": "2", "min.insync.replicas": "1"})
    split_roles(cluster, voters=1)
    voter, observer = cluster.brokers[1], cluster.brokers[2]
    start(cluster, 1, 2)
    create(cluster, [1, 2])
    write(cluster, range(100))
    cluster.command("configs", "alter", "--topic", TOPIC, "--set", "retention.ms=987654321")
    observer.stop()
    wait_for(lambda: samples(http_get(voter, "/metrics")[1], "hanzo_problems", kind="broker-down") == [1], 60, "the metric has it")
    voter.stop()
    if source == "--from":
        shutil.rmtree(voter.data / "hanzo-metadata")
        offline(voter.data, "recover-metadata", "--from", str(observer.data))
    else:
        [segment] = voter.data.glob("hanzo-metadata/*.log")
        flip_bit(segment, segment.read_bytes().rindex(b"987654321"))
        offline(voter.data, "recover-metadata", "--accept-loss")
    start(cluster, 1, 2)
    wait_for_isr(cluster, {1, 2})
    write(cluster, range(100, 200))
    assert read(cluster) == list(range(200))
    for number in cluster.brokers:
        wait_for_problems(cluster, [("deletion-suspended", "")], broker=number)
        described = cluster.command("configs", "describe", "--topic", TOPIC, "--output", "json", broker=number)
        assert ("987654321" in described) == (source == "--from")
