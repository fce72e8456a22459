//! The requests of a fetcher, in the versions of Kafka 2.8, or in the older ones that other sources offer.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use stream_client::{ClientError, Connection, Target};
use stream_codec::Str;
use stream_mirror::{BatchSummary, Fetched, Query, Request, Response};
use stream_types::{ErrorCode, Offset, Uuid, planted};
use stream_wire::ApiKey;
use stream_wire::fetch::{FetchPartition, FetchRequest, FetchTopic};
use stream_wire::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use stream_wire::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};

use super::leaders::Led;
use super::routes::{source_leader, topics_of};
use super::source::{FETCH_BY_NAME, Source, unreadable};
use crate::context::Context;

const FETCH_BY_ID: i16 = 13;
const LIST_OFFSETS_VERSION: i16 = 5;
const EPOCH_END_VERSION: i16 = 3;
const OLDEST_VERSIONS: [(ApiKey, i16); 3] =
    [(ApiKey::Fetch, 9), (ApiKey::ListOffsets, 4), (ApiKey::OffsetForLeaderEpoch, 2)];
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const THROTTLE_MAX: Duration = Duration::from_secs(30);

/// One connection to a broker of the source. It is never reopened silently, because the broker may have lost records meanwhile.
pub(super) struct SourceLeader {
    source: Source,
    connection: Arc<Connection>,
}

/// One partition of a request.
pub(super) struct Requested {
    pub(super) led: Arc<Led>,
    pub(super) request: Request,
    pub(super) own_last: Option<BatchSummary>,
}

/// In the order of the request. A throttled response lacks partitions.
type Responses<'a> = Result<Vec<(&'a Requested, Response)>, String>;

impl Requested {
    fn topic(&self) -> &str {
        &self.led.partition.id.topic
    }

    fn index(&self) -> i32 {
        self.led.partition.id.partition.get()
    }

    fn response(&self, code: i16, success: impl FnOnce() -> Response) -> (&Requested, Response) {
        let response = match ErrorCode::from_code(code) {
            Some(ErrorCode::None) => success(),
            Some(ErrorCode::OffsetOutOfRange) => Response::OutOfRange,
            _ => Response::Error(unreadable(ClientError::Refused {
                what: self.led.partition.id.to_string(),
                code,
                message: None,
            })),
        };
        (self, response)
    }
}

fn by_topic(all: &[Requested]) -> impl Iterator<Item = (Str, &[Requested])> {
    all.chunk_by(|one, next| one.topic() == next.topic()).map(|same| (same[0].topic().into(), same))
}

impl SourceLeader {
    pub(super) async fn connect(context: &Context, node: i32) -> Result<SourceLeader, String> {
        let source = Source::connect(context, None).await?;
        let connection = source.client.connect(Target::Node(node)).await.map_err(unreadable)?;
        let image = context.image();
        if image.mirror_source().history.is_some() {
            // After the connection was opened. A restored leader may have the epoch that this cluster knows.
            source.check_history(Target::Node(node), &image).await?;
        }
        Ok(SourceLeader { source, connection })
    }

    pub(super) fn is_usable(&self) -> bool {
        self.connection.is_usable()
    }

