"""Apache Kafka refuses a directory whose segments may lack records of its journal, and accepts it after a replay."""

import pytest

from lib import journal
from lib.admin import create_topic
from lib.apache_kafka import ApacheKafka
from lib.broker import HanzoStream, release_binary
from lib.commands import run
from lib.produce import end_offset
from lib.wire import Connection

pytestmark = pytest.mark.timeout(600)


def end_of(broker) -> int:
    with Connection(broker.bootstrap, 60) as connection:
        return end_offset(connection, "events")


def test_kafka_starts_only_after_the_replay(tmp_path):
    ours = HanzoStream(tmp_path / "ours")
    theirs = ApacheKafka(tmp_path / "theirs", data=ours.data)
    try:
        theirs.start()
        create_topic(theirs.bootstrap, "events")
        theirs.stop()
        run([release_binary(), "adopt", ours.data])
        ours.start()
        journal.write_until_journaled(ours, "events")
        end = end_of(ours)
        ours.kill()
        # As after a power loss, the last record is only in the journal.
        (segment,) = ours.data.glob("events-0/*.log")
        segment.write_bytes(segment.read_bytes()[:-20])

        theirs.launch()
        assert theirs.process.wait(120) != 0
        assert journal.GUARD in theirs.log_tail(100)

        run([release_binary(), "adopt", "--undo", ours.data])
        theirs.start()
        assert end_of(theirs) == end
    finally:
        ours.kill()
        theirs.kill()
