"""Measures the standard's pod: one broker with a quota of one CPU, on the model volume. Needs root, libfuse3-dev and tests/setup/minio.

    benches/compare --volume --pod --write            every load with the dist binary, written into docs/benchmarks.md
    benches/compare --volume --pod --write --contestants kafka --loads 50      repeats a part of that run, and keeps the rest
    benches/compare --volume --pod --contestants backup --loads 50 --seconds 15 --binary BINARY --baseline OLDER_BINARY

The contestants hanzo and kafka have default settings. backup adds the continuous backup, and shipped also TLS, logins, ACLs, validation
and tiering. light and light-backup are shipped and backup with a store that verifies little, which costs less CPU than MinIO.
Writes Markdown to standard output, and each round's figures to standard error.
"""

import argparse
import hashlib
import os
import time
from contextlib import ExitStack, closing
from functools import partial
from itertools import product
from pathlib import Path

from ...clients import Figures
from ...contestants import turns
from ...runner import say
from .. import command as volume
from ..device import Volume, isolate_mounts
from ..results import Result
from .cgroup import new_cgroup
from .host import BASELINE, JOURNAL_WARM_UP_MB, WARM_UP_STEP_SECONDS, Host
from .load import BUCKET_ROOM_MB_PER_SECOND, LOADS, ROOM_MB_PER_SECOND
from .results import CONTESTANTS, PUBLISHED, details, publish, repeats, result_name, saved, tables

# The most that lz4 leaves of full batches, with the unmeasured start of a round.
STORED_SHARE = 0.55
# The backup's tail, its checkpoints, and tiering.
COPIES_IN_BUCKET = 3


def main() -> None:
    options = parse_options()
    results = saved(volume.run_unless_report(options, run))
    print(tables({key: results[key] for key in product(options.loads, options.contestants) if key in results}))
    if options.write:
        publish(results)
    elif missing := repeats(results, options.loads, options.contestants):
        raise SystemExit(f"compare: results are missing: repeat the run with {missing}")


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--pod", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("--loads", type=partial(volume.names, LOADS), default=list(LOADS), help=f"in MB/s, of {','.join(LOADS)}")
    parser.add_argument("--contestants", type=partial(volume.names, CONTESTANTS), help=f"of {','.join(CONTESTANTS)} (the published)")
    parser.add_argument("--rounds", type=int, default=3, help="of each load (3)")
    parser.add_argument("--seconds", type=float, default=60, help="of each round (60)")
    parser.add_argument("--warm-seconds", type=float, default=80, help="of Kafka's warm-up (80)")
    options = volume.parse_with_shared_options(parser)
    if options.write and (given := [name for name in ("baseline", "set") if getattr(options, name)]):
        parser.error(f"--write publishes one build with fixed settings, so it cannot be used with --{given[0]}")
    if options.rounds < 1 or options.seconds <= 0 or options.warm_seconds <= 0:
        parser.error("--rounds, --seconds and --warm-seconds must be positive")

    chosen = options.contestants or PUBLISHED
    options.contestants = []
    for name in chosen:
        options.contestants += [name, name + BASELINE] if options.baseline and name != "kafka" else [name]
    # Every part of a published run states the same conditions.
    options.has_kafka = options.write or "kafka" in chosen
    options.has_bucket = bool(set(chosen) - {"hanzo", "kafka"})
    return options


def run(options: argparse.Namespace, directory: Path) -> None:
    isolate_mounts()
    volume.build(options)
    conditions = ", ".join([*volume.versions(options), volume.schedule(options)])
    if options.has_kafka:
        conditions += f", after Kafka's warm-up of {options.warm_seconds:g} s"
    digest = hashlib.sha256(options.binary.read_bytes()).hexdigest()
    say(f"load average {os.getloadavg()[0]:.1f} before the start: above 0.5, other processes distort the figures")

    with ExitStack() as cleanup:
        host = prepare(options, cleanup)
        rounds: dict[tuple[str, str], list[Figures]] = {key: [] for key in product(options.loads, options.contestants)}
        # An earlier result must not stand in for a load that fails now.
        for load, name in rounds:
            (directory / f"{result_name(load, name)}.json").unlink(missing_ok=True)

        for name in turns(options.contestants, options.rounds):
            for load in options.loads:
                if figures := attempt(host, name, load):
                    rounds[load, name].append(figures)
                if len(rounds[load, name]) == options.rounds:
                    date = time.strftime("%Y-%m-%d")
                    Result(result_name(load, name), date, conditions, digest, {name: rounds[load, name]}).save(directory)
            host.close()


def prepare(options: argparse.Namespace, cleanup: ExitStack) -> Host:
    longest_seconds = max(options.seconds, min(options.warm_seconds, WARM_UP_STEP_SECONDS) if options.has_kafka else 0)
    volume_mb = int(ROOM_MB_PER_SECOND * STORED_SHARE * longest_seconds) + JOURNAL_WARM_UP_MB + volume.SPARE_VOLUME_MB
    bucket_mb = int(BUCKET_ROOM_MB_PER_SECOND * STORED_SHARE * options.seconds * COPIES_IN_BUCKET) if options.has_bucket else 0
    volume.require_memory(volume_mb + bucket_mb + volume.SPARE_MEMORY_MB, "--seconds")

    cgroup = cleanup.enter_context(new_cgroup())
    return cleanup.enter_context(closing(Host(options, Volume(volume_mb, cleanup), cgroup)))


def attempt(host: Host, name: str, load: str) -> Figures | None:
    """A failure costs only this round."""
    started = time.monotonic()
    try:
        figures = host.measure(name, load)
    # The tests' MinIO reports its failures as assertions.
    except (RuntimeError, OSError, AssertionError) as error:
        say(f"{result_name(load, name)} failed: {error}")
        host.close()
        return None

    say(f"{result_name(load, name)} took {time.monotonic() - started:.0f} s | {details(figures)}")
    return figures