    pub(super) async fn fetch<'a>(
        &self,
        all: &'a [Requested],
        wait: Duration,
        max_bytes: i32,
        partition_max_bytes: i32,
    ) -> Responses<'a> {
        let is_by_id = self.connection.offers(ApiKey::Fetch).is_some_and(|(_, last)| last >= FETCH_BY_ID)
            && all.iter().all(|it| !it.led.source_topic_id.is_zero());
        let partition = |it: &Requested| {
            let Query::Fetch(Offset(fetch_offset)) = it.request.query else { return None };
            let current_leader_epoch = it.request.source_epoch.get();
            Some(FetchPartition {
                partition: it.index(),
                current_leader_epoch,
                fetch_offset,
                partition_max_bytes,
                ..Default::default()
            })
        };
        let topics = by_topic(all).map(|(topic, same)| FetchTopic {
            topic,
            topic_id: same[0].led.source_topic_id,
            partitions: same.iter().filter_map(partition).collect(),
        });
        let request = FetchRequest {
            max_wait_ms: wait.as_millis() as i32,
            min_bytes: 1,
            max_bytes,
            topics: topics.collect(),
            wants_tombstone_horizon: self.source.is_ours,
            ..Default::default()
        };
        let response = self.call(&request, if is_by_id { FETCH_BY_ID } else { FETCH_BY_NAME }).await?;
        ClientError::check("Fetch", response.error_code, None).map_err(unreadable)?;
        if let Ok(millis @ 1..) = u64::try_from(response.throttle_time_ms) {
            tokio::time::sleep(Duration::from_millis(millis).min(THROTTLE_MAX)).await;
        }
        let mut found = HashMap::new();
        for topic in &response.responses {
            found.extend(
                topic
                    .partitions
                    .iter()
                    .map(|data| ((topic.topic_id, topic.topic.as_str(), data.partition_index), data)),
            );
        }
        let (mut responses, mut is_first) = (Vec::new(), response.throttle_time_ms == 0);
        for it in all {
            let key =
                if is_by_id { (it.led.source_topic_id, "", it.index()) } else { (Uuid::ZERO, it.topic(), it.index()) };
            let Some(data) = found.get(&key) else { continue };
            let mut records = data.records.as_ref().and_then(|records| records.to_bytes()).unwrap_or_default();
            if planted::is("a-mirror-keeps-the-last-batch-of-a-response") {
                records = stream_codec::batch::BatchIter::new(records)
                    .map_while(Result::ok)
                    .last()
                    .map(|last| last.bytes().clone())
                    .unwrap_or_default();
            }
            let (log_start, high_watermark) = (Offset(data.log_start_offset), Offset(data.high_watermark));
            let tombstone_horizon = Offset(data.tombstone_horizon);
            let fetched =
                Fetched { log_start, high_watermark, tombstone_horizon, records, is_first, own_last: it.own_last };
            is_first &= fetched.records.is_empty();
            responses.push(it.response(data.error_code, || Response::Records(fetched)));
        }
        if is_by_id { Ok(responses) } else { self.of_same_topics(responses).await }
    }

    pub(super) async fn epoch_ends<'a>(&self, all: &'a [Requested]) -> Responses<'a> {
        let partition = |it: &Requested| {
            let Query::EpochEnd(epoch) = it.request.query else { return None };
            Some(OffsetForLeaderPartition {
                partition: it.index(),
                current_leader_epoch: it.request.source_epoch.get(),
                leader_epoch: epoch.get(),
            })
        };
        let topics = by_topic(all).map(|(topic, same)| OffsetForLeaderTopic {
            topic,
            partitions: same.iter().filter_map(partition).collect(),
        });
        let request = OffsetForLeaderEpochRequest { replica_id: -1, topics: topics.collect() };
        let response = self.call(&request, EPOCH_END_VERSION).await?;
        let mut found = HashMap::new();
        for topic in &response.topics {
            found.extend(topic.partitions.iter().map(|end| ((topic.topic.as_str(), end.partition), end)));
        }
        let respond = |it: &'a Requested| {
            let end = found.get(&(it.topic(), it.index()))?;
            Some(it.response(end.error_code, || Response::EpochEnd(Offset(end.end_offset))))
        };
        Ok(all.iter().filter_map(respond).collect())
    }

    pub(super) async fn bounds<'a>(&self, all: &'a [Requested]) -> Responses<'a> {
        let (starts, ends) = (self.list_offsets(all, EARLIEST).await?, self.list_offsets(all, LATEST).await?);
        let mut responses = Vec::new();
        for it in all {
            let key = (it.topic().to_owned(), it.index());
            if let Some((&(start_error, start), &(end_error, end))) = starts.get(&key).zip(ends.get(&key)) {
                responses.push(it.response(if start_error == 0 { end_error } else { start_error }, || {
                    Response::Bounds { start, end }
                }));
            }
        }
        self.of_same_topics(responses).await
    }

    /// The error code and the offset of each partition.
    async fn list_offsets(
        &self,
        all: &[Requested],
        timestamp: i64,
    ) -> Result<HashMap<(String, i32), (i16, Offset)>, String> {
        let partition = |it: &Requested| ListOffsetsPartition {
            partition_index: it.index(),
            current_leader_epoch: it.request.source_epoch.get(),
            timestamp,
        };
        let topics = by_topic(all)
            .map(|(name, same)| ListOffsetsTopic { name, partitions: same.iter().map(partition).collect() });
        let request = ListOffsetsRequest { replica_id: -1, topics: topics.collect(), ..Default::default() };
        let mut found = HashMap::new();
        for topic in self.call(&request, LIST_OFFSETS_VERSION).await?.topics {
            found.extend(
                topic
                    .partitions
                    .iter()
                    .map(|it| ((topic.name.to_string(), it.partition_index), (it.error_code, Offset(it.offset)))),
            );
        }
        Ok(found)
    }

    /// A response by name may be of a topic that was created again. It changes a log only if the topic still has its id afterwards.
    async fn of_same_topics<'a>(&self, mut responses: Vec<(&'a Requested, Response)>) -> Responses<'a> {
        let changes_log = |it: &Requested, response: &Response| match response {
            Response::Records(fetched) => {
                !fetched.records.is_empty()
                    || it.led.partition.reader().is_some_and(|log| fetched.log_start > log.log_start())
            }
            other => matches!(other, Response::Bounds { .. }),
        };
        let names: BTreeSet<&str> =
            responses.iter().filter(|(it, response)| changes_log(it, response)).map(|(it, _)| it.topic()).collect();
        if names.is_empty() {
            return Ok(responses);
        }
        let topics = topics_of(&self.source, names).await?;
        for (it, response) in responses.iter_mut().filter(|(it, response)| changes_log(it, response)) {
            if let Err(error) = source_leader(&it.led, &topics) {
                *response = Response::Error(error);
            }
        }
        Ok(responses)
    }

    async fn call<R: stream_wire::Request + Sync>(&self, request: &R, version: i16) -> Result<R::Response, String> {
        let version = self.connection.version(R::KEY, version).map_err(unreadable)?;
        // Without the current leader epoch, a response could be that of a leader whose log was never compared.
        if OLDEST_VERSIONS.iter().any(|(key, oldest)| *key == R::KEY && version < *oldest) {
            return Err(format!("the mirror's source is too old: it has only version {version} of {}", R::KEY.name()));
        }
        self.connection.call(request, version, self.source.client.config().request_timeout).await.map_err(unreadable)
    }
}
