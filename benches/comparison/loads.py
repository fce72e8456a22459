"""The loads. Each connects its clients to a contestant and returns a function that makes one run of so many seconds."""

import json
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, replace
from functools import partial

from . import security, standard
from .brokers import CPUS, NEVER, Brokers, Setup, touch_memory
from .clients import EVENT_BYTES, Figures
from .replay import age, evict, replay
from .share import share_consumers
from .target import UNLIMITED, Client, Rows, Run, Target, repeated
from .waiting import completed, waiting_fetches

RATE = 5000
# The size of one pass; a tenth of it with --quick.
BACKLOG_EVENTS, LARGE_BYTES = 400_000, 600_000_000
# Compressed, these stay below the fetch.min.bytes of the waiting consumers.
WAITING_EVENTS = 80_000
# Every contestant has both listeners, so that one warm Kafka can serve all loads on equal terms.
SINGLE = Setup(has_tls=True, users=(security.USER, *standard.USERS))
CLUSTER = Setup(nodes=3)


@dataclass(frozen=True)
class Load:
    """A load without `connect` measures the start."""

    section: str
    title: str
    connect: Callable[[Target], Run] | None
    setup: Setup = SINGLE
    client: Client = Client()
    sync_delay_us: int = 0
    cpus: frozenset[int] = CPUS
    has_kafka: bool = True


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
    brokers, events = target.brokers, BACKLOG_EVENTS // (10 if target.is_quick else 1)

    def run(seconds: float) -> Rows:
        with brokers.temporary_topic(4) as topic, ExitStack() as cleanup:
            clients = replace(target, cleanup=cleanup)
            producer = clients.rdkafka(f"produce,{topic},4,0")
            producer.await_ready()
            if is_java:
                read = partial(clients.java().run, "read", brokers.bootstrap, topic)
            else:
                read = partial(clients.rdkafka(f"read,{topic},4,0").run, 0)
            read(0)

            def one_pass() -> Rows:
                producer.run(600, events)
                return {"": brokers.measure(partial(read, events))}

            return repeated(one_pass, seconds)

    return run


def light(brokers: Brokers, command: str, topic: str, *arguments: object) -> Figures:
    return dict(json.loads(brokers.light(command, "--topic", topic, "--record-bytes", EVENT_BYTES, *arguments)))


