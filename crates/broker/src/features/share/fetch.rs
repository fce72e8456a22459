//! Acquires records from several queues, and waits for them.
//!
//! The log is read without the queue's lock, and records are acquired afterwards. So a slow disk or object store holds up no
//! acknowledgement, and a failed read counts no delivery.

use std::sync::Arc;
use std::time::Duration;

use stream_log::LogSlice;
use stream_partition::share::{Acquired, Acquisition, Demand, Owner};
use stream_types::{ErrorCode, Offset};
use tokio::time::{Instant, timeout_at};

use super::read::{Batches, READ_BYTES_MAX, ReadFailure, ReadPlan, readable_end};
use super::waiting::Registered;
use super::{Closed, PartitionId, Queue, Queues};

/// A fetch without records waits this long for state and tiered records, even if its own wait is shorter.
pub(super) const LOAD_WAIT_MAX: Duration = Duration::from_secs(5);
/// How many offsets are searched for each record that is delivered again.
const REDELIVERY_SCAN_FACTOR: u64 = 8;

/// What to fetch.
#[derive(Debug)]
pub(crate) struct FetchPlan {
    pub(crate) group_id: Arc<str>,
    /// The first ones are served first.
    pub(crate) partitions: Vec<PartitionId>,
    /// With `records_max` 0 nothing is acquired: the fetch ends when something could be.
    pub(crate) demand: Demand,
    pub(crate) bytes_max: usize,
    pub(crate) bytes_min: usize,
    pub(crate) deadline: Instant,
    /// Whether it waits beyond its deadline for state and tiered records.
    pub(crate) awaits_loading: bool,
    /// Whether a missing group or state is created.
    pub(crate) subscribes: bool,
}

/// Acquired records, and the whole batches that contain them. Dropping it cancels the acquisition, which then counts as no delivery.
#[derive(Debug)]
pub(crate) struct Delivery {
    pub(super) records: LogSlice,
    pub(super) acquisition: Acquisition,
    pub(super) queue: Arc<Queue>,
    pub(super) owner: Owner,
    /// The base offsets of those batches.
    batch_starts: Vec<Offset>,
}

/// What one pass over the queues has found.
#[derive(Debug, Default)]
pub(crate) struct Pass {
    pub(crate) deliveries: Vec<(PartitionId, Delivery)>,
    pub(crate) errors: Vec<(PartitionId, ErrorCode)>,
    /// State or tiered records are on their way.
    pub(super) is_loading: bool,
    /// A queue delivers nothing because its state cannot be stored.
    pub(super) has_failed_write: bool,
    /// What could be acquired, in a pass that acquires nothing.
    pub(super) available_bytes: usize,
    download: Option<u64>,
    /// A queue has moved on since it was read, so another pass may find more.
    is_outdated: bool,
}

type Sources = Vec<(PartitionId, Result<Arc<Queue>, ErrorCode>)>;

/// The queues of a fetch that may have been woken for their records. However it ends, the next fetch gets what it leaves.
struct Awaited(Sources);

impl Queues {
    /// Returns as soon as there are records or errors, or at the deadline.
    pub(crate) async fn fetch(self: &Arc<Self>, plan: &FetchPlan) -> Pass {
        let (clock, stopping) = (self.context.clock, &self.context.stopping);
        let load_deadline = plan.deadline.max(clock.deadline(LOAD_WAIT_MAX));
        let (mut awaited, mut is_first) = (Awaited(self.sources(plan)), true);
        let is_in_line = plan.demand.records_max > 0 && plan.bytes_min <= 1;
        loop {
            // Most fetches find records at once, and need not register.
            let registered = (!std::mem::take(&mut is_first))
                .then(|| Registered::new(awaited.queues().cloned().collect(), is_in_line));
            let pass = self.pass_with_min_bytes(plan, &awaited.0).await;
            let deadline = if (pass.is_loading && plan.awaits_loading) || pass.is_outdated {
                load_deadline
            } else {
                plan.deadline
            };
            if pass.is_complete(plan) || clock.has_passed(deadline) || stopping.is_requested() {
                return pass;
            }
            match &registered {
                _ if pass.is_outdated => tokio::task::yield_now().await,
                None => {}
                Some(registered) => tokio::select! {
                    _ = timeout_at(deadline, registered.woken()) => {}
                    () = self.downloaded(pass.download) => {}
                    () = stopping.requested() => {}
                },
            }
            drop(registered);
            for (id, source) in &mut awaited.0 {
                if source.as_ref().is_ok_and(|queue| queue.lock().closed == Some(Closed::Outdated)) {
                    *source = self.open(&plan.group_id, *id, plan.subscribes);
                }
            }
        }
    }

