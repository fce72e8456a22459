//! What another retention would delete at its next check, and when the rest would go. Only a leader knows where segments end.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stream_client::{RetentionForecast, RetentionQuery};
use stream_log::RetainedSegment;
use stream_metadata::MetadataImage;
use stream_rpc::{from_json, to_json};
use stream_security::acl::{Operation, ResourceType};
use stream_store_logic::tier::Manifest;
use stream_types::{ErrorCode, Offset, PartitionIndex, WallMillis};

use super::{Request, respond_blocking};
use crate::broker::Broker;
use crate::maintenance::retained_segments;
use crate::net::{Pending, Session};
use crate::storage::partitions::Partition;

const QUERIES_MAX: usize = 10_000;
/// Less than a preview waits for the response.
const MANIFESTS_WAIT_MAX: Duration = Duration::from_secs(3);

/// A partition's segments in both tiers, and what keeps them.
#[derive(Debug)]
struct Retained {
    start: Offset,
    /// Oldest first.
    segments: Vec<RetainedSegment>,
    /// The segments that end above this offset are not committed yet.
    high_watermark: Offset,
    /// Those that end above this one are not archived or tiered yet.
    stored_to: Option<Offset>,
}

pub(super) fn handle(broker: Arc<Broker>, request: &Request, content: Bytes) -> Pending {
    let session = request.session.clone();
    respond_blocking(request, broker.permits.holds.clone(), move || {
        let queries: Vec<RetentionQuery> = from_json(&content).ok_or(ErrorCode::InvalidRequest)?;
        if queries.len() > QUERIES_MAX {
            return Err(ErrorCode::InvalidRequest);
        }
        Ok(to_json(&forecast_all(&broker, &session, &queries)))
    })
}

fn forecast_all(broker: &Broker, session: &Session, queries: &[RetentionQuery]) -> Vec<Option<RetentionForecast>> {
    let image = broker.image();
    let mut forecasts: Vec<Option<RetentionForecast>> = vec![None; queries.len()];
    let mut forecast = |index: usize, partition: &Arc<Partition>, manifest: Option<&Manifest>| {
        let (query, now) = (&queries[index], broker.clock.wall());
        let retained = Retained::of(&image, partition, manifest, query, now);
        forecasts[index] = retained.map(|retained| retained.forecast(query, now));
    };

    let mut tiered = Vec::new();
    let mut sources = Vec::new();
    for (index, query) in queries.iter().enumerate() {
        let Some(partition) = led_partition(broker, session, &image, query) else { continue };
        match broker.store.remote_reads.source(&image, &partition) {
            Some((_, source)) if query.is_tiered => {
                tiered.push((index, partition));
                sources.push(source);
            }
            _ => forecast(index, &partition, None),
        }
    }

    if let Some(reader) = broker.store.remote_reads.reader() {
        for ((index, partition), manifest) in tiered.iter().zip(reader.manifests(&sources, MANIFESTS_WAIT_MAX)) {
            if let Some(manifest) = manifest {
                forecast(*index, partition, Some(&*manifest));
            }
        }
    }
    forecasts
}

fn led_partition(
    broker: &Broker,
    session: &Session,
    image: &MetadataImage,
    query: &RetentionQuery,
) -> Option<Arc<Partition>> {
    if !broker.would_let(session, Operation::Describe, ResourceType::Topic, &query.topic) {
        return None;
    }
    let partition = broker.partitions.get(image.topic(&query.topic)?.id, PartitionIndex(query.partition))?;
    partition.is_leading().then_some(partition)
}

impl Retained {
    /// `None` if the log cannot be read.
    fn of(
        image: &MetadataImage,
        partition: &Arc<Partition>,
        manifest: Option<&Manifest>,
        query: &RetentionQuery,
        now: WallMillis,
    ) -> Option<Retained> {
        let reader = partition.online_reader().ok()?;
        let mut segments = Vec::new();
        for remote in manifest.into_iter().flat_map(|manifest| manifest.segments()) {
            let expires = query.retention_ms.map(|ms| WallMillis(remote.retention_timestamp.saturating_add(ms)));
            segments.push(RetainedSegment { end: remote.end, size: remote.size, expires, is_active: false });
        }
        let tiered_to = segments.last().map_or(Offset::ZERO, |last| last.end);
        let local = retained_segments(partition, query.retention_ms, now)?;
        segments.extend(local.into_iter().filter(|segment| segment.end > tiered_to));

        // Without tiering, the records that are only in the store go at once. With it, retention deletes only in the store.
        let start = if query.is_tiered { reader.log_start() } else { reader.local_start() };
        let archived_to = image.archive_limit(&query.topic, PartitionIndex(query.partition));
        let stored_to = archived_to.into_iter().chain(query.is_tiered.then_some(tiered_to)).min();
        Some(Retained { start, segments, high_watermark: reader.high_watermark(), stored_to })
    }

