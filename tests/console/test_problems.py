"""The console and `cluster status` have the same problems, in the same order. Warnings do not change the exit status."""

import json

from lib.batch import Batch
from lib.broker import wait_for
from lib.console_cluster import SECONDS, append, commit


def test_the_warnings_of_the_console_are_notes_of_cluster_status(console):
    deployment = console.deployment
    deployment.rest().register("usage-value", {"type": "object"})
    deployment.create_topic("usage", config={"hanzo.validation": "dead_letter"})
    append(deployment, "usage", 0, Batch([b"invalid"] * 20))
    append(deployment, deployment.create_topic("purged"), 0, [b"x"] * 50)
    commit(deployment, "late", "purged", {0: 10})
    deployment.command("topics", "purge", "purged")

    def status() -> dict:
        return json.loads(deployment.command("cluster", "status", "--output", "json"))

    def agree() -> bool:
        listed = status()
        sentences = [problem["what"].lower().removesuffix(".") for problem in console.api().get("/overview")["problems"]]
        messages = [found["message"].lower() for found in listed["problems"] + listed["notes"]]
        kinds = [note["kind"] for note in listed["notes"] if note["name"] in ("late", "usage")]
        return kinds == ["group-lost-records", "invalid-records"] and sentences == messages[: max(len(sentences), 2)]

    wait_for(agree, SECONDS, lambda: (status(), console.api().get("/overview")["problems"]), every=0.5)
    text = deployment.command("cluster", "status", "--wait")
    assert "state       healthy" in text and "note        group late has lost 40 records" in text, text
