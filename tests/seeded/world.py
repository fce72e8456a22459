"""A broker, everything that a seed does to it, and the account of it.

One client does one thing after another, so that the seed decides the order of everything that a test can decide. The process is ended
with kill -9 while an answer is on its way; what was not answered may have happened or not, and all of it is looked at after the start.
"""

import itertools
import random
import time
import uuid
from dataclasses import dataclass, field
from pathlib import Path

from lib.broker import Broker, wait_for
from lib.produce import EARLIEST, end_offset, fetch, offset_for, produce_request, receive_produced
from lib.wire import Connection
from seeded.account import HOUR_MS, KINDS, Account, Kind
from seeded.batches import CODECS, TRANSACTIONAL, Header, Record, encode, split

GROUPS = ("ana", "ben")
LOADING = (14, 15, 16)  # the coordinator of a group is not there yet
OUT_OF_RANGE = 1
NOTHING_COMMITTED = -1


@dataclass
class Topic:
    name: str
    kind: Kind
    id: uuid.UUID | None  # unknown while its creation is not answered
    accounts: list[Account]
    commits: dict[tuple[str, int], set[int]] = field(default_factory=dict)  # group and partition -> what may be committed


@dataclass
class Producer:
    """An idempotent producer, which repeats what was not answered."""

    id: int
    epoch: int
    sequences: dict[int, int] = field(default_factory=dict)  # of each account
    last: tuple | None = None


@dataclass
class Sent:
    topic: Topic
    partition: int
    records: tuple[Record, ...]
    data: bytes
    producer: Producer | None = None
    is_honest: bool = True

    @property
    def account(self) -> Account:
        return self.topic.accounts[self.partition]


