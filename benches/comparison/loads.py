"""The loads. Each connects its clients to a contestant and returns a function that makes one run of so many seconds."""

import json
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, replace
from functools import partial

from . import failover, security, standard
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
CLUSTER, HOSTS = Setup(nodes=3), Setup(nodes=3, has_hosts=True)
# Enough to grow the journal of each broker to its full size, which happens once.
FILL_EVENTS = 160_000


@dataclass(frozen=True)
class Load:
    """A load without `connect` measures the start. Its runs are `length` times as long as usual."""

    section: str
    title: str
    connect: Callable[[Target], Run] | None
    setup: Setup = SINGLE
    client: Client = Client()
    cpus: frozenset[int] = CPUS
    has_kafka: bool = True
    length: int = 1
    is_measured_once: bool = False
    is_published: bool = True


def producing(target: Target, run: Callable[[float], Figures]) -> Run:
    def measured(seconds: float) -> Rows:
        touch_memory()
        return {"": target.brokers.measure(partial(run, seconds))}

    return measured


def produce(partitions: int, rate: int, target: Target, producers: int = 1) -> Run:
    client = target.rdkafka(*[f"produce,{target.brokers.topic(partitions)},{partitions},{rate}"] * producers)
    return producing(target, lambda seconds: client.run(seconds, UNLIMITED))


