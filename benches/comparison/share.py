"""Sixteen Java share consumers accept a backlog. A record counts once the broker has confirmed its acknowledgement."""

import itertools
from contextlib import closing
from functools import partial

from .clients import Generator
from .target import Rows, Run, Target, repeated

CONSUMERS, BACKLOG_EVENTS = 16, 600_000
# For the consumers' JVM, and for Kafka, whose general warm-up has no share group.
WARM_SECONDS, KAFKA_WARM_SECONDS = 10, 25


def share_consumers(partitions: int, target: Target) -> Run:
    brokers, events = target.brokers, BACKLOG_EVENTS // (20 if target.is_quick else 1)
    topic, totals = brokers.new_topic(partitions), itertools.count(events, events)
    brokers.admin("configs", "alter", "--group", topic, "--set", "share.auto.offset.reset=earliest")
    producer = target.rdkafka(f"produce,{topic},{partitions},0")
    producer.await_ready()
    # Without the producer's first records, each pass ends with an empty backlog, and no lock expires between passes.
    brokers.admin("topics", "purge", topic, "--yes")
    consumers = target.cleanup.enter_context(closing(Generator.java_program("ShareLoad", brokers.bootstrap, topic, CONSUMERS)))
    consumers.await_ready()

    def one_pass() -> Rows:
        producer.run(600, events)
        total = next(totals)
        # Stops short of the log end, where acknowledgements are confirmed by fetches that wait.
        figures = brokers.measure(partial(consumers.run, total - events // 4))
        consumers.run(total)
        brokers.admin("topics", "purge", topic, "--yes")
        return {"": figures}

    if not target.is_quick:
        repeated(one_pass, WARM_SECONDS if brokers.binary else KAFKA_WARM_SECONDS)
    return partial(repeated, one_pass)