    /// One pass, which waits only for the disk.
    pub(super) async fn fetch_now(self: &Arc<Self>, plan: &FetchPlan) -> Pass {
        let pass = self.pass(plan, &self.sources(plan), true).await;
        Pass { is_loading: pass.is_loading || pass.is_outdated, ..pass }
    }

    fn sources(self: &Arc<Self>, plan: &FetchPlan) -> Sources {
        // A copy looks empty, so that workers keep polling until its promotion.
        let own = plan.partitions.iter().filter(|id| !self.is_copy(&plan.group_id, **id));
        own.map(|id| (*id, self.open(&plan.group_id, *id, plan.subscribes))).collect()
    }

    async fn pass_with_min_bytes(self: &Arc<Self>, plan: &FetchPlan, sources: &Sources) -> Pass {
        let only_watches = plan.demand.records_max == 0;
        if only_watches || (plan.bytes_min > 1 && !self.context.clock.has_passed(plan.deadline)) {
            let pass = self.pass(plan, sources, false).await;
            if only_watches || (pass.available_bytes < plan.bytes_min && pass.errors.is_empty()) {
                // At the deadline, one more pass acquires what there is.
                let is_due = !only_watches && self.context.clock.has_passed(plan.deadline);
                return Pass { is_outdated: pass.is_outdated || is_due, ..pass };
            }
        }
        self.pass(plan, sources, true).await
    }

    async fn pass(self: &Arc<Self>, plan: &FetchPlan, sources: &Sources, acquires: bool) -> Pass {
        let (mut pass, mut demand, mut bytes_max) = (Pass::default(), plan.demand.clone(), plan.bytes_max);
        if let Some(records_max) =
            sources.iter().find_map(|(_, it)| it.as_ref().ok()).and_then(|it| it.config().records_max)
        {
            (demand.records_max, demand.is_strict) = (demand.records_max.min(records_max), true);
        }
        for (id, source) in sources {
            let queue = match source {
                Ok(_) if acquires && demand.records_max == 0 => continue,
                Ok(queue) => queue,
                Err(error) => {
                    pass.errors.push((*id, *error));
                    continue;
                }
            };
            tokio::task::consume_budget().await;
            let Some(read) = self.plan_read(*id, queue, &demand, bytes_max, &mut pass) else { continue };
            match self.read(&queue.partition, read).await {
                Err(failure) => pass.note_failure(*id, failure),
                Ok(Batches { slice, .. }) if !acquires => {
                    pass.available_bytes += if slice.has_more { plan.bytes_min } else { slice.len };
                }
                Ok(batches) => {
                    let Some(delivery) = self.acquire(queue, &demand, read, &batches, &mut pass) else { continue };
                    let Acquisition { count, is_isolated, .. } = delivery.acquisition;
                    demand.records_max = if is_isolated { 0 } else { demand.records_max.saturating_sub(count) };
                    demand.is_first = false;
                    bytes_max = bytes_max.saturating_sub(delivery.records.len);
                    pass.deliveries.push((*id, delivery));
                }
            }
        }
        pass
    }

    /// `None` if the queue has nothing to acquire.
    fn plan_read(
        self: &Arc<Self>,
        id: PartitionId,
        queue: &Arc<Queue>,
        demand: &Demand,
        bytes_max: usize,
        pass: &mut Pass,
    ) -> Option<ReadPlan> {
        let log = queue.partition.online_reader().inspect_err(|error| pass.errors.push((id, *error))).ok()?;
        let log_start = log.log_start();
        queue.totals.lock().checks += 1;
        let next = queue.update(|machine, _| {
            queue.advance_log_start(machine, log_start);
            (machine.next_offset(), machine.counts(), machine.has_failed_write())
        });
        let Some((offset, counts, has_failed_write)) = next else {
            self.note_unavailable(id, queue, pass);
            return None;
        };
        self.write([queue]);
        pass.has_failed_write |= has_failed_write;
        // Without memory, a queue gets new records only when it has finished the others.
        if counts.available == 0 && counts.total() > 0 && self.allowance.is_exhausted() {
            return None;
        }
        let is_read_committed = queue.config().is_read_committed;
        let offset = offset.filter(|offset| *offset < readable_end(log, is_read_committed))?;
        // Available records lie among finished ones.
        let records =
            if counts.available > 0 { demand.records_max * REDELIVERY_SCAN_FACTOR } else { demand.records_max };
        Some(ReadPlan {
            offset,
            bytes_max: bytes_max.min(READ_BYTES_MAX),
            min_one: demand.is_first,
            records,
            is_read_committed,
        })
    }

