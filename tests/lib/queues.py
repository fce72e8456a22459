"""A topic that a share group consumes: members that send bare requests, and HTTP workers."""

import itertools
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from urllib.parse import quote

from kafka.record import MemoryRecords

from lib import share_groups
from lib.batch import Batch
from lib.broker import wait_for
from lib.ports import free_port
from lib.production import ADMIN, Deployment
from lib.rest import Rest
from lib.router import SECONDS, Partition, Router, error_name
from lib.share_groups import ShareGroup
from lib.wire import Connection

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
TOPIC_RESOURCE, GROUP_RESOURCE = 2, 32
LOCK = "share.record.lock.duration.ms"
DEAD_LETTER_TOPIC = "errors.deadletterqueue.topic.name"
TAKES_DEAD_LETTERS = {"errors.deadletterqueue.group.enable": "true"}
NO_BACKOFF = {"hanzo.share.retry.backoff.ms": "0"}
# No lock expires unless a test shortens it, and no write times out on a busy machine.
SETTINGS = share_groups.SETTINGS | {
    "group.share.min.record.lock.duration.ms": "1000",
    "group.share.record.lock.duration.ms": "600000",
    "group.share.max.record.lock.duration.ms": "600000",
    "share.coordinator.write.timeout.ms": "50000",
    "transaction.state.log.num.partitions": "2",
}
_numbers = itertools.count()


def dead_letters_to(topic: str) -> dict[str, str]:
    return {DEAD_LETTER_TOPIC: topic, "errors.deadletterqueue.copy.record.enable": "true"}


def acquired(response) -> list[tuple[int, int, int]]:
    """The first offset, last offset and delivery count of each range."""
    return [(it.first_offset, it.last_offset, it.delivery_count) for row in rows(response) for it in row.acquired_records]


def rows(response) -> list:
    return [row for topic in response.responses for row in topic.partitions]


def error_of(response) -> str:
    """The first error of the response or of a partition."""
    codes = [response.error_code, *(row.error_code or getattr(row, "acknowledge_error_code", 0) for row in rows(response))]
    return error_name(next(filter(None, codes), 0))


class Member:
    """One share session for one partition. An acknowledgement is a first offset, a last offset and its types."""

    def __init__(self, connection: Connection, group: ShareGroup, name: str | None = None, partition: int = 0):
        self.connection, self.group, self.topic_id, self.partition = connection, group.name, group.topic_id, partition
        self.name, self.epoch = name or f"member-{next(_numbers)}", 0

    def fetch(self, *acknowledgements: tuple[int, ...], version: int = 2, **fields):
        limits = {"max_wait_ms": 0, "min_bytes": 1, "max_bytes": 1 << 20, "max_records": 500, "batch_size": 500}
        return self._ask("ShareFetch", version, acknowledgements, limits | {"forgotten_topics_data": []} | fields)

    def acknowledge(self, *acknowledgements: tuple[int, ...], version: int = 2, **fields):
        return self._ask("ShareAcknowledge", version, acknowledgements, fields)

    def await_records(self, **fields):
        """The first response that has records."""
        responses = []

        def has_records() -> bool:
            responses[:] = [self.fetch(max_wait_ms=500, **fields)]
            return bool(acquired(responses[0]))

        wait_for(has_records, SECONDS, lambda: f"records are acquired: {responses}")
        return responses[0]

    def take(self, count: int = 500) -> list[tuple[int, int, int]]:
        """Waits for at most so many records."""
        return acquired(self.await_records(max_records=count, share_acquire_mode=1))

    def settle(self, *acknowledgements: tuple[int, ...]) -> None:
        response = self.acknowledge(*acknowledgements)
        assert error_of(response) == "NONE", response

    def _ask(self, api: str, version: int, acknowledgements, fields: dict):
        batches = [{"first_offset": first, "last_offset": last, "acknowledge_types": types} for first, last, *types in acknowledgements]
        topics = [{"topic_id": self.topic_id, "partitions": [{"partition_index": self.partition, "acknowledgement_batches": batches}]}]
        fields = {"group_id": self.group, "member_id": self.name, "share_session_epoch": self.epoch, "topics": topics} | fields
        response = self.connection.ask(api, version, **fields)
        if response.error_code == 0:
            self.epoch = fields["share_session_epoch"] + 1
        return response


