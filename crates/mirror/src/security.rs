//! ACLs and quotas are added and removed as in the source. Those that were made here stay.

use std::collections::BTreeSet;
use std::collections::{BTreeMap, HashSet};

use stream_metadata::MetadataImage;
use stream_metadata::acl::{AclBinding, NewAcl};
use stream_metadata::controller::QuotaChange;
use stream_metadata::controller::mirror::SecurityCopy;
use stream_metadata::image::{MirrorMark, QuotaEntity};

/// Changes of each kind in one command. The next survey finds the rest.
const CHANGES_MAX: usize = 2_000;
const DENY: i8 = 2;

/// Quotas by sorted entity and key.
pub type Quotas = BTreeMap<(QuotaEntity, String), f64>;

/// What has to change here. `None` stands for what could not be read, which changes nothing.
pub fn compare(image: &MetadataImage, acls: Option<&[NewAcl]>, quotas: Option<&Quotas>) -> SecurityCopy {
    let (own, mut copy) = (image.security(), SecurityCopy::default());
    if let Some(acls) = acls {
        // A part of the changes must not allow what the whole denies.
        let mut new: Vec<_> = acls.iter().filter(|acl| !own.acls.contains(acl.binding())).collect();
        new.sort_by_key(|acl| acl.permission_type != DENY);
        copy.new_acls = new.into_iter().take(CHANGES_MAX).cloned().collect();
        let wanted: HashSet<AclBinding<'_>> = acls.iter().map(NewAcl::binding).collect();
        let gone = own.acls.values().filter(|acl| !wanted.contains(&AclBinding::from(*acl)));
        let mut gone: Vec<_> = gone.filter(|acl| image.has_mirror_mark(MirrorMark::Acl(acl.id))).collect();
        gone.sort_by_key(|acl| acl.permission_type == DENY);
        copy.removed_acls = gone.into_iter().take(CHANGES_MAX).map(|acl| acl.id).collect();
    }
    if let Some(quotas) = quotas {
        let new = quotas.keys().filter(|id| !own.quotas.contains_key(*id));
        let changed = own.quotas.keys().filter(|id| quotas.get(*id) != own.quotas.get(*id));
        let changed = changed.filter(|(entity, key)| image.has_mirror_mark(MirrorMark::Quota(entity, key)));
        let change = |id: &(QuotaEntity, String)| {
            (id.0.clone(), QuotaChange { key: id.1.clone(), value: quotas.get(id).copied() })
        };
        copy.quotas = new.chain(changed).take(CHANGES_MAX).map(change).collect();
    }
    copy
}

/// For a former primary: what the source has too follows it from now on. Also returns the principals of the other ACLs, which stay.
pub fn rejoin(image: &MetadataImage, acls: &[NewAcl], quotas: &Quotas) -> (SecurityCopy, BTreeSet<String>) {
    let (own, mut copy, mut principals) = (image.security(), SecurityCopy::default(), BTreeSet::new());
    let theirs: HashSet<AclBinding<'_>> = acls.iter().map(NewAcl::binding).collect();
    for acl in own.acls.values().filter(|acl| !image.has_mirror_mark(MirrorMark::Acl(acl.id))) {
        if theirs.contains(&AclBinding::from(acl)) {
            copy.shared_acls.push(acl.id);
        } else {
            principals.insert(acl.principal.to_string());
        }
    }
    copy.shared_quotas = own.quotas.keys().filter(|id| quotas.contains_key(*id)).cloned().collect();
    (copy, principals)
}

/// Whether the source may have lost its disks, and its ACLs with them: the `existing` topics are all newer than the missing ones.
pub fn may_be_emptied(image: &MetadataImage, existing: &HashSet<&str>) -> bool {
    let starts = |exists: bool| {
        image
            .mirrors()
            .filter(move |(topic, it)| it.state.is_mirror() && existing.contains(&*topic.name) == exists)
            .map(|(_, it)| it.started_at)
    };
    starts(false).max().is_some_and(|missing| starts(true).all(|found| found > missing))
}
