//! ACLs, quotas and group configuration are added and removed as in the source. What was made here stays.
//!
//! An ACL whose pattern covers a promoted topic no longer follows: what the operator does to fence the source must not reach the
//! topic's new home.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use stream_metadata::MetadataImage;
use stream_metadata::acl::{AclBinding, LITERAL, NewAcl, PREFIXED, TOPIC, WILDCARD};
use stream_metadata::commands::QuotaChange;
use stream_metadata::commands::mirror::SecurityCopy;
use stream_metadata::image::{ConfigResource, ConfigResourceType, MarkKey, MirrorMark, QuotaEntity};

use crate::skip::{self, Skips};

/// Changes of each kind in one command. The next survey finds the rest.
const CHANGES_MAX: usize = 2_000;
const DENY: i8 = 2;
const WRITE: i8 = 4;
/// By their numbers, from 2.
const RESOURCE_TYPES: [&str; 6] = ["topic", "group", "cluster", "transactional id", "delegation token", "user"];
const OPERATIONS: [&str; 14] = [
    "All",
    "Read",
    "Write",
    "Create",
    "Delete",
    "Alter",
    "Describe",
    "ClusterAction",
    "DescribeConfigs",
    "AlterConfigs",
    "IdempotentWrite",
    "CreateTokens",
    "DescribeTokens",
    "TwoPhaseCommit",
];

/// Quotas by sorted entity and key.
pub type Quotas = BTreeMap<(QuotaEntity, String), f64>;

/// What the source has. `None` stands for what is left out or could not be read, which changes nothing.
#[derive(Clone, Debug, Default)]
pub struct SourceSecurity {
    pub acls: Option<Vec<NewAcl>>,
    pub quotas: Option<Quotas>,
    /// By group and key.
    pub group_keys: Option<BTreeMap<(String, String), String>>,
}

/// What has to change here, and the ACLs that differ but no longer follow.
pub fn compare(image: &MetadataImage, source: &SourceSecurity, skips: &Skips) -> (SecurityCopy, Vec<String>) {
    let (own, mut copy) = (image.security(), SecurityCopy::default());
    let differing = source.acls.as_ref().map(|acls| compare_acls(image, acls, skips, &mut copy)).unwrap_or_default();
    if let Some(quotas) = &source.quotas {
        let new = quotas.keys().filter(|id| !own.quotas.contains_key(*id));
        let changed = own.quotas.keys().filter(|id| quotas.get(*id) != own.quotas.get(*id));
        let changed = changed.filter(|(entity, key)| image.has_mirror_mark(MirrorMark::Quota(entity, key)));
        let change = |id: &(QuotaEntity, String)| {
            (id.0.clone(), QuotaChange { key: id.1.clone(), value: quotas.get(id).copied() })
        };
        copy.quotas = new.chain(changed).take(CHANGES_MAX).map(change).collect();
    }
    if let Some(keys) = &source.group_keys {
        let mut by_group = BTreeMap::<String, Vec<_>>::new();
        let own_keys: Vec<_> = image.group_keys().map(|(group, key, _)| (group.to_owned(), key.to_owned())).collect();
        for id @ (group, key) in BTreeSet::from_iter(keys.keys().chain(&own_keys)) {
            let resource = ConfigResource { kind: ConfigResourceType::Group, name: group.clone() };
            let (value, wanted) = (image.configs().value(&resource, key), keys.get(id));
            let is_local = value.is_some() && !image.has_mirror_mark(MirrorMark::GroupKey(group, key));
            if value != wanted.map(String::as_str) && !is_local {
                by_group.entry(group.clone()).or_default().push((key.clone(), wanted.cloned()));
            }
        }
        copy.group_configs = by_group.into_iter().take(CHANGES_MAX).collect();
    }
    (copy, differing)
}

fn compare_acls(image: &MetadataImage, acls: &[NewAcl], skips: &Skips, copy: &mut SecurityCopy) -> Vec<String> {
    let own = &image.security().acls;
    let promoted = image.mirrors().filter(|(_, mirror)| mirror.promoted_at.is_some());
    let promoted: Vec<&str> = promoted.map(|(topic, _)| &*topic.name).collect();
    let follows = |acl: AclBinding<'_>| !promoted.iter().any(|topic| covers(acl, topic));
    let is_skipped = |acl: AclBinding<'_>| is_write_denial(acl) && skips.has(skip::WRITE_DENIALS);

    let new = acls.iter().filter(|acl| !own.contains(acl.binding()) && !is_skipped(acl.binding()));
    let (mut new, only_there): (Vec<_>, Vec<_>) = new.partition(|acl| follows(acl.binding()));
    // A part of the changes must not allow what the whole denies.
    new.sort_by_key(|acl| acl.permission_type != DENY);
    copy.new_acls = new.into_iter().take(CHANGES_MAX).cloned().collect();

    let wanted: HashSet<AclBinding<'_>> = acls.iter().map(NewAcl::binding).collect();
    let copies = own.values().filter(|acl| image.has_mirror_mark(MirrorMark::Acl(acl.id)));
    let (kept, gone): (Vec<_>, Vec<_>) = copies.partition(|acl| wanted.contains(&AclBinding::from(*acl)));
    let (mut gone, only_here): (Vec<_>, Vec<_>) = gone.into_iter().partition(|acl| follows((*acl).into()));
    gone.sort_by_key(|acl| acl.permission_type == DENY);
    copy.removed_acls = gone.into_iter().take(CHANGES_MAX).map(|acl| acl.id).collect();

    // Copies from before the migration lack the mark that outlasts them.
    let unmarked = kept.iter().filter(|acl| !image.has_mirror_mark(MirrorMark::SharedAcl((**acl).into())));
    copy.shared_acls = unmarked.take(CHANGES_MAX).map(|acl| acl.id).collect();

    let only_there = only_there.iter().map(|acl| format!("{} (only there)", describe(acl.binding())));
    only_there.chain(only_here.iter().map(|acl| format!("{} (only here)", describe((*acl).into())))).collect()
}

