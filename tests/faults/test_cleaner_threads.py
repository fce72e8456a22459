"""`log.cleaner.threads` is a dynamic configuration, as in Apache Kafka."""

from lib.admin import create_topic
from lib.batch import Batch
from lib.broker import release_binary, wait_for
from lib.commands import run
from lib.produce import produce
from lib.wire import Connection


def test_compaction_starts_when_it_gets_a_thread(own_broker):
    broker = own_broker({"node.id": "1", "log.cleaner.threads": "0", "log.cleaner.backoff.ms": "50"})
    broker.start()
    topic = create_topic(broker.bootstrap, "table", cleanup_policy="compact", segment_bytes=str(1 << 20))
    with Connection(broker.bootstrap, 60) as connection:
        for _ in range(4):
            assert produce(connection, topic, Batch([bytes(600_000)], keys=[b"k"]).encode()).error_code == 0
    assert "compacted" not in broker.log_tail()
    run([release_binary(), "configs", "alter", "--broker", "1", "--set", "log.cleaner.threads=2", "--bootstrap-server", broker.bootstrap])
    wait_for(lambda: "compacted" in broker.log_tail(), 60, "a compaction")
