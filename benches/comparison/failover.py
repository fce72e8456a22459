"""The longest delay from a producer to a consumer while each of three brokers in turn is restarted, killed, unplugged or frozen."""

import json
import signal
import statistics
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial

from .brokers import Brokers
from .clients import Generator
from .target import UNLIMITED, Rows, Run, Target

RATE, PARTITIONS = 500, 6
# Those of docs/production.md. With its defaults, librdkafka waits a minute for a broker that neither responds nor disconnects.
SHORT_TIMEOUTS = ("socket.timeout.ms=5000", "topic.metadata.refresh.interval.ms=3000")
# Events are produced for so long after a fault. The broker stays away until the last of them is consumed.
FAULT_SECONDS, SILENT_SECONDS = 3, 15
RECOVERY_SECONDS = 120

# Causes a fault on a node, and returns the delay that the client saw.
Fault = Callable[[Brokers, int, Generator], float]


def await_preferred_leaders(cluster: Brokers) -> None:
    """Until every replica is in sync and each broker leads its share again."""
    deadline = time.monotonic() + RECOVERY_SECONDS
    while time.monotonic() < deadline:
        # A broker that has just returned can fail these requests.
        with suppress(RuntimeError):
            topics = json.loads(cluster.admin("topics", "describe", "--output", "json"))
            partitions = [partition for topic in topics for partition in topic["partitions"]]
            if all(len(one["isr"]) == len(one["replicas"]) for one in partitions):
                if all(one["leader"] == one["replicas"][0] for one in partitions):
                    return
                cluster.admin("cluster", "elect-leaders")
        time.sleep(0.2)
    raise RuntimeError(f"the cluster did not recover within {RECOVERY_SECONDS} s")


def failover_ms(client: Generator, *steps: Callable[[], object]) -> float:
    """The longest delay of an event that is produced during the steps."""

    def take_steps() -> None:
        time.sleep(0.5)
        for step in steps:
            step()

    with ThreadPoolExecutor(1) as executor:
        taken, delays = executor.submit(take_steps), []
        while not taken.done():
            delays.append(client.run(2, UNLIMITED)["max_ms"])
        taken.result()
    return max(delays)


def restart(cluster: Brokers, node: int, client: Generator) -> float:
    """Includes the broker's return, and the election that gives it its partitions back."""
    process = cluster.processes[node]
    return failover_ms(client, process.terminate, process.wait, cluster.start, partial(await_preferred_leaders, cluster))


def kill(cluster: Brokers, node: int, client: Generator) -> float:
    process = cluster.processes[node]
    delay = failover_ms(client, process.kill, process.wait, partial(time.sleep, FAULT_SECONDS))
    cluster.start()
    return delay


def unplug(cluster: Brokers, node: int, client: Generator) -> float:
    """The host neither sends nor receives a packet."""
    delay = failover_ms(client, partial(cluster.hosts.unplug, node + 1), partial(time.sleep, SILENT_SECONDS))
    cluster.hosts.plug_in(node + 1)
    return delay


def freeze(cluster: Brokers, node: int, client: Generator) -> float:
    """The kernel still accepts connections and acknowledges packets."""
    process = cluster.processes[node]
    delay = failover_ms(client, partial(process.send_signal, signal.SIGSTOP), partial(time.sleep, SILENT_SECONDS))
    process.send_signal(signal.SIGCONT)
    return delay


def each_broker(fault: Fault, target: Target) -> Run:
    """Each node once, because one of them also leads the metadata quorum, and one coordinates the group."""
    cluster, topic = target.brokers, target.brokers.new_topic(PARTITIONS)
    client = target.rdkafka(f"produce,{topic},{PARTITIONS},{RATE}", f"group,{topic},1,1")

    def run(_: float) -> Rows:
        delays = []
        for node in range(1 if target.is_quick else cluster.setup.nodes):
            await_preferred_leaders(cluster)
            client.run(2, UNLIMITED)
            delays.append(fault(cluster, node, client) / 1e3)
        await_preferred_leaders(cluster)
        return {"": {"median_delay_s": statistics.median(delays), "longest_delay_s": max(delays)}}

    return run
