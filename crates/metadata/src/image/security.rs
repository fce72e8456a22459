//! ACLs, SCRAM credentials, client quotas, delegation tokens and console sessions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use stream_codec::Str;
use stream_codec::stored::metadata::{
    AccessControlEntryRecord, ClientQuotaRecord, DelegationTokenRecord, UserScramCredentialRecord,
};
use stream_types::Uuid;
use stream_types::cow_map::CowMap;

use super::Acls;
use crate::commands::ConsoleSession;

/// Who a quota is for: pairs of entity type and name, None for the default of the type.
pub type QuotaEntity = Vec<(String, Option<String>)>;

/// Everything that says who may do how much. A clone copies none of it.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct SecurityImage {
    /// The ACLs.
    pub acls: Acls,
    /// Which of them came from the file of topics as code.
    pub declared_acls: Arc<BTreeSet<Uuid>>,
    /// SCRAM credentials by user and mechanism.
    pub scram: CowMap<(String, i8), UserScramCredentialRecord>,
    /// Quotas by entity and key.
    pub quotas: Arc<BTreeMap<(QuotaEntity, String), f64>>,
    /// Delegation tokens by token id.
    pub tokens: CowMap<String, DelegationTokenRecord>,
    /// Console sessions by id.
    pub console_sessions: CowMap<String, ConsoleSession>,
}

/// The entity of a quota record, in one order whatever order the record has.
pub(super) fn quota_entity(record: &ClientQuotaRecord) -> QuotaEntity {
    let mut entity: QuotaEntity = record
        .entity
        .iter()
        .map(|part| (part.entity_type.to_string(), part.entity_name.as_ref().map(ToString::to_string)))
        .collect();
    entity.sort();
    entity
}

// A decoded record consists of slices of its entry or snapshot. The image stores copies, or one ACL would keep all of that in memory.

pub(super) fn detached_acl(acl: &AccessControlEntryRecord) -> AccessControlEntryRecord {
    AccessControlEntryRecord {
        resource_name: acl.resource_name.detached(),
        principal: acl.principal.detached(),
        host: acl.host.detached(),
        ..acl.clone()
    }
}

pub(super) fn detached_credential(credential: &UserScramCredentialRecord) -> UserScramCredentialRecord {
    UserScramCredentialRecord {
        name: credential.name.detached(),
        salt: Bytes::copy_from_slice(&credential.salt),
        stored_key: Bytes::copy_from_slice(&credential.stored_key),
        server_key: Bytes::copy_from_slice(&credential.server_key),
        ..credential.clone()
    }
}

pub(super) fn detached_token(token: &DelegationTokenRecord) -> DelegationTokenRecord {
    DelegationTokenRecord {
        owner: token.owner.detached(),
        requester: token.requester.detached(),
        renewers: token.renewers.iter().map(Str::detached).collect(),
        token_id: token.token_id.detached(),
        ..token.clone()
    }
}
