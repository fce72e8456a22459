"""The start after a crash reads what was written last, however large the active segments are (docs/reference/storage.md)."""

import os
from pathlib import Path

import pytest

from lib.admin import create_topic
from lib.batch import Batch
from lib.broker import wait_for
from lib.produce import end_offset, produce
from lib.wire import Connection

TOPIC, PARTITIONS, BATCH_BYTES = "events", 4, 200_000
ROUND_BYTES = 64 << 20
# The start replays the journal too. A small one cannot hide what is read from the segments.
JOURNAL_BYTES = 8 << 20


def checkpointed_bytes(data: Path) -> int:
    """The sum of the positions in the segment checkpoints."""
    return sum(int.from_bytes(path.read_bytes()[25:33]) for path in data.glob("*/*.hanzo-checkpoint.deleted"))


def test_the_bytes_that_a_start_reads_do_not_grow_with_the_data(request, own_broker):
    if request.config.getoption("--kafka") or request.config.getoption("--bootstrap"):
        pytest.skip("about this repository's files")
    # Only the appended bytes can make a checkpoint due, and only recovery reads.
    quiet = {"log.flush.offset.checkpoint.interval.ms": "3600000", "hanzo.scrub.bytes.per.second": "0"}
    broker = own_broker(quiet | {"hanzo.journal.bytes": str(JOURNAL_BYTES)})
    broker.start()
    create_topic(broker.bootstrap, TOPIC, PARTITIONS)
    batch, count = Batch([os.urandom(BATCH_BYTES)]).encode(), 1_008
    with Connection(broker.bootstrap) as connection:
        for number in range(count):
            assert produce(connection, TOPIC, batch, partition=number % PARTITIONS).error_code == 0
    wait_for(lambda: checkpointed_bytes(broker.log_dirs[0]) >= 2 * ROUND_BYTES, 60, "the segment checkpoints")
    broker.kill()
    # Anything up to a round, depending on when the broker last looked.
    uncheckpointed_bytes = count * len(batch) - checkpointed_bytes(broker.log_dirs[0])

    broker.start()
    counters = dict(line.split(": ") for line in Path(f"/proc/{broker.pid}/io").read_text().splitlines())
    assert int(counters["rchar"]) < 1.2 * uncheckpointed_bytes + 1.5 * JOURNAL_BYTES
    with Connection(broker.bootstrap) as connection:
        assert [end_offset(connection, TOPIC, index) for index in range(PARTITIONS)] == [count // PARTITIONS] * PARTITIONS
