"""Measures one broker on a model of network block storage. Needs root and libfuse3-dev.

    benches/compare --volume --write                  every load with the dist binary, written into docs/benchmarks.md
    benches/compare --volume --write --loads crash    repeats one load of that run, and keeps the others
    benches/compare --volume --contestants hanzo --loads replay --rounds 1 --seconds 5 --binary BINARY      for tuning
    benches/compare --volume --pod                    with one CPU; it has its own loads and options: --volume --pod --help

The brokers inherit the environment. Writes Markdown to standard output, and each round's figures to standard error.
"""

import argparse
import hashlib
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Collection
from contextlib import ExitStack, closing
from dataclasses import replace
from functools import partial
from pathlib import Path

from .. import dist
from ..brokers import CPUS, Brokers, Setup
from ..clients import BUILD, ROOT, Figures, Programs, kafka_version, output, rdkafka_program
from ..contestants import RELEASE, turns
from ..runner import STOLEN_SHARE_MAX, say, stolen_seconds
from .contestant import Contestant
from .device import MODEL, Volume, isolate_mounts
from .loads import LOADS, ROOM_MB_PER_SECOND, WARM_UP_STEP_SECONDS, warm_up
from .results import RIVALS, Result, details, publish, tables

CONTESTANTS = ("hanzo", *RIVALS)
KAFKAS = {"kafka", "kafka-sync"}
BACKLOG_MB = 3500
# A journal takes at most a sixteenth of the free space, so this lets it reach its default size.
SPARE_VOLUME_MB = 1300
# For the brokers, the clients and the page cache.
SPARE_MEMORY_MB = 3000


def main() -> None:
    options = parse_options()
    saved = Result.saved(run_unless_report(options, run))
    print(tables([result for result in saved if result.name in options.loads]))
    if options.write:
        publish(saved)
    elif missing := set(options.loads) - {result.name for result in saved}:
        raise SystemExit(f"compare: no results for {', '.join(sorted(missing))}")


def run_unless_report(options: argparse.Namespace, run_loads: Callable[[argparse.Namespace, Path], None]) -> Path:
    """Returns the directory of the results."""
    # Runs for tuning must not replace the results that a published run is completed from.
    directory: Path = options.results / ("published" if options.write else "unpublished")
    if options.report:
        return directory

    signal.signal(signal.SIGHUP, signal.default_int_handler)
    try:
        run_loads(options, directory)
    except (RuntimeError, OSError) as error:
        raise SystemExit(f"compare: {error}") from None
    except KeyboardInterrupt:
        raise SystemExit("compare: interrupted; the finished loads are saved") from None
    return directory


def names(known: Collection[str], text: str) -> list[str]:
    if unknown := set(text.split(",")) - set(known):
        raise argparse.ArgumentTypeError(f"no {', '.join(unknown)}: choose from {', '.join(known)}")
    return [name for name in known if name in text.split(",")]


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--loads", type=partial(names, LOADS), default=list(LOADS), help=f"of {','.join(LOADS)}")
    parser.add_argument("--contestants", type=partial(names, CONTESTANTS), help="hanzo, and any of kafka,kafka-sync (all)")
    parser.add_argument("--rounds", type=int, default=3, help="of each load (3)")
    parser.add_argument("--seconds", type=float, default=10, help="of each round (10)")
    parser.add_argument("--warm-seconds", type=float, help="of each broker's warm-up (40; without Kafka 3)")
    parser.add_argument("--backlog-mb", type=int, help=f"in active segments ({BACKLOG_MB}; without crash or --write, what the loads read)")
    options = parse_with_shared_options(parser)
    if options.write and (given := [name for name in ("contestants", "baseline", "set") if getattr(options, name)]):
        parser.error(f"--write publishes default settings beside Kafka, so it cannot be used with --{given[0]}")
    if options.rounds < 1 or options.seconds <= 0 or (options.backlog_mb is not None and options.backlog_mb < 1):
        parser.error("--rounds, --seconds and --backlog-mb must be positive")
    chosen = {"hanzo", *(options.contestants or KAFKAS), *(["baseline"] if options.baseline else [])}
    if "baseline" in chosen and not options.baseline:
        parser.error("the contestant baseline needs --baseline")
    options.contestants = [name for name in CONTESTANTS if name in chosen]
    options.has_kafka = bool(chosen & KAFKAS)
    if options.warm_seconds is None:
        options.warm_seconds = 40 if options.has_kafka else 3
    if options.backlog_mb is None:
        replayed_mb = int(1.2 * MODEL.mb_per_second * options.seconds) if "replay" in options.loads else 0
        options.backlog_mb = BACKLOG_MB if options.write or "crash" in options.loads else replayed_mb
    return options


