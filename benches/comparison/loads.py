"""The loads. Each connects its clients to a contestant and returns a function that makes one run of so many seconds."""

import json
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass
from functools import partial

from .brokers import CPUS, Brokers, pin, touch_memory
from .clients import EVENT_BYTES, Figures, Generator
from .waiting import completed, waiting_fetches

# Figures by the suffix of their row's title.
Rows = dict[str, Figures]
Run = Callable[[float], Rows]

UNLIMITED = 1 << 60
RATE = 5000
# For each of --seconds. These loads have the same size for every broker, however long it takes.
BACKLOG_EVENTS, LARGE_BYTES = 75_000, 300_000_000
# Compressed, these stay below the fetch.min.bytes of the waiting consumers.
WAITING_EVENTS = 80_000
ONE_CPU = frozenset({min(CPUS)})
# The topics of config/topics.yaml: partitions, events a second, and the members of each group.
TOPOLOGY: dict[str, tuple[int, int, list[int]]] = {
    "events_plugin_ingestion": (16, 3000, [4]),
    "llm_usage": (8, 1000, [2, 2]),
    "billing_events": (4, 200, []),
    "audit_log": (4, 200, [1]),
    "agent_rpc_metering": (8, 590, [2]),
    "dead_letter": (1, 10, [1]),
}


@dataclass(frozen=True)
class Target:
    """A contestant during one load. `cleanup` runs when the load ends."""

    brokers: Brokers
    cleanup: ExitStack
    shared_java: Callable[[], Generator]

    def rdkafka(self, *clients: str) -> Generator:
        return self.cleanup.enter_context(closing(Generator.rdkafka(self.brokers.bootstrap, *clients)))

    def java(self) -> Generator:
        self.cleanup.callback(self.shared_java().run, "close")
        return self.shared_java()


@dataclass(frozen=True)
class Load:
    """`settings` apply to hanzo-stream only. A load without `connect` measures the start."""

    section: str
    title: str
    connect: Callable[[Target], Run] | None
    nodes: int = 1
    sync_delay_us: int = 0
    cpus: frozenset[int] = CPUS
    settings: tuple[str, ...] = ()


def producing(target: Target, run: Callable[[float], Figures]) -> Run:
    def measured(seconds: float) -> Rows:
        touch_memory()
        return {"": target.brokers.measure(partial(run, seconds))}

    return measured


def produce(partitions: int, rate: int, target: Target, producers: int = 1) -> Run:
    client = target.rdkafka(*[f"produce,{target.brokers.topic(partitions)},{partitions},{rate}"] * producers)
    return producing(target, lambda seconds: client.run(seconds, UNLIMITED))


def java_produce(partitions: int, rate: int, target: Target) -> Run:
    return producing(target, partial(target.java().run, "produce", target.brokers.bootstrap, target.brokers.topic(partitions), rate))


def first_read(target: Target, is_java: bool = False) -> Run:
    """Four partitions, so that most of the backlog comes from the files and not from each partition's 4 MiB tail cache."""
    topic = target.brokers.topic(4)
    producer = target.rdkafka(f"produce,{topic},4,0")
    producer.await_ready()
    if is_java:
        read = partial(target.java().run, "read", target.brokers.bootstrap, topic)
    else:
        read = partial(target.rdkafka(f"read,{topic},4,0").run, 0)
    read(0)

    def run(seconds: float) -> Rows:
        events = int(BACKLOG_EVENTS * seconds)
        producer.run(600, events)
        return {"": target.brokers.measure(partial(read, events))}

    return run


