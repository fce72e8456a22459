//! A topic's archive: its progress in the metadata, compared with the logs that the leaders report.

use stream_console::TopicArchive;
use stream_metadata::TopicImage;
use stream_security::acl::{Operation, ResourceType};

use super::Pages;
use crate::monitoring::reports::gather::Reports;

/// `None` if the topic is not archived. `logs` has the start and end of each partition, if its leader has responded.
pub(super) fn of(
    pages: &Pages,
    reports: &Reports,
    topic: &TopicImage,
    logs: impl Iterator<Item = Option<(i64, i64)>>,
) -> Option<TopicArchive> {
    let group = reports.image.archive_settings(&topic.name)?.group;
    let is_visible = pages.broker.would_let(&pages.session, Operation::Describe, ResourceType::Group, &group);
    let progress = topic.partitions.keys().map(|index| reports.image.archive_progress(topic.id, *index));
    let offsets: Vec<i64> = progress.map(|progress| progress.offset.get()).collect();
    let pending = logs
        .zip(&offsets)
        .map(|(log, archived)| log.map(|(start, end)| u64::try_from(end - start.max(*archived)).unwrap_or(0)));
    Some(TopicArchive { group: is_visible.then_some(group), pending: pending.sum(), offsets })
}
