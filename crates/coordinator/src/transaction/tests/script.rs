//! The language of the scripts. A producer is `id/epoch`, a partition `topic-index`.
//!
//! | Command | Meaning |
//! |---|---|
//! | `init ID [PRODUCER] [timeout=MS] [no-spare]` | InitProducerId; spare ids count from 100 |
//! | `add`, `verify ID PRODUCER PARTITION... [on=N]` | from a client on connection N, else from a broker |
//! | `commit`, `abort ID PRODUCER [old] [on=N] [no-spare] [once]` | EndTxn v5, or v3 with `old`; `once`: the client never repeats it |
//! | `reject ID PRODUCER [old] [sequence]` | a leader has rejected a batch: by validation, or for its sequence |
//! | `written ID [PARTITION=ERROR]...` | the response to the id's markers; the others succeed |
//! | `describe ID`, `list [state=NAME] [producer=ID] [older=MS]` | |
//! | `connect N` | connection N is accepted now; all others at the start |
//! | `pass MS`, `jump MS` | both clocks advance, or the wall clock alone |
//! | `epoch ID N` | a record as if the id had reached this epoch |
//! | `reload` | a new coordinator replays the log |

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use stream_codec::Str;
use stream_codec::stored::decode_key;
use stream_codec::stored::transaction::TransactionLogKey;
use stream_types::{
    ErrorCode, LeaderEpoch, Monotonic, Now, Offset, PartitionIndex, ProducerEpoch, ProducerId, TopicPartition,
    WallMillis,
};

use super::super::*;
use crate::{CoordinatorRecord, Machine};

pub(super) struct Bench {
    pub(super) machine: Transactions<String>,
    log: Vec<CoordinatorRecord>,
    now: Now,
    next_spare: i64,
    opened: BTreeMap<u64, Monotonic>,
    /// Requests that have no response yet.
    sent: BTreeMap<Str, WriteMarkers>,
    pub(super) output: String,
}

pub(super) fn run(script: &str) -> String {
    let mut bench = Bench::new();
    for line in script.lines().filter(|line| !line.starts_with(['+', '-', '@'])) {
        writeln!(bench.output, "{line}").unwrap();
        if let Some(command) = line.strip_prefix("> ") {
            bench.execute(command);
            bench.check_invariants();
        }
    }
    bench.output
}

fn replayed(log: &[CoordinatorRecord]) -> Transactions<String> {
    let mut machine = Transactions::new(Arc::new(TransactionConfig {
        timeout_max_ms: 900_000,
        wait_max: Duration::from_millis(100),
        id_expiration: Duration::from_secs(1_000),
        expiration_check_interval: Duration::from_secs(600),
    }));
    log.iter().for_each(|record| machine.replay(Offset::ZERO, &record.key, record.value.as_ref()).unwrap());
    machine
}

fn partition(word: &str) -> Option<TopicPartition> {
    let (topic, index) = word.rsplit_once('-')?;
    Some(TopicPartition::new(topic, PartitionIndex(index.parse().ok()?)))
}

fn show(producer: TxnProducer) -> String {
    format!("{}/{}", producer.id, producer.epoch)
}

impl Bench {
    pub(super) fn new() -> Bench {
        let now = Now { monotonic: Monotonic::default(), wall: WallMillis(1_000) };
        let mut machine = replayed(&[]);
        assert!(machine.loaded(now).is_empty());
        Bench {
            machine,
            log: Vec::new(),
            now,
            next_spare: 100,
            opened: BTreeMap::new(),
            sent: BTreeMap::new(),
            output: String::new(),
        }
    }

    pub(super) fn execute(&mut self, line: &str) {
        let words: Vec<&str> = line.split(' ').collect();
        let number = || words.last().unwrap().parse::<u64>().unwrap();
        match words[0] {
            "connect" => drop(self.opened.insert(number(), self.now.monotonic)),
            "pass" => self.pass(Duration::from_millis(number())),
            "jump" => self.now.wall.0 += i64::try_from(number()).unwrap(),
            "epoch" => {
                let mut transaction = self.machine.ids[words[1]].transaction.clone();
                transaction.producer.epoch = ProducerEpoch(i16::try_from(number()).unwrap());
                self.take(Step { records: vec![transaction.to_record(&words[1].into())], ..Step::new() });
            }
            "reload" => {
                self.machine = replayed(&self.log);
                self.sent.clear();
                let step = self.machine.loaded(self.now);
                self.take(step);
            }
            _ => {
                let command = self.command(&words);
                let step = self.machine.handle(self.now, command, words[0].to_owned());
                self.take(step);
            }
        }
        self.pass(Duration::ZERO);
    }

