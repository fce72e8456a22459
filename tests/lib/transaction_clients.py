"""The producers of the transactional workload, behind one interface: bare requests in both protocols, and librdkafka."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace

from confluent_kafka import KafkaError, KafkaException, Producer

from lib.broker import wait_for
from lib.history import Record
from lib.router import RETRIABLE, SECONDS, Partition, Router
from lib.transactional import TransactionalProducer


class Refused(Exception):
    """The arguments are the request and the name of its error. The producer has to start again."""


class Version2Producer:
    """KIP-890: partitions are added implicitly, and every EndTxn bumps the epoch."""

    sends_offsets = True

    def __init__(self, router: Router, name: str, source: Partition, timeout_ms: int):
        self._router, self._name, self._source = router, name, source
        self._producer = TransactionalProducer(router, name, timeout_ms)

    def _request(self, request: Callable[..., str], *arguments, **options) -> None:
        # A broker that has just started may not know the topic yet.
        error = self._router.retry(lambda: request(*arguments, **options), RETRIABLE | {"UNKNOWN_TOPIC_OR_PARTITION"})
        if error != "NONE":
            raise Refused(request.__name__, error)

    def start(self) -> None:
        self._request(self._producer.init)

    def begin(self) -> None:
        pass

    def send(self, records: list[Record]) -> None:
        log = records[0].log
        self._request(self._producer.produce, Partition(log.topic, log.partition), *(record.value() for record in records))

    def flush(self) -> None:
        pass

    def send_offset(self, offset: int) -> None:
        self._request(self._producer.commit_offset, self._name, self._source, offset)

    def end(self, commit: bool) -> None:
        self._request(self._producer.end, commit)

    def start_successor(self) -> None:
        """Another instance fences this one."""
        self._request(replace(self._producer).init)

    def close(self) -> None:
        pass


class OldProtocolProducer(Version2Producer):
    """Explicit AddPartitionsToTxn and AddOffsetsToTxn, and one epoch for many transactions."""

    _broken_connections = 0

    def begin(self) -> None:
        """Only a new epoch keeps a TxnOffsetCommit that is still on its way out of the next transaction."""
        while self._broken_connections != self._router.broken_connections:
            self._broken_connections = self._router.broken_connections
            self.start()

    def send(self, records: list[Record]) -> None:
        partition = Partition(records[0].log.topic, records[0].log.partition)
        self._request(self._producer.add_partitions, partition)
        self._request(self._producer.produce, partition, *(record.value() for record in records), version=11)

    def send_offset(self, offset: int) -> None:
        self._request(self._producer.add_offsets, self._name)
        self._request(self._producer.commit_offset, self._name, self._source, offset, version=4)

    def end(self, commit: bool) -> None:
        self._request(self._producer.end, commit, version=4)


class LibrdkafkaProducer:
    """The old protocol, with a real client's retries."""

    # In librdkafka 2.16, send_offsets_to_transaction never returns if the cached group coordinator has left the metadata.
    sends_offsets = False

    def __init__(self, router: Router, name: str, source: Partition, timeout_ms: int, settings: dict, check_cancelled: Callable[[], None]):
        self._check_cancelled = check_cancelled
        self._successor = Version2Producer(router, name, source, timeout_ms)
        self._source, self._producer = source, None
        self._settings = settings | {"transactional.id": name, "transaction.timeout.ms": timeout_ms, "linger.ms": 1, "retry.backoff.ms": 10}

    def _call(self, method: str, *arguments) -> None:
        def is_done() -> bool:
            self._check_cancelled()
            try:
                getattr(self._producer, method)(*arguments)
            except KafkaException as exception:
                error = exception.args[0]
                if not error.retriable():
                    raise Refused(method, _name_of(error)) from None
                return False
            return True

        wait_for(is_done, 2 * SECONDS, f"{method} has a result")

    def start(self) -> None:
        self.close()
        self._producer = Producer(self._settings)
        # Otherwise the client finds the topic and its coordinator only at its next scan, up to a second later.
        with suppress(KafkaException):
            self._producer.list_topics(self._source.topic, 1)
        self._call("init_transactions", 1)

    def begin(self) -> None:
        self._call("begin_transaction")

    def send(self, records: list[Record]) -> None:
        for record in records:
            self._call("produce", record.log.topic, record.value(), None, record.log.partition)

    def flush(self) -> None:
        """An abort drops what is queued. If that is a retry of a stored batch, librdkafka reuses its sequences and fails fatally."""
        while len(self._producer) > 0:
            self._call("flush", 1)

    def end(self, commit: bool) -> None:
        self._call("commit_transaction" if commit else "abort_transaction", 1)

    def start_successor(self) -> None:
        self._successor.start()

    def close(self) -> None:
        if self._producer is not None:
            self._producer.purge()
        self._producer = None


def _name_of(error: KafkaError) -> str:
    """librdkafka has local codes for a fenced producer, and for a transaction that it has given up."""
    if error.code() == KafkaError._FENCED:
        return "PRODUCER_FENCED"
    if error.code() in (KafkaError._MSG_TIMED_OUT, KafkaError._TIMED_OUT, KafkaError._STATE):
        return "TRANSACTION_ABORTABLE"
    return error.name() if error.code() > -2 else f"{error.name()}: {error.str()}"
