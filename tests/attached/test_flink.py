"""Flink's exactly-once sink (flink/Numbers.java): a restored job commits the transactions of its checkpoint, and aborts later ones."""

import re

import pytest

from lib import isolation
from lib.admin import create_topic
from lib.broker import TOOLS
from lib.process import JAVA, Process

COUNT = 40_000
SUBTASKS = 2
SECONDS = 180


@pytest.mark.long
@pytest.mark.timeout(600)
# INCREMENTING finds leftover transactions by probing ids with InitProducerId, POOLING with DescribeProducers and ListTransactions.
@pytest.mark.parametrize("naming", ["INCREMENTING", "POOLING"])
def test_every_number_is_written_once_after_a_restore(own_broker, tmp_path, naming):
    broker = own_broker({"transaction.state.log.num.partitions": "4"})
    broker.start()
    client, topic, checkpoints = {"bootstrap.servers": broker.bootstrap}, create_topic(broker.bootstrap, "numbers", 3), tmp_path / "chk"
    command = [
        *JAVA, f"-Djava.io.tmpdir={tmp_path}", f"-Dlog4j2.configurationFile={TOOLS}/kafka/log4j2.properties", f"@{TOOLS}/flink/classpath",
        "Numbers", broker.bootstrap, topic, str(COUNT), naming, checkpoints.as_uri(),
    ]  # fmt: skip

    with Process(command, tmp_path / "killed.log") as job:
        job.wait_until(lambda: job.output().count("stalled after") == SUBTASKS, SECONDS, "both subtasks stall")
        checkpoint_ids, last_numbers = zip(*re.findall(r"stalled after checkpoint (\d+) at number (\d+)", job.output()), strict=True)
        (checkpoint_id,) = set(checkpoint_ids)
        (metadata,) = job.wait_until(lambda: list(checkpoints.glob(f"*/chk-{checkpoint_id}/_metadata")), SECONDS, "the checkpoint")
        job.wait_until(lambda: set(last_numbers) <= set(isolation.values(client, topic, "read_uncommitted")), SECONDS, "the last numbers")
        job.kill()
    assert isolation.has_open_transaction(client, topic)
    broker.kill()
    broker.start()

    with Process([*command, metadata.parent.as_uri()], tmp_path / "restored.log") as job:
        assert job.child.wait(SECONDS) == 0, job.tail()
    isolation.wait_until_stable(client, topic)
    assert sorted(map(int, isolation.values(client, topic))) == list(range(COUNT))
    assert len(isolation.values(client, topic, "read_uncommitted")) == COUNT + SUBTASKS, "the numbers after the checkpoint were aborted"
