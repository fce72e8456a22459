//! Finds `throttle_time_ms` in an encoded response of any API (KIP-219).

use crate::api::ApiKey;

/// Where `throttle_time_ms` stands in a body.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Place {
    /// So many bytes after its start.
    AfterStart(usize),
    /// Behind the list of APIs, which comes behind the error code.
    AfterApis,
    /// Last, before the tagged fields of flexible versions.
    Last,
}

/// None if this version of the response has no such field.
pub fn place(api: ApiKey, version: i16) -> Option<Place> {
    let since = match api {
        ApiKey::ApiVersions => return (version >= 1).then_some(Place::AfterApis),
        ApiKey::Produce | ApiKey::CreateDelegationToken | ApiKey::DescribeDelegationToken => return Some(Place::Last),
        ApiKey::RenewDelegationToken | ApiKey::ExpireDelegationToken => return Some(Place::AfterStart(2 + 8)),
        ApiKey::OffsetDelete => return Some(Place::AfterStart(2)),
        // They have no such field.
        ApiKey::SaslHandshake
        | ApiKey::SaslAuthenticate
        | ApiKey::DescribeQuorum
        | ApiKey::WriteTxnMarkers
        | ApiKey::NodeMessage
        | ApiKey::TopicProblems
        | ApiKey::InitializeShareGroupState
        | ApiKey::ReadShareGroupState
        | ApiKey::WriteShareGroupState
        | ApiKey::DeleteShareGroupState
        | ApiKey::ReadShareGroupStateSummary => return None,
        ApiKey::Metadata | ApiKey::OffsetCommit | ApiKey::OffsetFetch => 3,
        ApiKey::ListOffsets | ApiKey::JoinGroup => 2,
        ApiKey::FindCoordinator
        | ApiKey::Heartbeat
        | ApiKey::LeaveGroup
        | ApiKey::SyncGroup
        | ApiKey::DescribeGroups
        | ApiKey::ListGroups => 1,
        _ => 0,
    };
    (version >= since && api.api().listeners.broker).then_some(Place::AfterStart(0))
}
