//! What `read_committed` consumers may see, on leaders and followers:
//!
//! - No record of a transaction that its producer has not tried to commit, or was told that it is aborted.
//! - The last stable offset does not pass a transaction whose marker is not committed, and reaches the log's end once faults stop.
//! - In the end, every replica has each transaction whole or not at all, and each record once. Acknowledged transactions are there, and
//!   so is every transaction that a consumer has ever seen. Each group's offset is that of its last committed transaction.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use stream_codec::batch::Marker;
use stream_log::{LogReader, ReadBound};
use stream_types::{Offset, ProducerId};

use super::{CLIENTS, ClientEvent, client};
use crate::replication::config::{NODES, Partition};
use crate::replication::{Event, Replication};
use crate::violation::{Checked, Violation, promise};

const DATA: [Partition; 2] = [Partition::Ledger, Partition::Balances];
const FETCH_BYTES: usize = 1_000;

/// Counts the transactions of all clients.
pub(super) type TxnNumber = usize;
type Record = (Bytes, Bytes);

/// One record of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Write {
    pub(super) partition: Partition,
    pub(super) key: u64,
    pub(super) index: usize,
}

/// What the producer knows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Outcome {
    /// Also while it has not tried to commit.
    Aborted,
    Unknown,
    Committed,
}

#[derive(Debug)]
struct Transaction {
    client: usize,
    writes: Vec<Write>,
    /// The offset is the transaction's number.
    has_offset: bool,
    outcome: Outcome,
    was_read: bool,
}

#[derive(Debug, Default)]
pub(super) struct Oracle {
    transactions: Vec<Transaction>,
    /// Of the consumer that follows the partitions.
    positions: BTreeMap<Partition, Offset>,
}

impl Write {
    pub(super) fn record(self, client: usize, txn: TxnNumber) -> Record {
        (format!("{client}-{}", self.key).into(), format!("{txn}-{}", self.index).into())
    }
}

impl Oracle {
    pub(super) fn begin(&mut self, client: usize, writes: Vec<Write>, has_offset: bool) -> TxnNumber {
        self.transactions.push(Transaction { client, writes, has_offset, outcome: Outcome::Aborted, was_read: false });
        self.transactions.len() - 1
    }

    pub(super) fn decide(&mut self, txn: TxnNumber, outcome: Outcome) {
        self.transactions[txn].outcome = outcome;
    }

    pub(super) fn partitions(&self, txn: TxnNumber) -> impl Iterator<Item = Partition> {
        self.transactions[txn].writes.iter().map(|write| write.partition)
    }

    /// Reads as a consumer does, from `from` to the last stable offset. Returns the records and the next position.
    fn consume(&mut self, log: &LogReader, from: Offset) -> Result<(Vec<Record>, Offset), Violation> {
        let (records, end) =
            fetch_all(log, from).map_err(|error| Violation(format!("{}: {error}", log.dir().display())))?;
        for (_, value) in &records {
            let txn = String::from_utf8_lossy(value).split('-').next().and_then(|txn| txn.parse::<usize>().ok());
            let transaction = &mut self.transactions[txn.expect("the workload wrote the value")];
            promise!(
                transaction.outcome != Outcome::Aborted,
                "{}: {value:?} was read, but is not committed",
                log.dir().display()
            );
            transaction.was_read = true;
        }
        Ok((records, end))
    }

    fn committed(&self) -> impl Iterator<Item = (TxnNumber, &Transaction)> {
        self.transactions
            .iter()
            .enumerate()
            .filter(|(_, transaction)| transaction.was_read || transaction.outcome == Outcome::Committed)
    }

    fn expected(&self, partition: Partition) -> Vec<Record> {
        let mut records = Vec::new();
        for (txn, Transaction { client, writes, .. }) in self.committed() {
            records.extend(
                writes.iter().filter(|write| write.partition == partition).map(|write| write.record(*client, txn)),
            );
        }
        records
    }
}

