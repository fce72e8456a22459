"""The pod's traffic, and one measured round of it."""

import os
import re
import time
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from ... import security, standard
from ...brokers import CPUS, touch_memory
from ...clients import EVENT_BYTES, Figures, Generator
from ...runner import stolen_seconds
from ..contestant import Contestant
from . import uploads
from .cgroup import PERIOD_US, Cgroup


@dataclass(frozen=True)
class Offer:
    title: str
    # Events a second, and 0 is flat out.
    rate: int
    settings: tuple[str, ...] = ()


LOADS = {
    "5": Offer("5 MB/s", 5000),
    "25": Offer("25 MB/s", 25_000),
    "50": Offer("50 MB/s", 50_000),
    "flat": Offer("Flat out", 0),
    # librdkafka keeps five requests in flight, so 16 KiB batches limit every broker.
    "batched": Offer("Flat out, 128 KiB batches", 0, ("batch.size=131072",)),
}
# The volume and the bucket are in memory, and have room for so many MB of events for each second of a round.
ROOM_MB_PER_SECOND, BUCKET_ROOM_MB_PER_SECOND = 150, 80
UNMEASURED_SHARE = 0.05


@dataclass(frozen=True)
class Stream:
    """One producer and its topic, with the events and the schema of the standard's topic `name`."""

    name: str
    partitions: int
    percent: int
    key: str


# The consumer reads the first.
STREAMS = (
    Stream("events_plugin_ingestion", 16, 30, "team_id"),
    Stream("llm_usage", 8, 25, "team_id"),
    Stream("agent_rpc_metering", 8, 25, "agent_id"),
    Stream("billing_events", 9, 20, "org_id"),
)
PARTITIONS = [stream.partitions for stream in STREAMS]


@dataclass(frozen=True)
class Pod:
    """A running broker, with one topic for each stream."""

    contestant: Contestant
    cgroup: Cgroup
    topics: list[str]
    has_backup: bool = False
    has_tiering: bool = False

    def clients(self, offer: Offer) -> closing[Generator]:
        brokers = self.contestant.brokers
        bootstrap = brokers.bootstrap
        arguments = ["--abandon", "socket.nagle.disable=true", "log_level=2", *offer.settings]
        if brokers.setup.has_tls:
            bootstrap = brokers.tls_bootstrap
            arguments += security.client_settings(brokers.directory)

        for stream, topic in zip(STREAMS, self.topics, strict=True):
            arguments.append(f"@{standard.envelopes_file(standard.TOPICS[stream.name].event_type)}")
            arguments.append(f"produce,{topic},{stream.partitions},{offer.rate * stream.percent // 100}")
        return closing(Generator.rdkafka(bootstrap, *arguments, f"group,{self.topics[0]},1,1", is_old=True))

    def events_max(self, seconds: float) -> int:
        """For each producer."""
        room = BUCKET_ROOM_MB_PER_SECOND if self.has_backup else ROOM_MB_PER_SECOND
        return int(seconds * room * 1e6 / EVENT_BYTES / len(STREAMS))

    def measure(self, offer: Offer, seconds: float) -> Figures:
        brokers = self.contestant.brokers
        process = Path(f"/proc/{brokers.processes[0].pid}")
        with self.clients(offer) as clients:
            if self.has_backup:
                uploads.await_phase(seconds)
            clients.run(seconds * UNMEASURED_SHARE, self.events_max(seconds * UNMEASURED_SHARE))
            if self.has_backup:
                uploads.await_backup(brokers)

            touch_memory()
            self.cgroup.limit()
            # Resets the peak of the resident set.
            (process / "clear_refs").write_text("5")
            with self.contestant.volume.measured() as traffic:
                before = self._counters()
                clients.begin(seconds, self.events_max(seconds))
                figures = uploads.watch(brokers, clients, seconds, self.has_tiering) if self.has_backup else {}
                figures |= clients.result()
                used = {name: count - before[name] for name, count in self._counters().items()}

        elapsed = used.pop("elapsed")
        figures["stored_mb"] = used.pop("stored_mb")
        figures["mb_per_second"] = figures["bytes"] / 1e6 / figures["seconds"]
        figures["cpu_ms_per_mb"] = 1000 * used["cpu"] / (figures["bytes"] / 1e6)
        figures["iops"] = traffic["operations"] / elapsed
        figures["peak_mib"] = int(re.findall(r"VmHWM:\s+(\d+)", (process / "status").read_text())[0]) / 1024
        return figures | {f"{name}_percent": 100 * spent / elapsed for name, spent in used.items()}

    def _counters(self) -> Figures:
        """In seconds, unless the name has a unit."""
        brokers = self.contestant.brokers
        segments = (path for topic in self.topics for path in self.contestant.volume.path.glob(f"*/{topic}-*/*.log"))
        idle_ticks = sum(map(int, Path("/proc/stat").read_text().split()[4:6]))
        return {
            "elapsed": time.monotonic(),
            "cpu": brokers.cpu(),
            "compiler": brokers.compiler_seconds(),
            "throttled": self.cgroup.throttled_periods() * PERIOD_US / 1e6,
            "idle": idle_ticks / os.sysconf("SC_CLK_TCK") / len(CPUS),
            "stolen": stolen_seconds() / len(CPUS),
            "stored_mb": sum(path.stat().st_size for path in segments) / 1e6,
        }
