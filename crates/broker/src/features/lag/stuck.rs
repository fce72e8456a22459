//! Whether a group is stuck in a partition, and whether it may skip the record.

use std::time::Duration;

use stream_metadata::MetadataImage;
use stream_types::lag::StuckRecord;

use super::Backlog;
use crate::coordinators::shards::Committed;

/// The first uncommitted record, if both the standstill and that record's wait exceed `limit`, and the group has had a
/// member within `limit`.
///
/// The standstill alone would report an idle partition with its first new record, and the wait alone a group that
/// replays old records. The member need not be there now: it may be in a crash loop, or stopped for the skip.
pub(super) fn record(
    image: &MetadataImage,
    limit: Duration,
    committed: &Committed,
    backlog: Backlog,
) -> Option<StuckRecord> {
    let standstill_seconds = committed.activity.standstill?.seconds();
    let age_seconds = backlog.age_seconds?;
    let is_overdue = standstill_seconds.min(backlog.waited_seconds()?) > limit.as_secs_f64();
    let had_member = committed.activity.since_last_member.is_some_and(|since| since <= limit);
    if !is_overdue || !had_member || !backlog.has_unread_records() {
        return None;
    }

    let offset = backlog.first_unread.map_or(committed.offset.max(backlog.log_start), |first| first.offset);
    let no_skip_reason = no_skip_reason(image, committed, backlog).map(str::to_owned);
    Some(StuckRecord { offset: offset.get(), age_seconds, no_skip_reason })
}

/// A skip loses a record for the group, so it is offered only where that record can be the cause.
fn no_skip_reason(image: &MetadataImage, committed: &Committed, backlog: Backlog) -> Option<&'static str> {
    if committed.is_share {
        return Some("resetting a queue would deliver its finished tasks again");
    }
    if image.archive_settings(&committed.topic).is_some_and(|archive| archive.group == *committed.group) {
        return Some("these offsets only report how far the topic is archived");
    }
    if committed.activity.is_pending {
        return Some("an open transaction holds the group's next offset");
    }

    match backlog.first_unread {
        Some(first) if first.is_stable => None,
        Some(_) => Some("the record is behind an open transaction, for which read_committed consumers wait"),
        None => Some("the partition's leader has not located the record"),
    }
}
