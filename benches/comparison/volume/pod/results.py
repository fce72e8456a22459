"""The pod's rounds: one saved result for each load and contestant, and their tables."""

import json
import math
from pathlib import Path

from ... import page
from ...clients import Figures
from ...report import markdown
from ..loads import LATENCY
from ..results import UNCHANGED, Result, require_one_run
from .host import BASELINE
from .load import LOADS

BEGIN = "<!-- written by benches/compare --volume --pod -->\n"
CONTESTANTS = {
    "hanzo": "hanzo-stream",
    "kafka": "Kafka",
    "backup": "hanzo-stream, backup",
    "light-backup": "hanzo-stream, backup, light store",
    "shipped": "hanzo-stream, everything on",
    "light": "hanzo-stream, everything on, light store",
}
TITLES = {name + suffix: title + note for name, title in CONTESTANTS.items() for suffix, note in (("", ""), (BASELINE, " (baseline)"))}
PUBLISHED = ["hanzo", "kafka", "shipped", "light"]
BROKER_HEADINGS = {
    "mb_per_second": "MB/s taken",
    "p50_ms": "p50 ms",
    "p99_ms": "p99 ms",
    "cpu_percent": "CPU %",
    "cpu_ms_per_mb": "CPU ms/MB",
    "peak_mib": "Peak MiB",
    "consumer_lag": "Consumer lag, events",
    "idle_percent": "Machine idle %",
}
UPLOAD_HEADINGS = {
    "stored_mb": "MB stored",
    "backup_mb": "Backup, MB uploaded",
    "backup_lag_seconds": "Highest lag, s",
    "checkpoint_age_seconds": "Oldest backup checkpoint, s",
    "tiered_mb": "Tiering, MB uploaded",
    "tier_lag_seconds": "Highest lag, s",
    "store_errors": "Store errors",
}

# By load and contestant.
Results = dict[tuple[str, str], Result]


def result_name(load: str, contestant: str) -> str:
    return f"pod-{load}-{contestant}"


def saved(directory: Path) -> Results:
    paths = {(load, contestant): directory / f"{result_name(load, contestant)}.json" for load in LOADS for contestant in TITLES}
    return {key: Result(**json.loads(path.read_text())) for key, path in paths.items() if path.exists()}


def details(figures: Figures) -> str:
    return " | ".join(f"{name} {value:.1f}" for name, value in figures.items() if value)


def cell(result: Result, load: str, contestant: str, figure: str) -> str:
    # Flat out, latency is only the length of the producers' queues.
    if figure not in result.rounds[contestant][0] or (figure in LATENCY and not LOADS[load].rate):
        return "–"
    if math.inf in result.values(contestant, figure):
        return "unknown"
    return result.cell(contestant, figure)


def table(results: Results, headings: dict[str, str]) -> str:
    rows = []
    previous = None
    for (load, contestant), result in results.items():
        title = LOADS[load].title
        rows.append(["" if load == previous else title, TITLES[contestant], *(cell(result, load, contestant, name) for name in headings)])
        previous = load
    return markdown(["Offered", "Broker", *headings.values()], rows)


def tables(results: Results) -> str:
    parts = [table(results, BROKER_HEADINGS)]
    if uploading := {(load, name): result for (load, name), result in results.items() if "backup_mb" in result.rounds[name][0]}:
        parts.append(table(uploading, UPLOAD_HEADINGS))

    dates = " and ".join(sorted({result.date for result in results.values()}))
    return "\n\n".join([*parts, *dict.fromkeys(f"Measured on {dates}, {result.conditions}." for result in results.values())])


def repeats(results: Results, loads: list[str], contestants: list[str]) -> str:
    """The options that would measure what is missing."""
    missing = {name: [load for load in loads if (load, name) not in results] for name in contestants}
    options = (f"--contestants {name.removesuffix(BASELINE)} --loads {','.join(some)}" for name, some in missing.items() if some)
    return ", and with ".join(options)


def publish(results: Results) -> None:
    if options := repeats(results, list(LOADS), PUBLISHED):
        raise SystemExit(f"{UNCHANGED}, because results are missing: repeat the run with {options}")
    require_one_run(list(results.values()))
    page.replace_block(BEGIN, tables(results))
