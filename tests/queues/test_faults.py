"""A queue with a dead-letter topic on the production cluster, under kill -9 and power loss.

Every record ends accepted or dead-lettered. At most one acceptance of it is confirmed, and it does not return after that.
"""

import http.client
import random
import threading
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

import pytest

from cluster.test_faults import Ground, needs_power
from lib.broker import wait_for
from lib.power import PowerCutDisk
from lib.queues import (
    ACCEPT,
    LOCK,
    REJECT,
    RELEASE,
    SETTINGS,
    TAKES_DEAD_LETTERS,
    Member,
    Queue,
    Worker,
    acquired,
    dead_letters_to,
    error_of,
    queues_of,
    serve_http_queues,
)
from lib.router import Partition, Router
from lib.share_groups import STATE_TOPIC

PARTITIONS, SECONDS = 2, 150
ACTIONS = {ACCEPT: "accept", RELEASE: "release", REJECT: "reject"}
pytestmark = [pytest.mark.timeout(600), needs_power]


class Workload:
    """A producer, HTTP workers and share sessions. A record is its partition and offset."""

    def __init__(self, cluster, queue: Queue, seed: int, stack: ExitStack):
        self.cluster, self.queue, self.chance = cluster, queue, random.Random(seed)
        self.has_produced, self.has_ended = threading.Event(), threading.Event()
        # When the requests began that delivered each record, and when its acceptances were confirmed.
        self.deliveries, self.confirmations = defaultdict(list), defaultdict(list)
        self.accepted: set[tuple[int, int]] = set()
        self.progress = [0] * PARTITIONS
        pool = stack.enter_context(ThreadPoolExecutor(3 + PARTITIONS))
        stack.callback(self.has_ended.set)
        stack.callback(self.has_produced.set)
        self.producer = pool.submit(self._produce)
        self.consumers = [pool.submit(self._work) for _ in range(2)] + [pool.submit(self._consume, index) for index in range(PARTITIONS)]

    def _produce(self) -> None:
        with Router(self.cluster.connect, list(self.cluster.brokers)) as router:
            queue = Queue(router, self.queue.name, self.queue.topic, self.cluster.connect, self.cluster.sync)
            while not self.has_produced.wait(0.05):
                queue.produce(self.chance.randint(1, 8), partition=self.chance.randrange(PARTITIONS))

    def _outcome(self) -> int:
        return self.chance.choice([ACCEPT] * 4 + [RELEASE, REJECT])

    def _deliver(self, record: tuple[int, int], began: float, outcome: int) -> None:
        self.deliveries[record].append(began)
        if outcome == ACCEPT:
            self.accepted.add(record)

    def _confirm(self, record: tuple[int, int]) -> None:
        self.confirmations[record].append(time.monotonic())
        self.progress[record[0]] += 1

    def _work(self) -> None:
        worker = Worker(self.cluster, self.queue)
        while not self.has_ended.wait(0.02):
            with suppress(OSError, http.client.HTTPException):
                began, outcome = time.monotonic(), self._outcome()
                status, response = worker.post("acquire", {"max_records": 3, "wait_ms": 200})
                assert status in (200, 503), response
                records = {(record["partition"], record["offset"]): record for record in response.get("records", [])}
                # Some workers crash, which leaves unfinished records between finished ones.
                is_abandoned = self.chance.random() < 0.2
                for record in records:
                    self._deliver(record, began, RELEASE if is_abandoned else outcome)
                if records and not is_abandoned:
                    for record, result in zip(records, worker.act(ACTIONS[outcome], *records.values())[1], strict=True):
                        if (outcome, result) == (ACCEPT, "ok"):
                            self._confirm(record)

    def _consume(self, partition: int) -> None:
        while not self.has_ended.wait(0.05):
            with suppress(OSError), self.cluster.connect(self.chance.choice(list(self.cluster.brokers))) as connection:
                member = Member(connection, self.queue, partition=partition)
                while not self.has_ended.wait(0.02) and self._consume_once(member):
                    pass

    def _consume_once(self, member: Member) -> bool:
        began = time.monotonic()
        response = member.fetch(max_wait_ms=200, max_records=5, share_acquire_mode=self.chance.randrange(2))
        outcomes = {offset: self._outcome() for first, last, _ in acquired(response) for offset in range(first, last + 1)}
        for offset, outcome in outcomes.items():
            self._deliver((member.partition, offset), began, outcome)
        if outcomes and error_of(member.acknowledge(*((offset, offset, outcome) for offset, outcome in outcomes.items()))) == "NONE":
            for offset in (offset for offset, outcome in outcomes.items() if outcome == ACCEPT):
                self._confirm((member.partition, offset))
        return error_of(response) == "NONE"

    def wait_for_progress(self) -> None:
        before = list(self.progress)

        def has_progressed() -> bool:
            assert not [client.result() for client in (self.producer, *self.consumers) if client.done()]
            return all(now >= earlier + 15 for now, earlier in zip(self.progress, before, strict=True))

        wait_for(has_progressed, SECONDS, "acceptances are confirmed in every partition")

    def wait_until_in_sync(self) -> None:
        for topic in (self.queue.topic, "failed", STATE_TOPIC, "__consumer_offsets"):
            self.cluster.wait_until_in_sync(topic, seconds=SECONDS)

    def stop_clients(self) -> None:
        self.has_produced.set()
        self.producer.result()
        self.queue.await_finished()
        self.has_ended.set()
        for consumer in self.consumers:
            consumer.result()

    def check(self) -> None:
        headers = [dict(letter.headers) for letter in self.queue.read_topic("failed")]
        dead = {(int(found["__dlq.errors.partition"]), int(found["__dlq.errors.offset"])) for found in headers}
        ends = [self.queue.router.end_offset(Partition(self.queue.topic, index)) for index in range(PARTITIONS)]
        records = {(index, offset) for index, end in enumerate(ends) for offset in range(end)}
        print(f"{len(records)} records, {len(self.confirmations)} confirmed, {len(dead)} dead letters")
        assert not records - dead - self.accepted, "records are neither accepted nor dead-lettered"
        for record, times in self.confirmations.items():
            assert len(times) == 1, f"two acceptances of {record} are confirmed"
            assert max(self.deliveries[record]) < times[0] and record not in dead, f"{record} returned after its acceptance"