    fn note_unavailable(&self, id: PartitionId, queue: &Arc<Queue>, pass: &mut Pass) {
        let closed = queue.lock().closed;
        match closed {
            Some(Closed::Fenced) => pass.errors.push((id, ErrorCode::NotLeaderOrFollower)),
            Some(Closed::Uninitialized) => pass.errors.push((id, ErrorCode::UnknownTopicOrPartition)),
            Some(Closed::Refused(error)) => pass.errors.push((id, error)),
            // A queue wakes its fetches when it is loaded and when it is unloaded.
            _ if self.find(&queue.key.group_id, id).is_some_and(|current| Arc::ptr_eq(&current, queue)) => {
                pass.is_loading = true
            }
            _ => pass.is_outdated = true,
        }
    }

    fn acquire(
        self: &Arc<Self>,
        queue: &Arc<Queue>,
        demand: &Demand,
        read: ReadPlan,
        batches: &Batches,
        pass: &mut Pass,
    ) -> Option<Delivery> {
        let log_batches = batches.log_batches();
        let log_start = queue.partition.reader()?.log_start();
        let acquired = queue.update(|machine, now| {
            queue.advance_log_start(machine, log_start);
            (machine.acquire(now, demand, read.offset, &log_batches), machine.next_offset())
        });
        self.write([queue]);
        let (acquisition, next_offset) = acquired.unwrap_or_default();
        if acquisition.count == 0 {
            pass.is_outdated |= next_offset != Some(read.offset);
            return None;
        }
        let records = batches.select(|offsets| acquisition.find(offsets).is_some());
        queue.partition.traffic.fetched(records.len as u64);
        let batch_starts =
            log_batches.iter().filter(|it| acquisition.find(&it.offsets).is_some()).map(|it| it.offsets.start);
        Some(Delivery {
            batch_starts: batch_starts.collect(),
            records,
            acquisition,
            queue: Arc::clone(queue),
            owner: Arc::clone(&demand.owner),
        })
    }
}

impl Delivery {
    /// Splits the acquired ranges where a batch begins, into parts of at least `size` offsets. Clients acknowledge a part at a time.
    pub(crate) fn split(&mut self, size: i64) {
        let (mut parts, mut starts) = (Vec::new(), self.batch_starts.iter().copied().peekable());
        for mut range in self.acquisition.ranges.drain(..) {
            while let Some(start) = starts.next_if(|start| *start < range.offsets.end) {
                if start.get() - range.offsets.start.get() >= size.max(1) {
                    parts.push(Acquired { offsets: range.offsets.start..start, ..range });
                    range.offsets.start = start;
                }
            }
            parts.push(range);
        }
        self.acquisition.ranges = parts;
    }

    /// The records go into a response.
    pub(crate) fn send(mut self) -> (LogSlice, Acquisition) {
        (std::mem::take(&mut self.records), std::mem::take(&mut self.acquisition))
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        for range in self.acquisition.ranges.drain(..) {
            self.queue.update(|machine, _| machine.cancel(&self.owner, range.offsets));
        }
    }
}

impl Pass {
    /// A storage error does not end the wait: clients fetch again without a pause.
    fn is_complete(&self, plan: &FetchPlan) -> bool {
        !self.deliveries.is_empty()
            || self.available_bytes >= plan.bytes_min.max(1)
            || self.errors.iter().any(|(_, error)| *error != ErrorCode::KafkaStorageError)
    }

    fn note_failure(&mut self, id: PartitionId, failure: ReadFailure) {
        match failure {
            // The log start has just moved.
            ReadFailure::Error(ErrorCode::OffsetOutOfRange) | ReadFailure::WouldWait => self.is_outdated = true,
            ReadFailure::Error(error) => self.errors.push((id, error)),
            ReadFailure::Remote { generation, has_failed } => {
                self.download.get_or_insert(generation);
                self.is_loading |= !has_failed;
                self.errors.extend(has_failed.then_some((id, ErrorCode::KafkaStorageError)));
            }
        }
    }
}

impl Awaited {
    fn queues(&self) -> impl Iterator<Item = &Arc<Queue>> {
        self.0.iter().flat_map(|(_, source)| source)
    }
}

impl Drop for Awaited {
    fn drop(&mut self) {
        self.queues().for_each(|queue| queue.wake_next());
    }
}
