"""The pod's object store, and the evidence that the backup and tiering use it."""

import math
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path

from ... import security
from ...brokers import Brokers
from ...clients import ROOT, Figures, Generator

sys.path.insert(0, str(ROOT / "tests"))
from lib import memory_store, metrics, object_store  # type: ignore[import-not-found]  # noqa: E402

STEPS_PER_ROUND = 24
CHECKPOINTS_PER_ROUND = 3
TIMEOUT_SECONDS = 30


def backup_settings(seconds: float) -> list[str]:
    """For a round of so many seconds."""
    return ["hanzo.backup.continuous=true", f"hanzo.backup.interval.ms={interval_ms(seconds)}"]


def interval_ms(seconds: float) -> int:
    return math.ceil(seconds * 1000 / CHECKPOINTS_PER_ROUND)


def await_phase(seconds: float) -> None:
    """Checkpoints begin at multiples of their interval. Every round has them at the same moments, and so the same work.

    They come shortly before the segments roll, because a checkpoint skips what is already tiered.
    """
    interval = interval_ms(seconds) / 1000
    time.sleep((interval / 3 - time.time()) % interval)


@contextmanager
def new_bucket(is_light: bool) -> Iterator[tuple[tuple[str, ...], list[str]]]:
    """In a server of its own, in memory, over HTTPS. Yields the broker's launcher and its settings."""
    server = memory_store.MemoryStore if is_light else object_store.Minio
    with tempfile.TemporaryDirectory(prefix="compare-pod-", dir="/dev/shm") as name:
        directory = Path(name)
        security.make_certificates(directory)
        variables = object_store.ENVIRONMENT | {"SSL_CERT_FILE": directory / "ca.pem"}
        launcher = ("env", *(f"{key}={value}" for key, value in variables.items()))

        with server(directory, directory / "server.pem") as store:
            yield launcher, [f"{key}={value}" for key, value in store.bucket().settings(direct=True).items()]


def scrape(brokers: Brokers) -> Figures:
    with urllib.request.urlopen(f"http://{brokers.http}/metrics", timeout=TIMEOUT_SECONDS) as response:
        text = response.read().decode()
    return {
        "backup_mb": sum(metrics.samples(text, "hanzo_backup_uploaded_bytes_total")) / 1e6,
        "tiered_mb": sum(metrics.samples(text, "hanzo_tiered_uploaded_bytes_total")) / 1e6,
        "store_errors": sum(metrics.samples(text, "hanzo_store_errors_total")),
        "backup_lag_seconds": max(metrics.samples(text, "hanzo_backup_lag_seconds"), default=math.inf),
        "checkpoint_age_seconds": max(metrics.samples(text, "hanzo_backup_age_seconds"), default=math.inf),
        "tier_lag_seconds": max(metrics.samples(text, "hanzo_store_lag_seconds", task="tier"), default=math.inf),
    }


def await_backup(brokers: Brokers) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while math.isinf(scrape(brokers)["backup_lag_seconds"]):
        if time.monotonic() > deadline:
            raise RuntimeError("the continuous backup does not cover every partition")
        time.sleep(0.1)


def watch(brokers: Brokers, clients: Generator, seconds: float, has_tiering: bool) -> Figures:
    """The uploads and their highest lag, until the end of the clients' run of `seconds`."""
    started = time.monotonic()
    scrapes = [scrape(brokers)]
    for step in count(1):
        has_ended = clients.ends_within(started + seconds * step / STEPS_PER_ROUND - time.monotonic())
        scrapes.append(scrape(brokers))
        if has_ended:
            break

    figures: Figures = {}
    for name in ("backup_mb", "store_errors", *(["tiered_mb"] if has_tiering else [])):
        figures[name] = scrapes[-1][name] - scrapes[0][name]
    for name in ("backup_lag_seconds", "checkpoint_age_seconds", *(["tier_lag_seconds"] if has_tiering else [])):
        figures[name] = max(one[name] for one in scrapes)
    return figures
