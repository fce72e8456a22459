//! Reads a user's groups from the claims of a token. They are complete or the token is refused, because a missing group escapes its DENY.

use serde_json::{Map, Value};

use super::bearer::{BearerError, missing, texts};

/// Groups of one token, and the bytes of their names. They are stored with a console session.
pub(super) const GROUPS_MAX: usize = 500;
pub(super) const GROUP_BYTES_MAX: usize = 16 * 1024;

/// None if the token lacks the claim, as that of a user without groups may.
///
/// Each dot of `path` either enters an object or is part of a name: `resource_access.kafka.prod.roles` finds the roles of the client
/// `kafka.prod`. If several readings match, a claim named by the whole path wins, and then the shortest outer name.
pub(super) fn read(claims: &Map<String, Value>, path: &str) -> Result<Option<Vec<String>>, BearerError> {
    // How providers say that the groups are elsewhere: OpenID's distributed claims, and Entra's flag.
    let is_elsewhere = claims.get("_claim_names").is_some_and(|names| names.get(path).is_some());
    if is_elsewhere || claims.get("hasgroups").is_some_and(|flag| flag != false) {
        return Err(BearerError::GroupOverage);
    }
    if claims.contains_key(path) {
        return names(claims, path).map(Some);
    }
    for (dot, _) in path.match_indices('.') {
        if let Some(Value::Object(nested)) = claims.get(&path[..dot])
            && let Some(groups) = read(nested, &path[dot + 1..])?
        {
            return Ok(Some(groups));
        }
    }
    match path.split_once('.').and_then(|(outer, _)| claims.get(outer)) {
        None | Some(Value::Object(_)) => Ok(None),
        Some(_) => Err(missing(path)),
    }
}

fn names(claims: &Map<String, Value>, claim: &str) -> Result<Vec<String>, BearerError> {
    let names = match claims.get(claim) {
        Some(Value::Null) => Vec::new(),
        _ => texts(claims, claim)?.unwrap_or_default(),
    };
    if names.iter().any(|name| name.is_empty() || name.contains(char::is_control)) {
        return Err(missing(claim));
    }
    if names.len() > GROUPS_MAX || names.iter().map(String::len).sum::<usize>() > GROUP_BYTES_MAX {
        return Err(BearerError::TooManyGroups);
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn joined(path: &str, json: &str) -> Result<Option<String>, BearerError> {
        Ok(read(&serde_json::from_str(json).unwrap(), path)?.map(|groups| groups.join(",")))
    }

    #[test]
    fn a_dot_enters_an_object_or_is_part_of_a_name() {
        for (path, json, expected) in [
            ("groups", r#"{"groups": ["a", "b"]}"#, Some("a,b")),
            ("groups", r#"{"groups": null}"#, Some("")),
            ("groups", "{}", None),
            ("realm.roles", r#"{"realm": {"roles": "a"}}"#, Some("a")),
            ("https://a.example/g", r#"{"https://a.example/g": ["a"]}"#, Some("a")),
            ("https://a.example/g.roles", r#"{"https://a.example/g": {"roles": "a"}}"#, Some("a")),
            ("r.k.prod.roles", r#"{"r": {"k": {"roles": "other"}, "k.prod": {"roles": "a"}}}"#, Some("a")),
            ("a.b.c", r#"{"a.b.c": "whole", "a": {"b": {"c": "nested"}}}"#, Some("whole")),
            ("a.b.c", r#"{"a.b": {"c": "dotted"}, "a": {"b": {"c": "nested"}}}"#, Some("nested")),
            ("a.b.c", r#"{"a.b": {"c": "dotted"}, "a": {"b": {"c": []}}}"#, Some("")),
            ("a.b.c", r#"{"a.b": 1, "a": {}}"#, None),
        ] {
            assert_eq!(joined(path, json).unwrap().as_deref(), expected, "{json}");
        }
    }

    #[test]
    fn groups_are_complete_or_the_token_is_refused() {
        for malformed in [r#"{"groups": ["a", 1]}"#, r#"{"groups": {"a": 1}}"#, r#"{"groups": [""]}"#] {
            assert_eq!(joined("groups", malformed), Err(missing("groups")), "{malformed}");
        }
        assert_eq!(joined("realm.roles", r#"{"realm": ["a"]}"#), Err(missing("realm.roles")));
        for elsewhere in [r#"{"_claim_names": {"groups": "src1"}}"#, r#"{"hasgroups": true}"#] {
            assert_eq!(joined("groups", elsewhere), Err(BearerError::GroupOverage));
        }
        let many = serde_json::json!({"groups": vec!["a"; GROUPS_MAX + 1]}).to_string();
        assert_eq!(joined("groups", &many), Err(BearerError::TooManyGroups));
    }
}
