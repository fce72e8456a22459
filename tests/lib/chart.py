"""The Helm chart, rendered without a cluster. Flags are written as on a command line."""

import json
import shlex
import subprocess

import yaml

from lib.broker import TOOLS
from lib.manifests import DEPLOY


def _install(flags: str) -> subprocess.CompletedProcess[str]:
    command = ["unshare", "--net", TOOLS / "kubernetes/bin/helm", "install", "orders", DEPLOY / "helm/hanzo-stream", "--dry-run=client"]
    command += ["--namespace", "hanzo", "--output", "json", *shlex.split(flags)]
    return subprocess.run(command, capture_output=True, text=True, timeout=60)


def install(flags: str) -> tuple[list[dict], str]:
    """The objects and the notes of the release `orders` in the namespace `hanzo`."""
    done = _install(flags)
    assert done.returncode == 0, done.stderr
    release = json.loads(done.stdout)
    return list(yaml.safe_load_all(release["manifest"])), release["info"]["notes"]


def refusal(flags: str) -> str:
    """The chart's own message, as opposed to an error of the template engine."""
    done = _install(flags)
    assert done.returncode == 1 and "execution error at" in done.stderr, done.stderr or f"{flags} renders"
    return done.stderr