def large_batches(target: Target, is_read: bool = False) -> Run:
    """With benches/light: at these rates a real client would be the bottleneck."""
    brokers = target.brokers
    size = LARGE_BYTES // brokers.setup.nodes // (10 if target.is_quick else 1)
    flags = ["--partitions", 16, "--batch-bytes", 1_000_000, "--seconds", 120, "--bytes-max", size]

    def one_pass() -> Rows:
        with brokers.temporary_topic(16) as topic:
            write = partial(light, brokers, "produce", topic, *flags)
            if not is_read:
                touch_memory()
                return {"": brokers.measure(write)}
            write()
            # Stops short of the log end, where the last request would wait.
            read = partial(light, brokers, "fetch", topic, "--bytes-max", size * 95 // 100)
            return {", first read": brokers.measure(read), ", second read": brokers.measure(read)}

    return partial(repeated, one_pass)


def round_trip(target: Target) -> Run:
    topic = target.brokers.new_topic(1)
    client = target.rdkafka(f"group,{topic},1,1", "linger.ms=0", f"produce,{topic},1,-1")
    return lambda seconds: {"": target.brokers.measure(partial(client.run, seconds, UNLIMITED))}


def handshake(target: Target) -> Run:
    client = target.rdkafka("connect,-,0,0")
    return lambda seconds: {"": target.brokers.measure(partial(client.run, seconds, UNLIMITED))}


def beside_idle(partitions: int, target: Target) -> Run:
    brokers = target.brokers
    for count in (partitions // (10 if target.is_quick else 1), 1):
        brokers.await_writable(brokers.topic(count), count)
    write = partial(light, brokers, "produce", brokers.topic(1), "--batch-bytes", EVENT_BYTES, "--in-flight", 1, "--seconds")
    return lambda seconds: {"": brokers.measure(partial(write, seconds))}


def batching_group(target: Target) -> Run:
    topic = target.brokers.topic(1000, "grouped")
    client = target.rdkafka(f"produce,{topic},1000,{RATE}", f"group,{topic},20,{1 << 20}")
    return producing(target, lambda seconds: client.run(seconds, UNLIMITED))


def waiting(target: Target) -> Run:
    brokers, topic = target.brokers, target.brokers.topic(1000)
    write = partial(target.rdkafka(f"produce,{topic},1000,0").run, 2, WAITING_EVENTS)

    def one_pass() -> Rows:
        touch_memory()
        time.sleep(0.3)
        alone = brokers.measure(write)
        touch_memory()
        with waiting_fetches(brokers.bootstrap, topic, 1000, 20) as connections:
            beside = brokers.measure(lambda: write() | {"completed_fetches": completed(connections)})
        return {"": alone, ", 20 consumers waiting on all of them": beside}

    return partial(repeated, one_pass)


def by_client(name: str, section: str, connect: Callable[[Target], Run], *clients: Client) -> dict[str, Load]:
    names = (f"{name}-{'old' if client.is_old else 'new'}{'-nagle' if client.has_nagle else ''}" for client in clients)
    return {name: Load(section, client.title(), connect, client=client) for name, client in zip(names, clients, strict=True)}


OLD_NAGLE, NEW_NAGLE = Client(is_old=True, has_nagle=True), Client(has_nagle=True)
TLS_OLD_NAGLE, TLS_NEW_NAGLE = replace(OLD_NAGLE, is_secure=True), replace(NEW_NAGLE, is_secure=True)
TLS_OLD, TLS_NEW = Client(is_old=True, is_secure=True), Client(is_secure=True)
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
    "never": Load("variants", "`hanzo.flush.policy=never`", partial(produce, 16, 0), replace(SINGLE, settings=NEVER)),
    "large": Load("flat", "16 partitions, 1 MB batches", large_batches),
    "read": Load("read", "librdkafka, first read", first_read),
    "read-java": Load("read", "Java, first read", partial(first_read, is_java=True)),
    "read-large": Load("read", "1 MB batches", partial(large_batches, is_read=True)),
    "share-4": Load("share", "4 partitions", partial(share_consumers, 4)),
    "share-16": Load("share", "16 partitions", partial(share_consumers, 16)),
    **by_client("max", "clients-flat", partial(produce, 16, 0), OLD_NAGLE),
    **by_client("max-tls", "clients-flat", partial(produce, 16, 0), TLS_OLD_NAGLE, TLS_NEW),
    **by_client("tls", "clients-paced", partial(produce, 16, RATE), TLS_OLD_NAGLE, TLS_OLD, TLS_NEW_NAGLE, TLS_NEW),
    **by_client("small", "clients-paced", partial(produce, 16, RATE), OLD_NAGLE, NEW_NAGLE),
    **by_client("ping", "round-trip", round_trip, TLS_OLD_NAGLE, TLS_OLD, TLS_NEW_NAGLE, TLS_NEW),
    **by_client("hello", "handshake", handshake, TLS_OLD_NAGLE, TLS_OLD, TLS_NEW_NAGLE, TLS_NEW),
    "replay-disk": Load("replay", "Plaintext, from disk", partial(replay, evict)),
    "replay-cache": Load("replay", "Plaintext, from the page cache, no longer recent", partial(replay, age)),
    "replay-tls": Load("replay", "TLS, from the page cache", partial(replay, age), client=TLS_NEW),
    "replay-tls-old": Load("replay", "TLS, from the page cache, old librdkafka, Nagle on", partial(replay, age), client=TLS_OLD_NAGLE),
    "topology": Load("end-to-end", "Six topics, producers and groups; broker on one CPU", standard.topology, cpus=standard.ONE_CPU),
    "standard": Load(
        "end-to-end",
        "The standard as shipped: TLS, ACLs, validation (Kafka: none)",
        standard.as_shipped,
        replace(SINGLE, has_registry=True),
        TLS_NEW,
        cpus=standard.ONE_CPU,
    ),
    "paced-1000": Load("paced", "1,000 partitions", partial(produce, 1000, RATE)),
    "waiting": Load("flat", "1,000 partitions", waiting),
    "group-1000": Load("end-to-end", "1,000 partitions, a group of 20 with `fetch.min.bytes` of 1 MiB", batching_group),
    "start": Load("start", "One broker, empty data directory", None, Setup()),
    "idle-200": Load("idle", "Beside 200 idle partitions", partial(beside_idle, 200), CLUSTER, has_kafka=False),
    "idle-2000": Load("idle", "Beside 2,000 idle partitions", partial(beside_idle, 2000), CLUSTER, has_kafka=False),
    "cluster": Load("variants", "Three brokers", partial(produce, 16, 0), CLUSTER),
    "cluster-large": Load("variants", "Three brokers, 1 MB batches", large_batches, CLUSTER),
}