def large_batches(target: Target, is_read: bool = False) -> Run:
    """With benches/light: at these rates a real client would be the bottleneck."""
    brokers = target.brokers

    def light(command: str, topic: str, *arguments: object) -> Figures:
        return dict(json.loads(brokers.light(command, "--topic", topic, "--record-bytes", EVENT_BYTES, *arguments)))

    def run(seconds: float) -> Rows:
        size = int(LARGE_BYTES * seconds / len(brokers.processes))
        topic = brokers.topic(16, f"large_{len(brokers.topics)}" if is_read else "large")
        brokers.light("served", "--topic", topic, "--partitions", 16)
        write = partial(light, "produce", topic, "--partitions", 16, "--batch-bytes", 1_000_000, "--seconds", 120, "--bytes-max", size)
        if not is_read:
            touch_memory()
            return {"": brokers.measure(write)}
        write()
        # Stops short of the log end, where the last request would wait.
        read = partial(light, "fetch", topic, "--bytes-max", size * 95 // 100)
        return {", first read": brokers.measure(read), ", second read": brokers.measure(read)}

    return run


def topology(target: Target) -> Run:
    clients = []
    for name, (partitions, rate, groups) in TOPOLOGY.items():
        topic = target.brokers.topic(partitions, name)
        clients += [f"produce,{topic},{partitions},{rate}", *(f"group,{topic},{members},1" for members in groups)]
    client = target.rdkafka(*clients)

    def run(seconds: float) -> Rows:
        pin(client.process.pid, CPUS - ONE_CPU or CPUS)
        return {"": target.brokers.measure(partial(client.run, seconds, UNLIMITED))}

    return run


def batching_group(target: Target) -> Run:
    topic = target.brokers.topic(1000, "grouped")
    client = target.rdkafka(f"produce,{topic},1000,{RATE}", f"group,{topic},20,{1 << 20}")
    return producing(target, lambda seconds: client.run(seconds, UNLIMITED))


def waiting(target: Target) -> Run:
    brokers, topic = target.brokers, target.brokers.topic(1000)
    write = partial(target.rdkafka(f"produce,{topic},1000,0").run, 2, WAITING_EVENTS)

    def run(_: float) -> Rows:
        touch_memory()
        time.sleep(0.3)
        alone = brokers.measure(write)
        touch_memory()
        with waiting_fetches(brokers.bootstrap, topic, 1000, 20) as connections:
            beside = brokers.measure(lambda: write() | {"completed_fetches": completed(connections)})
        return {"": alone, ", 20 consumers waiting on all of them": beside}

    return run


NEVER = ("hanzo.flush.policy=never",)
# In the order of a run. Kafka keeps its topics, so the loads with many partitions come late.
LOADS = {
    "flat-16": Load("flat", "16 partitions", partial(produce, 16, 0)),
    "flat-160": Load("flat", "160 partitions", partial(produce, 160, 0)),
    "paced-16": Load("paced", "16 partitions", partial(produce, 16, RATE)),
    "paced-160": Load("paced", "160 partitions", partial(produce, 160, RATE)),
    "java-flat": Load("flat", "16 partitions, Java", partial(java_produce, 16, 0)),
    "java-paced": Load("paced", "160 partitions, Java", partial(java_produce, 160, RATE)),
    "slow-1": Load("variants", "2 ms per sync, one producer", partial(produce, 16, 0), sync_delay_us=2000),
    "slow-4": Load("variants", "2 ms per sync, four producers", partial(produce, 16, 0, producers=4), sync_delay_us=2000),
    "never": Load("variants", "`hanzo.flush.policy=never`", partial(produce, 16, 0), settings=NEVER),
    "large": Load("flat", "16 partitions, 1 MB batches", large_batches),
    "read": Load("read", "librdkafka, first read", first_read),
    "read-java": Load("read", "Java, first read", partial(first_read, is_java=True)),
    "read-large": Load("read", "1 MB batches", partial(large_batches, is_read=True)),
    "topology": Load("end-to-end", "Six topics, producers and groups; broker on one CPU", topology, cpus=ONE_CPU),
    "paced-1000": Load("paced", "1,000 partitions", partial(produce, 1000, RATE)),
    "waiting": Load("flat", "1,000 partitions", waiting),
    "group-1000": Load("end-to-end", "1,000 partitions, a group of 20 with `fetch.min.bytes` of 1 MiB", batching_group),
    "start": Load("start", "One broker, empty data directory", None),
    "cluster": Load("variants", "Three brokers", partial(produce, 16, 0), nodes=3),
    "cluster-large": Load("variants", "Three brokers, 1 MB batches", large_batches, nodes=3),
}
