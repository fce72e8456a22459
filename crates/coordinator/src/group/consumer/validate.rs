//! The checks of a heartbeat that need no group.

use stream_codec::Str;
use stream_types::{ErrorCode, limits};

use super::command::{ConsumerHeartbeat, Rejection};
use super::metadata::ConsumerSettings;
use super::{JOIN_EPOCH, STATIC_LEAVE_EPOCH};
use crate::record::TEXT_BYTES_MAX;

pub(super) fn validate(
    request: &ConsumerHeartbeat,
    settings: &ConsumerSettings,
    record_bytes_max: usize,
) -> Result<(), Rejection> {
    if is_heartbeat_after_leaving(request) {
        let message =
            "The member has not joined. It must join with its rebalance timeout, subscription and owned partitions.";
        return Err(Rejection::new(ErrorCode::UnknownMemberId, message));
    }
    if let Some(problem) = malformed(request) {
        return Err(Rejection::new(ErrorCode::InvalidRequest, problem));
    }
    if let Some(name) = &request.assignor
        && !settings.assignors.iter().any(|assignor| assignor.name() == *name)
    {
        let names: Vec<&str> = settings.assignors.iter().map(|assignor| assignor.name()).collect();
        let message = format!("The requested assignor is not available. Use one of: {}.", names.join(", "));
        return Err(Rejection::new(ErrorCode::UnsupportedAssignor, message));
    }
    check_sizes(request, record_bytes_max)
}

/// librdkafka 2.16 does not return to its initial state if it unsubscribes during a revocation. Its next subscription comes in an
/// ordinary heartbeat of epoch 0, which also lacks the instance id, rack and assignor. INVALID_REQUEST would be fatal to it.
fn is_heartbeat_after_leaving(request: &ConsumerHeartbeat) -> bool {
    request.member_epoch == JOIN_EPOCH
        && !request.member_id.is_empty()
        && !request.group_id.is_empty()
        && request.rebalance_timeout_ms.is_none()
        && request.owned.is_none()
}

fn malformed(request: &ConsumerHeartbeat) -> Option<&'static str> {
    let is_joining = request.member_epoch == JOIN_EPOCH;
    let is_empty = |text: &Option<Str>| text.as_ref().is_some_and(|text| text.is_empty());
    let problems = [
        (request.member_id.is_empty() && (request.requires_member_id || !is_joining), "The member id is empty."),
        (request.group_id.is_empty(), "The group id is empty."),
        (is_empty(&request.instance_id), "The instance id is empty."),
        (is_empty(&request.rack_id), "The rack id is empty."),
        (request.member_epoch < STATIC_LEAVE_EPOCH, "The member epoch is below -2."),
        (
            request.member_epoch == STATIC_LEAVE_EPOCH && request.instance_id.is_none(),
            "Only a member with an instance id can leave with epoch -2.",
        ),
        (is_joining && request.rebalance_timeout_ms.is_none(), "A joining member must send its rebalance timeout."),
        (
            is_joining && request.owned.as_ref().is_none_or(|owned| !owned.is_empty()),
            "A joining member must send an empty list of owned partitions.",
        ),
        (
            is_joining && request.topics.is_none() && request.regex.is_none(),
            "A joining member must send topic names or a regular expression.",
        ),
    ];
    problems.into_iter().find_map(|(applies, problem)| applies.then_some(problem))
}

fn check_sizes(request: &ConsumerHeartbeat, record_bytes_max: usize) -> Result<(), Rejection> {
    let regex_bytes_max = limits::SUBSCRIPTION_REGEX_BYTES_MAX;
    if request.regex.as_ref().is_some_and(|regex| regex.len() > regex_bytes_max) {
        let message = format!("The regular expression is longer than {regex_bytes_max} bytes.");
        return Err(Rejection::new(ErrorCode::InvalidRegularExpression, message));
    }
    let texts = [&request.group_id, &request.member_id, &request.client_id, &request.client_host].into_iter();
    let texts = texts.chain(&request.instance_id).chain(&request.rack_id).chain(&request.regex);
    check_member_size(texts.chain(request.topics.iter().flatten()), 0, record_bytes_max)
}

/// Whether a member with these texts and `other_bytes` more can be stored.
pub(in crate::group) fn check_member_size<'a>(
    texts: impl Iterator<Item = &'a Str>,
    other_bytes: usize,
    record_bytes_max: usize,
) -> Result<(), Rejection> {
    const LENGTH_BYTES: usize = 3;
    let mut bytes = other_bytes;
    for text in texts {
        if text.len() > TEXT_BYTES_MAX {
            let message = format!("An id or a topic name is longer than {TEXT_BYTES_MAX} bytes.");
            return Err(Rejection::new(ErrorCode::InvalidRequest, message));
        }
        bytes += text.len() + LENGTH_BYTES;
    }
    let bytes_max = limits::CONSUMER_GROUP_MEMBER_BYTES_MAX.min(record_bytes_max / 2);
    if bytes > bytes_max {
        let message = format!("The member's ids and subscription take more than {bytes_max} bytes.");
        return Err(Rejection::new(ErrorCode::InvalidRequest, message));
    }
    Ok(())
}
