//! DeleteAcls (KIP-140, KIP-290).
//!
//! - Each filter is answered with the ACLs that it finds; one that several filters find is in each of their answers.
//! - A request with more filters, or answers with more ACLs, than [`ACLS_PER_REQUEST_MAX`] is POLICY_VIOLATION and removes nothing.

use std::cell::OnceCell;
use std::collections::{BTreeSet, HashMap};

use serde::{Deserialize, Serialize};
use stream_codec::stored::metadata::{AccessControlEntryRecord, RemoveAccessControlEntryRecord};
use stream_types::limits::ACLS_PER_REQUEST_MAX;
use stream_types::{ErrorCode, Uuid};

use super::create_acls::too_many;
use super::{ApiError, Controller, Decision};
use crate::acl::{AclBinding, AclFilter, MATCH};
use crate::image::Acls;

/// ACLs to forget.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DeleteAcls {
    /// What finds them.
    pub filters: Vec<AclFilter>,
}

/// One answer for each filter, in the order of the request.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct DeleteAclsReply {
    /// What each filter found, or why it was refused.
    #[serde(with = "super::sent::acls")]
    pub results: Vec<Result<Vec<AccessControlEntryRecord>, ApiError>>,
}

impl Controller {
    /// Forgets the ACLs that the filters find.
    pub fn delete_acls(&self, command: &DeleteAcls) -> Decision<DeleteAclsReply> {
        let mut gone: BTreeSet<Uuid> = BTreeSet::new();
        let mut found_count = 0;
        let refused = || {
            let refusal = || Err(ApiError::new(ErrorCode::PolicyViolation, too_many()));
            Decision::nothing(DeleteAclsReply { results: command.filters.iter().map(|_| refusal()).collect() })
        };
        if command.filters.len() > ACLS_PER_REQUEST_MAX {
            return refused();
        }
        let index = Index { acls: &self.image.security().acls, by_principal: OnceCell::new() };
        let mut results = Vec::with_capacity(command.filters.len());
        for filter in &command.filters {
            if !filter.has_known_numbers() {
                results.push(Err(ApiError::new(ErrorCode::InvalidRequest, "Unknown patternFilter or entryFilter.")));
                continue;
            }
            let acls = index.candidates(filter).into_iter();
            let mut found: Vec<_> = acls.filter(|acl| filter.matches(&AclBinding::from(*acl))).cloned().collect();
            // Every filter that finds an ACL has it in its answer: answers are bounded, too.
            found_count += found.len();
            if found_count > ACLS_PER_REQUEST_MAX {
                return refused();
            }
            gone.extend(found.iter().map(|acl| acl.id));
            found.sort_by(|one, other| AclBinding::from(one).cmp(&AclBinding::from(other)));
            results.push(Ok(found));
        }
        let records = gone.into_iter().map(|id| RemoveAccessControlEntryRecord { id }.into()).collect();
        Decision { records, reply: DeleteAclsReply { results } }
    }
}

/// The ACLs by what most filters name, so that many filters do not each look at all of them.
struct Index<'a> {
    acls: &'a Acls,
    /// Built for the first filter that needs it.
    by_principal: OnceCell<HashMap<&'a str, Vec<&'a AccessControlEntryRecord>>>,
}

impl<'a> Index<'a> {
    /// Everything that the filter can find, and more.
    fn candidates(&self, filter: &'a AclFilter) -> Vec<&'a AccessControlEntryRecord> {
        match (&filter.resource_name, &filter.principal) {
            (Some(name), _) if filter.pattern_type != MATCH => self.acls.named(name).collect(),
            (_, Some(principal)) => self.by_principal().get(principal.as_str()).cloned().unwrap_or_default(),
            _ => self.acls.values().collect(),
        }
    }

    fn by_principal(&self) -> &HashMap<&'a str, Vec<&'a AccessControlEntryRecord>> {
        self.by_principal.get_or_init(|| {
            let mut index = HashMap::<_, Vec<_>>::new();
            self.acls.values().for_each(|acl| index.entry(acl.principal.as_str()).or_default().push(acl));
            index
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::acl::{ANY, NewAcl};
    use crate::config_def::StaticConfig;
    use crate::image::MetadataImage;

    #[test]
    fn answers_are_bounded() {
        let mut image = MetadataImage::empty("c");
        for number in 0..=100u8 {
            let acl = NewAcl { principal: format!("User:{number}"), ..NewAcl::default() };
            let mut record = acl.record();
            record.id = Uuid([number; 16]);
            image.replay(&record.into()).expect("an ACL can be stored");
        }
        let config = StaticConfig::new(stream_types::NodeId(1), Default::default());
        let controller = Controller::new(Arc::new(image), Arc::new(config));
        let every = AclFilter {
            resource_type: ANY,
            resource_name: None,
            pattern_type: ANY,
            principal: None,
            host: None,
            operation: ANY,
            permission_type: ANY,
        };
        let removed = |filters: usize| controller.delete_acls(&DeleteAcls { filters: vec![every.clone(); filters] });
        assert_eq!(removed(3).records.len(), 101);
        let refused = removed(ACLS_PER_REQUEST_MAX / 101 + 1);
        assert!(refused.records.is_empty());
        assert!(refused.reply.results.iter().all(|result| result.is_err()));
        assert!(removed(ACLS_PER_REQUEST_MAX + 1).records.is_empty());
    }
}
