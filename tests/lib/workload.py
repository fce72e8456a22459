"""Clients at work while their cluster gets hurt. All that they see goes into a history, which is checked in the end."""

import hashlib
import itertools
import random
import struct
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from pathlib import Path
from typing import Self

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import NewTopic

from lib.broker import Broker, wait_for
from lib.cluster import Cluster
from lib.history import (
    PROMISES,
    Acknowledged,
    BatchOnDisk,
    CommitAcknowledged,
    CommitSent,
    CommittedRead,
    Event,
    Final,
    Led,
    Log,
    Read,
    Record,
    Rule,
    Sent,
    check,
)
from lib.wire import Connection

PARTITIONS = 4
# What the page on operations says of three brokers.
SETTINGS = {"default.replication.factor": "3", "min.insync.replicas": "2"}

# After all brokers were down, librdkafka 2.16 re-bootstraps, and a consumer that is committing then may never reconnect.
NO_REBOOTSTRAP = {"metadata.recovery.strategy": "none"}
CLIENT = {"log_level": 0, "reconnect.backoff.max.ms": 200, "retry.backoff.max.ms": 200, "socket.timeout.ms": 10_000, **NO_REBOOTSTRAP}
_SECONDS = 60


class _Ended(Exception):
    """A client was told to end at once."""


def spawn(client: Callable, *arguments) -> Future:
    """On a daemon thread: after a failed test a client may wait forever for a broker, and must not keep pytest from exiting."""
    future = Future()

    def run() -> None:
        try:
            future.set_result(client(*arguments))
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


