//! What the operator can leave out of the copy and the review. Records cannot be: `--except` leaves out whole topics.

use std::collections::BTreeSet;

use stream_metadata::MetadataImage;

pub const ACLS: &str = "acls";
/// New ACLs that deny Write on topics, which fence producers in the source and would do so here.
pub const WRITE_DENIALS: &str = "write-denials";
pub const QUOTAS: &str = "quotas";
pub const GROUPS: &str = "groups";
pub const GROUP_CONFIGS: &str = "group-configs";
pub const SCHEMAS: &str = "schemas";
pub const USERS: &str = "users";
pub const REPLICAS: &str = "replicas";
pub const TIERING: &str = "tiering";
pub const ARCHIVE: &str = "archive";
pub const VERSIONS: &str = "versions";
pub const TRANSACTIONS: &str = "transactions";
pub const QUEUES: &str = "queues";
pub const GROUPS_CLAIM: &str = "groups-claim";
pub const BACKUP: &str = "backup";
pub const TOMBSTONES: &str = "tombstones";
/// Followed by a group's id.
const GROUP: &str = "group:";

const ALL: [&str; 16] = [
    ACLS,
    WRITE_DENIALS,
    QUOTAS,
    GROUPS,
    GROUP_CONFIGS,
    SCHEMAS,
    USERS,
    REPLICAS,
    TIERING,
    ARCHIVE,
    VERSIONS,
    TRANSACTIONS,
    QUEUES,
    GROUPS_CLAIM,
    BACKUP,
    TOMBSTONES,
];

/// The items that are left out.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Skips(BTreeSet<String>);

impl Skips {
    /// Those that are recorded, and `more`.
    pub fn of(image: &MetadataImage, more: &[String]) -> Skips {
        Skips(image.mirror_skips().map(str::to_owned).chain(more.iter().cloned()).collect())
    }

    /// Whether the item is left out.
    pub fn has(&self, item: &str) -> bool {
        self.0.contains(item)
    }

    /// Whether a group is, by itself or with all.
    pub fn has_group(&self, id: &str) -> bool {
        self.has(GROUPS) || self.has(&group(id))
    }
}

/// The item for one group.
pub fn group(id: &str) -> String {
    format!("{GROUP}{id}")
}

/// Returns the item if it is one.
///
/// # Errors
/// The list of all.
pub fn parse(item: &str) -> Result<String, String> {
    let is_known = ALL.contains(&item) || item.strip_prefix(GROUP).is_some_and(|id| !id.is_empty());
    if is_known { Ok(item.to_owned()) } else { Err(format!("write {GROUP}ID, or one of {}", ALL.join(", "))) }
}

/// Whether this cluster can record these items.
///
/// # Errors
/// Why not.
pub fn check(items: &[String]) -> Result<(), String> {
    for item in items {
        parse(item).map_err(|all| format!("'{item}' cannot be left out: {all}"))?;
    }
    Ok(())
}
