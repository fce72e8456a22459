//! What would differ for clients and operators after a switch. `mirror start`, each round and `mirror promote` share this review.
//!
//! What a switch would *lose* is an obstacle of the [`PromotionGate`](crate::PromotionGate) instead.

use std::collections::{BTreeMap, BTreeSet};

use stream_metadata::MetadataImage;
use stream_metadata::acl::{AclBinding, LITERAL, TOPIC, WILDCARD};
use stream_metadata::features::{self, METADATA_VERSION};
use stream_metadata::image::{ARCHIVE_KEY, ArchiveSettings, SCHEMAS_TOPIC};

use crate::api::{Finding, GroupStatus};
use crate::peer::{Backups, Peer};
use crate::security::{covers, describe};
use crate::skip::{self, Skips};
use crate::tombstones;

/// A message names so many topics, users or ACLs, and counts the rest.
const NAMED_MAX: usize = 5;

/// A topic in both clusters.
#[derive(Clone, Debug, Default)]
pub struct TopicFacts {
    pub name: String,
    pub source_replicas: usize,
    pub own_replicas: usize,
    /// Its effective configuration in the source.
    pub source_config: BTreeMap<String, String>,
    /// Ids in a sample of its records that this cluster's registry lacks.
    pub unknown_schema_ids: BTreeSet<i32>,
}

/// Collects the differences that the operator has not left out.
#[derive(Debug)]
pub struct Review<'a> {
    image: &'a MetadataImage,
    skips: &'a Skips,
    pub differences: Vec<Finding>,
}