    fn command(&mut self, words: &[&str]) -> TxnCommand {
        let option = |name: &str| words.iter().find_map(|word| word.strip_prefix(name)?.strip_prefix('='));
        let number = |name: &str| option(name).map(|value| value.parse::<i64>().unwrap());
        let transactional_id = Str::from(words.get(1).map_or("", |word| word.trim_matches('"')));
        let producer = words.iter().find_map(|word| word.split_once('/'));
        let producer = producer.map(|(id, epoch)| TxnProducer::new(id.parse().unwrap(), epoch.parse().unwrap()));
        let connection = |id: i64| ClientConnection {
            id: id.unsigned_abs(),
            opened: self.opened.get(&id.unsigned_abs()).copied().unwrap_or_default(),
        };
        let spare_id = (!words.contains(&"no-spare")).then_some(ProducerId(self.next_spare));
        match words[0] {
            "init" => {
                let timeout_ms = i32::try_from(number("timeout").unwrap_or(60_000)).unwrap();
                TxnCommand::InitProducer(InitProducer { transactional_id, timeout_ms, producer, spare_id })
            }
            "add" | "verify" => {
                let partitions = words.iter().filter_map(|word| partition(word)).collect();
                let add = AddPartitions {
                    transactional_id,
                    producer: producer.unwrap(),
                    partitions,
                    connection: number("on").map(connection),
                };
                if words[0] == "add" { TxnCommand::AddPartitions(add) } else { TxnCommand::Verify(add) }
            }
            "commit" | "abort" => TxnCommand::End(EndTxn {
                transactional_id,
                producer: producer.unwrap(),
                is_commit: words[0] == "commit",
                bumps_epoch: !words.contains(&"old"),
                spare_id,
                connection: connection(number("on").unwrap_or(1)),
                is_sent_once: words.contains(&"once"),
            }),
            "reject" => TxnCommand::RejectBatch(RejectBatch {
                transactional_id,
                producer: producer.unwrap(),
                cause: if words.contains(&"sequence") { RejectCause::Sequence } else { RejectCause::Validation },
                may_begin: !words.contains(&"old"),
            }),
            "written" => {
                let named =
                    |name: &str| (0..130).filter_map(ErrorCode::from_code).find(|error| error.name() == name).unwrap();
                let result = |partition: TopicPartition| {
                    let error = option(&partition.to_string()).map_or(ErrorCode::None, named);
                    (partition, error)
                };
                let results = self.sent.remove(&transactional_id).unwrap().partitions.into_iter().map(result).collect();
                TxnCommand::MarkersWritten(MarkersWritten { transactional_id, results })
            }
            "describe" => TxnCommand::Describe(transactional_id),
            "list" => TxnCommand::List(Arc::new(ListTransactions {
                states: option("state").map(Str::from).into_iter().collect(),
                producer_ids: number("producer").map(ProducerId).into_iter().collect(),
                older_than_ms: number("older"),
            })),
            other => panic!("unknown command {other}"),
        }
    }

    fn pass(&mut self, time: Duration) {
        let until = self.now.monotonic.plus(time);
        loop {
            let due = self.machine.next_deadline().filter(|due| *due <= until);
            let monotonic = due.unwrap_or(until).max(self.now.monotonic);
            self.now.wall.0 += i64::try_from(monotonic.since(self.now.monotonic).as_millis()).unwrap();
            self.now.monotonic = monotonic;
            if due.is_none() {
                return;
            }
            let step = self.machine.tick(self.now);
            self.take(step);
        }
    }

    fn take(&mut self, step: TxnStep<String>) {
        for record in step.records {
            self.machine.replay(Offset::ZERO, &record.key, record.value.as_ref()).unwrap();
            let id = decode_key::<TransactionLogKey>(record.key.clone()).unwrap().transactional_id;
            let mut text = "deleted".to_owned();
            if let Some(Entry { transaction: stored, .. }) = self.machine.ids.get(&id).map(|entry| &**entry) {
                self.next_spare = self.next_spare.max(stored.successor().id.get() + 1);
                text = format!("{:?} {}", stored.state, show(stored.producer));
                stored.partitions.iter().for_each(|partition| write!(text, " {partition}").unwrap());
                stored.next_id.iter().for_each(|next| write!(text, " next={next}").unwrap());
                stored.previous_id.iter().for_each(|previous| write!(text, " previous={previous}").unwrap());
            }
            writeln!(self.output, "+ {id} {text}{}", if step.can_linger { " (lingers)" } else { "" }).unwrap();
            self.log.push(record);
        }
        for (verb, reply) in step.replies {
            let text = match reply {
                TxnReply::Initialized(producer) | TxnReply::Ended(producer) => show(producer),
                TxnReply::Done => "done".to_owned(),
                TxnReply::Verified(added) => format!("{added:?}"),
                TxnReply::Described(DescribedTransaction {
                    state, producer, timeout_ms, started, partitions, ..
                }) => {
                    format!("{state:?} {} timeout={timeout_ms} started={} {partitions:?}", show(producer), started.0)
                }
                TxnReply::Listed(ids) => format!("{:?}", ids.iter().map(|id| &id.transactional_id).collect::<Vec<_>>()),
                TxnReply::Rejected(error) => error.name().to_owned(),
            };
            writeln!(self.output, "- {verb}: {text}").unwrap();
        }
        for request in step.requests {
            let marker = request.marker(LeaderEpoch(0));
            let (result, version) =
                (if marker.is_commit { "COMMIT" } else { "ABORT" }, 1 + u8::from(marker.bumps_epoch));
            writeln!(self.output, "@ {result} {} v{version} {:?}", show(marker.producer), request.partitions).unwrap();
            assert!(self.sent.insert(request.transactional_id.clone(), request).is_none());
        }
    }

    fn check_invariants(&self) {
        let Transactions { ids, timers, completions, waiters, stored_bytes, .. } = &self.machine;
        let durable = |ids: &BTreeMap<Str, Box<Entry>>| {
            ids.iter().map(|(id, entry)| (id.clone(), entry.transaction.clone())).collect::<Vec<_>>()
        };
        assert_eq!(durable(ids), durable(&replayed(&self.log).ids));
        assert_eq!(*stored_bytes, ids.iter().map(|(id, entry)| entry.transaction.memory_bytes(id)).sum());
        for (id, entry) in ids {
            let state = entry.transaction.state;
            assert_eq!(timers.contains(&TimerKey::Timeout(id.clone())), state == TxnState::Ongoing);
            assert_eq!(completions.contains_key(id), state.is_prepared());
            let attempts =
                usize::from(self.sent.contains_key(id)) + usize::from(timers.contains(&TimerKey::Markers(id.clone())));
            assert_eq!(attempts, usize::from(state.is_prepared()));
            assert_eq!(waiters.contains_key(id), timers.contains(&TimerKey::Waiter(id.clone())));
        }
    }
}