class Workload:
    """Two idempotent producers and a group of two on a topic that stays; beside them a topic that is deleted and created again all the time,
    with a group that reads every life of it; and somebody who asks who leads and what is committed."""

    def __init__(self, cluster: Cluster, topic_name: Callable[[str], str], seed: int, producer_settings: dict | None = None):
        self._producer_settings = producer_settings or {}
        self.events: list[Event] = []
        self.acknowledged = 0
        self.lives = 0
        # The replication factor that its topics are expected to have.
        self.replicas = min(3, len(cluster.brokers))
        self._cluster = cluster
        self._chance = random.Random(seed)
        self._kept, self._recreated = topic_name("kept"), topic_name("recreated")
        self._logs: dict[str, list[Log]] = {}  # those that exist, by the id of their topic
        self._ids: set[str] = set()  # of all topics that there ever were
        self._committed: dict[Log, int] = {}
        self._failed: list[str] = []
        self._last_error_of_group: dict[str, object] = {}
        self._writers_stop, self._others_stop, self._all_end = threading.Event(), threading.Event(), threading.Event()
        self._is_reading_a_life = False
        self._writers: list[Future] = []
        self._others: list[Future] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_) -> None:
        self._all_end.set()
        self._writers_stop.set()
        self._others_stop.set()

    @property
    def topic(self) -> str:
        """The topic that stays."""
        return self._kept

    def start(self) -> None:
        logs = self._create(self._kept, 1)
        seeds = [self._chance.random() for _ in range(2)]
        self._writers = [spawn(self._write, f"writer-{number}", logs, random.Random(each)) for number, each in enumerate(seeds)]
        self._writers.append(spawn(self._recreate))
        self._others = [spawn(self._read, "readers", logs, self._others_stop.is_set) for _ in range(2)]
        self._others += [spawn(self._ask_who_leads), spawn(self._ask_what_is_committed, logs)]
        self.wait_for_progress()

    def wait_for_progress(self, seconds: float = _SECONDS) -> float:
        """Until producers, the group and the topic that is created again have all got further; returns the seconds."""
        begun = time.monotonic()
        acknowledged, committed, lives = self.acknowledged, sum(self._committed.values()), self.lives

        def all_did() -> bool:
            self._raise_what_failed([*self._writers, *self._others])
            return self.acknowledged >= acknowledged + 100 and sum(self._committed.values()) >= committed + 100 and self.lives > lives

        def state() -> str:
            return (
                f"progress: {self.acknowledged - acknowledged} records acknowledged, {sum(self._committed.values()) - committed} committed, "
                f"{self.lives - lives} topics created again; failed deliveries: {self._failed[:3]}; "
                f"last errors of consumers: {self._last_error_of_group}"
            )

        wait_for(all_did, seconds, state)
        return time.monotonic() - begun

    def wait_until_in_sync(self) -> None:
        self._cluster.wait_until_in_sync(self._kept, self.replicas)

    def segments(self, broker: Broker) -> list[Path]:
        """The files that this broker writes the records of the topic that stays to."""
        return [*broker.data.glob(f"{self._kept}-*/*.log"), broker.data / "hanzo-journal"]

    def stop_clients(self) -> None:
        """Everything that was sent is acknowledged, and all of it read."""
        self._writers_stop.set()
        for writer in self._writers:
            writer.result(175)
        assert not self._failed, f"delivery failed: {self._failed[:3]}"
        ends = Counter(event.record.log for event in self.events if isinstance(event, Acknowledged) and event.record.log.topic == self._kept)

        def is_read() -> bool:
            self._raise_what_failed(self._others)
            return all(self._committed.get(log, 0) >= end for log, end in ends.items())

        wait_for(is_read, _SECONDS, lambda: f"the group has read everything, up to {ends}; it has committed {self._committed}")
        self._others_stop.set()
        for other in self._others:
            other.result(_SECONDS)

    def end_clients(self) -> None:
        """At once, with what they know by now: for a cluster that has lost what it had acknowledged."""
        self.__exit__()
        *producers, recreator = self._writers
        self._wait_for_the_end(producers)
        # Like the other consumers, it may be blocked in a commit until a broker is back. It writes nothing after that.
        wait_for(lambda: recreator.done() or self._is_reading_a_life, _SECONDS, "the recreated topic is no longer written")

    @staticmethod
    def _wait_for_the_end(threads: list[Future]) -> None:
        for thread in threads:
            assert isinstance(thread.exception(_SECONDS), _Ended | None), thread.exception()

    def check(self, rules: tuple[Rule, ...] = PROMISES) -> Final:
        """With the clients stopped: reads everything, stops the brokers in order, compares their files, and holds all against the promises."""
        # Who was committing when the last broker went waits for the answer of the next one.
        self._wait_for_the_end([*self._writers, *self._others])
        logs = [log for logs in self._logs.values() for log in logs]
        assigned = {}
        for topic in {log.topic for log in logs}:
            self._cluster.wait_until_in_sync(topic, self.replicas)
            assigned[topic] = self._cluster.partitions(topic)
        final = Final(self._read_all(logs))
        self._cluster.stop()
        for log in logs:
            brokers = {number: self._cluster.brokers[number] for number in assigned[log.topic][log.partition].replicas}
            final.replicas[log] = {
                number: [batch for directory in broker.log_dirs for batch in batches(directory / f"{log.topic}-{log.partition}")]
                for number, broker in brokers.items()
            }
        print(Counter(type(event).__name__ for event in self.events), f"{self.lives} lives")
        faults = check(self.events, final, rules)
        assert not faults, "\n".join(faults)
        return final

    def _raise_what_failed(self, threads: list[Future]) -> None:
        for thread in threads:
            if thread.done():
                thread.result()
                raise AssertionError("a client ended early")

    def _wait_for(self, condition: Callable[[], object], what: str):
        value = wait_for(lambda: self._all_end.is_set() or condition(), _SECONDS, what, every=0.1)
        if self._all_end.is_set():
            raise _Ended
        return value

    def _create(self, topic: str, life: int) -> list[Log]:
        def is_created() -> bool:
            # A new client for each attempt: an old one may keep waiting for a controller that was killed.
            admin = self._cluster.admin()
            try:
                admin.create_topics([NewTopic(topic, PARTITIONS)], operation_timeout=10, request_timeout=10)[topic].result(_SECONDS)
            except KafkaException as error:
                # An attempt that was not answered may have worked.
                return error.args[0].code() == KafkaError.TOPIC_ALREADY_EXISTS
            return True

        self._wait_for(is_created, f"{topic} is created")
        logs = [Log(topic, life, partition) for partition in range(PARTITIONS)]
        topic_id = self._wait_for(lambda: self._new_id_of(topic), f"the id of {topic}")
        self._ids.add(topic_id)
        self._logs[topic_id] = logs
        return logs

    def _new_id_of(self, topic: str) -> str | None:
        """Some brokers may know only its predecessor yet."""
        return next(iter(self._reported_ids(topic) - self._ids), None)

    def _reported_ids(self, topic: str) -> set[str]:
        return {str(row.topic_id) for _, rows in self._metadata([topic]) for row in rows if row.error_code == 0}

    def _wait_for_predecessor_to_go(self, topic: str) -> None:
        """Until a broker has applied a deletion, it reports the deleted topic's committed offsets and leaders. librdkafka keeps those
        leaders if their epochs are higher than the successor's (librdkafka issue 4898).

        The wait is bounded, because a broker that is cut off from the controller reports the deleted topic until it is back.
        """
        deadline = time.monotonic() + 3
        self._wait_for(lambda: self._reported_ids(topic) <= self._logs.keys() or time.monotonic() > deadline, f"the old {topic} is gone")

    def _delete(self, topic_id: str) -> None:
        """By its id: a request that arrives late must not delete the successor."""
        logs = self._logs.pop(topic_id)

        def is_deleted() -> bool:
            fields = {"topics": [{"name": None, "topic_id": topic_id}], "timeout_ms": 5_000}
            for broker in self._cluster.brokers.values():
                try:
                    with Connection(broker.bootstrap, timeout=6) as connection:
                        (answer,) = connection.ask("DeleteTopics", 6, **fields).responses
                except (OSError, EOFError):
                    continue
                if answer.error_code in (0, KafkaError.UNKNOWN_TOPIC_ID):
                    return True
            return False

        self._wait_for(is_deleted, f"{logs[0].topic} is deleted")

    def _producer(self) -> Producer:
        settings = {"acks": "all", "enable.idempotence": True, "linger.ms": 5, "message.timeout.ms": 170_000}
        # A producer that reconnects just after its topic was deleted would create it again, with a single partition.
        settings["allow.auto.create.topics"] = False
        return Producer({**CLIENT, **settings, **self._producer_settings, "bootstrap.servers": self._cluster.bootstrap})

    def _send(self, producer: Producer, record: Record) -> None:
        def on_delivery(error: KafkaError | None, message) -> None:
            if error is not None:
                self._failed.append(f"{record}: {error}")
                return
            # A record that was acknowledged implicitly, by the success of a later batch, has no offset.
            offset = message.offset()
            self.events.append(Acknowledged(record, offset if offset is not None and offset >= 0 else None))
            self.acknowledged += 1

        self.events.append(Sent(record))
        producer.produce(record.log.topic, record.value(), partition=record.log.partition, on_delivery=on_delivery)

    def _write(self, name: str, logs: list[Log], chance: random.Random) -> None:
        producer = self._producer()
        numbers = itertools.count()
        while not self._writers_stop.is_set():
            log = chance.choice(logs)
            for _ in range(chance.randint(1, 8)):
                self._send(producer, Record(log, name, next(numbers)))
            producer.poll(0)
            time.sleep(0.02)
        self._flush(producer)

    def _flush(self, producer: Producer) -> None:
        """Until every record is acknowledged."""
        deadline = time.monotonic() + 170
        while producer.flush(0.1) > 0:
            assert time.monotonic() < deadline, f"{len(producer)} records are not acknowledged"
            if self._all_end.is_set():
                producer.purge()
                raise _Ended

    def _recreate(self) -> None:
        """The last life stays, to be looked at."""
        for life in itertools.count(1):
            logs = self._create(self._recreated, life)
            self._wait_for_predecessor_to_go(self._recreated)
            onlooker = self._consumer("fans")
            self._note_committed(onlooker, "fans", logs)
            producer = self._producer()
            for number in range(40):
                self._send(producer, Record(logs[number % PARTITIONS], f"life-{life}", number))
            self._flush(producer)
            self._is_reading_a_life = True
            self._read("fans", logs, self._has_committed(onlooker, "fans", logs, 40))
            self._note_committed(onlooker, "fans", logs)
            onlooker.close()
            self._is_reading_a_life = False
            self.lives = life
            if self._writers_stop.wait(0.2):
                return
            self._delete(next(known for known, those in self._logs.items() if those is logs))

    def _has_committed(self, onlooker: Consumer, group: str, logs: list[Log], records: int) -> Callable[[], bool]:
        """A commit can succeed although its response is lost, and after a rebalance nobody repeats it. So when the acknowledged commits
        fall short for long, the condition also asks the coordinator."""
        ask_at = time.monotonic() + 5

        def has_committed() -> bool:
            nonlocal ask_at
            offsets = {log: self._committed.get(log, 0) for log in logs}
            if time.monotonic() > ask_at:
                since = len(self.events)
                self._note_committed(onlooker, group, logs, once=True)
                reads = [event for event in self.events[since:] if isinstance(event, CommittedRead) and event.group == group]
                offsets |= {read.log: read.offset or 0 for read in reads}
                ask_at = time.monotonic() + 5
            return sum(offsets.values()) >= records

        return has_committed

    def _consumer(self, group: str, **settings) -> Consumer:
        own = {"group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 100}
        times = {"session.timeout.ms": 6_000, "heartbeat.interval.ms": 500, "topic.metadata.refresh.interval.ms": 1_000}
        return Consumer({**CLIENT, **own, **times, **settings, "bootstrap.servers": self._cluster.bootstrap})

    def _read(self, group: str, logs: list[Log], is_over: Callable[[], bool]) -> None:
        """A member of the group, which commits what it has read several times a second."""
        consumer = self._consumer(group)
        positions: dict[Log, int] = {}
        # librdkafka can rewind after a leader change (lib/truncation.py). The commits must not follow it.
        furthest: dict[Log, int] = {}

        def forget_assignment(*_) -> None:
            positions.clear()
            furthest.clear()

        def subscribe() -> None:
            consumer.subscribe([logs[0].topic], on_revoke=forget_assignment, on_lost=forget_assignment)

        subscribe()
        committed_at = time.monotonic()
        while not is_over() and not self._all_end.is_set():
            message = consumer.poll(0.05)
            if message is not None and message.error() is None:
                log = logs[message.partition()]
                self.events.append(Read(group, log, message.offset(), Record.of(message.value())))
                positions[log] = furthest[log] = max(furthest.get(log, 0), message.offset() + 1)
            elif message is not None:
                self._last_error_of_group[group] = message.error()
                # librdkafka does not retry this OffsetFetch, and reads nothing until the next rebalance (its issue 5586).
                if message.error().code() == KafkaError.NOT_COORDINATOR and "fetch committed offsets" in message.error().str():
                    consumer.unsubscribe()
                    subscribe()
            if positions and time.monotonic() > committed_at + 0.1:
                self._commit(consumer, group, positions)
                committed_at = time.monotonic()
        consumer.close()

    def _commit(self, consumer: Consumer, group: str, positions: dict[Log, int]) -> None:
        self.events.extend(CommitSent(group, log, offset) for log, offset in positions.items())
        offsets = [TopicPartition(log.topic, log.partition, offset) for log, offset in positions.items()]
        try:
            done = consumer.commit(offsets=offsets, asynchronous=False)
        except KafkaException as error:
            self._last_error_of_group[group] = error.args[0]
            return  # nobody coordinates the group, or it has other members by now: what is not committed is read again
        errors = {partition.partition: partition.error for partition in done}
        for log, offset in list(positions.items()):
            if errors[log.partition] is None:
                self.events.append(CommitAcknowledged(group, log, offset))
                self._committed[log] = max(self._committed.get(log, 0), offset)
                del positions[log]

    def _ask_what_is_committed(self, logs: list[Log]) -> None:
        onlooker = self._consumer("readers")
        while not self._others_stop.wait(0.2):
            self._note_committed(onlooker, "readers", logs, once=True)
        onlooker.close()

    def _note_committed(self, consumer: Consumer, group: str, logs: list[Log], once: bool = False) -> None:
        def is_answered() -> bool:
            since = len(self.events)
            try:
                answer = consumer.committed([TopicPartition(log.topic, log.partition) for log in logs], timeout=5)
            except KafkaException:
                return once
            for partition in answer:
                if partition.error is None:
                    self.events.append(CommittedRead(group, logs[partition.partition], partition.offset if partition.offset >= 0 else None, since))
            return True

        self._wait_for(is_answered, f"the committed offsets of {group}")

    def _ask_who_leads(self) -> None:
        while not self._others_stop.wait(0.1):
            for _, topics in self._metadata([self._kept, self._recreated]):
                for topic in topics:
                    logs = self._logs.get(str(topic.topic_id))
                    for row in topic.partitions if logs else ():
                        self.events.append(Led(logs[row.partition_index], row.leader_epoch, row.leader_id))

    def _metadata(self, topics: list[str]) -> Iterator[tuple[int, list]]:
        """What each broker that answers says of them."""
        wanted = [{"topic_id": None, "name": topic} for topic in topics]
        for number, broker in self._cluster.brokers.items():
            try:
                with Connection(broker.bootstrap, timeout=2) as connection:
                    answer = connection.ask(
                        "Metadata", 12, topics=wanted, allow_auto_topic_creation=False, include_topic_authorized_operations=False
                    )
            except (OSError, EOFError):
                continue
            yield number, answer.topics

    def _read_all(self, logs: list[Log]) -> dict[Log, dict[int, Record]]:
        """From start to end."""
        consumer = self._consumer("unused", **{"enable.partition.eof": True, "auto.offset.reset": "error"})
        consumer.assign([TopicPartition(log.topic, log.partition, OFFSET_BEGINNING) for log in logs])
        places = {(log.topic, log.partition): log for log in logs}
        found: dict[Log, dict[int, Record]] = {log: {} for log in logs}
        while places:
            message = consumer.poll(60)
            assert message is not None, f"no answer from {places}"
            place = message.topic(), message.partition()
            if message.error() is None:
                found[places[place]][message.offset()] = Record.of(message.value())
            else:
                assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                del places[place]
        consumer.close()
        return found


def batches(directory: Path) -> Iterator[BatchOnDisk]:
    """What is in the segments of a partition, with a digest of all bytes of each batch."""
    for segment in sorted(directory.glob("*.log")):
        data, position = segment.read_bytes(), 0
        while position < len(data):
            base_offset, length = struct.unpack_from(">qi", data, position)
            yield BatchOnDisk(base_offset, hashlib.sha256(data[position : position + 12 + length]).hexdigest())
            position += 12 + length
