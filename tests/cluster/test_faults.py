"""Brokers lose their power, their disks and their lives while clients work; what these see is what the cluster promises."""

import random
import signal
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from lib import power, small_disk, strace
from lib.broker import HanzoStream, wait_for
from lib.cluster import Cluster
from lib.history import CONSISTENT, Acknowledged, acknowledged_records_stay
from lib.power import PowerCutDisk
from lib.small_disk import SmallDisk
from lib.wire import Connection
from lib.workload import SETTINGS, Workload

# Not the first ones: the broker ends at once, and strace has to have found all of its threads by then.
NO_SYNC = "fdatasync:error=EIO:when=10+"
needs_power = pytest.mark.skipif(not power.is_possible(), reason="needs root, loop devices and ext4")


class Ground:
    """A cluster at work, and what can happen to it. The others go on each time, and the broker comes back."""

    def __init__(self, cluster: Cluster, workload: Workload, directory: Path, seed: int):
        self.cluster, self.workload, self.directory, self.chance = cluster, workload, directory, random.Random(seed)
        self.disks: dict[int, PowerCutDisk] = {}

    def anybody(self) -> HanzoStream:
        return self.chance.choice(list(self.cluster.brokers.values()))

    def coordinator(self) -> int:
        """Of the group that reads."""
        with Connection(self.anybody().bootstrap, timeout=60) as connection:
            return wait_for(lambda: max(connection.ask("FindCoordinator", 3, key="readers", key_type=0).node_id, 0), 60, "a coordinator")

    def coordinator_is_killed(self) -> None:
        victim = self.coordinator()
        self.cluster.kill(victim)
        self.workload.wait_for_progress()
        self.cluster.start(victim)

    def sync_fails(self) -> None:
        """The kernel has dropped what it could not write: the broker ends, and is started when somebody has repaired the disk."""
        victim = self.anybody()
        with strace.Injected(victim.pid, self.directory, NO_SYNC, calls="fdatasync", path=self.workload.segments(victim)):
            wait_for(lambda: not victim.is_alive(), 60, "the broker to end")
        assert victim.process.returncode == 4, victim.log_tail()
        self.workload.wait_for_progress()
        victim.start()

    def disk_is_full(self) -> None:
        """Of the second broker. It takes records again as soon as there is space."""
        ballast = self.cluster.brokers[2].data.parent / "ballast"
        with suppress(OSError), open(ballast, "wb", buffering=0) as file:
            while file.write(bytes(1 << 20)):
                pass
        try:
            self.workload.wait_for_progress()
        finally:
            ballast.unlink()

    def power_is_lost(self) -> None:
        """Of the first broker, for a moment or for longer."""
        self.cut_power(1)
        if self.chance.random() < 0.5:
            self.workload.wait_for_progress()
        self.give_power(1)

    def cut_power(self, *numbers: int) -> None:
        """At the same moment: all of them stand still before the first disk forgets."""
        for number in numbers:
            self.cluster.brokers[number].process.send_signal(signal.SIGSTOP)
        for number in numbers:
            self.disks[number].cut_under(self.cluster.brokers[number].pid)
        self.cluster.kill(*numbers)

    def give_power(self, *numbers: int) -> None:
        for number in numbers:
            self.disks[number].power_on()
            # The machine of the tests was on all the time, and a broker looks whether it was.
            (self.cluster.brokers[number].data / "hanzo-metadata" / "boot-id").unlink(missing_ok=True)
        self.cluster.start(*numbers)

    def suffer(self, faults: list[Callable[[], None]], rounds: int) -> None:
        """All of them in each round, in an order of its own; then everything is held against the promises."""
        for _ in range(rounds):
            for fault in self.chance.sample(faults, len(faults)):
                begun = time.monotonic()
                fault()
                self.workload.wait_until_in_sync()
                self.workload.wait_for_progress()
                print(f"{fault.__name__}: {time.monotonic() - begun:.1f} s")
        self.workload.stop_clients()
        self.workload.check()