impl<'a> Review<'a> {
    /// Without differences yet.
    pub fn new(image: &'a MetadataImage, skips: &'a Skips) -> Review<'a> {
        Review { image, skips, differences: Vec::new() }
    }

    /// `levels` are the source's finalized features.
    pub fn versions(&mut self, levels: &[(String, i16)]) {
        let (own, supported) = (self.image.features(), features::supported());
        let is_lower = |(name, level): &&(String, i16)| {
            let usable = supported.get(name).map_or(0, |range| range.max.min(*level));
            name != METADATA_VERSION && own.get(name).copied().unwrap_or(0) < usable
        };
        let lower = levels.iter().filter(is_lower).map(|(name, level)| format!("{name} {level}"));
        self.add(skip::VERSIONS, lower, |all| {
            format!("the source has enabled {all}: run 'hanzo-stream cluster upgrade' here")
        });
    }

    /// For a source that is one of our clusters.
    pub fn peer(&mut self, peer: Option<&Peer>, own: Backups) {
        let backups = peer.and_then(|peer| peer.backups);
        let has_history = peer.is_some_and(|peer| peer.history.is_some());
        let unchecked = [
            ("its demotion", peer.is_none()),
            ("a return to snapshots or to before a switch", !has_history),
            ("whether it has lost or deleted its oldest records", !has_history),
            ("its backup", backups.is_none()),
        ];
        let unchecked = unchecked.iter().filter(|(_, is_unchecked)| *is_unchecked).map(|(what, _)| (*what).to_owned());
        self.add(skip::VERSIONS, unchecked, |all| {
            format!("until the source is upgraded, this cannot be checked there: {all}")
        });
        let lacking = backups.filter(|backups| *backups > own).map(|backups| match backups {
            Backups::Continuous => "hanzo.backup.continuous".to_owned(),
            _ => "remote.log.storage.system.enable and hanzo.backup.interval.ms".to_owned(),
        });
        self.add(skip::BACKUP, lacking, |keys| {
            format!("the source has a backup that this cluster lacks: set {keys} here")
        });
    }

    /// For a cluster that reads no groups from tokens.
    pub fn group_acls(&mut self, acls: &[AclBinding<'_>]) {
        let of_groups = acls.iter().filter(|acl| acl.principal.starts_with("Group:")).map(|acl| describe(*acl));
        self.add(skip::GROUPS_CLAIM, of_groups, |all| {
            format!("these ACLs apply to nobody here until hanzo.oauth.groups.claim.name is set: {all}")
        });
    }

    /// `missing` have a SCRAM password in the source, and none here.
    pub fn users(&mut self, missing: &[String]) {
        self.add(skip::USERS, missing.iter().cloned(), |all| {
            format!("SCRAM users of the source cannot log in here: {all}")
        });
    }

    /// Replicas, tiering, the archive, schemas and tombstones.
    pub fn topics(&mut self, topics: &[TopicFacts]) {
        let image = self.image;
        let fewer = topics.iter().filter(|it| it.own_replicas < it.source_replicas);
        let fewer = fewer.map(|it| format!("{} ({} of {})", it.name, it.own_replicas, it.source_replicas));
        self.add(skip::REPLICAS, fewer, |all| format!("fewer replicas than in the source: {all}"));

        let is_tiered = |it: &&TopicFacts| it.source_config.get("remote.storage.enable").is_some_and(|it| it == "true");
        let untiered = topics.iter().filter(is_tiered).filter(|it| !image.is_tiered(&it.name));
        self.add(skip::TIERING, untiered.map(|it| it.name.clone()), |all| {
            format!("tiered in the source, and only on the disks here: {all}; set remote.storage.enable")
        });

        let archived = topics.iter().filter(|it| ArchiveSettings::of(&it.source_config).is_some());
        let unarchived = archived.filter(|it| image.archive_settings(&it.name).is_none()).map(|it| it.name.clone());
        self.add(skip::ARCHIVE, unarchived, |all| {
            format!("archived in the source, and not here: {all}; set {ARCHIVE_KEY}")
        });

        let framed =
            topics.iter().filter_map(|it| Some(format!("{} (id {})", it.name, it.unknown_schema_ids.first()?)));
        self.add(skip::SCHEMAS, framed, |all| format!("{UNKNOWN_SCHEMAS}: {all}; {}", schemas_advice()));

        let short: Vec<_> =
            topics.iter().filter_map(|it| Some((&it.name, tombstones::short_retention_ms(image, it)?))).collect();
        if let Some((first, retention_ms)) = short.first() {
            self.add(skip::TOMBSTONES, short.iter().map(|(name, _)| String::clone(name)), |all| {
                format!("the source removes tombstones early in {all}: {}", tombstones::advice(first, *retention_ms))
            });
        }
    }

    /// `acls` are all that this cluster has, or will have. With `is_closed`, it denies what no ACL allows.
    pub fn acls(&mut self, topics: &[TopicFacts], acls: &[AclBinding<'_>], is_closed: bool) {
        let (exact, patterns): (Vec<AclBinding<'_>>, Vec<_>) =
            acls.iter().partition(|acl| acl.pattern_type == LITERAL && acl.resource_name != WILDCARD);
        let named: BTreeSet<&str> =
            exact.iter().filter(|acl| acl.resource_type == TOPIC).map(|acl| acl.resource_name).collect();
        let is_covered = |name: &str| named.contains(name) || patterns.iter().any(|acl| covers(*acl, name));
        let closed = topics.iter().filter(|it| is_closed && it.name != SCHEMAS_TOPIC && !is_covered(&it.name));
        let closed: Vec<_> = closed.map(|it| it.name.clone()).collect();
        self.add(skip::ACLS, closed, |all| format!("no ACL covers {all}, so only super users have access here"));
        let by_host = acls.iter().filter(|acl| acl.host != WILDCARD).map(|acl| describe(*acl));
        self.add(skip::ACLS, by_host, |all| {
            format!("clients may reach this cluster from other addresses than these ACLs name: {all}")
        });
    }

    /// `differing` are only in one cluster, and no longer follow the source.
    pub fn promoted_acls(&mut self, differing: &[String]) {
        self.add(skip::ACLS, differing.iter().cloned(), |all| {
            format!("ACLs of promoted topics differ from the source's: {all}")
        });
    }

    /// Groups that would miss records, or read them again.
    pub fn groups(&mut self, groups: &[GroupStatus], unstable: impl IntoIterator<Item = String>) {
        let skipping = groups.iter().filter(|group| group.skipped_records > 0);
        let skipping = skipping.map(|group| format!("'{}' ({} offsets)", group.group, group.skipped_records));
        self.add(skip::GROUPS, skipping, |all| format!("--from has left out records that groups have not read: {all}"));
        let repeating = groups.iter().filter(|group| group.repeated_records > 0);
        let repeating = repeating.map(|group| format!("{} of '{}'", group.repeated_records, group.group));
        self.add(skip::QUEUES, repeating, |all| {
            format!("tasks that were finished behind an unfinished one in the source run again here: {all}")
        });
        self.add(skip::GROUPS, unstable.into_iter().map(|id| format!("'{id}'")), |all| {
            format!("groups are always in a transaction, so their offsets here are old: {all}")
        });
    }

    /// `partitions` have had the same transaction open in the source for long.
    pub fn transactions(&mut self, partitions: Vec<String>) {
        self.add(skip::TRANSACTIONS, partitions, |all| {
            format!(
                "a transaction may be hanging in the source, and a promotion would wait for it: {all}; abort it there"
            )
        });
    }

    fn add(&mut self, item: &str, subjects: impl IntoIterator<Item = String>, message: impl FnOnce(String) -> String) {
        if let Some(all) = list(subjects).filter(|_| !self.skips.has(item)) {
            self.differences.push(Finding::new(item, "", message(all)));
        }
    }
}

const UNKNOWN_SCHEMAS: &str = "records name schema ids that the registry here lacks, and would assign to other schemas";

fn schemas_advice() -> String {
    format!("mirror {SCHEMAS_TOPIC}, or run 'hanzo-stream schemas import URL'")
}

/// The obstacle of a topic with such ids.
pub fn schemas_obstacle() -> String {
    format!(
        "{UNKNOWN_SCHEMAS}: {}, or 'mirror skip {}' if they stay in another registry",
        schemas_advice(),
        skip::SCHEMAS
    )
}

/// The first few, and how many more there are; `None` if there are none.
pub fn list(items: impl IntoIterator<Item = String>) -> Option<String> {
    let mut items = items.into_iter();
    let first: Vec<String> = items.by_ref().take(NAMED_MAX).collect();
    let more = Some(items.count()).filter(|count| *count > 0).map(|count| format!(" and {count} more"));
    (!first.is_empty()).then(|| first.join(", ") + &more.unwrap_or_default())
}
