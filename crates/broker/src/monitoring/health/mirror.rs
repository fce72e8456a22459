//! Mirrors, as their coordinator has last seen them.

use std::collections::BTreeMap;

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_mirror::api::{self, Status};
use stream_types::ProblemKind;
use stream_types::mirror::MirrorState;

use crate::broker::Broker;

pub(super) fn findings(broker: &Broker, image: &MetadataImage) -> Vec<Finding> {
    let Some(status) = broker.mirrors.last_status(image) else { return Vec::new() };
    let convert = |it: &api::Finding| Finding::new(ProblemKind::from_name(&it.kind), &it.name, &it.message);
    let problems = status.problems.iter().map(convert);
    let notes = status.notes.iter().map(convert);
    let differences = status
        .differences
        .iter()
        .map(|it| Finding::new(ProblemKind::MirrorDiffers, &it.kind, format!("after a switch: {}", it.message)));
    problems.chain(summary(&status)).chain(notes).chain(differences).collect()
}

fn summary(status: &Status) -> Option<Finding> {
    let mut counts = BTreeMap::<&str, usize>::new();
    for topic in status.topics.iter().filter(|topic| topic.state != MirrorState::Promoted.name()) {
        *counts.entry(&topic.state).or_default() += 1;
    }
    let counts: Vec<String> = counts.iter().map(|(state, count)| format!("{count} {}", state.to_lowercase())).collect();
    let lag = match status.lag_records() {
        _ if status.copying().next().is_none() => String::new(),
        Some(records) => format!(", {records} records behind the source"),
        None => ", with an unknown lag".to_owned(),
    };
    let message = format!("read-only topics: {}{lag}; 'hanzo-stream mirror status' lists them", counts.join(", "));
    (!counts.is_empty()).then(|| Finding::new(ProblemKind::Mirror, "", message))
}
