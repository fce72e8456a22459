//! What queues show in metrics, in `cluster status` and in a group's description. Reads memory only.

use std::collections::BTreeMap;
use std::time::Duration;

use stream_admin::queues::QueueActivity;
use stream_client::Finding;
use stream_partition::share::Exhausted;
use stream_types::{ErrorCode, InFlight, ProblemKind};

use super::read::readable_end;
use super::totals::Totals;
use super::{Queue, Queues, http};

/// Of each kind, that one broker reports.
const FINDINGS_MAX: usize = 20;
/// A coordinator that moves fails writes for a shorter time.
const WRITE_FAILURE_MIN: Duration = Duration::from_secs(5);
/// Deleted records are a problem for this long, and a note afterwards.
const DELETION_PROBLEM_TIME: Duration = Duration::from_secs(3600);

/// Whether the user may describe a topic.
type SeesTopic<'a> = &'a dyn Fn(&str) -> bool;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct QueueMetrics {
    pub(crate) sessions: usize,
    /// By group and topic.
    pub(crate) topics: BTreeMap<(String, String), TopicMetrics>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct TopicMetrics {
    pub(crate) locked: u64,
    pub(crate) waiting: u64,
    pub(crate) archiving: u64,
    pub(crate) exhausted: u64,
    pub(crate) totals: Totals,
}

impl Queues {
    /// The group's visible partitions on this broker that have locked, waiting or archiving records.
    pub(crate) fn in_flight(&self, group_id: &str, sees_topic: SeesTopic<'_>) -> Vec<InFlight> {
        let rows = self.of_group(group_id).into_iter().filter_map(|queue| in_flight(&queue, sees_topic));
        let unclaimed = self.unclaimed_in_flight(|group| group == group_id).into_iter().map(|(_, row)| row);
        rows.chain(unclaimed)
            .filter(|row| row.locked + row.waiting + row.archiving > 0 && sees_topic(&row.topic))
            .collect()
    }

    /// For each visible topic that the group has consumed on this broker.
    pub(crate) fn activity(&self, group_id: &str, sees_topic: SeesTopic<'_>) -> Vec<QueueActivity> {
        let (now, queues) = (self.context.clock.monotonic(), self.of_group(group_id));
        let all = self.totals.snapshot(&self.context).into_iter().filter(|((group, _), _)| group == group_id);
        let activity = |((_, topic), totals): ((String, String), Totals)| {
            let mut stalls = BTreeMap::new();
            for queue in queues.iter().filter(|queue| queue.partition.id.topic == topic) {
                for stall in self.problems(queue, sees_topic).chain(open_transaction(queue)) {
                    stalls.entry(stall.kind).or_insert(stall.message);
                }
            }
            QueueActivity {
                topic,
                accepted: totals.outcomes.accepted,
                released: totals.outcomes.released,
                expired: totals.outcomes.expired,
                dead_lettered: totals.dead_letters,
                dropped: totals.outcomes.dropped,
                deleted: totals.deleted,
                http_workers: totals.workers(now).cloned().collect(),
                stalls: stalls.into_values().collect(),
            }
        };
        all.filter(|((_, topic), _)| sees_topic(topic)).map(activity).collect()
    }

    pub(crate) fn metrics(&self) -> QueueMetrics {
        let mut topics = BTreeMap::<_, TopicMetrics>::new();
        let loaded = self
            .all()
            .into_iter()
            .filter_map(|queue| Some((queue.key.group_id.clone(), in_flight(&queue, &every_topic)?)));
        for (group_id, row) in loaded.chain(self.unclaimed_in_flight(|_| true)) {
            let sums = topics.entry((group_id, row.topic)).or_default();
            sums.locked += row.locked;
            sums.waiting += row.waiting;
            sums.archiving += row.archiving;
        }
        for queue in self.all() {
            if let Some(Exhausted { count, .. }) = exhausted(&queue) {
                let key = (queue.key.group_id.clone(), queue.partition.id.topic.clone());
                topics.entry(key).or_default().exhausted += count;
            }
        }
        for (key, totals) in self.totals.snapshot(&self.context) {
            topics.entry(key).or_default().totals = totals;
        }
        QueueMetrics { sessions: self.sessions.count(), topics }
    }

    /// One for each kind and group.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let mut queues = self.all();
        queues.sort_by(|left, right| left.partition.id.cmp(&right.partition.id));
        let mut by_kind = BTreeMap::<ProblemKind, BTreeMap<String, Finding>>::new();
        for queue in &queues {
            for problem in self.problems(queue, &every_topic) {
                let finding = by_kind.entry(problem.kind.clone()).or_default().entry(problem.name.clone());
                finding.or_insert(problem).partitions.push(queue.partition.id.to_string());
            }
        }
        let stalls = by_kind.into_values().flat_map(|findings| findings.into_values().take(FINDINGS_MAX));
        let totals = self.totals.snapshot(&self.context);
        let deletions = totals.iter().filter_map(|((group, topic), totals)| self.deletion(group, topic, totals));
        stalls.chain(deletions.take(FINDINGS_MAX)).collect()
    }

    fn deletion(&self, group: &str, topic: &str, totals: &Totals) -> Option<Finding> {
        let (node, age) = (self.context.node_id(), self.context.clock.monotonic().since(totals.deleted_at?));
        let cure = match self.context.image().is_held_by(topic, group) {
            true => "they were purged, exceeded the limit of the hold, or were skipped by share.auto.offset.reset"
                .to_owned(),
            false => format!("to make retention wait, add {group} to the topic's hanzo.retention.groups"),
        };
        let message = format!(
            "share group {group} has lost {} unfinished records of topic {topic} on broker {node}: {cure}",
            totals.deleted
        );
        let finding = Finding::new(ProblemKind::QueueRecordsDeleted, format!("{group} {topic} {node}"), message);
        Some(finding.problem_if(age < DELETION_PROBLEM_TIME))
    }

    /// Why the queue, or some of its records, are stalled.
    fn problems(&self, queue: &Queue, sees_topic: SeesTopic<'_>) -> impl Iterator<Item = Finding> + use<> {
        let (group, partition) = (&queue.key.group_id, &queue.partition.id);
        let problem =
            |kind, message: String| Finding::new(kind, group.clone(), format!("share group {group} {message}"));
        let dead_letters = dead_letter_error(queue, sees_topic).map(|reason| {
            let message = format!("cannot write the dead letters of {partition}, and keeps retrying: {reason}");
            problem(ProblemKind::DeadLettersBlocked, message)
        });
        let now = self.context.clock.monotonic();
        let write_error = queue.lock().write_error.filter(|(_, since)| now.since(*since) >= WRITE_FAILURE_MIN);
        let state = write_error.map(|(error, _)| {
            let advice = match error {
                ErrorCode::PolicyViolation => "delete unused share groups, or raise hanzo.memory.bytes",
                _ => "bring back the replicas of __share_group_state",
            };
            let message =
                format!("gets no records of {partition}, because its state cannot be stored ({error}): {advice}");
            problem(ProblemKind::QueueStateUnwritable, message)
        });
        let limit = backoff_limit(queue).map(|(waiting, limit)| {
            let message = format!(
                "gets no new records of {partition}: {waiting} wait for a retry, and share.partition.max.record.locks is {limit}; \
                 fix what fails them, or raise that key"
            );
            problem(ProblemKind::QueueAtLimit, message)
        });
        let retries = exhausted(queue).map(|Exhausted { first, count }| {
            let plural = if count == 1 { "" } else { "s" };
            let message = format!(
                "keeps retrying {count} record{plural} of {partition} at share.delivery.count.limit, the first at offset \
                 {first}; fix what fails them, or give the group a dead-letter topic with 'queues create'"
            );
            problem(ProblemKind::QueueRetriesExhausted, message)
        });
        [dead_letters, state, limit, retries].into_iter().flatten()
    }
}

