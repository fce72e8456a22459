"""Transactional clients at work while their cluster has faults. `transaction_history.py` checks what they saw."""

import itertools
import json
import random
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import CancelledError, Future, wait
from contextlib import closing, suppress
from pathlib import Path
from typing import Self

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition

from lib import isolation
from lib.broker import wait_for
from lib.cluster import Cluster
from lib.history import Log, Read, Record
from lib.production import Deployment
from lib.router import GROUP, SECONDS, Coordinator, Partition, Router
from lib.transaction_clients import LibrdkafkaProducer, OldProtocolProducer, Refused, Version2Producer
from lib.transaction_history import Ends, Failed, Outcome, Transaction, TransactionalFinal, check
from lib.transactional import OFFSETS_TOPIC, TransactionalProducer
from lib.truncation import resume_unless_truncated
from lib.wire import Connection
from lib.workload import CLIENT, batches, spawn

PARTITIONS = 4
SETTINGS = {"transaction.state.log.num.partitions": str(PARTITIONS), "offsets.topic.num.partitions": str(PARTITIONS)}
PRODUCERS = (Version2Producer, OldProtocolProducer, Version2Producer, LibrdkafkaProducer)
TIMEOUT_MS, ABANDONED_TIMEOUT_MS = 60_000, 500
# By default librdkafka waits for a silent leader until the transaction times out.
SHORT_TIMEOUTS = {"request.timeout.ms": 2000, "socket.timeout.ms": 3000, "message.timeout.ms": 5000, "metadata.max.age.ms": 5000}
SHORT_TIMEOUTS["topic.metadata.refresh.interval.ms"] = 1000
# How a transaction ends, with weights. `restart` leaves it open for the next InitProducerId; a `zombie` commits after it was fenced.
ENDINGS = {"commit": 28, "abort": 10, "restart": 1, "zombie": 1}


