//! About how much memory the metadata takes on a node: its image, and what a broker derives from that.
//!
//! The size depends only on what the image holds, not on the records that led there, so all nodes agree on it. It is above the size of
//! a snapshot. Parts that have a small limit of their own are not counted: nodes, console sessions, audit events and deleted topics.

use stream_codec::stored::metadata::{
    AccessControlEntryRecord, ClientQuotaRecord, ConfigRecord, DelegationTokenRecord, UserScramCredentialRecord,
};
use stream_types::{PartitionIndex, Uuid, limits};

use super::security::quota_entity;
use super::{ConfigResource, ConfigResourceType, MetadataImage};
use crate::record::MetadataRecord;

// What each thing takes beside its texts, with the half-empty nodes of its maps and the headers of its allocations (bytes).
const TOPIC_BYTES: usize = 512;
const PARTITION_BYTES: usize = 640;
/// A resource that has any configuration. For a group, the coordinator also keeps the effective settings.
const RESOURCE_BYTES: usize = 1280;
const KEY_BYTES: usize = 128;
const ACL_BYTES: usize = 640;
const QUOTA_BYTES: usize = 768;
const CREDENTIAL_BYTES: usize = 512;
const TOKEN_BYTES: usize = 512;
const RENEWER_BYTES: usize = 96;
const MIRROR_MARK_BYTES: usize = 96;

/// A subscription to client metrics has at most one expression for each of its six selectors.
const SELECTORS_MAX: usize = 6;

impl MetadataImage {
    /// The size that `hanzo.metadata.max.bytes` limits.
    pub fn size_bytes(&self) -> usize {
        self.record_bytes + self.configs.resource_count() * RESOURCE_BYTES
    }

    /// What these records would add to the size; negative if they free memory. They must be about one topic, resource or user.
    pub(crate) fn growth(&self, records: &[MetadataRecord]) -> isize {
        let creates_resource = |record: &MetadataRecord| match record {
            MetadataRecord::Config(config) if config.value.is_some() => {
                resource_of(config).is_some_and(|resource| self.configs.get(&resource).is_none())
            }
            _ => false,
        };
        let resource_bytes = if records.iter().any(creates_resource) { RESOURCE_BYTES } else { 0 };

        resource_bytes.cast_signed() + records.iter().map(|record| self.record_growth(record)).sum::<isize>()
    }

    /// What the replay of this record adds to `record_bytes`.
    pub(super) fn record_growth(&self, record: &MetadataRecord) -> isize {
        let security = &self.security;
        let acl = |id: &Uuid| security.acls.get(id).map_or(0, acl_bytes);
        let token = |id: &str| security.tokens.get(id).map_or(0, token_bytes);
        let user = |name: &str, mechanism: i8| security.scram.get(&(name.to_owned(), mechanism)).map_or(0, user_bytes);

        let (before, after) = match record {
            MetadataRecord::Topic(topic) => (0, TOPIC_BYTES + topic.name.len()),
            MetadataRecord::RemoveTopic(removed) => (self.topic_bytes(removed.topic_id), 0),
            MetadataRecord::Partition(new) => {
                let topic = self.topics.by_id(new.topic_id);
                let exists = topic.is_some_and(|topic| topic.partition(PartitionIndex(new.partition_id)).is_some());
                (usize::from(exists) * PARTITION_BYTES, PARTITION_BYTES)
            }
            MetadataRecord::Config(config) => self.config_change(config),
            MetadataRecord::AccessControlEntry(new) => (acl(&new.id), acl_bytes(new)),
            MetadataRecord::RemoveAccessControlEntry(removed) => (acl(&removed.id), 0),
            MetadataRecord::ClientQuota(quota) => {
                let exists = security.quotas.contains_key(&(quota_entity(quota), quota.key.to_string()));
                (usize::from(exists) * quota_bytes(quota), usize::from(!quota.remove) * quota_bytes(quota))
            }
            MetadataRecord::UserScramCredential(new) => (user(new.name.as_str(), new.mechanism), user_bytes(new)),
            MetadataRecord::RemoveUserScramCredential(removed) => (user(removed.name.as_str(), removed.mechanism), 0),
            MetadataRecord::DelegationToken(new) => (token(new.token_id.as_str()), token_bytes(new)),
            MetadataRecord::RemoveDelegationToken(removed) => (token(removed.token_id.as_str()), 0),
            MetadataRecord::MirrorMark(mark) => {
                let exists = self.mirrors.marks.contains_key(&(mark.kind, mark.name.to_string()));
                let bytes = MIRROR_MARK_BYTES + mark.name.len();
                (usize::from(exists) * bytes, usize::from(mark.is_set) * bytes)
            }
            _ => (0, 0),
        };
        after.cast_signed() - before.cast_signed()
    }