@pytest.fixture
def ground(own_cluster, topic_name, tmp_path, seed):
    """Makes clusters at work: `ground(data={1: directory})`."""
    with ExitStack() as stack:

        def make(data: dict[int, Path] | None = None, **settings: str) -> Ground:
            cluster = own_cluster(settings={**SETTINGS, **settings})
            for number, directory in (data or {}).items():
                cluster.brokers[number].data = directory
            cluster.start()
            workload = stack.enter_context(Workload(cluster, topic_name, seed))
            workload.start()
            return Ground(cluster, workload, tmp_path, seed)

        yield make


@pytest.mark.timeout(300)
def test_a_broker_ends(ground, tmp_path, long_run):
    """Killed while it coordinates a group that commits, or because its disk failed."""
    if reason := strace.why_not(tmp_path):
        pytest.skip(reason)
    here = ground()
    here.suffer([here.coordinator_is_killed, here.coordinator_is_killed, here.sync_fails], rounds=10 if long_run else 1)


@pytest.mark.timeout(300)
def test_a_disk_is_full(ground, tmp_path, long_run):
    if reason := small_disk.why_not():
        pytest.skip(reason)
    disk = SmallDisk(tmp_path, megabytes=256)
    here = ground({2: disk.mountpoint / "data"})
    try:
        here.suffer([here.disk_is_full], rounds=10 if long_run else 1)
    finally:
        here.cluster.kill()
        disk.remove()


@pytest.fixture
def ground_without_power(ground, tmp_path):
    """As `ground`, with disks that forget what was not synced."""
    disks: dict[int, PowerCutDisk] = {}
    clusters: list[Cluster] = []

    def make(*numbers: int, **settings: str) -> Ground:
        disks.update({number: PowerCutDisk(tmp_path / f"power-{number}") for number in numbers})
        here = ground({number: disk.mountpoint / "data" for number, disk in disks.items()}, **settings)
        here.disks = disks
        clusters.append(here.cluster)
        return here

    yield make
    # After a failure the brokers still use the disks.
    for cluster in clusters:
        cluster.kill()
    for disk in disks.values():
        disk.remove()


@needs_power
@pytest.mark.timeout(300)
def test_one_loses_its_power(ground_without_power, long_run):
    here = ground_without_power(1)
    here.suffer([here.power_is_lost] * 3, rounds=10 if long_run else 1)


@needs_power
@pytest.mark.timeout(600)
@pytest.mark.parametrize("policy", ["auto", "always"])
def test_all_lose_their_power(ground_without_power, long_run, policy):
    """Any two brokers have every record between them, so the third returns only when they serve."""
    here = ground_without_power(1, 2, 3, **{"hanzo.flush.policy": policy})
    for _ in range(10 if long_run else 1):
        here.cut_power(1, 2, 3)
        *early, late = here.chance.sample([1, 2, 3], 3)
        here.give_power(*early)
        here.workload.wait_for_progress()

        here.give_power(late)
        here.workload.wait_until_in_sync()
        here.workload.wait_for_progress()
    here.workload.stop_clients()
    here.workload.check()


@needs_power
@pytest.mark.timeout(300)
def test_all_lose_their_power_before_they_have_synced(ground_without_power):
    """Under `never` nobody waits for the disks. What is lost is the end of each partition, on all replicas alike."""
    here = ground_without_power(1, 2, 3, **{"hanzo.flush.policy": "never"})
    here.cut_power(1, 2, 3)
    here.workload.end_clients()
    here.give_power(1, 2, 3)
    final = here.workload.check(CONSISTENT)
    lost = sum(1 for _ in acknowledged_records_stay(here.workload.events, final))
    acknowledged = sum(isinstance(event, Acknowledged) for event in here.workload.events)
    print(f"{lost} of {acknowledged} acknowledged records were lost")
