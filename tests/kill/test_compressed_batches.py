"""Batches of every codec are recovered after kill -9, and compacted into batches that another implementation can read."""

import struct
import time
from dataclasses import replace

import cramjam
import crc32c
import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

from lib.admin import create_topic
from lib.batch import Batch, read_batches
from lib.broker import wait_for
from lib.produce import fetch, produce
from lib.wire import Connection

# In the order of their numbers in a batch's attributes.
CODECS = {
    "none": bytes,
    "gzip": cramjam.gzip.compress,
    "snappy": cramjam.snappy.compress_raw,
    "lz4": cramjam.lz4.compress,
    "zstd": cramjam.zstd.compress,
}
CODEC_MASK = 7
ATTRIBUTES_AT, RECORDS_AT = 21, 61
MINUTE_MS = 60_000
HEADERS = [("origin", b"test")]


def compressed(batch: Batch, codec: str) -> bytes:
    plain = replace(batch, attributes=list(CODECS).index(codec)).encode()
    checked = plain[ATTRIBUTES_AT:RECORDS_AT] + bytes(CODECS[codec](plain[RECORDS_AT:]))
    return struct.pack(">qiibI", 0, 9 + len(checked), -1, 2, crc32c.crc32c(checked)) + checked


def batch_of(records: dict[bytes, bytes | None], timestamp_ms: int) -> Batch:
    headers = [(name.encode(), value) for name, value in HEADERS]
    return Batch(list(records.values()), keys=list(records), headers=headers, timestamp_ms=timestamp_ms)


def consume(bootstrap: str, topic: str) -> list[tuple[int, int, bytes, bytes | None]]:
    """The offset, timestamp, key and value of each record, as librdkafka decodes them."""
    settings = {"group.id": "reader", "enable.partition.eof": True, "check.crcs": True, "log_level": 0}
    with Consumer({"bootstrap.servers": bootstrap, **settings}) as consumer:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        records = []
        while True:
            message = consumer.poll(60)
            assert message is not None, "neither a record nor the end"
            if message.error():
                assert message.error().name() == "_PARTITION_EOF"
                return records
            assert message.headers() == HEADERS
            records.append((message.offset(), message.timestamp()[1], message.key(), message.value()))


def test_every_codec_survives_recovery_and_compaction(request, own_broker):
    if request.config.getoption("--kafka"):
        pytest.skip("waits for this broker's log lines")
    # The active segment has only the last batch, so the cleaner's first pass is also its last.
    first = time.time_ns() // 1_000_000 - 30 * MINUTE_MS
    second, third = first + 1_000, first + 10 * MINUTE_MS
    large = b"large" * 20_000  # several blocks of snappy and lz4
    batches = [
        batch_of({b"replaced": b"old", b"kept": large, b"empty": b"", b"deleted": b"old"}, first),
        batch_of({b"deleted": None, b"replaced": b"new"}, second),
        batch_of({b"last": b"active"}, third),
    ]

    broker = own_broker({"log.cleaner.enable": "false", "log.cleaner.backoff.ms": "50"})
    broker.start()
    config = {"cleanup_policy": "compact", "segment_ms": str(MINUTE_MS), "min_cleanable_dirty_ratio": "0"}
    with Connection(broker.bootstrap) as connection:
        for codec in CODECS:
            create_topic(broker.bootstrap, codec, **config)
            offsets = [produce(connection, codec, compressed(batch, codec)).base_offset for batch in batches]
            assert offsets == [0, 4, 6], codec
    broker.kill()

    broker.settings["log.cleaner.enable"] = "true"
    broker.start()

    def is_compacted(topic: str) -> bool:
        return any(f"partition={topic}-0" in line and "compacted" in line for line in broker.log_lines())

    wait_for(lambda: all(map(is_compacted, CODECS)), 60, "the compactions")
    broker.kill()
    broker.start()

    for number, codec in enumerate(CODECS):
        assert consume(broker.bootstrap, codec) == [
            (1, first + 1, b"kept", large),
            (2, first + 2, b"empty", b""),
            (4, second, b"deleted", None),
            (5, second + 1, b"replaced", b"new"),
            (6, third, b"last", b"active"),
        ], codec

        # The first batch has lost its latest record. Lookups by time trust its header.
        with Connection(broker.bootstrap) as connection:
            rewritten = read_batches(fetch(connection, codec, 0).records)[0]
        assert rewritten.attributes & CODEC_MASK == number, codec
        assert rewritten.max_timestamp == first + 2, codec