    fn forecast(&self, query: &RetentionQuery, now: WallMillis) -> RetentionForecast {
        let waits_for_store = |segment: &RetainedSegment| self.stored_to.is_some_and(|end| segment.end > end);
        let waits_for_groups = |segment: &RetainedSegment| query.held_from.is_some_and(|end| segment.end.get() > end);

        let mut later_bytes: u64 = self.segments.iter().map(|segment| segment.size).sum();
        let mut deleted_to = self.start;
        for segment in &self.segments {
            later_bytes -= segment.size;
            let is_excess = query.retention_bytes.is_some_and(|limit| later_bytes >= limit.unsigned_abs());
            let is_due = is_excess || segment.expires.is_some_and(|expires| now > expires);
            let is_kept = waits_for_store(segment) || waits_for_groups(segment) || segment.end > self.high_watermark;
            if segment.end > self.start && (!is_due || is_kept) {
                break;
            }
            deleted_to = deleted_to.max(segment.end);
        }

        // A segment goes only after the earlier ones, so the latest expiry counts.
        let mut forecast = RetentionForecast { deleted_to: deleted_to.get(), ..RetentionForecast::default() };
        let mut base = deleted_to;
        for segment in self.segments.iter().filter(|segment| segment.end > deleted_to) {
            if base.get() >= query.expired_to {
                break;
            }
            forecast.rest_at = forecast.rest_at.max(segment.expires.map(|expires| expires.0));
            forecast.may_grow = segment.is_active;
            forecast.waits_for_store = waits_for_store(segment);
            forecast.waits_for_groups = waits_for_groups(segment);
            base = segment.end;
        }
        forecast
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three segments of ten offsets and 100 bytes, which expire at 1000, 3000 and 2000. It is 2500.
    fn forecast(stored_to: Option<i64>, query: RetentionQuery) -> RetentionForecast {
        let segment = |(end, expires): (i64, i64)| RetainedSegment {
            end: Offset(end),
            size: 100,
            expires: Some(WallMillis(expires)),
            is_active: end == 30,
        };
        let segments = [(10, 1000), (20, 3000), (30, 2000)].map(segment).to_vec();
        let retained =
            Retained { start: Offset(2), segments, high_watermark: Offset(30), stored_to: stored_to.map(Offset) };
        retained.forecast(&query, WallMillis(2500))
    }

    #[test]
    fn a_segment_with_a_newer_record_keeps_itself_and_all_later_ones() {
        let query = |expired_to| RetentionQuery { expired_to, ..RetentionQuery::default() };
        let now = RetentionForecast { deleted_to: 10, ..RetentionForecast::default() };

        assert_eq!(forecast(None, query(10)), now);
        assert_eq!(forecast(None, query(15)), RetentionForecast { rest_at: Some(3000), ..now });
        assert_eq!(forecast(None, query(25)), RetentionForecast { rest_at: Some(3000), may_grow: true, ..now });
        assert_eq!(forecast(None, RetentionQuery { retention_bytes: Some(101), ..query(0) }).deleted_to, 10);
        assert_eq!(forecast(None, RetentionQuery { retention_bytes: Some(100), ..query(0) }).deleted_to, 30);
    }

    #[test]
    fn the_store_and_named_groups_are_waited_for() {
        let query = RetentionQuery { expired_to: 5, ..RetentionQuery::default() };
        let kept = RetentionForecast { deleted_to: 2, rest_at: Some(1000), ..RetentionForecast::default() };

        assert_eq!(forecast(Some(9), query.clone()), RetentionForecast { waits_for_store: true, ..kept });
        let held = RetentionQuery { held_from: Some(5), ..query };
        assert_eq!(forecast(None, held), RetentionForecast { waits_for_groups: true, ..kept });
    }
}