class TransactionWorkload:
    """Producers of both protocols that commit, abort, restart and fence themselves; others that abandon their transactions; a
    read_committed consumer; and a group of two exactly-once copiers.

    The last letters of the producers' names spread them over all coordinator partitions."""

    def __init__(self, cluster: Cluster, topic: str, seed: int):
        self.events: list = []
        self.topic, self._cluster, self._chance = topic, cluster, random.Random(seed)
        self._replicas = min(3, len(cluster.brokers))
        self._logs = [Log(topic, 1, number) for number in range(PARTITIONS)]
        self._source = Partition(topic, 0)
        is_deployment = isinstance(cluster, Deployment)
        self._client = CLIENT | (cluster.client() if is_deployment else {"bootstrap.servers": cluster.bootstrap})
        self._producer_settings = self._client | ({} if is_deployment else SHORT_TIMEOUTS)
        # A short timeout: a request to a broker that is paused or cut off is repeated elsewhere, and the original arrives late.
        self._connect = cluster.connect if is_deployment else lambda node: Connection(cluster.brokers[node].bootstrap, timeout=3)
        self._names = [f"{topic}-{number}" for number in range(PARTITIONS)]
        # By producer: how many transactions it has committed, and the last record of the latest.
        self._committed: Counter[str] = Counter()
        self._last_committed: dict[str, Record] = {}
        self._read: set[Record] = set()
        self._stop, self._cancelled = threading.Event(), threading.Event()
        self._threads: list[Future] = []
        self._copy = f"{topic}-copy"
        self._copiers: list[Future] = []
        self._copied = threading.Event()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_) -> None:
        """No client outlives the test: once the hosts are gone, their addresses lead to the machine's default route."""
        self._stop.set()
        self._cancelled.set()
        self._copied.set()
        wait(self._threads + self._copiers, SECONDS)

    def _check_cancelled(self) -> None:
        if self._cancelled.is_set():
            raise CancelledError

    def _router(self) -> Router:
        def connect(node: int) -> Connection:
            self._check_cancelled()
            return self._connect(node)

        return Router(connect, list(self._cluster.brokers))

    def start(self) -> None:
        for topic in (self.topic, self._copy):
            self._cluster.create_topic(topic, PARTITIONS, self._replicas)
        with self._router() as router:
            router.create_internal_topics()
        producers = [
            spawn(self._produce, name, PRODUCERS[index], random.Random(self._chance.random())) for index, name in enumerate(self._names)
        ]
        self._threads = [*producers, spawn(self._abandon, random.Random(self._chance.random())), spawn(self._with_consumer, self._consume)]
        self._copiers = [spawn(self._supervise_copier, f"{self._copy}-{number}") for number in range(2)]
        self.wait_for_progress()

    def wait_for_progress(self, transactions: int = 5) -> None:
        """Until every producer, and so every coordinator partition, has committed more, and the consumer has read that."""
        goal = {name: self._committed[name] + transactions for name in self._names}

        def behind() -> list[str]:
            return [name for name in goal if self._committed[name] < goal[name]]

        self._wait(lambda: not behind(), lambda: f"these producers commit: {[self._describe(name) for name in behind()]}")
        records = list(self._last_committed.values())
        self._wait(lambda: self._read.issuperset(records), lambda: f"the consumer reads {set(records) - self._read}: {self._ends()}")

    def _wait(self, condition, what) -> None:
        def holds() -> bool:
            for thread in self._threads:
                assert not thread.done() or thread.result(), "a client ended early"
            return condition()

        wait_for(holds, SECONDS, what)

    def wait_until_in_sync(self) -> None:
        for topic in (self.topic, self._copy, OFFSETS_TOPIC, "__transaction_state"):
            self._cluster.wait_until_in_sync(topic, self._replicas)

    def stop_clients(self) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.result(2 * SECONDS)

    def outcomes(self) -> Counter[Outcome]:
        return Counter(event.outcome for event in self.events if isinstance(event, Transaction))

    def check(self) -> None:
        """With the clients stopped. Stops the brokers, to compare their files."""
        self._wait_until_stable()
        final = TransactionalFinal(logs=self._with_consumer(self._read_all, **{"enable.partition.eof": True}))
        self._finish_copiers(final)
        self._wait_until_stable()
        final.ends = self._ends()
        with self._router() as router:
            final.offsets = {name: self._committed_offset(router, name) for name in self._names}
        self.wait_until_in_sync()
        assigned = self._cluster.partitions(self.topic)
        self._cluster.stop()
        for log in self._logs:
            directories = {
                node: self._cluster.brokers[node].data / f"{log.topic}-{log.partition}" for node in assigned[log.partition].replicas
            }
            final.replicas[log] = {node: list(batches(directory)) for node, directory in directories.items()}
        print(self.outcomes(), Counter((event.request, event.error) for event in self.events if isinstance(event, Failed)))
        faults = check(self.events, final)
        assert not faults, "\n".join(faults)

    def _wait_until_stable(self) -> None:
        with suppress(TimeoutError):  # the history's rule reports it
            wait_for(lambda: all(stable == end for stable, end in self._ends().values()), SECONDS, "no transaction is open")

    def _finish_copiers(self, final: TransactionalFinal) -> None:
        def have_finished() -> bool:
            messages = isolation.read(self._client, self._copy)
            final.copies = {log: [Record.of(one.value()) for one in messages if one.partition() == log.partition] for log in self._logs}
            return all(len(final.copies[log]) >= len(final.logs[log]) for log in self._logs)

        with suppress(TimeoutError):  # the history's rule reports it
            wait_for(have_finished, SECONDS, "the copiers finish", every=0.3)
        self._copied.set()
        for copier in self._copiers:
            copier.result(SECONDS)

    # Clients

    def _supervise_copier(self, name: str) -> None:
        """Starts it again whenever it exits, as Kubernetes would."""
        script, settings = Path(__file__).with_name("copier.py"), json.dumps(self._producer_settings)
        while not self._copied.is_set():
            with subprocess.Popen([sys.executable, "-I", script, settings, self.topic, self._copy, name]) as copier:
                while not self._copied.wait(0.2) and copier.poll() is None:
                    pass
                copier.kill()

    def _produce(self, name: str, kind: type, chance: random.Random) -> None:
        numbers = itertools.count()
        arguments = (router := self._router()), name, self._source, TIMEOUT_MS
        producer = kind(*arguments, self._producer_settings, self._check_cancelled) if kind is LibrdkafkaProducer else kind(*arguments)
        with router, closing(producer):
            is_started = False
            # The last action is never a transaction that stays open for TIMEOUT_MS.
            while not (self._stop.is_set() and is_started):
                try:
                    if not is_started:
                        producer.start()
                        is_started = True
                        continue
                    transaction = Transaction(name, next(numbers))
                    if producer.sends_offsets:
                        transaction.offset = self._committed_offset(router, name) + 1
                    self._write(producer, transaction, chance)
                    is_started = self._end(producer, transaction, chance.choices(list(ENDINGS), list(ENDINGS.values()))[0])
                except Refused as refusal:
                    self.events.append(Failed(name, *refusal.args))
                    is_started = False
                time.sleep(chance.random() / 50)

    def _write(self, producer, transaction: Transaction, chance: random.Random) -> None:
        self.events.append(transaction)
        producer.begin()
        for log in chance.choices(self._logs, k=chance.randint(2, 4)):
            first = transaction.number * 100 + len(transaction.records)
            records = [Record(log, transaction.producer, first + index) for index in range(chance.randint(1, 3))]
            transaction.records += records
            producer.send(records)
        producer.flush()
        if transaction.offset is not None:
            producer.send_offset(transaction.offset)

    def _end(self, producer, transaction: Transaction, ending: str) -> bool:
        """Returns whether the producer can go on."""
        if ending == "commit":
            transaction.outcome = Outcome.UNKNOWN
        elif ending == "zombie":
            producer.start_successor()
        elif ending == "restart":
            return False
        producer.end(commit=ending != "abort")
        if ending != "abort":
            transaction.outcome = Outcome.COMMITTED
            self._last_committed[transaction.producer] = transaction.records[-1]
            self._committed[transaction.producer] += 1
        return ending != "zombie"

    def _abandon(self, chance: random.Random) -> None:
        """Each of these transactions holds back the consumer until its coordinator aborts it."""
        with self._router() as router:
            for number in itertools.count():
                name = f"abandoned-{self.topic}-{number}"
                producer = Version2Producer(router, name, self._source, ABANDONED_TIMEOUT_MS)
                try:
                    producer.start()
                    self._write(producer, Transaction(name, 0), chance)
                except Refused as refusal:
                    self.events.append(Failed(name, *refusal.args))
                if self._stop.wait(0.5 + chance.random()):
                    return

    def _with_consumer(self, read: Callable[[Consumer], object], **settings):
        own = {"group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "error", "isolation.level": "read_committed"}
        times = {"fetch.wait.max.ms": 100, "fetch.error.backoff.ms": 100, "topic.metadata.refresh.interval.ms": 1_000}
        with closing(Consumer(self._client | own | times | settings)) as consumer:
            consumer.assign([TopicPartition(log.topic, log.partition, OFFSET_BEGINNING) for log in self._logs])
            return read(consumer)

    def _consume(self, consumer: Consumer) -> None:
        while not self._stop.is_set():
            message = consumer.poll(0.05)
            if message is not None and message.error() is None:
                record = Record.of(message.value())
                self.events.append(Read("the consumer", self._logs[message.partition()], message.offset(), record))
                self._read.add(record)
            elif message is not None and message.error().code() == KafkaError._AUTO_OFFSET_RESET:
                with self._router() as router:
                    assert resume_unless_truncated(consumer, message, router), f"the log no longer has what was read: {message.error()}"

    # Queries

    def _describe(self, name: str) -> str:
        failures = [event for event in self.events if isinstance(event, Failed) and event.producer == name]
        with self._router() as router:
            return f"{TransactionalProducer(router, name).describe()} after {failures[-3:]}"

    def _committed_offset(self, router: Router, group: str) -> int:
        coordinator = Coordinator(GROUP, group)
        topics = [{"name": self.topic, "partitions": [{"partition_index": 1, "committed_offset": 0, "committed_metadata": ""}]}]
        fields = {"group_id": group, "generation_id_or_member_epoch": -1, "member_id": "", "topics": topics}

        def stable() -> list[int]:
            self._check_cancelled()
            # A coordinator that was cut off and replaced still returns its old offsets. Only the current one can commit, here to
            # a partition that the transactions do not use.
            commit = router.query(lambda: router.ask(coordinator, "OffsetCommit", 8, **fields).topics[0].partitions[0])
            retries = router.retries
            error, offset = router.committed_offset(group, self._source)
            assert error in ("NONE", "UNSTABLE_OFFSET_COMMIT"), error
            return [max(offset, 0)] if error == "NONE" and commit.error_code == 0 and router.retries == retries else []

        return wait_for(stable, SECONDS, f"hanging transaction: the offset of {group} is never stable", every=0.005)[0]

    def _ends(self) -> dict[Log, Ends]:
        found = {}
        with self._router() as router:
            for log in [*self._logs, *(Log(OFFSETS_TOPIC, 1, number) for number in range(PARTITIONS))]:
                partition = Partition(log.topic, log.partition)
                # In this order, so that a late marker between the two requests does not look like an open transaction.
                end = router.end_offset(partition)
                found[log] = Ends(min(router.end_offset(partition, read_committed=True), end), end)
        return found

    def _read_all(self, consumer: Consumer) -> dict[Log, dict[int, Record]]:
        found: dict[Log, dict[int, Record]] = {log: {} for log in self._logs}
        unfinished = set(range(PARTITIONS))
        while unfinished:
            message = consumer.poll(SECONDS)
            assert message is not None, f"partitions {unfinished} are not read to their end"
            if message.error() is None:
                found[self._logs[message.partition()]][message.offset()] = Record.of(message.value())
            else:
                assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                unfinished.discard(message.partition())
        return found
