//! The list of topics with their groups, lag and retention. It takes one report from each broker and one pass over the offsets.

use std::collections::HashMap;
use std::sync::Arc;

use stream_console::{Partial, Reader, Retention, TopicRow};
use stream_metadata::MetadataImage;
use stream_metadata::config_def::effective_topic_config;
use stream_metadata::image::ConfigResource;
use stream_security::acl::{Operation, ResourceType};

use super::{Pages, topics};
use crate::monitoring::reports::gather::gather;
use crate::monitoring::reports::{GroupScope, Query, TopicScope, group_rows};

pub(super) fn list(pages: &Pages, with_internal: bool) -> Partial<TopicRow> {
    let query =
        Query { topics: Some(TopicScope::All), groups: Some(GroupScope::All), subscriptions: true, ..Query::default() };
    let reports = gather(pages, &query);
    let Partial { mut rows, mut missing } =
        topics::rows_of(pages, &reports, |topic| with_internal || !topic.is_internal());
    add_retention(pages, &reports.image, &mut rows);
    let mut by_name: HashMap<Arc<str>, &mut TopicRow> =
        rows.iter_mut().map(|row| (row.name.as_str().into(), row)).collect();
    for page in group_rows::lags(pages, &reports) {
        for lags in page.chunk_by(|one, next| one.group == next.group && one.topic == next.topic) {
            if let Some(row) = by_name.get_mut(&*lags[0].topic) {
                add_reader(row, &topics::reader(lags));
            }
        }
    }
    for (topic, reader) in topics::uncommitted_readers(&reports) {
        if let Some(row) = by_name.get_mut(topic) {
            add_reader(row, &reader);
        }
    }
    missing.extend(group_rows::missing_coordinators(&reports));
    Partial { rows, missing }
}

pub(super) fn add_reader(row: &mut TopicRow, reader: &Reader) {
    row.groups += 1;
    row.lag = row.lag.max(reader.lag);
    row.is_lag_partial |= reader.unknown_partitions > 0;
}

/// Only for the topics whose configuration the user may describe.
pub(super) fn add_retention(pages: &Pages, image: &MetadataImage, rows: &mut [TopicRow]) {
    let mut default = None;
    for row in rows {
        if pages.broker.would_let(&pages.session, Operation::DescribeConfigs, ResourceType::Topic, &row.name) {
            let resolve = || retention(pages, image, &row.name);
            let has_overrides = image.configs().get(&ConfigResource::topic(&row.name)).is_some();
            row.retention = Some(if has_overrides { resolve() } else { *default.get_or_insert_with(resolve) });
        }
    }
}

fn retention(pages: &Pages, image: &MetadataImage, topic: &str) -> Retention {
    let config = effective_topic_config(image, &pages.broker.static_config, topic);
    let limit = |value: i64| u64::try_from(value).ok().filter(|_| config.cleanup_policy.delete && value < i64::MAX);
    Retention {
        ms: limit(config.retention_ms),
        bytes: limit(config.retention_bytes),
        is_compacted: config.cleanup_policy.compact,
    }
}
