"""Compares responses, one line each, with those that Apache Kafka gave. `UPDATE_DECISIONS=1` and `--kafka` record them again."""

import os
from pathlib import Path

from lib.apache_kafka import version


def compare_with_kafka(request, recording: Path, lines: list[str]) -> None:
    if os.environ.get("UPDATE_DECISIONS"):
        assert request.config.getoption("--kafka"), "only Apache Kafka is recorded"
        recording.write_text("\n".join([f"# What Apache Kafka {version()} responded, written by {request.path.name}", *lines, ""]))
    pairs = zip(recording.read_text().splitlines()[1:], lines, strict=True)
    different = [f"Kafka: {recorded}\nhere:  {line}" for recorded, line in pairs if recorded != line]
    assert not different, "\n".join(different)