class Faults(Ground):
    def leader_is_killed(self) -> None:
        victim = self.cluster.leader_of(self.workload.queue.topic, self.chance.randrange(PARTITIONS))
        self.cluster.kill(victim)
        self.workload.wait_for_progress()
        self.cluster.start(victim)

    def share_coordinator_loses_power(self) -> None:
        victim = self.cluster.leader_of(STATE_TOPIC)
        self.cut_power(victim)
        self.workload.wait_for_progress()
        self.give_power(victim)

    def all_lose_power(self) -> None:
        self.cut_power(*self.cluster.brokers)
        self.give_power(*self.cluster.brokers)


def test_no_record_is_lost_or_accepted_twice(own_production, tmp_path, seed, long_run):
    """Leaders change only by faults: a running one may deliver until it learns."""
    settings = {"auto.leader.rebalance.enable": "false", "share.coordinator.state.topic.num.partitions": "1"}
    cluster, disks = own_production(SETTINGS | settings | {"share.coordinator.write.timeout.ms": "5000"}), {}
    serve_http_queues(cluster)
    with ExitStack() as stack:
        for number, broker in cluster.brokers.items():
            disks[number] = PowerCutDisk(tmp_path / f"power-{number}")
            stack.callback(disks[number].remove)
            broker.data = disks[number].mountpoint / "data"
        stack.callback(cluster.kill)
        cluster.start()
        config = dead_letters_to(cluster.create_topic("failed", config=TAKES_DEAD_LETTERS)) | {LOCK: "2000"}
        queue = stack.enter_context(queues_of(cluster))(config, PARTITIONS)
        faults = Faults(cluster, Workload(cluster, queue, seed, stack), tmp_path, seed)
        faults.disks = disks
        faults.workload.wait_for_progress()
        chosen = [faults.all_lose_power, faults.leader_is_killed, faults.share_coordinator_loses_power]
        faults.suffer(chosen, rounds=8 if long_run else 1)