class Queue(ShareGroup):
    """`connect` opens a connection to a broker, and `sync` waits until all brokers have a change."""

    def __init__(self, router: Router, name: str, topic: str, connect: Callable[..., Connection], sync: Callable[[], None]):
        super().__init__(router, name, topic)
        self._connect, self._sync = connect, sync

    def alter(self, config: dict[str, str], topic: str | None = None):
        """Sets keys of the group, or of a topic."""
        entries = [{"name": key, "config_operation": 0, "value": value} for key, value in config.items()]
        resource = {"resource_type": TOPIC_RESOURCE if topic else GROUP_RESOURCE, "resource_name": topic or self.name, "configs": entries}
        (result,) = self.router.ask(self.router.nodes[0], "IncrementalAlterConfigs", 1, resources=[resource]).responses
        self._sync()
        return result

    def configure(self, config: dict[str, str], topic: str | None = None) -> None:
        result = self.alter(config, topic)
        assert result.error_code == 0, result

    def subscribe(self, partitions: int = 1) -> None:
        """Has the state initialized, and leaves the group empty."""
        self.assignment("subscriber", partitions)
        assert self.heartbeat("subscriber", -1).error_code == 0
        # A leader finds no state until it knows the internal topics, which may be new.
        self._sync()

    def member(self, name: str | None = None, partition: int = 0, broker: int | None = None, **login) -> Member:
        source = Partition(self.topic, partition)
        self.router.end_offset(source)
        return Member(self._connect(broker or self.router.owner(source), **login), self, name, partition)

    def produce(self, *batches: Batch | int, partition: int = 0) -> None:
        """A number is a batch of so many records."""
        target = Partition(self.topic, partition)
        for batch in batches:
            records = (Batch([b"task"] * batch) if isinstance(batch, int) else batch).encode()
            data = [{"name": self.topic, "partition_data": [{"index": partition, "records": records}]}]

            def attempt(data=data):
                response = self.router.ask(target, "Produce", 8, transactional_id=None, acks=-1, timeout_ms=60_000, topic_data=data)
                return response.responses[0].partition_responses[0]

            assert self.router.query(attempt).error_code == 0

    def await_finished(self) -> None:
        wait_for(lambda: {lag for _, lag in self.offsets().values()} == {0}, SECONDS, lambda: f"the lag is 0: {self.offsets()}")

    def read_topic(self, topic: str, partition: int = 0) -> list:
        source, records = Partition(topic, partition), []
        end = self.router.end_offset(source)
        while (offset := records[-1].offset + 1 if records else 0) < end:
            batches = MemoryRecords(bytes(self.router.fetch(source, offset).records))
            while batches.has_next():
                records.extend(batches.next_batch())
        return records


@contextmanager
def queues_of(deployment: Deployment) -> Iterator[Callable[..., Queue]]:
    """A function from a group's configuration to a new queue, which begins at the log start and has no backoff.

    Broker 1 of a cluster has no replica.
    """
    with ExitStack() as stack:
        router = stack.enter_context(Router(deployment.connect, deployment.running()))

        def connect(broker: int, **login) -> Connection:
            return stack.enter_context(deployment.connect(broker, **login))

        def make(config: dict[str, str] | None = None, partitions: int = 1, topic_config: dict | None = None, subscribes: bool = True):
            number = next(_numbers)
            topic = deployment.create_topic(f"tasks-{number}", partitions, config=topic_config, avoid=1)
            queue = Queue(router, f"workers:{number}", topic, connect, deployment.sync)
            queue.configure({"share.auto.offset.reset": "earliest"} | NO_BACKOFF | (config or {}))
            if subscribes:
                queue.subscribe(partitions)
            return queue

        yield make


def serve_http_queues(deployment: Deployment) -> None:
    """Before its start."""
    for broker in deployment.brokers.values():
        broker.settings |= {"hanzo.rest.listener": f"{deployment.scheme}://127.0.0.1:{free_port()}", "hanzo.rest.queues": "true"}


class Worker:
    """Sends each request to the next broker, as a load balancer does."""

    def __init__(self, deployment: Deployment, queue: Queue, user: str | None = ADMIN, brokers: list[int] | None = None):
        path = f"/queues/{quote(queue.name)}/{queue.topic}/"
        urls = [deployment.brokers[number].settings["hanzo.rest.listener"] + path for number in brokers or deployment.brokers]
        self._endpoints = itertools.cycle([Rest(url, deployment.http_headers(user), deployment.tls) for url in urls])

    def post(self, action: str, body=None, **headers) -> tuple[int, dict]:
        return next(self._endpoints).ask("POST", action, body, headers)

    def acquire(self, count: int = 1, wait_ms: int = 30_000) -> list[dict]:
        status, response = self.post("acquire", {"max_records": count, "wait_ms": wait_ms})
        assert status == 200, response
        return response["records"]

    def act(self, action: str, *records: dict) -> tuple[int, list[str]]:
        status, response = self.post(action, {"receipts": [record["receipt"] for record in records]})
        return status, response.get("results")