impl Replication<'_> {
    pub(super) fn read_committed(&mut self) -> Checked {
        let random = &mut self.transactions.random;
        let (pause, partition, node) = (random.between(5, 40), *random.pick(&DATA), *random.pick(&NODES));
        let starts_over = random.chance(30);
        self.schedule.at(self.millis + pause, Event::Transaction(ClientEvent::Read));
        let Some(hosted) = self.replica(node, partition).filter(|hosted| !hosted.is_damaged) else { return Ok(()) };
        let (log, is_leader) = (std::sync::Arc::clone(hosted.reader()), hosted.replica.is_leading());
        let (stable, open) = (log.last_stable_offset(), self.history(partition).first_open_transaction());
        promise!(
            open.is_none_or(|open| stable <= open.max(log.log_start())),
            "{partition:?}: the last stable offset of broker {node} is {stable}, but no marker is committed for {open:?}"
        );
        let oracle = &mut self.transactions.oracle;
        let position = oracle.positions.get(&partition).copied().filter(|_| !starts_over).unwrap_or_default();
        if (log.log_start()..stable).contains(&position) {
            let (_, position) = oracle.consume(&log, position)?;
            oracle.positions.insert(partition, position);
            if !is_leader {
                self.trace.outcome("transactions/read-from-follower");
            }
        }
        Ok(())
    }

    /// A replica whose last stable offset has not reached the end of its log.
    pub(in crate::replication) fn open_transaction(&self) -> Option<String> {
        let replicas = [Partition::Ledger, Partition::Balances, Partition::Offsets0]
            .into_iter()
            .flat_map(|partition| NODES.map(|node| (partition, node)));
        replicas.into_iter().find_map(|(partition, node)| {
            let log = self.replica(node, partition)?.reader();
            let stable = log.last_stable_offset();
            (stable < log.log_end())
                .then(|| format!("{partition:?}: the last stable offset of broker {node} is stuck at {stable}"))
        })
    }

    pub(in crate::replication) fn audit_transactions(&mut self) -> Checked {
        let mut found = Vec::new();
        for (partition, node) in DATA.into_iter().flat_map(|partition| NODES.map(|node| (partition, node))) {
            let Some(log) = self.replica(node, partition).map(|hosted| std::sync::Arc::clone(hosted.reader())) else {
                continue;
            };
            found.push((partition, node, self.transactions.oracle.consume(&log, log.log_start())?.0));
        }
        let oracle = &self.transactions.oracle;
        if let Some((txn, _)) = oracle.committed().find(|(_, transaction)| transaction.outcome == Outcome::Aborted) {
            return Err(Violation(format!("transaction {txn} was read, and its producer was told that it is aborted")));
        }
        for (partition, node, records) in found {
            let (found, expected) = (comparable(partition, records), comparable(partition, oracle.expected(partition)));
            let first = (0..found.len().max(expected.len())).find(|at| found.get(*at) != expected.get(*at));
            promise!(
                first.is_none(),
                "{partition:?}: broker {node} has {:?} where {:?} is committed",
                first.and_then(|at| found.get(at)),
                first.and_then(|at| expected.get(at))
            );
        }
        self.audit_offsets()
    }

    fn audit_offsets(&self) -> Checked {
        let mut offsets = BTreeMap::new();
        for machine in
            self.machines.iter().filter_map(|machine| machine.serving()).flat_map(|process| process.shards.machines())
        {
            offsets.extend(machine.committed_offsets().map(|(group, _, _, offset)| (group.clone(), offset)));
        }
        for client in 0..CLIENTS {
            let own = self
                .transactions
                .oracle
                .committed()
                .filter(|(_, transaction)| transaction.client == client && transaction.has_offset);
            let (expected, found) =
                (own.last().map(|(txn, _)| Offset(txn as i64)), offsets.get(&client::name(client)).copied());
            promise!(found == expected, "the group of client {client} has offset {found:?}, not {expected:?}");
        }
        Ok(())
    }
}

/// The records by key, each key's in their order; of a compacted partition, the last of each key.
fn comparable(partition: Partition, mut records: Vec<Record>) -> Vec<Record> {
    if partition.is_compacted() {
        return records.into_iter().collect::<BTreeMap<_, _>>().into_iter().collect();
    }
    records.sort_by(|one, other| one.0.cmp(&other.0));
    records
}

/// Fetches in small pieces, and drops aborted records by the list that comes with each.
fn fetch_all(log: &LogReader, from: Offset) -> Result<(Vec<Record>, Offset), Box<dyn std::error::Error>> {
    let (mut records, mut position) = (Vec::new(), from);
    loop {
        let (_, mut listed) = log.read_committed(position, FETCH_BYTES, true)?;
        let batches = log.read_batches(position, FETCH_BYTES, ReadBound::LastStable)?;
        let Some(last) = batches.last() else { return Ok((records, position)) };
        position = last.header().next_offset();
        let mut aborting = BTreeSet::<ProducerId>::new();
        for batch in &batches {
            let header = batch.header();
            aborting.extend(
                listed
                    .extract_if(.., |aborted| aborted.first_offset < header.next_offset())
                    .map(|aborted| aborted.producer_id),
            );
            if Marker::of(batch).is_some_and(|marker| !marker.is_commit) {
                aborting.remove(&header.producer_id);
            } else if !header.attributes.is_control() && !aborting.contains(&header.producer_id) {
                for record in batch.records(1 << 20)? {
                    let record = record?;
                    records.push((record.key.unwrap_or_default(), record.value.unwrap_or_default()));
                }
            }
        }
    }
}
