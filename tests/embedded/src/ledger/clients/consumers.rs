//! What consumers make of a Fetch response, and the one that samples the log during the faults.

use std::collections::BTreeSet;

use stream_client::{ClientError, wall_millis};
use stream_codec::batch::Batch;
use stream_types::ErrorCode;
use stream_wire::fetch::{FetchRequest, PartitionData};

use super::link::{Link, Route, tolerate};
use crate::ledger::model::Read;
use crate::ledger::{Feature, PARTITIONS, Run, TOPIC};
use crate::requests::{BY_NAME, BYTES_MAX, Values, batches, describe, fetch, values_of};
use crate::{Cluster, fetch_request, retry};

/// The key of a control record: its version, and its type.
const ABORT_MARKER: &[u8] = &[0, 0, 0, 0];

impl Run {
    /// Reads the end of a partition with `read_uncommitted`, and sometimes its past. Whatever it sees must never change.
    pub(super) async fn sample(&self) {
        let mut random = self.new_random();
        let mut link = Link::new(self);
        while self.next_turn(&mut random, 200).await {
            let partition = *random.pick(&PARTITIONS);
            // The last records of an idle partition are in the store too.
            let is_end_tiered = self.plan.has(Feature::Tiering) && self.is_idle.get()[partition as usize];
            if is_end_tiered && !self.reads_the_past.get() {
                continue;
            }
            let deleted_below = self.model.borrow_mut().partition(partition).deleted_below;
            let Ok(state) = link.locate((TOPIC, partition)).await else { continue };
            let node =
                if self.plan.settings.fetches_from_followers { *random.pick(&state.replicas) } else { state.leader };
            let end = self.ends()[partition as usize];
            let is_past = random.chance(300) && self.reads_the_past.get();
            let offset = if is_past { random.between(0, end as u64) as i64 } else { (end - 3).max(0) };
            let isolation_level = (is_past && random.chance(500)).into();
            let request = FetchRequest { isolation_level, max_bytes: 4_000, ..fetch_request(TOPIC, partition, offset) };
            let Ok(response) = link.send(node, BY_NAME, &request).await else { continue };
            let Some(data) = response.responses.first().map(|topic| &topic.partitions[0]) else { continue };
            if !link.classify(data.error_code).is_ok_and(ErrorCode::is_none) {
                continue;
            }
            // A replica that is cut off does not know of a deletion yet.
            let may_lag = self.cluster.brokers().len() > 1;
            assert!(
                may_lag || data.log_start_offset >= deleted_below,
                "rule 1: undeleted: offset {offset} of partition {partition}"
            );
            self.record_batches(data);
            if isolation_level == 1 {
                self.model.borrow_mut().read_committed(committed(data, offset));
            } else {
                let values = data.records.iter().flat_map(batches).flat_map(|batch| values_of(&batch)).collect();
                self.model.borrow_mut().observed(partition, &values);
            }
        }
    }
}

impl Link<'_> {
    /// One Fetch with `read_committed`. Returns the next position.
    pub(super) async fn consume(&mut self, partition: i32, position: i64) -> i64 {
        self.forget_former_leaders();
        let Ok(state) = self.locate((TOPIC, partition)).await else { return position };
        let mut request = FetchRequest { isolation_level: 1, ..fetch_request(TOPIC, partition, position) };
        request.topics[0].partitions[0].current_leader_epoch = state.leader_epoch;
        let Ok(response) = self.send(state.leader, BY_NAME, &request).await else { return position };
        response.responses.first().map_or(position, |topic| self.receive(&topic.partitions[0], position))
    }

    /// Tells the model what a `read_committed` consumer gets. Returns the next position.
    pub(super) fn receive(&mut self, data: &PartitionData, position: i64) -> i64 {
        let Ok(error) = self.classify(data.error_code) else { return position };
        // A consumer that is beyond the log end has read records that are lost.
        let handled: &[ErrorCode] = if position < data.log_start_offset { &[ErrorCode::OffsetOutOfRange] } else { &[] };
        let mut read = committed(data, position);
        if tolerate("Fetch", error, handled).is_err() {
            read.offsets.end = data.log_start_offset;
        }
        self.run.record_batches(data);
        let end = read.offsets.end;
        if end > position {
            self.run.model.borrow_mut().read_committed(read);
        }
        end
    }
}

/// Everything that the leader serves with `read_committed`, once no transaction is open.
pub(in crate::ledger) async fn read_log(cluster: &Cluster, route: Route) -> Read {
    read_log_with_responses(cluster, route).await.0
}

pub(in crate::ledger) async fn read_log_with_responses(
    cluster: &Cluster,
    (topic, partition): Route,
) -> (Read, Vec<PartitionData>) {
    let client = cluster.new_client();
    retry(&format!("rule 4: {topic}-{partition} is read to its end"), async || {
        let leader = describe(&client, topic, partition).await?.leader;
        let end =
            client.list_offsets(topic, &[(partition, stream_client::OffsetSpec::Latest)]).await?[&partition].offset;
        let mut start = 0;
        let mut position = 0;
        let mut values = Values::new();
        let mut responses = Vec::new();
        while position < end {
            let request = FetchRequest {
                isolation_level: 1,
                min_bytes: 1,
                max_wait_ms: 500,
                ..fetch_request(topic, partition, position)
            };
            let data = fetch(&client, leader, &request).await?;
            if data.error_code == ErrorCode::OffsetOutOfRange.code() && position < data.log_start_offset {
                start = data.log_start_offset;
                position = start;
                values.clear();
                continue;
            }
            ClientError::check("Fetch", data.error_code, None)?;
            let read = committed(&data, position);
            if read.offsets.is_empty() {
                return Err(ClientError::refused(
                    format!("at {position} of {end}: {data:?}"),
                    ErrorCode::OffsetNotAvailable,
                ));
            }
            // A Fetch below the log start succeeds if only empty offsets lie in between.
            start = start.max(data.log_start_offset);
            position = read.offsets.end;
            values.extend(read.values);
            responses.push(data);
        }
        Ok((Read { partition, offsets: start..position, values, time: wall_millis() }, responses))
    })
    .await
}

/// Drops the aborted batches, as Kafka's consumers do.
fn committed(data: &PartitionData, position: i64) -> Read {
    let mut read = Read {
        partition: data.partition_index,
        offsets: position..position,
        values: Values::new(),
        time: wall_millis(),
    };
    let mut pending: Vec<_> = data.aborted_transactions.iter().flatten().collect();
    let mut aborted_producers = BTreeSet::new();
    for batch in data.records.iter().flat_map(batches) {
        let header = batch.header();
        let begun = pending.extract_if(.., |it| it.first_offset <= header.last_offset().get());
        aborted_producers.extend(begun.map(|it| it.producer_id));
        if is_abort_marker(&batch) {
            aborted_producers.remove(&header.producer_id.get());
        } else if !(header.attributes.is_transactional() && aborted_producers.contains(&header.producer_id.get())) {
            read.values.extend(values_of(&batch).split_off(&position));
        }
        read.offsets.end = read.offsets.end.max(header.next_offset().get());
    }
    read
}

fn is_abort_marker(batch: &Batch) -> bool {
    let key = || batch.records(BYTES_MAX as usize).ok()?.next()?.ok()?.key;
    batch.header().attributes.is_control() && key().as_deref() == Some(ABORT_MARKER)
}