    /// A topic with its partitions and its configuration, which are deleted with it.
    fn topic_bytes(&self, id: Uuid) -> usize {
        let Some(topic) = self.topics.by_id(id) else { return 0 };
        let resource = ConfigResource::topic(&topic.name);

        let keys = self.configs.get(&resource).into_iter().flat_map(|keys| keys.iter());
        let config_bytes: usize = keys.map(|(key, value)| key_bytes(&resource, key, value)).sum();
        TOPIC_BYTES + topic.name.len() + topic.partition_count() * PARTITION_BYTES + config_bytes
    }

    /// The size of the record's key before and after it.
    fn config_change(&self, record: &ConfigRecord) -> (usize, usize) {
        let Some(resource) = resource_of(record) else { return (0, 0) };
        let key = record.name.as_str();

        let bytes = |value: Option<&str>| value.map_or(0, |value| key_bytes(&resource, key, value));
        (bytes(self.configs.value(&resource, key)), bytes(record.value.as_deref()))
    }
}

fn resource_of(record: &ConfigRecord) -> Option<ConfigResource> {
    let kind = ConfigResourceType::from_code(record.resource_type)?;
    Some(ConfigResource { kind, name: record.resource_name.to_string() })
}

/// The resource's name counts for each key, because each record of a snapshot repeats it.
fn key_bytes(resource: &ConfigResource, key: &str, value: &str) -> usize {
    let bytes = KEY_BYTES + resource.name.len() + key.len() + value.len();
    match resource.kind {
        // The coordinator looks up the settings of three types of groups by name.
        ConfigResourceType::Group => bytes + 3 * resource.name.len(),
        // Each expression is compiled in both directions.
        ConfigResourceType::ClientMetrics if key == "match" => {
            bytes + value.matches('=').count().min(SELECTORS_MAX) * 2 * limits::CLIENT_SELECTOR_COMPILED_BYTES_MAX
        }
        _ => bytes,
    }
}

/// The authorizer's index has the texts again.
fn acl_bytes(acl: &AccessControlEntryRecord) -> usize {
    ACL_BYTES + 2 * (acl.resource_name.len() + acl.principal.len() + acl.host.len())
}

/// The tables of client quotas and of connection quotas each have the names again.
fn quota_bytes(quota: &ClientQuotaRecord) -> usize {
    let names: usize = quota.entity.iter().map(|part| part.entity_name.as_ref().map_or(0, |name| name.len())).sum();
    QUOTA_BYTES + 3 * names
}

fn user_bytes(credential: &UserScramCredentialRecord) -> usize {
    let keys = credential.salt.len() + credential.stored_key.len() + credential.server_key.len();
    CREDENTIAL_BYTES + 2 * credential.name.len() + keys
}

/// What a delegation token adds to the size.
pub(crate) fn token_bytes(token: &DelegationTokenRecord) -> usize {
    let renewers: usize = token.renewers.iter().map(|renewer| RENEWER_BYTES + renewer.len()).sum();
    TOKEN_BYTES + token.owner.len() + token.requester.len() + renewers
}