def parse_with_shared_options(parser: argparse.ArgumentParser) -> argparse.Namespace:
    """Adds those that --pod has too."""
    parser.add_argument("--volume", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("--binary", type=Path, help="measure this hanzo-stream, and do not run cargo")
    parser.add_argument("--commit", help="the commit that --binary was built from")
    parser.add_argument("--profile", help="the Cargo profile that --binary was built with")
    parser.add_argument("--baseline", type=Path, metavar="BINARY", help="an earlier hanzo-stream, which is added to the contestants")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a broker setting of the measured build")
    parser.add_argument("--write", action="store_true", help="replace these results in docs/benchmarks.md, once every load is saved")
    parser.add_argument("--results", type=Path, default=BUILD / "volume", metavar="DIR", help="where each load's rounds are saved")
    parser.add_argument("--report", action="store_true", help="measure nothing: print, or --write, the saved results")
    options = parser.parse_args()
    if options.write and options.binary and not (options.commit and options.profile):
        parser.error("--write with --binary needs --commit and --profile, which the page states")
    return options


def run(options: argparse.Namespace, directory: Path) -> None:
    isolate_mounts()
    build(options)
    description = conditions(options)
    digest = hashlib.sha256(options.binary.read_bytes()).hexdigest()
    say(f"load average {os.getloadavg()[0]:.1f} before the start: above 0.5, other processes distort the figures")
    with ExitStack() as cleanup:
        contestants = prepare(options, cleanup)
        # An earlier result must not stand in for a load that fails now.
        for name in options.loads:
            (directory / f"{name}.json").unlink(missing_ok=True)
        for name in options.loads:
            try:
                contestants = contestants or prepare(options, cleanup)
                Result(name, time.strftime("%Y-%m-%d"), description, digest, measure(name, contestants, options)).save(directory)
            except (RuntimeError, OSError) as error:
                say(f"{name} failed: {error}")
                # A broker may have ended, or a volume may be full.
                cleanup.close()
                contestants = {}


def build(options: argparse.Namespace) -> None:
    if options.has_kafka:
        subprocess.run([ROOT / "tests" / "setup" / "kafka" / "install"], check=True, stdout=sys.stderr)
    if options.binary:
        return
    options.commit = output("git", "-C", ROOT, "describe", "--always").strip()
    if output("git", "-C", ROOT, "status", "--porcelain", "--", "crates", "Cargo.toml", "Cargo.lock"):
        options.commit += "-dirty"
    options.profile = "dist" if options.write else "release"
    options.binary = dist.STATIC if options.write else RELEASE / "hanzo-stream"
    if options.write:
        dist.build()
    else:
        subprocess.run(["cargo", "build", "--release", "--locked", "--quiet", "-p", "stream-server"], cwd=ROOT, check=True)


def conditions(options: argparse.Namespace) -> str:
    rounds = f"{schedule(options)} after a warm-up of {options.warm_seconds:g} s"
    return ", ".join([*versions(options), f"a backlog of {options.backlog_mb:,} MB", rounds])


def versions(options: argparse.Namespace) -> list[str]:
    parts = [f"{len(CPUS)} cores", f"commit {options.commit or 'unknown'}", f"profile `{options.profile or 'unknown'}`", *options.set]
    parts += [f"Apache Kafka {kafka_version()}"] if options.has_kafka else []
    return [*parts, f"librdkafka {output(rdkafka_program(is_old=True), '--version').strip()}"]


def schedule(options: argparse.Namespace) -> str:
    rounds = "one round" if options.rounds == 1 else f"{options.rounds} rounds"
    return f"{rounds} of {options.seconds:g} s"


def prepare(options: argparse.Namespace, cleanup: ExitStack) -> dict[str, Contestant]:
    """Every broker gets a volume of the same size, the same backlog and the same warm-up."""
    binaries: dict[str, Path | None] = {"hanzo": options.binary.resolve()}
    if options.baseline:
        binaries["baseline"] = options.baseline.resolve()
    if options.has_kafka:
        binaries["kafka"] = None
    size_mb = volume_mb(options)
    require_memory(len(binaries) * size_mb + SPARE_MEMORY_MB, "--seconds or --backlog-mb")
    programs = Programs(options.binary.resolve(), RELEASE / "light")
    contestants = {}
    for name, binary in binaries.items():
        started = time.monotonic()
        volume = Volume(size_mb, cleanup)
        settings = tuple(options.set) if name == "hanzo" else ()
        setup = Setup(settings=settings, kafka_settings=("log.segment.delete.delay.ms=100",), volumes=(volume,))
        contestant = Contestant(cleanup.enter_context(closing(Brokers(programs, binary, setup))), volume, options.backlog_mb)
        contestant.start()
        if options.backlog_mb:
            contestant.write_backlog()
        warm_up(contestant, options.warm_seconds)
        say(f"{name} was prepared in {time.monotonic() - started:.0f} s, on {volume.device}; it logs to {contestant.brokers.directory}/log")
        contestants[name] = contestant
    if options.has_kafka:
        contestants["kafka-sync"] = replace(contestants["kafka"], syncs_each_batch=True)
    return contestants


def volume_mb(options: argparse.Namespace) -> int:
    longest_seconds = max(options.seconds, min(options.warm_seconds, WARM_UP_STEP_SECONDS))
    return int(options.backlog_mb + ROOM_MB_PER_SECOND * longest_seconds + SPARE_VOLUME_MB)


def require_memory(needed_mb: int, flags: str) -> None:
    available_mb = int(re.findall(r"MemAvailable: +(\d+)", Path("/proc/meminfo").read_text())[0]) * 1024 // 10**6
    if available_mb < needed_mb:
        raise RuntimeError(f"the run needs {needed_mb:,} MB of memory, and {available_mb:,} are available: lower {flags}")


def measure(name: str, contestants: dict[str, Contestant], options: argparse.Namespace) -> dict[str, list[Figures]]:
    load = LOADS[name]
    started = time.monotonic()
    stolen = stolen_seconds()
    if load.has_warm_up:
        for contestant in options.contestants:
            load.run(contestants[contestant], options.seconds / 10)
    rounds: dict[str, list[Figures]] = {contestant: [] for contestant in options.contestants}
    for contestant in turns(options.contestants, options.rounds):
        figures = load.run(contestants[contestant], options.seconds)
        say(f"  {name} {contestant:10} | {details(figures)}")
        rounds[contestant].append(figures)
    elapsed = time.monotonic() - started
    share = (stolen_seconds() - stolen) / elapsed / len(CPUS)
    say(f"{name} took {elapsed:.0f} s" + (f"; the host took {share:.0%} of the CPUs, so repeat it" if share > STOLEN_SHARE_MAX else ""))
    return rounds
