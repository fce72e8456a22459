//! ACLs, SCRAM credentials, client quotas, delegation tokens and console sessions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use stream_codec::stored::metadata::{ClientQuotaRecord, DelegationTokenRecord, UserScramCredentialRecord};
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
