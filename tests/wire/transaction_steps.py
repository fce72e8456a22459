"""Runs the scripts of `transaction_cases.py`, and describes responses and their effects without ids, offsets of others, or times."""

from dataclasses import replace

from lib.broker import wait_for
from lib.router import GROUP, SECONDS, TRANSACTION, Coordinator, Partition, Router, error_name
from lib.transactional import CONTROL, OFFSETS_TOPIC, TRANSACTIONAL, TransactionalProducer, batches_of, is_commit

# In a script nothing else is retried: every other error is the response.
NOT_READY = {
    "CONCURRENT_TRANSACTIONS",
    "COORDINATOR_LOAD_IN_PROGRESS",
    "COORDINATOR_NOT_AVAILABLE",
    "NOT_COORDINATOR",
    "NOT_ENOUGH_REPLICAS",
}
ODD_NAMES = {
    "path": "../../{}/.",
    "unicode": "{}-交易-🙂",
    "nul": "{}\0\n",
    "spaces": " {} ",
    "1000-bytes": "{:x<1000}",
    "empty": "",
    "null": None,
}
NEVER_ASSIGNED = 10**12


class Run:
    """One case. A step is the method of its verb; it returns the name of an error, and may add details to `self.details`."""

    def __init__(self, router: Router, partition: Partition, spare: Partition):
        self.router, self.partition, self.spare = router, partition, spare
        self.group = f"case-{partition.topic}-{partition.number}"
        self.producer = TransactionalProducer(router, self.group)
        self.member = None
        self.details = ""

    def set_up(self, script: str) -> None:
        responses = self.responses(script)
        assert all(response.startswith("NONE") for response in responses), f"{script}: {responses}"

    def responses(self, script: str) -> list[str]:
        return [self._step(step) for step in script.split(", ") if step]

    def wait_for_timeout(self) -> None:
        wait_for(lambda: self.producer.describe().transaction_state != "Ongoing", SECONDS, "the transaction times out")

    def _step(self, step: str) -> str:
        verb, argument, *words = step.split(" ")
        if verb == "name":
            self.producer.transactional_id = ODD_NAMES[argument] and ODD_NAMES[argument].format(self.group)
            return "-"
        options = dict(word.split("=", 1) for word in words)
        sender = replace(self.producer, epoch=self.producer.epoch + int(options.pop("epoch", 0)))
        sender.timeout_ms = int(options.pop("timeout", sender.timeout_ms))
        sender.producer_id = {"own": sender.producer_id, "none": -1, "other": NEVER_ASSIGNED + self.partition.number}[
            options.pop("pid", "own")
        ]
        self.details = ""
        error = self.router.retry(lambda: getattr(self, verb.replace("-", "_"))(sender, int(argument[1:]), **options), NOT_READY)
        if verb in ("commit", "abort", "fence"):
            self.producer.describe()
        return error + self.details

    def _partitions(self, names: str) -> list[Partition]:
        known = {"own": self.partition, "spare": self.spare, "no-topic": Partition("no-such-topic", 0)}
        known |= {"no-partition": Partition(self.spare.topic, 99), "offsets": Partition(OFFSETS_TOPIC, 0)}
        known["transactions"] = Partition("__transaction_state", 0)
        return [known[name] for name in names.split("+") if name != "nothing"]

    def _adopt(self, sender: TransactionalProducer, error: str) -> str:
        """The producer goes on with the id and epoch of a successful response."""
        if error == "NONE":
            is_new = self.producer.producer_id not in (-1, sender.producer_id)
            self.details = f" epoch {sender.epoch}" + (" of a new producer id" if is_new else "")
            self.producer = sender
        return error

    # Steps

    def find(self, sender, version):
        keys = [sender.transactional_id]
        return error_name(
            self.router.ask(1, "FindCoordinator", version, key_type=TRANSACTION, coordinator_keys=keys).coordinators[0].error_code
        )

    def init(self, sender, version):
        return self._adopt(sender, sender.init(version))

    def resume(self, sender, version):
        return self._adopt(sender, sender.init(version, resume=True))

    def fence(self, sender, version):
        """Another instance starts, and this one does not learn of it."""
        return sender.init(version)

    def add(self, sender, version, to="own"):
        return sender.add_partitions(*self._partitions(to), version=version)

    def verify(self, sender, version, to="own"):
        return sender.add_partitions(*self._partitions(to), version=version, verify_only=True)

    def add_offsets(self, sender, version):
        return sender.add_offsets(self.group, version)

    def produce(self, sender, version, to="own", sequence=None, batch="transactional", acks="-1"):
        attributes = {"transactional": TRANSACTIONAL, "plain": 0, "control": TRANSACTIONAL | CONTROL}[batch]
        sequence = sequence and int(sequence)
        return sender.produce(*self._partitions(to), b"value", version=version, sequence=sequence, attributes=attributes, acks=int(acks))

    def offset(self, sender, version, to="own", at="7", metadata="0", member=None, generation=None, instance=None):
        fields = {}
        if member:
            fields["member_id"] = self.member.member_id if member == "own" else member
            fields["generation_id"] = int(generation) if generation else self.member.generation_id
            fields["group_instance_id"] = instance
        return sender.commit_offset(self.group, *self._partitions(to), int(at), version, "m" * int(metadata), **fields)

    def commit(self, sender, version, commit=True):
        error = sender.end(commit, version)
        return self._adopt(sender, error) if version >= 5 else error

    def abort(self, sender, version):
        return self.commit(sender, version, commit=False)

    def marker(self, sender, version, to="own", result="abort", coordinator="100", level="0"):
        return sender.write_marker(*self._partitions(to), result == "commit", int(coordinator), version, int(level))

    def producers(self, sender, version):
        topics = [{"name": self.partition.topic, "partition_indexes": [self.partition.number]}]
        (result,) = self.router.ask(self.partition, "DescribeProducers", version, topics=topics).topics[0].partitions
        for row in result.active_producers:
            # The epoch of a real coordinator depends on the elections so far.
            coordinator = "current" if 0 <= row.coordinator_epoch < 100 else row.coordinator_epoch
            self.details += f" (epoch {row.producer_epoch} sequence {row.last_sequence} coordinator {coordinator}"
            self.details += f" open at {row.current_txn_start_offset})"
        return error_name(result.error_code)

    def list_ids(self, sender, version, states="", duration="-1", pattern=None):
        fields = {"state_filters": states.split("+") if states else [], "producer_id_filters": [sender.producer_id]}
        fields |= {"duration_filter": int(duration), "transactional_id_pattern": pattern}
        response = self.router.ask(sender.coordinator, "ListTransactions", version, **fields)
        self.details = f" {[row.transaction_state for row in response.transaction_states]}"
        self.details += "".join(f" unknown {state}" for state in response.unknown_state_filters)
        return error_name(response.error_code)

    def _ask_group(self, api: str, version: int, **fields):
        return self.router.ask(Coordinator(GROUP, self.group), api, version, **fields)

    def join(self, _, version):
        """As the only member, which is static."""
        fields = {"group_id": self.group, "group_instance_id": "own"}
        protocols = [{"name": "any", "metadata": b""}]
        times = {"session_timeout_ms": 600_000, "rebalance_timeout_ms": 600_000}
        self.member = self._ask_group("JoinGroup", version, member_id="", protocol_type="test", protocols=protocols, **fields, **times)
        if self.member.error_code != 0:
            return error_name(self.member.error_code)
        fields |= {"member_id": self.member.member_id, "generation_id": self.member.generation_id}
        return error_name(self._ask_group("SyncGroup", 3, assignments=[], **fields).error_code)

    def plain_offset(self, _, version, at="5"):
        row = {"partition_index": self.partition.number, "committed_offset": int(at), "committed_metadata": ""}
        fields = {"generation_id_or_member_epoch": -1, "member_id": "", "topics": [{"name": self.partition.topic, "partitions": [row]}]}
        return error_name(self._ask_group("OffsetCommit", version, group_id=self.group, **fields).topics[0].partitions[0].error_code)

    def fetch_offset(self, _, version, stable="yes"):
        error, offset = self.router.committed_offset(self.group, self.partition, require_stable=stable == "yes")
        self.details = f" {offset}"
        return error

    def delete_group(self, _, version):
        return error_name(self._ask_group("DeleteGroups", version, groups_names=[self.group]).results[0].error_code)

    def delete_offset(self, _, version):
        topics = [{"name": self.partition.topic, "partitions": [{"partition_index": self.partition.number}]}]
        response = self._ask_group("OffsetDelete", version, group_id=self.group, topics=topics)
        return error_name(response.error_code or response.topics[0].partitions[0].error_code)

    # Effects

    def effects(self) -> list[str]:
        return [self._coordinator_state(), self._log(), self._committed_offset()]

    def _coordinator_state(self) -> str:
        entry = self.producer.describe()
        if entry.error_code != 0:
            return error_name(entry.error_code)
        names = {self.partition.topic: "own", self.spare.topic: "spare", OFFSETS_TOPIC: "offsets"}
        added = sorted(names.get(topic.topic, topic.topic) for topic in entry.topics for _ in topic.partitions)
        timeout = [] if entry.transaction_timeout_ms in (600_000, 10_000) else [f"timeout {entry.transaction_timeout_ms}"]
        return " ".join([f"{entry.transaction_state}@{entry.producer_epoch}", *added, *timeout])

    def _log(self) -> str:
        fetched = self.router.fetch(self.partition)
        assert fetched.error_code == 0, fetched
        words = []
        for batch in batches_of(fetched):
            kind = "data" if batch.attributes & TRANSACTIONAL else "plain"
            if batch.attributes & CONTROL:
                kind = "COMMIT" if is_commit(batch) else "ABORT"
            words.append(f"{kind}@{batch.producer_epoch}")
        if fetched.last_stable_offset < fetched.high_watermark:
            words.append(f"open from {fetched.last_stable_offset}")
        if any(word.startswith("ABORT") for word in words):
            aborted = self.router.fetch(self.partition, read_committed=True).aborted_transactions
            words += [f"aborted from {transaction.first_offset}" for transaction in aborted or []]
        return " ".join(words) or "-"

    def _committed_offset(self) -> str:
        error, offset = self.router.committed_offset(self.group, self.partition)
        return error if error != "NONE" else "-" if offset < 0 else str(offset)
