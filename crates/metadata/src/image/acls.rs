//! The ACLs, by id and by what they say.

use std::hash::{DefaultHasher, Hash, Hasher};

use stream_codec::stored::metadata::AccessControlEntryRecord;
use stream_types::Uuid;
use stream_types::cow_map::{Change, CowMap};

use crate::acl::AclBinding;

/// Every ACL of the cluster. Two ids may have the same binding.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Acls {
    by_id: CowMap<Uuid, AccessControlEntryRecord>,
    /// The hash of the resource name, the hash of the binding, and the id.
    index: CowMap<(u64, u64, Uuid), ()>,
}

impl Acls {
    /// The ACL with this id.
    pub fn get(&self, id: &Uuid) -> Option<&AccessControlEntryRecord> {
        self.by_id.get(id)
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// All of them, in the order of ids.
    pub fn values(&self) -> impl Iterator<Item = &AccessControlEntryRecord> {
        self.by_id.values()
    }

    /// Whether one of them has this binding.
    pub fn contains(&self, binding: AclBinding<'_>) -> bool {
        let first = key(binding, Uuid::ZERO);
        let candidates = self.index.iter_from(&first).take_while(|(key, ())| (key.0, key.1) == (first.0, first.1));
        candidates.map(|((.., id), ())| AclBinding::from(&self.by_id[id])).any(|known| known == binding)
    }

    /// Those with this resource name, whatever their resource type and pattern type.
    pub fn named<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a AccessControlEntryRecord> {
        let first = (hash(name), 0, Uuid::ZERO);
        let candidates = self.index.iter_from(&first).take_while(move |(key, ())| key.0 == first.0);
        candidates.map(|((.., id), ())| &self.by_id[id]).filter(move |acl| acl.resource_name.as_str() == name)
    }

    /// Whether none has changed between the two; may say no where none has.
    pub fn is_shared_with(&self, other: &Acls) -> bool {
        self.by_id.is_shared_with(&other.by_id)
    }

    /// What was removed and added. Costs in proportion to that, if this is a later state of `before`.
    pub fn changes_since<'a>(&'a self, before: &'a Acls) -> Vec<Change<'a, Uuid, AccessControlEntryRecord>> {
        self.by_id.changes_since(&before.by_id)
    }

    pub(super) fn insert(&mut self, acl: AccessControlEntryRecord) {
        self.remove(&acl.id);
        self.index.insert(key((&acl).into(), acl.id), ());
        self.by_id.insert(acl.id, acl);
    }

    pub(super) fn remove(&mut self, id: &Uuid) {
        if let Some(acl) = self.by_id.remove(id) {
            self.index.remove(&key((&acl).into(), acl.id));
        }
    }
}

fn key(binding: AclBinding<'_>, id: Uuid) -> (u64, u64, Uuid) {
    (hash(binding.resource_name), hash(binding), id)
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
