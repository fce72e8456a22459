//! Who a connection belongs to.

use std::fmt;
use std::sync::Arc;

/// Kafka's principal: a type, which is `User` for everybody who connects, and a name. Cheap to clone.
///
/// A login with a token may bring groups. They count for equality, so that nothing cached for one login serves another.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Principal {
    kind: Arc<str>,
    name: Arc<str>,
    /// Sorted. None unless the login is one that has groups.
    groups: Option<Arc<[String]>>,
}

impl Principal {
    /// The type of everybody who connects.
    pub const USER: &'static str = "User";

    /// The type of the identity provider's groups, in ACLs and `super.users`.
    pub const GROUP: &'static str = "Group";

    /// The name of whoever connects without saying who they are; nobody may log in by it.
    pub const ANONYMOUS: &'static str = "ANONYMOUS";

    /// The user with this name.
    pub fn user(name: &str) -> Principal {
        Principal { kind: Arc::from(Principal::USER), name: Arc::from(name), groups: None }
    }

    /// The user with the groups that its token names.
    pub fn member(name: &str, groups: Option<Vec<String>>) -> Principal {
        let sorted = |mut groups: Vec<String>| {
            groups.sort_unstable();
            groups.dedup();
            Arc::from(groups)
        };
        Principal { groups: groups.map(sorted), ..Principal::user(name) }
    }

    /// Whoever connects without saying who they are.
    pub fn anonymous() -> Principal {
        Principal::user(Principal::ANONYMOUS)
    }

    /// Reads `Type:name`; the name may contain colons. None without a type or a name.
    pub fn parse(text: &str) -> Option<Principal> {
        let (kind, name) = text.split_once(':')?;
        (!kind.is_empty() && !name.is_empty()).then(|| Principal {
            kind: Arc::from(kind),
            name: Arc::from(name),
            groups: None,
        })
    }

    /// For another broker, or the metadata log. With groups it is a text that [`Principal::parse`] refuses, so a release that would
    /// ignore them, and with them a DENY, refuses the request.
    pub fn encode(&self) -> String {
        match &self.groups {
            None => self.to_string(),
            Some(groups) => format!(":{}", serde_json::json!([&*self.name, &**groups])),
        }
    }

    /// Reads what [`Principal::encode`] wrote.
    pub fn decode(text: &str) -> Option<Principal> {
        let Some(json) = text.strip_prefix(':') else { return Principal::parse(text) };
        let (name, groups): (String, Vec<String>) = serde_json::from_str(json).ok()?;
        Some(Principal::member(&name, Some(groups)))
    }

    /// The groups of its login.
    pub fn groups(&self) -> Option<&[String]> {
        self.groups.as_deref()
    }

    /// Whether an ACL for `named` is about this principal: it is the same, or one of its groups.
    pub fn is_named_by(&self, named: &Principal) -> bool {
        let is_member = |groups: &[String]| groups.binary_search_by(|group| group.as_str().cmp(named.name())).is_ok();
        (self.name == named.name && self.kind == named.kind)
            || self.groups().is_some_and(|groups| named.kind() == Principal::GROUP && is_member(groups))
    }

    /// Whether an ACL for it can apply to a client. Types are case-sensitive, and only `User:*` is a wildcard.
    pub fn can_name_clients(&self) -> bool {
        self.kind() == Principal::USER || (self.kind() == Principal::GROUP && self.name() != "*")
    }

    /// `sre` of `Group:sre`; none for another type.
    pub fn group_name(text: &str) -> Option<&str> {
        text.strip_prefix(Principal::GROUP)?.strip_prefix(':')
    }

    /// The type, such as `User`.
    pub fn kind(&self) -> &str {
        &self.kind
    }

    /// The name.
    pub fn name(&self) -> &str {
        &self.name
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_travel_in_a_text_that_older_releases_refuse() {
        let member = Principal::member("a:b", Some(vec!["sre".into(), "dev".into()]));
        assert_eq!(
            (Principal::parse(&member.encode()), Principal::decode(&member.encode())),
            (None, Some(member.clone()))
        );
        assert_eq!(Principal::user("a").encode(), "User:a");
        let is_named_by = |text| member.is_named_by(&Principal::parse(text).unwrap());
        assert_eq!(
            ["User:a:b", "Group:dev", "Group:sre", "User:sre", "Group:a:b"].map(is_named_by),
            [true, true, true, false, false]
        );
    }

    #[test]
    fn a_principal_is_a_type_and_a_name() {
        let principal = Principal::parse("User:CN=a:b,O=c").unwrap();
        assert_eq!((principal.kind(), principal.name()), ("User", "CN=a:b,O=c"));
        assert_eq!(principal.to_string(), "User:CN=a:b,O=c");
        for text in ["", "User", "User:", ":a"] {
            assert_eq!(Principal::parse(text), None, "{text}");
        }
    }
}
