//! ACLs that credentials cannot say: for beginnings of names, for the cluster, from some addresses, and those that forbid.

use crate::error::CatalogError;
use crate::fields::Fields;
use crate::yaml::{Node, Position};

/// What can be allowed or forbidden, in Kafka's words.
const OPERATIONS: &[&str] = &[
    "ALL",
    "READ",
    "WRITE",
    "CREATE",
    "DELETE",
    "ALTER",
    "DESCRIBE",
    "CLUSTER_ACTION",
    "DESCRIBE_CONFIGS",
    "ALTER_CONFIGS",
    "IDEMPOTENT_WRITE",
    "CREATE_TOKENS",
    "DESCRIBE_TOKENS",
    "TWO_PHASE_COMMIT",
];
/// Keys that name what an ACL is about, and Kafka's word for it.
const RESOURCES: &[(&str, &str)] = &[
    ("topic", "TOPIC"),
    ("group", "GROUP"),
    ("transactional_id", "TRANSACTIONAL_ID"),
    ("delegation_token", "DELEGATION_TOKEN"),
    ("user", "USER"),
];
/// What Kafka calls the one cluster that there is.
const CLUSTER: &str = "kafka-cluster";

/// One entry of the `acls` part. The server does not read it: `apply` makes these.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AclDeclaration {
    /// Where it begins.
    pub at: Position,
    /// Who: `User:alice`.
    pub principal: String,
    /// From which address; `*` is everywhere.
    pub host: String,
    /// Kafka's word for the kind of thing: `TOPIC`.
    pub resource: &'static str,
    /// Its name, or `*` for every one.
    pub name: String,
    /// Whether it is about all names that begin so.
    pub is_prefix: bool,
    /// Whether this is allowed or forbidden.
    pub allows: bool,
    /// Kafka's words for what may be done, or may not.
    pub operations: Vec<&'static str>,
}

impl AclDeclaration {
    pub(crate) fn parse(node: &Node) -> Result<AclDeclaration, CatalogError> {
        let mut keys = vec!["principal", "host", "allow", "deny", "prefixed", "cluster"];
        keys.extend(RESOURCES.iter().map(|(key, _)| key));
        let fields = Fields::of(node, "an ACL", &keys)?;
        let Some(principal) = fields.text("principal")?.filter(|name| !name.is_empty()) else {
            return Err(CatalogError::new(fields.at, "an ACL has no principal; give principal: User:NAME"));
        };
        let (allows, listed) = match (fields.node("allow"), fields.node("deny")) {
            (Some(_), None) => (true, fields.texts("allow")?),
            (None, Some(_)) => (false, fields.texts("deny")?),
            _ => return Err(CatalogError::new(fields.at, "an ACL has either allow or deny, such as allow: [READ]")),
        };
        let operations = listed.into_iter().map(|(at, name)| operation(at, name)).collect::<Result<Vec<_>, _>>()?;
        let is_prefix = fields.flag("prefixed")?;
        let (resource, name) = resource(fields)?;
        if is_prefix && resource == "CLUSTER" {
            return Err(CatalogError::new(fields.at, "prefixed applies to names, and the cluster has none"));
        }
        Ok(AclDeclaration {
            at: fields.at,
            principal: with_type(principal),
            host: fields.text("host")?.unwrap_or("*").to_owned(),
            resource,
            name,
            is_prefix,
            allows,
            operations,
        })
    }
}

fn operation(at: Position, name: &str) -> Result<&'static str, CatalogError> {
    let wanted = name.replace('-', "_");
    OPERATIONS.iter().copied().find(|operation| operation.eq_ignore_ascii_case(&wanted)).ok_or_else(|| {
        CatalogError::new(at, format!("{name:?} is not an operation; use one of {}", OPERATIONS.join(", ")))
    })
}

/// The one thing that the ACL names.
fn resource(fields: Fields<'_>) -> Result<(&'static str, String), CatalogError> {
    let mut found = Vec::new();
    for (key, resource) in RESOURCES {
        if let Some(name) = fields.text(key)? {
            found.push((*resource, name.to_owned()));
        }
    }
    if fields.flag("cluster")? {
        found.push(("CLUSTER", CLUSTER.to_owned()));
    }
    match (found.pop(), found.is_empty()) {
        (Some((resource, name)), true) if !name.is_empty() => Ok((resource, name)),
        _ => {
            let problem = "an ACL has exactly one resource: give topic, group, transactional_id, delegation_token, user or \
                 cluster: true";
            Err(CatalogError::new(fields.at, problem))
        }
    }
}

/// `User:alice` of `alice`, and of itself.
fn with_type(principal: &str) -> String {
    if principal.contains(':') { principal.to_owned() } else { format!("User:{principal}") }
}
