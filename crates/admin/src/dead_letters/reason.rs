//! Validation errors without the values of single records, so that dead letters can be counted by reason.

use serde::de::IgnoredAny;

/// `/items/3/price: 7.5 is not of type "integer"` becomes `/items/*/price: it is not of type "integer"`.
pub(super) fn kind(path: &str, message: &str) -> String {
    let is_index = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let parts: Vec<&str> = path.split('/').map(|part| if is_index(part) { "*" } else { part }).collect();
    let message = without_values(message);
    if path.is_empty() { message } else { format!("{}: {message}", parts.join("/")) }
}

fn without_values(message: &str) -> String {
    if message.starts_with("this is not JSON") {
        return "this is not JSON".to_owned();
    }
    if message.starts_with("the record's key is ") && message.ends_with("they have to be equal") {
        return "the record's key and this field have to be equal".to_owned();
    }
    if let Some((position, problem)) = message.strip_prefix("byte ").and_then(|rest| rest.split_once(": "))
        && position.bytes().all(|byte| byte.is_ascii_digit())
    {
        return problem.to_owned();
    }
    // The rules of JSON Schema name the value first, except for a missing field.
    let mut values = serde_json::Deserializer::from_str(message).into_iter::<IgnoredAny>();
    match values.next() {
        Some(Ok(_)) => match message.get(values.byte_offset()..) {
            Some(rest) if rest.starts_with(' ') && rest != " is a required property" => format!("it{rest}"),
            _ => message.to_owned(),
        },
        // A long value was truncated, together with the rule after it.
        Some(Err(_)) if message.starts_with(['{', '[', '"']) => "validation failed".to_owned(),
        _ => message.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_single_records_are_left_out() {
        for (path, message, expected) in [
            ("/tokens", r#""ten" is not of type "integer""#, r#"/tokens: it is not of type "integer""#),
            ("/n", "-1 is less than the minimum of 0", "/n: it is less than the minimum of 0"),
            ("/items/3/n", "null is not of type \"integer\"", "/items/*/n: it is not of type \"integer\""),
            ("/tags", "[1, {\"a\": 2}] has non-unique elements", "/tags: it has non-unique elements"),
            ("", r#""team_id" is a required property"#, r#""team_id" is a required property"#),
            ("", "this is not JSON: expected value at line 1 column 1", "this is not JSON"),
            (
                "team_id",
                "the record's key is 2 and this field is 1; they have to be equal",
                "team_id: the record's key and this field have to be equal",
            ),
            ("/a", "byte 17: the value ends too early", "/a: the value ends too early"),
            ("/a", r#"{"very": "long..."#, "/a: validation failed"),
            (
                "",
                "Additional properties are not allowed ('x' was unexpected)",
                "Additional properties are not allowed ('x' was unexpected)",
            ),
        ] {
            assert_eq!(kind(path, message), expected);
        }
    }
}
