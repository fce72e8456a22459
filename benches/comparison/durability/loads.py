"""The loads that the default table lacks, and those that have to fit into memory."""

import json
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import replace
from functools import partial

from ..brokers import Brokers, touch_memory
from ..clients import Figures
from ..loads import one_at_a_time
from ..target import UNLIMITED, Rows, Run, Target, repeated
from .disks import slow_down

PARTITIONS, TRANSACTION_PARTITIONS = 16, 3
# Compressed, these take less than half of a model volume.
TOPIC_EVENTS_MAX = 1_000_000


def measure(brokers: Brokers, run: Callable[[], Figures]) -> Rows:
    """On model volumes, the limits apply and the writes count only during `run`, and not while dirty pages are written out after it."""

    def on_volumes() -> Figures:
        with ExitStack() as limits:
            traffic = [limits.enter_context(volume.measured()) for volume in brokers.setup.volumes]
            figures = run()
        return figures | {"volume_writes_per_second": max(counts["writes"] for counts in traffic) / figures["seconds"]}

    return {"": brokers.measure(on_volumes if brokers.setup.volumes else run)}


def produce_in_memory(rate: int, target: Target) -> Run:
    """Deletes each topic after its pass: the memory would not hold all rounds of all replicas."""

    def one_pass(seconds: float) -> Rows:
        with target.brokers.temporary_topic(PARTITIONS) as topic, ExitStack() as cleanup:
            producer = replace(target, cleanup=cleanup).rdkafka(f"produce,{topic},{PARTITIONS},{rate}")
            producer.await_ready()
            touch_memory()
            return measure(target.brokers, partial(producer.run, seconds, TOPIC_EVENTS_MAX))

    return lambda seconds: repeated(partial(one_pass, seconds), seconds)


def one_record(target: Target) -> Run:
    def run(seconds: float) -> Rows:
        with target.brokers.temporary_topic(1) as topic:
            return measure(target.brokers, partial(one_at_a_time, target.brokers, topic, seconds))

    return run


def transaction(target: Target) -> Run:
    """With librdkafka, because transaction_load.c connects to a single broker, and so cannot reach three leaders and a coordinator."""
    topic = target.brokers.topic(TRANSACTION_PARTITIONS)
    target.brokers.await_writable(topic, TRANSACTION_PARTITIONS)
    producer = target.rdkafka(f"transact,{topic},{TRANSACTION_PARTITIONS},0")
    producer.await_ready()
    return lambda seconds: measure(target.brokers, partial(producer.run, seconds, UNLIMITED))


def beside_follower(target: Target, sync_us: int | None = None) -> Run:
    """One record at a time. With `sync_us`, a follower stays that slow for all rounds."""
    brokers = target.brokers
    topic = brokers.topic(1)
    brokers.await_writable(topic, 1)

    leader, _ = leader_and_isr(brokers, topic)
    if sync_us:
        # A node's id is its index plus one, so this is the node after the leader.
        slow_down(brokers, leader % brokers.setup.nodes, sync_us)

    def run(seconds: float) -> Rows:
        figures = brokers.measure(partial(one_at_a_time, brokers, topic, seconds))

        current_leader, isr = leader_and_isr(brokers, topic)
        if current_leader != leader:
            raise RuntimeError(f"the leader changed from broker {leader} to {current_leader}")
        return {"": figures | {"isr_size": len(isr)}}

    return run


def leader_and_isr(brokers: Brokers, topic: str) -> tuple[int, list[int]]:
    [description] = json.loads(brokers.admin("topics", "describe", topic, "--output", "json"))
    [partition] = description["partitions"]
    return partition["leader"], partition["isr"]
