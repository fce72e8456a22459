"""Runs `hanzo-stream store check`."""

import json
import subprocess

from lib.broker import release_binary
from lib.secrets import STORE_SECRET_KEY


def command(settings: dict[str, str], *flags: str) -> list:
    return [release_binary(), "store", "check", *(f"--set={key}={value}" for key, value in settings.items()), *flags]


def run(settings: dict[str, str], variables: dict[str, str], *flags: str) -> subprocess.CompletedProcess[str]:
    """With no other variables than these."""
    done = subprocess.run(command(settings, *flags), check=False, env=variables, capture_output=True, text=True, timeout=120)
    assert STORE_SECRET_KEY not in done.stdout + done.stderr
    return done


def findings(settings: dict[str, str], variables: dict[str, str]) -> dict[str, str]:
    """The status of each check that has failed or warned."""
    done = run(settings, variables, "--output", "json")
    print(done.stdout, done.stderr)
    report = json.loads(done.stdout)

    found = {check["name"]: check["status"] for check in report["checks"] if check["status"] in ("failed", "warning")}
    assert {check["name"] for check in report["checks"] if check["remedy"]} == found.keys()
    assert report["usable"] == ("failed" not in found.values())
    assert done.returncode == (0 if report["usable"] else 1)
    return found
