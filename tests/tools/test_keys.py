"""What the tests of our crates are compared with, as Apache Kafka's own classes print it now: its keys, and records that it stores."""

import subprocess
from pathlib import Path

import pytest

from lib.broker import REPOSITORY, TOOLS

HERE = Path(__file__).resolve().parent
RECORDED = {
    "KafkaKeys": REPOSITORY / "crates" / "metadata" / "testdata" / "kafka_keys.tsv",
    "StoredRecords": REPOSITORY / "crates" / "codec" / "tests" / "codec" / "fixtures" / "stored-kafka.txt",
}


@pytest.mark.parametrize("program", RECORDED)
def test_what_is_recorded_is_kafkas(request, program):
    if not request.config.getoption("--kafka"):
        pytest.skip("the record is compared with Apache Kafka only")
    command = ["java", "-Xmx256M", f"@{TOOLS}/kafka/classpath", str(HERE / f"{program}.java")]
    printed = subprocess.run(command, check=True, capture_output=True, text=True, stdin=subprocess.DEVNULL).stdout
    assert printed.splitlines() == RECORDED[program].read_text().splitlines()