def steady(rate: int, target: Target) -> Run:
    """For the bytes that a broker writes once it has run for a while."""
    with ExitStack() as cleanup:
        filler = replace(target, cleanup=cleanup).rdkafka(f"produce,{target.brokers.topic(16)},16,20000")
        filler.run(60, FILL_EVENTS // (20 if target.is_quick else 1))
    return produce(16, rate, target)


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


def one_at_a_time(brokers: Brokers, topic: str, seconds: float) -> Figures:
    """Sends a record with acks=all as soon as the previous one is acknowledged."""
    return light(brokers, "produce", topic, "--batch-bytes", EVENT_BYTES, "--in-flight", 1, "--seconds", seconds)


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


def beside_java(target: Target) -> Run:
    """A quiet client shares the connections' threads with requests that are checked there."""
    java, topic, quiet = target.java(), target.brokers.topic(16), round_trip(target)

    def run(seconds: float) -> Rows:
        java.begin("produce", target.brokers.bootstrap, topic, 0, seconds)
        rows = quiet(seconds)
        java.result()
        return rows

    return run


def handshake(target: Target) -> Run:
    client = target.rdkafka("connect,-,0,0")
    return lambda seconds: {"": target.brokers.measure(partial(client.run, seconds, UNLIMITED))}


def beside_idle(partitions: int, target: Target) -> Run:
    brokers = target.brokers
    for count in (partitions // (10 if target.is_quick else 1), 1):
        brokers.await_writable(brokers.topic(count), count)
    write = partial(one_at_a_time, brokers, brokers.topic(1))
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


def unpublished(load: Load) -> Load:
    return replace(load, is_published=False)


def fault(title: str, cause: failover.Fault, settings: tuple[str, ...] = ()) -> Load:
    client = Client(settings=("log_level=2", *settings))
    return Load("failover", title, partial(failover.each_broker, cause), HOSTS, client, is_measured_once=True)


FLAT, FOUR, PACED = partial(produce, 16, 0), partial(produce, 16, 0, producers=4), partial(produce, 16, RATE)
NEW, TLS, TLS_NAGLE = Client(is_old=False), Client(is_secure=True), Client(is_secure=True, has_nagle=True)
NEW_TLS_NAGLE = replace(TLS_NAGLE, is_old=False)
ZSTD = Client(settings=("compression.type=zstd", "batch.size=1000000"))
# In the order of a run. Failovers can end a client, so they come before an hour is spent. The tail latency is measured before the
# loads that write gigabytes, which the disk may still be busy with. Kafka keeps its topics, so the loads with many partitions come late.
LOADS = {
    "failover-restart": fault("Rolling restart", failover.restart),
    "failover-kill": fault("`kill -9`", failover.kill),
    "failover-silent": fault("Silent host, short client timeouts", failover.unplug, failover.SHORT_TIMEOUTS),
    "failover-frozen": unpublished(fault("Frozen broker, short client timeouts", failover.freeze, failover.SHORT_TIMEOUTS)),
    "frozen-defaults": unpublished(fault("Frozen broker, default client timeouts", failover.freeze)),
    "paced-16": Load("latency", "Produce, 5,000 events/s", PACED, length=5),
    "flat-16": Load("produce", "One producer", FLAT),
    "flat-eight": Load("produce", "Eight producers", partial(produce, 16, 0, producers=8)),
    "flat-new": unpublished(Load("produce", "One producer, new librdkafka", FLAT, client=NEW)),
    "flat-nagle": unpublished(Load("produce", "One producer, Nagle on", FLAT, client=Client(has_nagle=True))),
    "java-flat": Load("produce", "One Java producer", partial(java_produce, 16, 0)),
    "tokens": Load("produce", "60-byte records", FLAT, client=Client(sends_tokens=True)),
    "zstd": Load("produce", "zstd, the client's default batch size", FLAT, client=ZSTD),
    "large": Load("produce", "1 MB batches", large_batches),
    "tls-1": Load("produce", "TLS, one producer", FLAT, client=TLS),
    "tls-4": Load("produce", "TLS, four producers", FOUR, client=TLS),
    "tls-nagle": unpublished(Load("produce", "TLS, one producer, Nagle on", FLAT, client=TLS_NAGLE)),
    "never": Load("produce", "One producer, `hanzo.flush.policy=never`", FLAT, replace(SINGLE, settings=NEVER)),
    "paced-tls": unpublished(Load("latency", "Produce over TLS, 5,000 events/s", PACED, client=TLS)),
    "paced-tls-nagle": unpublished(Load("latency", "The same, Nagle on", PACED, client=TLS_NAGLE)),
    "paced-tls-new-nagle": unpublished(Load("latency", "The same, new librdkafka", PACED, client=NEW_TLS_NAGLE)),
    "ping": Load("latency", "One record to a consumer, TLS", round_trip, client=TLS),
    "ping-nagle": Load("latency", "The same with Nagle's algorithm on", round_trip, client=TLS_NAGLE),
    "ping-java": unpublished(Load("latency", "One record to a consumer, beside a Java producer flat out", beside_java)),
    "hello": unpublished(Load("latency", "Connect to first Metadata response, TLS", handshake, client=TLS)),
    "hello-nagle": unpublished(Load("latency", "The same, Nagle on", handshake, client=NEW_TLS_NAGLE)),
    "topology": unpublished(Load("latency", "Six topics to their groups", standard.topology, cpus=standard.ONE_CPU)),
    "standard": Load(
        "latency",
        "Six topics to their groups: TLS, validation",
        standard.as_shipped,
        replace(SINGLE, has_registry=True),
        TLS,
        cpus=standard.ONE_CPU,
    ),
    "read": Load("consume", "A recent backlog", first_read, client=NEW),
    "read-java": unpublished(Load("consume", "A recent backlog, Java", partial(first_read, is_java=True))),
    "read-large": unpublished(Load("consume", "1 MB batches", partial(large_batches, is_read=True))),
    "replay-cache": Load("consume", "Old data from the page cache", partial(replay, age), client=NEW),
    "replay-tls": Load("consume", "Old data from the page cache, TLS", partial(replay, age), client=replace(NEW, is_secure=True)),
    "replay-disk": Load("consume", "Old data from disk", partial(replay, evict), client=NEW),
    "share-4": unpublished(Load("consume", "A queue of 4 partitions", partial(share_consumers, 4))),
    "share-16": Load("consume", "A queue with 16 share consumers", partial(share_consumers, 16)),
    "disk-200": Load("disk", "200 events/s", partial(steady, 200), length=3),
    "flat-160": unpublished(Load("produce", "160 partitions", partial(produce, 160, 0))),
    "paced-160": unpublished(Load("latency", "160 partitions", partial(produce, 160, RATE))),
    "java-paced": unpublished(Load("latency", "160 partitions, Java", partial(java_produce, 160, RATE))),
    "paced-1000": unpublished(Load("latency", "1,000 partitions", partial(produce, 1000, RATE))),
    "waiting": unpublished(Load("produce", "1,000 partitions", waiting)),
    "group-1000": unpublished(Load("latency", "1,000 partitions, a group of 20 with `fetch.min.bytes` of 1 MiB", batching_group)),
    "start": Load("start", "One broker, empty data directory", None, Setup()),
    "idle-200": unpublished(Load("latency", "Beside 200 idle partitions", partial(beside_idle, 200), CLUSTER, has_kafka=False)),
    "idle-2000": unpublished(Load("latency", "Beside 2,000 idle partitions", partial(beside_idle, 2000), CLUSTER, has_kafka=False)),
    "cluster": unpublished(Load("produce", "Three brokers, one producer", FLAT, CLUSTER)),
    "cluster-large": unpublished(Load("produce", "Three brokers, 1 MB batches", large_batches, CLUSTER)),
    "disk-cluster": unpublished(Load("disk", "Three brokers, 5,000 events/s", partial(steady, RATE), CLUSTER, length=3)),
}
PUBLISHED = [name for name, load in LOADS.items() if load.is_published]