fn every_topic(_: &str) -> bool {
    true
}

/// The reason can name the dead-letter topic, so it needs Describe on that.
fn dead_letter_error(queue: &Queue, sees_topic: SeesTopic<'_>) -> Option<String> {
    let reason = queue.lock().dead_letter_error.clone()?;
    let is_visible = queue.config().dead_letter_topic.as_deref().is_none_or(sees_topic);
    Some(if is_visible { reason } else { "the reason needs Describe on the dead-letter topic".to_owned() })
}

fn exhausted(queue: &Queue) -> Option<Exhausted> {
    queue.update(|machine, _| machine.exhausted())?
}

/// The records that wait for a retry and the lock limit, if they are what keeps new records from being delivered.
fn backoff_limit(queue: &Queue) -> Option<(u64, u64)> {
    let log_end = readable_end(queue.partition.reader()?, queue.config().is_read_committed);
    let (counts, limit, end) =
        queue.update(|machine, _| (machine.counts(), machine.config.locks_max, machine.end()))?;

    // Records beyond their limit are delivered one at a time, so with slow workers most of them are past their backoff.
    let waiting = counts.waiting.max(exhausted(queue).map_or(0, |exhausted| exhausted.count));
    (counts.total() >= limit && waiting * 2 > limit && end < log_end).then_some((waiting, limit))
}

/// `cluster status` has its own rule for long transactions.
fn open_transaction(queue: &Queue) -> Option<Finding> {
    let log = queue.partition.reader().filter(|_| queue.config().is_read_committed)?;
    let open = log.oldest_open_transaction()?;
    let message = format!("{} waits for the open transaction of producer {}", queue.partition.id, open.producer_id.0);
    (queue.update(|machine, _| machine.next_offset())?? >= open.first_offset)
        .then(|| Finding::new(ProblemKind::OpenTransaction, "", message))
}

fn in_flight(queue: &Queue, sees_topic: SeesTopic<'_>) -> Option<InFlight> {
    let dead_letter_error = dead_letter_error(queue, sees_topic);
    queue.update(|machine, _| {
        let (counts, oldest) = (machine.counts(), machine.oldest_lock());
        InFlight {
            topic: queue.partition.id.topic.clone(),
            partition: queue.key.partition.get(),
            locked: counts.locked,
            waiting: counts.waiting,
            archiving: counts.archiving,
            oldest_locked_offset: oldest.map(|(offset, _)| offset.get()),
            dead_letter_error,
            holder: oldest.map(|(_, owner)| http::public_name(owner).to_owned()),
        }
    })
}
