"""Starts each contestant on the one volume and in the one cgroup, and warms it up."""

import argparse
import math
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from itertools import cycle, islice
from pathlib import Path

from ... import security
from ...brokers import Brokers, Setup
from ...clients import ROOT, Figures, Programs, output
from ...contestants import RELEASE
from ..bulk import produce_request
from ..contestant import Contestant
from ..device import Volume
from . import uploads
from .cgroup import Cgroup
from .load import LOADS, PARTITIONS, STREAMS, Pod

BASELINE = "-baseline"
WARM_UP_STEP_SECONDS = 20
# Enough to grow the journal to its full size.
JOURNAL_WARM_UP_MB = 160
# The catalog's segments would not fill within a round, so tiering would have nothing to do.
SEGMENTS_PER_ROUND = 3
INVALID_RECORD = 87


class Host:
    """One broker runs at a time. hanzo-stream starts afresh for each load, and Kafka stays warm until `close`."""

    def __init__(self, options: argparse.Namespace, volume: Volume, cgroup: Cgroup) -> None:
        self.options = options
        self.volume = volume
        self.cgroup = cgroup
        self.cleanup = ExitStack()
        self.kafka: Contestant | None = None

    def close(self) -> None:
        self.kafka = None
        self.cleanup.close()

    def measure(self, name: str, load: str) -> Figures:
        with self._kafka() if name == "kafka" else self._hanzo(name) as pod:
            return pod.measure(LOADS[load], self.options.seconds)

    @contextmanager
    def _kafka(self) -> Iterator[Pod]:
        """It has no quota outside the measured rounds, so that its JIT compiler finishes sooner."""
        self.cgroup.lift()
        if not self.kafka:
            self.kafka = self._start(None, Setup(kafka_settings=("log.segment.delete.delay.ms=100", "group.initial.rebalance.delay.ms=0")))
            self._warm_up(self.kafka)
        with self.kafka.temporary_topics(*PARTITIONS) as topics:
            yield Pod(self.kafka, self.cgroup, topics)

    def _warm_up(self, kafka: Contestant) -> None:
        steps = math.ceil(self.options.warm_seconds / WARM_UP_STEP_SECONDS)
        for load in islice(cycle(("flat", "5")), steps):
            seconds = self.options.warm_seconds / steps
            with kafka.temporary_topics(*PARTITIONS) as topics:
                pod = Pod(kafka, self.cgroup, topics)
                with pod.clients(LOADS[load]) as clients:
                    clients.run(seconds, pod.events_max(seconds))

    @contextmanager
    def _hanzo(self, name: str) -> Iterator[Pod]:
        is_baseline = name.endswith(BASELINE)
        kind = name.removesuffix(BASELINE)
        has_backup = kind != "hanzo"
        is_light = kind in ("light", "light-backup")
        is_shipped = kind in ("light", "shipped")
        with closing(self):
            setup = Setup()
            settings = ["group.initial.rebalance.delay.ms=0"]
            if has_backup:
                launcher, store_settings = self.cleanup.enter_context(uploads.new_bucket(is_light))
                setup = replace(setup, has_metrics=True, launcher=launcher)
                settings += store_settings
                settings += uploads.backup_settings(self.options.seconds)
            if is_shipped:
                setup = replace(setup, has_tls=True, users=(security.USER,), has_registry=True)
                settings += ["hanzo.http.metrics.auth=open"]
                settings += ["remote.log.storage.system.enable=true", "remote.log.manager.task.interval.ms=1000"]
            settings += [] if is_baseline else self.options.set

            self.cgroup.limit()
            binary = self.options.baseline if is_baseline else self.options.binary
            contestant = self._start(binary.resolve(), replace(setup, settings=tuple(settings)))
            grow_journal(contestant, has_backup)

            topics = [contestant.brokers.new_topic(partitions) for partitions in PARTITIONS]
            if is_shipped:
                configure_as_shipped(contestant, topics, math.ceil(self.options.seconds * 1000 / SEGMENTS_PER_ROUND))
            yield Pod(contestant, self.cgroup, topics, has_backup, has_tiering=is_shipped)

    def _start(self, binary: Path | None, setup: Setup) -> Contestant:
        setup = replace(setup, volumes=(self.volume,), launcher=(*self.cgroup.launcher, *setup.launcher))
        self.cleanup.callback(shutil.rmtree, self.volume.path / "data-0", ignore_errors=True)
        brokers = Brokers(Programs(self.options.binary.resolve(), RELEASE / "light"), binary, setup)
        contestant = Contestant(self.cleanup.enter_context(closing(brokers)), self.volume, backlog_mb=0)
        contestant.start()
        return contestant


def grow_journal(contestant: Contestant, has_backup: bool) -> None:
    """The backup leaves these records out: it would upload them during the round."""
    topic = "warm_up"
    flags = ["--config", "hanzo.backup.enable=false"] if has_backup else []
    contestant.brokers.admin("topics", "create", topic, "--partitions", 10, *flags)
    contestant.await_serving(topic, 10)

    megabyte = [produce_request(topic, [partition], 10) for partition in range(10)] * 10
    with contestant.connect() as connection:
        list(connection.produce(megabyte * JOURNAL_WARM_UP_MB, in_flight_max=40))


def configure_as_shipped(contestant: Contestant, topics: list[str], segment_ms: int) -> None:
    """Invalid events are rejected, and do not become dead letters, so that a single one fails the round."""
    brokers = contestant.brokers
    resources = ["--topic", "events_", "--group", "events_", "--prefixed"]
    brokers.admin("acls", "add", "--principal", f"User:{security.USER}", "--producer", "--consumer", *resources)

    for stream, topic in zip(STREAMS, topics, strict=True):
        schema = ROOT / "config" / "schemas" / f"{stream.name}.json"
        output(brokers.programs.hanzo, "schemas", "register", f"{topic}-value", schema, "--registry", f"http://{brokers.registry}")
        configs = ["hanzo.validation=reject", f"hanzo.validation.key={stream.key}"]
        configs += ["remote.storage.enable=true", f"segment.ms={segment_ms}"]
        brokers.admin("topics", "alter", topic, *(flag for config in configs for flag in ("--config", config)))
        contestant.await_rejection(topic, INVALID_RECORD)
