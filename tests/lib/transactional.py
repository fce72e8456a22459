"""A transactional producer made of bare requests. Each method sends one request, at any version, and returns the name of its error."""

import struct
from dataclasses import dataclass, field

from lib.batch import Batch, StoredBatch, read_batches
from lib.broker import wait_for
from lib.router import GROUP, SECONDS, TRANSACTION, Coordinator, Partition, Router, error_name

TRANSACTIONAL, CONTROL = 0x10, 0x20  # attributes of a batch
OFFSETS_TOPIC = "__consumer_offsets"


@dataclass
class TransactionalProducer:
    """The default versions are those of transaction version 2 (KIP-890). `dataclasses.replace` makes a zombie or an impostor."""

    router: Router
    transactional_id: str | None
    timeout_ms: int = 600_000
    producer_id: int = -1
    epoch: int = -1
    # The next sequence by producer id, epoch and partition.
    sequences: dict[tuple[int, int, Partition], int] = field(default_factory=dict)
    # The most recent response, for what an error's name does not tell.
    response: object = None

    @property
    def coordinator(self) -> Coordinator:
        return Coordinator(TRANSACTION, self.transactional_id or "")

    def _identity(self, prefix: str = "") -> dict:
        identity = {"transactional_id": self.transactional_id, "producer_id": self.producer_id, "producer_epoch": self.epoch}
        return {prefix + name: value for name, value in identity.items()}

    def _ask(self, target: Partition | Coordinator, api: str, version: int, **fields):
        self.response = self.router.ask(target, api, version, **fields)
        return self.response

    def init(self, version: int = 5, resume: bool = False) -> str:
        """With `resume` the request has the current producer id and epoch (KIP-360)."""
        fields = self._identity() | ({} if resume else {"producer_id": -1, "producer_epoch": -1})
        response = self._ask(self.coordinator, "InitProducerId", version, transaction_timeout_ms=self.timeout_ms, **fields)
        if response.error_code == 0:
            self.producer_id, self.epoch = response.producer_id, response.producer_epoch
        return error_name(response.error_code)

    def add_partitions(self, *partitions: Partition, version: int = 3, verify_only: bool = False) -> str:
        """The errors of the partitions, joined. Versions 4 and 5 are those that brokers send."""
        names = dict.fromkeys(partition.topic for partition in partitions)
        topics = [{"name": name, "partitions": [number for topic, number in partitions if topic == name]} for name in names]
        if version <= 3:
            fields = self._identity("v3_and_below_") | {"v3_and_below_topics": topics}
            results = self._ask(self.coordinator, "AddPartitionsToTxn", version, **fields).results_by_topic_v3_and_below
        else:
            transaction = self._identity() | {"verify_only": verify_only, "topics": topics}
            response = self._ask(self.coordinator, "AddPartitionsToTxn", version, transactions=[transaction])
            if response.error_code != 0:
                return error_name(response.error_code)
            results = [topic for result in response.results_by_transaction for topic in result.topic_results]
        errors = {(topic.name, row.partition_index): row.partition_error_code for topic in results for row in topic.results_by_partition}
        return ",".join(dict.fromkeys(error_name(errors[partition]) for partition in partitions)) or "no results"

    def add_offsets(self, group: str, version: int = 3) -> str:
        return error_name(self._ask(self.coordinator, "AddOffsetsToTxn", version, group_id=group, **self._identity()).error_code)

    def produce(
        self,
        partition: Partition,
        *values: bytes,
        version: int = 12,
        sequence: int | None = None,
        attributes: int = TRANSACTIONAL,
        acks: int = -1,
        headers: list[tuple[bytes, bytes | None]] | None = None,
    ) -> str:
        key = self.producer_id, self.epoch, partition
        sequence = self.sequences.get(key, 0) if sequence is None else sequence
        identity = {"producer_id": self.producer_id, "producer_epoch": self.epoch, "base_sequence": sequence}
        batch = Batch(list(values), headers=headers or [], attributes=attributes, **identity)
        data = [{**self._topic(partition, by_id=version >= 13), "partition_data": [{"index": partition.number, "records": batch.encode()}]}]
        response = self._ask(
            partition, "Produce", version, transactional_id=self.transactional_id, acks=acks, timeout_ms=30_000, topic_data=data
        )
        (result,) = response.responses[0].partition_responses
        if result.error_code == 0:
            self.sequences[key] = max(self.sequences.get(key, 0), sequence + len(values))
        return error_name(result.error_code)

    def commit_offset(self, group: str, partition: Partition, offset: int, version: int = 5, metadata: str = "", **member) -> str:
        """`member` may have `generation_id`, `member_id` and `group_instance_id`."""
        row = {"partition_index": partition.number, "committed_offset": offset, "committed_metadata": metadata}
        topics = [{**self._topic(partition, by_id=version >= 6), "partitions": [row]}]
        response = self._ask(
            Coordinator(GROUP, group), "TxnOffsetCommit", version, group_id=group, topics=topics, **self._identity(), **member
        )
        return error_name(response.topics[0].partitions[0].error_code)

    def end(self, commit: bool, version: int = 5) -> str:
        response = self._ask(self.coordinator, "EndTxn", version, committed=commit, **self._identity())
        if response.error_code == 0 and version >= 5:
            self.producer_id, self.epoch = response.producer_id, response.producer_epoch
        return error_name(response.error_code)

    def write_marker(
        self, partition: Partition, commit: bool, coordinator_epoch: int, version: int = 1, transaction_version: int = 0
    ) -> str:
        marker = {"producer_id": self.producer_id, "producer_epoch": self.epoch, "transaction_result": commit}
        marker |= {"coordinator_epoch": coordinator_epoch, "transaction_version": transaction_version}
        marker["topics"] = [{"name": partition.topic, "partition_indexes": [partition.number]}]
        return error_name(self._ask(partition, "WriteTxnMarkers", version, markers=[marker]).markers[0].topics[0].partitions[0].error_code)

    def _topic(self, partition: Partition, by_id: bool) -> dict:
        if not by_id:
            return {"name": partition.topic}
        fields = {"topics": [{"name": partition.topic}], "allow_auto_topic_creation": False}
        (topic,) = self.router.ask(self.router.nodes[0], "Metadata", 12, **fields).topics
        return {"topic_id": topic.topic_id if topic.error_code == 0 else "00000000-0000-4000-8000-000000000099"}

    # These repeat their requests.

    def must(self, request, *arguments, **options) -> None:
        """Retries a method of this producer as a client would, and demands success."""
        error = self.router.retry(lambda: request(*arguments, **options))
        assert error == "NONE", f"{request.__name__} of {self.transactional_id}: {error}"

    def describe(self):
        """The coordinator's entry, once no markers are being written."""

        def settled():
            fields = {"transactional_ids": [self.transactional_id or ""]}
            entry = self.router.query(lambda: self.router.ask(self.coordinator, "DescribeTransactions", 0, **fields).transaction_states[0])
            return None if entry.transaction_state.startswith("Prepare") else [entry]

        return wait_for(settled, SECONDS, f"the markers of {self.transactional_id} are written", every=0.002)[0]


def is_commit(marker: StoredBatch) -> bool:
    """The only record of a control batch has four one-byte fields, the key's length, and a key of a version and a type."""
    return struct.unpack_from(">hh", marker.records, 5)[1] == 1


def batches_of(fetched) -> list[StoredBatch]:
    return read_batches(bytes(fetched.records or b""))
