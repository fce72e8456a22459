"""Backups in the object store, and `hanzo-stream restore`."""

import gzip
import json
import os
import shutil
import subprocess
import time

from lib.broker import Broker, wait_for
from lib.metrics import metric, samples
from lib.object_store import ENVIRONMENT, Bucket, ObjectStore
from lib.production import Deployment
from lib.s3_gateway import UNANSWERED, Error, Request

# For tests with a store that would notice its continuous backup: in requests, problems, or records that come back.
NOT_CONTINUOUS = {"hanzo.backup.continuous": "false"}
# Only backup checkpoints, of tiered and compacted topics.
SETTINGS = {
    **NOT_CONTINUOUS,
    "remote.log.storage.system.enable": "true",
    "remote.log.manager.task.interval.ms": "100",
    "hanzo.backup.interval.ms": "200",
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "2",
}
CONTINUOUS = {
    "hanzo.backup.continuous": "true",
    "hanzo.backup.continuous.interval.ms": "100",
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "2",
}
AGE, LAG = "hanzo_backup_age_seconds", "hanzo_backup_lag_seconds"


def wait_for_backup(deployment: Deployment) -> None:
    """Until every running broker has completed a backup that began after this call."""

    def is_newer(number: int) -> bool:
        return time.time() - metric(deployment.scrape(number), AGE) > called + 0.002

    # Before the first backup, the age counts from the start of the task.
    wait_for(lambda: len(samples(deployment.scrape(), AGE)) == len(deployment.running()), 60, "backups run")
    called = time.time()
    wait_for(lambda: all(map(is_newer, deployment.running())), 90, "a new backup", every=0.1)


def wait_for_tail(deployment: Deployment, *numbers: int) -> None:
    """Until these brokers, or all that run, report that their continuous backups have everything before this call."""

    def has_all(number: int) -> bool:
        # The time before the scrape, or a slow one would overstate the coverage.
        asked = time.monotonic()
        return any(asked - lag > called for lag in samples(deployment.scrape(number), LAG))

    called = time.monotonic()
    wait_for(lambda: all(map(has_all, numbers or deployment.running())), 90, "the tail is uploaded", every=0.05)


def hold_checkpoints(bucket: Bucket) -> None:
    """Leaves their uploads without a response. Those of the tail pass: only they are conditional."""

    def hold(request: Request) -> Error | None:
        is_upload = request.method == "PUT" and "/backup/data/" in request.path
        return UNANSWERED if is_upload and "if-none-match" not in request.headers else None

    bucket.refuse(hold)


def manifests(store: ObjectStore, generation: int = 0, node: int = 1) -> list[str]:
    """The keys, oldest first."""
    return sorted(key for key in store.keys(f"backup/manifests/{generation}/{node}/") if "latest" not in key and "heartbeat" not in key)


def read_manifest(store: ObjectStore, key: str) -> dict:
    return json.loads(gzip.decompress(store.read(key)))


def objects_of(store: ObjectStore, manifest_key: str) -> tuple[str, list[str]]:
    """The keys of a manifest's metadata image and of its pieces."""
    manifest = read_manifest(store, manifest_key)

    def key(blob: dict) -> str:
        return "backup/data/{generation}/{node}/{backup:020}-{number}".format(**blob.get("inherited_from", manifest["writer"]), **blob)

    return key(manifest["image"]), [key(piece["blob"]) for entry in manifest["partitions"] for piece in entry["pieces"]]


def lose_volume(*brokers: Broker) -> None:
    for broker in brokers:
        broker.kill()
    for broker in brokers:
        for directory in broker.log_dirs:
            shutil.rmtree(directory, ignore_errors=True)


def run(broker: Broker, command: str, *flags: str, status: int = 0, prefix: tuple[str, ...] = (), **variables: str) -> str:
    """Runs `restore`, `backup list`, or a `server` that exits, with the broker's configuration. Returns all that it printed."""
    arguments = [part for word in broker.command() for part in (command.split() if word == "server" else [word])]
    environment = {"PATH": os.environ["PATH"], **ENVIRONMENT, **variables}
    done = subprocess.run(
        [*prefix, *arguments, *flags], check=False, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120
    )
    assert done.returncode == status, f"{command} {flags}: {done.returncode} {done.stdout}{done.stderr}"
    return done.stdout + done.stderr