class World:
    def __init__(self, broker: Broker, seed: int, steps: int):
        self.broker, self.steps = broker, steps
        self.seed, self.chance = seed, random.Random(seed)
        self.started_ms = time.time_ns() // 1_000_000
        self.topics: dict[str, Topic] = {}
        self.producers: list[Producer] = []
        self.connection: Connection | None = None
        self._numbers = itertools.count(1)
        self._unanswered: list[Sent] = []
        self._is_killing = False
        self._deleting: set[str] = set()  # topics whose deletion was not answered
        # Each seed does only some of what there is, so that one fault does not hide the others.
        actions = {
            self.delete_and_create: 2, self.delete_records: 2, self.commit: 3, self.send_bent: 2, self.restart: 1, self.repeat: 2,
            self.grow_offsets_topic: 0.3, self.swap_directories: 0.5,
        }  # fmt: skip
        chosen = [action for action in actions if self.chance.random() < 0.5]
        self._actions = {self.produce: 8, self.create: 1, self.kill: 1, **{action: actions[action] for action in chosen}}
        self._kill_share = self.chance.choice((0, 0.1, 0.3))
        self._kinds = self.chance.sample(KINDS, self.chance.randint(1, len(KINDS)))

    def run(self) -> None:
        self.broker.start()
        self.connection = Connection(self.broker.bootstrap, timeout=30)
        for _ in range(2):
            self.producers.append(self._new_producer())
        for _ in range(self.chance.randint(1, 4)):
            self.create()
            print()
        for step in range(self.steps):
            # What was answered in time must not change the choices after it.
            self.chance = random.Random(f"{self.seed}, step {step}")
            if not self.topics:
                self.create()
            (action,) = self.chance.choices(list(self._actions), list(self._actions.values()))
            self._is_killing = self.chance.random() < self._kill_share
            print(f"{step}: {action.__name__}{', killed' if self._is_killing else ''}", end="; ")
            action()
            print()
            if self._is_killing:
                self.kill()
        self.kill()
        self.settle()
        self.restart()

    # What a seed may do.

    def produce(self) -> None:
        topic = self._topic()
        producer = self.chance.choice([None, *self.producers])
        partition = self.chance.randrange(len(topic.accounts))
        self._exchange([self._batch(topic, partition, producer) for _ in range(self.chance.randint(1, 5))])

    def repeat(self) -> None:
        """The last batch of a producer once more, as after a lost answer."""
        producer = self.chance.choice(self.producers)
        if producer.last is None or producer.last[0].topic.name not in self.topics or producer.last[0].topic is not self.topics[producer.last[0].topic.name]:
            return
        sent, base_offset = producer.last
        self.connection.send_raw(produce_request(sent.topic.name, sent.data, partition=sent.partition))
        answer = receive_produced(self.connection)
        print(f"{sent.account.name} again: error {answer.error_code}, offset {answer.base_offset}", end="")
        assert answer.error_code == 0 and answer.base_offset in (base_offset, -1), f"it was at {base_offset}"

    def send_bent(self) -> None:
        """A batch in a valid frame, with a valid checksum, that is not what it says."""
        topic = self._topic()
        partition = self.chance.randrange(len(topic.accounts))
        records = self._records(topic.kind)
        count = len(records) + self.chance.choice((1, 1000, 2**31 - 1 - len(records)))
        producer = self.chance.choice(self.producers)
        codec = self.chance.randrange(1, len(CODECS))
        header = self.chance.choice((
            Header(codec, count=count),
            Header(codec, body=self.chance.randbytes(40)),
            Header(codec, flags=TRANSACTIONAL, producer_id=producer.id, producer_epoch=producer.epoch, base_sequence=0),
            Header(codec, max_timestamp=max(record.timestamp for record in records) + HOUR_MS),
        ))  # fmt: skip
        print(header, end=" ")
        self._exchange([Sent(topic, partition, records, encode(records, header), is_honest=False)])

    def create(self) -> None:
        free = [name for name in ("t0", "t1", "t2", "t3", "t4") if name not in self.topics]
        if not free:
            return
        name, kind, partitions = self.chance.choice(free), self.chance.choice(self._kinds), self.chance.randint(1, 4)
        print(f"{name} is {kind.name} with {partitions} partitions", end="")
        accounts = [Account(f"{name}-{partition} ({kind.name})", kind, self.started_ms) for partition in range(partitions)]
        topic = self.topics[name] = Topic(name, kind, None, accounts)
        configs = [{"name": key, "value": value} for key, value in kind.settings.items()]
        row = {"name": name, "num_partitions": partitions, "replication_factor": 1, "assignments": [], "configs": configs}
        answer = self._ask("CreateTopics", 7, topics=[row], timeout_ms=30_000, validate_only=False)
        if answer is not None:
            assert answer.topics[0].error_code == 0, answer
            topic.id = answer.topics[0].topic_id

    def delete_and_create(self) -> None:
        if not self.topics:
            return
        names = self.chance.sample(sorted(self.topics), self.chance.randint(1, len(self.topics)))
        print(*names, end="; ")
        answer = self._ask("DeleteTopics", 6, topics=[{"name": name, "topic_id": uuid.UUID(int=0)} for name in names], timeout_ms=30_000)
        if answer is None:
            self._deleting = set(names)
            return  # which of them are still there is seen after the start
        assert all(response.error_code == 0 for response in answer.responses), answer
        for name in names:
            del self.topics[name]
        if self._is_killing or self.chance.random() < 0.3:
            self.kill()
        for _ in names:
            self.create()
            print(end="; ")

    def delete_records(self) -> None:
        topic = self._topic()
        partition = self.chance.randrange(len(topic.accounts))
        account = topic.accounts[partition]
        if topic.kind.settings.get("cleanup.policy") == "compact" or not account.known:
            return
        offset = self.chance.choice(sorted(account.known)) + 1
        account.start_max = max(account.start_max, offset)
        print(f"{account.name} below {offset}", end="")
        row = {"name": topic.name, "partitions": [{"partition_index": partition, "offset": offset}]}
        answer = self._ask("DeleteRecords", 2, topics=[row], timeout_ms=30_000)
        if answer is not None:
            assert answer.topics[0].partitions[0].error_code == 0, answer
            account.start_min = max(account.start_min, offset)

    def commit(self) -> None:
        topic, group = self._topic(), self.chance.choice(GROUPS)
        offsets = {partition: self.chance.randint(0, 1000) for partition in range(len(topic.accounts))}
        print(f"{group} {topic.name} {offsets}", end="")
        for partition, offset in offsets.items():
            topic.commits.setdefault((group, partition), {NOTHING_COMMITTED}).add(offset)
        rows = [
            {"partition_index": partition, "committed_offset": offset, "committed_leader_epoch": -1, "committed_metadata": ""}
            for partition, offset in offsets.items()
        ]
        fields = {"generation_id_or_member_epoch": -1, "member_id": "", "group_instance_id": None}
        while True:
            answer = self._ask("OffsetCommit", 8, group_id=group, **fields, topics=[{"name": topic.name, "partitions": rows}])
            if answer is None:
                return
            errors = {row.error_code for row in answer.topics[0].partitions}
            if not errors & set(LOADING):
                break
            if self._is_killing:
                return
            self._find_coordinator(group)
        assert errors == {0}, answer
        for partition, offset in offsets.items():
            topic.commits[group, partition] = {offset}

    def grow_offsets_topic(self) -> None:
        """Apache Kafka takes it, and loses offsets; to refuse it is right too."""
        (row,) = self._ask_surely("Metadata", 12, topics=[{"name": "__consumer_offsets", "topic_id": uuid.UUID(int=0)}]).topics
        if row.error_code == 0:
            wanted = {"name": "__consumer_offsets", "count": len(row.partitions) + 3, "assignments": None}
            answer = self._ask_surely("CreatePartitions", 3, topics=[wanted], timeout_ms=30_000, validate_only=False)
            print(f"error {answer.results[0].error_code}", end="")

    def swap_directories(self) -> None:
        """The same log directories in another order."""
        self.broker.stop()
        self.broker.data = type(self.broker.data)(",".join(reversed(str(self.broker.data).split(","))))
        self._start()

    def restart(self) -> None:
        self.broker.stop()
        self._start()

    def kill(self) -> None:
        self.broker.kill()
        self._start()

    def settle(self) -> None:
        """Waits for the cleaner, where it has something to do."""
        rolled = [account for topic in self.topics.values() if topic.kind.keeps_latest for account in topic.accounts if len(account.known) > 50]
        if rolled:
            done = sum("compacted" in line for line in self.broker.log_lines())
            wait_for(lambda: sum("compacted" in line for line in self.broker.log_lines()) > done, 60, "a compaction")

    # How it is done.

    def _topic(self) -> Topic:
        return self.topics[self.chance.choice(sorted(self.topics))]

    def _records(self, kind: Kind) -> tuple[Record, ...]:
        # Old enough for retention, or young enough to stay through the whole test.
        age = self.chance.choice((5 * HOUR_MS, HOUR_MS // 2)) if kind.keeps_young else HOUR_MS // 2
        first = self.started_ms - age + self.chance.randint(0, HOUR_MS // 4)
        times = [first + self.chance.randint(-1000, 1000) for _ in range(self.chance.choice((1, 1, 3, 20, 100)))]
        return tuple(self._record(kind, timestamp) for timestamp in times)

    def _record(self, kind: Kind, timestamp: int) -> Record:
        key = b"key %d" % self.chance.randrange(30)
        value = None if self.chance.random() < 0.1 else self.chance.randbytes(self.chance.choice((0, 10, 100, 1000)))
        return Record(next(self._numbers), timestamp, key, value)

    def _batch(self, topic: Topic, partition: int, producer: Producer | None) -> Sent:
        records = self._records(topic.kind)
        codec, account = self.chance.randrange(len(CODECS)), id(topic.accounts[partition])
        header = Header(codec)
        if producer is not None:
            sequence = producer.sequences.get(account, 0)
            producer.sequences[account] = sequence + len(records)
            header = Header(codec, producer_id=producer.id, producer_epoch=producer.epoch, base_sequence=sequence)
        return Sent(topic, partition, records, encode(records, header), producer)

    def _exchange(self, batches: list[Sent]) -> None:
        """Sends all of them before it reads an answer."""
        for sent in batches:
            self.connection.send_raw(produce_request(sent.topic.name, sent.data, partition=sent.partition))
            sent.account.unanswered.update((record.number, record) for record in sent.records)
        if self._is_killing:
            self._let_it_work_and_kill()
        for index, sent in enumerate(batches):
            try:
                answer = receive_produced(self.connection)
            except OSError:
                assert self._is_killing, "the broker closed the connection"
                self._unanswered = [sent for sent in batches[index:] if sent.producer is not None]
                return
            print(f"{sent.account.name} {len(sent.records)}: error {answer.error_code}, offset {answer.base_offset}", end=", ")
            self._note(sent, answer.error_code, answer.base_offset)

    def _note(self, sent: Sent, error: int, base_offset: int) -> None:
        if error == 0 and base_offset >= 0:
            sent.account.acknowledge(base_offset, sent.records)
            if sent.producer is not None:
                sent.producer.last = (sent, base_offset)
        elif error != 0:
            assert not sent.is_honest, f"an honest batch was refused with error {error}"
            for record in sent.records:
                del sent.account.unanswered[record.number]

    def _let_it_work_and_kill(self) -> None:
        time.sleep(self.chance.choice((0, 0.001, 0.003, 0.01, 0.03)))
        self.broker.kill()

    def _ask(self, api: str, version: int, **fields):
        """The answer; None when the broker was killed before it came."""
        correlation_id = self.connection.send(api, version, **fields)
        if self._is_killing:
            self._let_it_work_and_kill()
        try:
            return self.connection.receive(api, version, correlation_id)
        except OSError:
            assert self._is_killing, f"the broker closed the connection after {api}"
            return None

    def _ask_surely(self, api: str, version: int, **fields):
        self._is_killing = False
        return self._ask(api, version, **fields)

    def _new_producer(self) -> Producer:
        fields = {"transactional_id": None, "transaction_timeout_ms": 60_000, "producer_id": -1, "producer_epoch": -1}
        answer = self.connection.ask("InitProducerId", 4, **fields)
        assert answer.error_code == 0, answer
        return Producer(answer.producer_id, answer.producer_epoch)

    def _find_coordinator(self, group: str) -> None:
        self.connection.ask("FindCoordinator", 3, key=group, key_type=0)
        time.sleep(0.01)

    # After each start everything is looked at.

    def _start(self) -> None:
        self._is_killing = False
        if self.connection is not None:
            self.connection.socket.close()
        self.broker.start()
        self.connection = Connection(self.broker.bootstrap, timeout=30)
        self._learn_topics()
        unanswered, self._unanswered = self._unanswered, []
        self._exchange([sent for sent in unanswered if self.topics.get(sent.topic.name) is sent.topic])
        self.check()

    def _learn_topics(self) -> None:
        """Which topics there are, where that was not answered."""
        there = {row.name: row for row in self.connection.ask("Metadata", 12, topics=None).topics if not row.is_internal}
        for name, topic in list(self.topics.items()):
            row = there.pop(name, None)
            if row is None:
                assert topic.id is None or name in self._deleting, f"topic {name} is gone"
                del self.topics[name]
                continue
            assert topic.id in (None, row.topic_id), f"topic {name} is another one: {row.topic_id} instead of {topic.id}"
            topic.id = row.topic_id
            assert len(row.partitions) == len(topic.accounts) and all(part.error_code == 0 for part in row.partitions), row
        assert not there, f"topics that were never created, or were deleted: {sorted(there)}"
        self._deleting = set()

    def check(self) -> None:
        complaints = self.broker.unexpected_complaints()
        assert not complaints, "the broker complained:\n" + "\n".join(complaints)
        for topic in self.topics.values():
            for partition, account in enumerate(topic.accounts):
                self._check_log(topic.name, partition, account)
        for group in GROUPS:
            self._check_commits(group)
        self._check_directories()

    def _check_log(self, name: str, partition: int, account: Account) -> None:
        for attempts_left in (3, 2, 1, 0):
            try:
                read = self._read_log(name, partition)
                if read is not None:
                    return account.check(*read)
            except AssertionError:
                # What is compacted or deleted while it is read looks like a loss only once.
                if attempts_left == 0 or account.kind.name in ("plain", "rolling"):
                    raise
        raise AssertionError(f"{account.name} cannot be read from its first offset")

    def _read_log(self, name: str, partition: int):
        """Where the log begins and ends, and what is there; None when its beginning was deleted meanwhile."""
        earliest = offset_for(self.connection, name, EARLIEST, partition)
        assert earliest.error_code == 0, f"{name}-{partition}: error {earliest.error_code}"
        start = offset = max(earliest.offset, 0)
        end = end_offset(self.connection, name, partition)
        batches = []
        while offset < end:
            result = fetch(self.connection, name, offset, partition)
            if result.error_code == OUT_OF_RANGE:
                return None
            assert result.error_code == 0, f"{name}-{partition} at offset {offset}: error {result.error_code}"
            assert result.last_stable_offset == result.high_watermark, (
                f"{name}-{partition}: who reads only what is committed stops at {result.last_stable_offset} of {result.high_watermark}"
            )
            found = split(bytes(result.records))
            assert found, f"{name}-{partition} gives nothing at offset {offset} and ends at {end}"
            batches += found
            assert found[-1].last_offset >= offset, f"{name}-{partition} does not go on after offset {offset}"
            offset = found[-1].last_offset + 1
        return start, end, batches

    def _check_commits(self, group: str) -> None:
        topics = [{"name": topic.name, "partition_indexes": list(range(len(topic.accounts)))} for topic in self.topics.values()]
        if not topics:
            return
        while True:
            answer = self.connection.ask("OffsetFetch", 7, group_id=group, topics=topics, require_stable=False)
            if answer.error_code not in LOADING:
                break
            self._find_coordinator(group)
        assert answer.error_code == 0, answer
        for row in answer.topics:
            for part in row.partitions:
                allowed = self.topics[row.name].commits.setdefault((group, part.partition_index), {NOTHING_COMMITTED})
                place = f"group {group}, {row.name}-{part.partition_index}"
                assert part.committed_offset in allowed, f"{place}: {part.committed_offset} is committed, it has to be one of {allowed}"
                self.topics[row.name].commits[group, part.partition_index] = {part.committed_offset}

    def _check_directories(self) -> None:
        """What a deleted topic had on the disk goes, also when it was deleted a moment before the end."""
        there = {f"{topic.name}-{partition}" for topic in self.topics.values() for partition in range(len(topic.accounts))}

        def leftovers() -> list[str]:
            found = [path.name for directory in str(self.broker.data).split(",") for path in Path(directory).glob("t[0-9]-*")]
            return sorted(set(found) - there)

        wait_for(lambda: not leftovers(), 60, lambda: f"the directories of deleted topics to go: {leftovers()}")
