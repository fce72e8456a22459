"""Chooses the rows and contestants, and runs them as the default table's are run."""

import argparse
import time
from contextlib import ExitStack, closing
from dataclasses import replace
from functools import partial
from typing import override

from .. import report
from ..brokers import Brokers, Setup
from ..clients import KAFKA, rdkafka_versions
from ..contestants import Contestants
from ..loads import Load
from ..results import Result
from ..runner import Runner, say
from ..target import Run, Target
from ..volume.command import names as known_names
from ..volume.device import isolate_mounts
from . import tables
from .disks import Disks, require_dynamic
from .loads import beside_follower
from .sections import CONTESTANTS, ROWS, SECTIONS, SLOW, Row

# The chosen rows by their names, in the chosen sections by theirs.
Plan = dict[str, dict[str, Row]]


class Policies(Contestants):
    """A contestant is a build under a flush policy. `single` is one broker under `auto`."""

    @override
    def _chosen_names(self) -> list[str]:
        if not self.options.contestants:
            return ["never", "auto", "always", "kafka", "single", *(["baseline"] if self.options.baseline else [])]

        names: list[str] = self.options.contestants.split(",")
        if unknown := set(names) - set(CONTESTANTS):
            raise SystemExit(f"compare: no contestant {', '.join(sorted(unknown))}: choose from {', '.join(CONTESTANTS)}")
        if any(map(is_baseline, names)) and not self.options.baseline:
            raise SystemExit("compare: a baseline contestant needs --baseline")
        return names

    @override
    def brokers(self, name: str, setup: Setup) -> Brokers:
        if name == "kafka":
            return super().brokers(name, setup)

        policy = next((policy for policy in ("never", "always") if name.endswith(policy)), "auto")
        settings = (*setup.settings, f"hanzo.flush.policy={policy}")
        setup = replace(setup, settings=settings, nodes=1 if name == "single" else setup.nodes)
        return super().brokers("baseline" if is_baseline(name) else "hanzo", setup)


class SectionRunner(Runner):
    """Puts each contestant on the section's disks."""

    def __init__(self, contestants: Contestants, disks: Disks) -> None:
        super().__init__(contestants)
        self.disks = disks
        self.slow_sync_us: int | None = None

    def measure(self, name: str, row: Row) -> Result:
        names = row.names(self.contestants.names)
        self.slow_sync_us = row.slow_sync_us
        return Result(name, "", self.run(row.load(names), names))

    @override
    def _running(self, name: str, load: Load, cleanup: ExitStack) -> Brokers:
        return super()._running(name, replace(load, setup=self.disks(load.setup, cleanup)), cleanup)

    @override
    def _connect(self, name: str, load: Load, target: Target) -> Run:
        return beside_follower(target, self.slow_sync_us) if name.endswith(SLOW) else super()._connect(name, load, target)


def add_options(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("--durability", f"Its --contestants are {','.join(CONTESTANTS)}.")
    group.add_argument("--sections", type=partial(known_names, SECTIONS), help=f"of {','.join(SECTIONS)} (all)")
    group.add_argument("--rows", type=partial(known_names, ROWS), help=f"of {','.join(ROWS)} (all)")


def main(contestants: Contestants) -> None:
    plan = chosen_rows(contestants)
    names = [name for rows in plan.values() for row in rows.values() for name in row.names(contestants.names)]
    check_prerequisites(contestants, plan, names)
    if "volumes" in plan:
        isolate_mounts()
    conditions = contestants.conditions(["baseline" if is_baseline(name) else name for name in names], rdkafka_versions())

    failed = [name for section, rows in plan.items() for name in run_section(contestants, section, rows)]
    print(f"{conditions}.")
    if failed:
        raise SystemExit(f"compare: no results for {', '.join(failed)}")


def chosen_rows(contestants: Contestants) -> Plan:
    options = contestants.options
    plan: Plan = {}
    for section in options.sections or SECTIONS:
        for name, row in SECTIONS[section].rows.items():
            if name in (options.rows or ROWS) and row.names(contestants.names):
                plan.setdefault(section, {})[name] = row

    if not plan:
        raise SystemExit("compare: these sections have none of these rows for these contestants")
    return plan


def check_prerequisites(contestants: Contestants, plan: Plan, names: list[str]) -> None:
    """Now, and not after the minutes that the first section takes."""
    builds = ["hanzo", *(["baseline"] if any(map(is_baseline, names)) else [])]
    for binary in filter(None, (contestants.binaries[build] for build in builds)):
        if not binary.is_file():
            raise SystemExit(f"compare: there is no {binary}")
        if "sleep" in plan:
            require_dynamic(binary)

    if not contestants.programs.light.is_file():
        raise SystemExit("compare: benches/light is missing: run `cargo build --release -p stream-bench-light`, or give --light")
    if "kafka" in names and not KAFKA.exists():
        raise SystemExit("compare: Kafka is not installed: run tests/setup/kafka/install, or leave it out of --contestants")


def run_section(contestants: Contestants, section: str, rows: dict[str, Row]) -> list[str]:
    """Prints its tables, and returns the rows that failed."""
    measured: tables.Measured = []
    failed = []
    with closing(SectionRunner(contestants, SECTIONS[section].disks)) as runner:
        for name, row in rows.items():
            started = time.monotonic()
            try:
                result = runner.measure(name, row)
            except (RuntimeError, OSError) as error:
                say(f"{section} {name} failed: {error}")
                failed.append(f"{section} {name}")
                runner.close()
                continue

            measured.append((row, result))
            say(f"{section} {name} took {time.monotonic() - started:.0f} s\n{report.details(result)}")

    if measured:
        print(tables.section(SECTIONS[section].title, measured), end="\n\n", flush=True)
    return failed


def is_baseline(name: str) -> bool:
    return name.startswith("baseline")
