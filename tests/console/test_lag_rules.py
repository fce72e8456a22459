"""The console and the command line agree on lag, on lost records, and on which groups are about to lose records."""

import json
import time

from lib.batch import Batch
from lib.broker import wait_for
from lib.console_cluster import SECONDS, append, commit

BROKER_SETTINGS = {"log.retention.check.interval.ms": "86400000"}
DAY_MS = 86_400_000
TEN_DAYS = {"retention.ms": str(10 * DAY_MS)}
# By the name of a topic and of its group: the configuration, the age in days of two batches of 50 records, and the committed offset.
CASES = {
    "old": (TEN_DAYS, (9, 9), 40),
    "young": (TEN_DAYS, (7, 7), 40),
    "old-and-read": (TEN_DAYS, (9, 1), 50),
    "old-before-young": (TEN_DAYS, (9, 1), 40),
    "caught-up": (TEN_DAYS, (9, 9), 100),
    "compacted": (TEN_DAYS | {"cleanup.policy": "compact"}, (9, 9), 40),
    "large": ({"retention.bytes": "12000"}, (0, 0), 5),
    "large-and-read": ({"retention.bytes": "12000"}, (0, 0), 60),
    "purged": (TEN_DAYS, (9, 9), 40),
}


def test_the_console_and_the_command_line_agree(console):
    deployment, now = console.deployment, int(time.time() * 1000)
    for name, (config, ages, offset) in CASES.items():
        deployment.create_topic(name, config=config)
        for days in ages:
            append(deployment, name, 0, Batch([b"x" * 100] * 50, [b"key"] * 50, timestamp_ms=now - days * DAY_MS))
        commit(deployment, name, name, {0: offset})
    deployment.command("topics", "purge", "purged")
    console.degrade()
    lags = {name: (0, 60) if name == "purged" else (100 - offset, 0) for name, (_, _, offset) in CASES.items()}

    def of_command_line() -> tuple[dict, dict[str, str]]:
        groups = json.loads(deployment.command("groups", "describe", *CASES, "--output", "json"))
        problems = json.loads(deployment.command("cluster", "status", "--output", "json"))["problems"]
        return (
            {group["group"]: (group["lag"], group["partitions"][0]["lost"]) for group in groups},
            {problem["name"]: problem["message"] for problem in problems if problem["kind"] == "group-about-to-lose-records"},
        )

    def of_console() -> tuple[dict, dict[str, str]]:
        said = [problem["what"] for problem in console.api().get("/overview")["problems"] if "about to lose" in problem["what"]]
        return (
            {row["group"]: (row["lag"], row["lost"]) for row in console.api().get("/groups")["rows"]},
            {what.split()[1]: what.split(". ")[0].removesuffix(".").lower() for what in said},
        )

    def is_expected(found: tuple[dict, dict[str, str]]) -> tuple | None:
        return found if found[0] == lags and set(found[1]) == {"old", "old-before-young", "large"} else None

    expected = wait_for(lambda: is_expected(of_command_line()), SECONDS, of_command_line, every=0.5)
    wait_for(lambda: of_console() == expected, SECONDS, of_console, every=0.5)
