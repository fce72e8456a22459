"""Who is measured, in which order, and under which conditions."""

import argparse
import time
from dataclasses import replace

from . import dist
from .brokers import CPUS, NEVER, Brokers, Setup
from .clients import ROOT, TARGET, Programs, kafka_version, output

RELEASE = TARGET / "release"


def turns(names: list[str], rounds: int) -> list[str]:
    """Each round reverses the order."""
    return [name for number in range(rounds) for name in names[:: -1 if number % 2 else 1]]


class Contestants:
    def __init__(self, options: argparse.Namespace) -> None:
        self.options = options
        binary = dist.STATIC if options.write else options.binary or RELEASE / "hanzo-stream"
        self.programs = Programs(binary.resolve(), (options.light or RELEASE / "light").resolve())
        self.binaries = {"hanzo": self.programs.hanzo, "never": self.programs.hanzo, "kafka": None}
        if options.baseline:
            self.binaries["baseline"] = options.baseline.resolve()
        self.names = self._chosen_names()

    def _chosen_names(self) -> list[str]:
        default = [name for name in self.binaries if name != "never" or self.options.coordinators]
        names: list[str] = self.options.contestants.split(",") if self.options.contestants else default
        if unknown := set(names) - set(self.binaries):
            raise SystemExit(f"compare: no contestant {', '.join(unknown)}: choose from hanzo, never, kafka and, with --baseline, baseline")
        return names

    @property
    def rivals(self) -> list[str]:
        return [name for name in self.names if name != "hanzo"]

    def brokers(self, name: str, setup: Setup) -> Brokers:
        settings = (*setup.settings, *(NEVER if name == "never" else ()), *(() if name == "baseline" else self.options.set))
        return Brokers(self.programs, self.binaries[name], replace(setup, settings=settings))

    def conditions(self, names: list[str], *clients: str) -> str:
        options = self.options
        commit = options.commit or ("unknown" if options.binary else output("git", "-C", ROOT, "describe", "--always", "--dirty").strip())
        parts = [time.strftime("%Y-%m-%d"), f"{len(CPUS)} cores", f"commit {commit}", *options.set]
        if "kafka" in names:
            parts.append(f"Apache Kafka {kafka_version()}")
        if "baseline" in names and not options.write:
            path = options.baseline.absolute()
            parts.append(f"baseline `{(path.parent if path.name == 'hanzo-stream' else path).name.removeprefix('released-')}`")
        runs = "one run" if options.rounds == 1 else f"medians of {options.rounds} runs"
        return ", ".join([*parts, *clients, runs, *(["reduced sizes"] if options.quick else [])])
