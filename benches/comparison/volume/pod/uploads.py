"""The pod's object store, and the evidence that the backup and tiering use it."""

import math
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path

from ...brokers import Brokers
from ...clients import ROOT, Figures, Generator

sys.path.insert(0, str(ROOT / "tests"))
from lib import metrics, object_store  # type: ignore[import-not-found]  # noqa: E402

LAUNCHER = ("env", *(f"{name}={value}" for name, value in object_store.ENVIRONMENT.items()))
# Checkpoints come on request. By the clock, a round would have a random share of their work.
BACKUP_SETTINGS = ("hanzo.backup.continuous=true", f"hanzo.backup.interval.ms={10**12}")
STEPS_PER_ROUND = 24
# Shortly before the segments roll, because a checkpoint skips what is already tiered.
CHECKPOINT_STEPS = (4, 12, 20)
TIMEOUT_SECONDS = 30


@contextmanager
def new_bucket() -> Iterator[list[str]]:
    """In a MinIO of its own, in memory. Yields the broker's settings."""
    with tempfile.TemporaryDirectory(prefix="compare-pod-", dir="/dev/shm") as directory, object_store.Minio(Path(directory)) as minio:
        yield [f"{key}={value}" for key, value in minio.bucket().settings(direct=True).items()]


def scrape(brokers: Brokers) -> Figures:
    with urllib.request.urlopen(f"http://{brokers.http}/metrics", timeout=TIMEOUT_SECONDS) as response:
        text = response.read().decode()
    return {
        "backup_mb": sum(metrics.samples(text, "hanzo_backup_uploaded_bytes_total")) / 1e6,
        "tiered_mb": sum(metrics.samples(text, "hanzo_tiered_uploaded_bytes_total")) / 1e6,
        "store_errors": sum(metrics.samples(text, "hanzo_store_errors_total")),
        "backup_lag_seconds": max(metrics.samples(text, "hanzo_backup_lag_seconds"), default=math.inf),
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
    checkpoints = []
    with ExitStack() as cleanup:
        for step in count(1):
            has_ended = clients.ends_within(started + seconds * step / STEPS_PER_ROUND - time.monotonic())
            scrapes.append(scrape(brokers))
            if has_ended:
                break
            if step in CHECKPOINT_STEPS:
                checkpoints.append(cleanup.enter_context(request_checkpoint(brokers)))
        figures: Figures = {"checkpoints": sum(checkpoint.poll() == 0 for checkpoint in checkpoints)}

    for name in ("backup_mb", "store_errors", *(["tiered_mb"] if has_tiering else [])):
        figures[name] = scrapes[-1][name] - scrapes[0][name]
    for name in ("backup_lag_seconds", *(["tier_lag_seconds"] if has_tiering else [])):
        figures[name] = max(one[name] for one in scrapes)
    return figures


@contextmanager
def request_checkpoint(brokers: Brokers) -> Iterator[subprocess.Popen[bytes]]:
    """The process ends once the checkpoint is stored."""
    command = [str(brokers.programs.hanzo), "backup", "now", "--bootstrap-server", brokers.bootstrap, "--timeout", "600s"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.kill()