/// What a former primary hands over to the new one.
#[derive(Clone, Debug, Default)]
pub struct Handover {
    /// Makes these things copies, so that the next round has them follow the source, or removes them.
    pub copy: SecurityCopy,
    /// Describes what goes.
    pub removed: Vec<String>,
    /// The principals of the ACLs that the source is not known to have had. They stay.
    pub kept: BTreeSet<String>,
}

/// Hands over what the source has too, and what it has `removed`.
pub fn rejoin(image: &MetadataImage, source: &SourceSecurity, removed: &BTreeSet<MarkKey>) -> Handover {
    let (own, mut handover) = (image.security(), Handover::default());
    let mut is_handed_over = |is_shared: bool, mark: MirrorMark<'_>, is_copy: bool, name: &dyn Fn() -> String| {
        let is_removed = !is_shared && (is_copy || removed.contains(&mark.key()));
        handover.removed.extend(is_removed.then(name));
        is_shared || is_removed
    };
    if let Some(acls) = &source.acls {
        let theirs: HashSet<AclBinding<'_>> = acls.iter().map(NewAcl::binding).collect();
        for acl in own.acls.values() {
            let (binding, is_copy) = (AclBinding::from(acl), image.has_mirror_mark(MirrorMark::Acl(acl.id)));
            let name = || format!("the ACL {}", describe(binding));
            match is_handed_over(theirs.contains(&binding), MirrorMark::SharedAcl(binding), is_copy, &name) {
                true => handover.copy.shared_acls.push(acl.id),
                false => _ = handover.kept.insert(acl.principal.to_string()),
            }
        }
    }
    if let Some(quotas) = &source.quotas {
        for id @ (entity, key) in own.quotas.keys() {
            let parts =
                || entity.iter().map(|(kind, name)| format!(" {kind} {}", name.as_deref().unwrap_or("<default>")));
            let (mark, name) =
                (MirrorMark::Quota(entity, key), || format!("the quota {key} of{}", String::from_iter(parts())));
            if is_handed_over(quotas.contains_key(id), mark, image.has_mirror_mark(mark), &name) {
                handover.copy.shared_quotas.push(id.clone());
            }
        }
    }
    if let Some(keys) = &source.group_keys {
        for (group, key, _) in image.group_keys() {
            let (id, mark) = ((group.to_owned(), key.to_owned()), MirrorMark::GroupKey(group, key));
            if is_handed_over(keys.contains_key(&id), mark, image.has_mirror_mark(mark), &|| {
                format!("{key} of group {group}")
            }) {
                handover.copy.shared_group_keys.push(id);
            }
        }
    }
    handover
}

/// The copied ACLs that deny Write on one of these topics.
pub fn copied_write_denials(image: &MetadataImage, topics: &[String]) -> Vec<String> {
    let copies = image.security().acls.values().filter(|acl| image.has_mirror_mark(MirrorMark::Acl(acl.id)));
    let denials = copies.map(AclBinding::from).filter(|acl| is_write_denial(*acl));
    denials.filter(|acl| topics.iter().any(|topic| covers(*acl, topic))).map(describe).collect()
}

fn is_write_denial(acl: AclBinding<'_>) -> bool {
    (acl.resource_type, acl.operation, acl.permission_type) == (TOPIC, WRITE, DENY)
}

pub(crate) fn covers(acl: AclBinding<'_>, topic: &str) -> bool {
    acl.resource_type == TOPIC
        && match acl.pattern_type {
            LITERAL => [topic, WILDCARD].contains(&acl.resource_name),
            PREFIXED => topic.starts_with(acl.resource_name),
            _ => false,
        }
}

/// As in "deny Write on topic orders* to User:app".
pub(crate) fn describe(acl: AclBinding<'_>) -> String {
    let name = |names: &[&'static str], code: i8| {
        usize::try_from(code).ok().and_then(|code| names.get(code.checked_sub(2)?).copied())
    };
    format!(
        "{} {} on {} {}{} to {}{}",
        if acl.permission_type == DENY { "deny" } else { "allow" },
        name(&OPERATIONS, acl.operation).unwrap_or("an unknown operation"),
        name(&RESOURCE_TYPES, acl.resource_type).unwrap_or("resource"),
        acl.resource_name,
        if acl.pattern_type == PREFIXED { "*" } else { "" },
        acl.principal,
        if acl.host == WILDCARD { String::new() } else { format!(" from {}", acl.host) },
    )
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
