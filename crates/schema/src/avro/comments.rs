//! `//` and `/* */` comments, which Java's Avro parser allows in a schema.

use crate::document::Document;
use crate::error::SchemaError;

/// Parses JSON with comments. They become spaces, so errors keep their line and column.
pub(super) fn parse_with_comments(text: &str) -> Result<Document, SchemaError> {
    let mut json = String::with_capacity(text.len());
    let (mut rest, mut in_string, mut is_escaped) = (text, false, false);
    while let Some(character) = rest.chars().next() {
        let comment_bytes = match rest.split_at_checked(2) {
            Some(("//", _)) if !in_string => rest.find(['\n', '\r']).unwrap_or(rest.len()),
            Some(("/*", body)) if !in_string => {
                let unclosed = || SchemaError::syntax(text, json.len(), "this comment is not closed with */");
                body.find("*/").ok_or_else(unclosed)? + "/**/".len()
            }
            _ => 0,
        };
        if comment_bytes > 0 {
            json.extend(rest.bytes().take(comment_bytes).map(|byte| if byte == b'\n' { '\n' } else { ' ' }));
        } else {
            in_string ^= character == '"' && !is_escaped;
            is_escaped = character == '\\' && !is_escaped;
            json.push(character);
        }
        rest = &text[json.len()..];
    }
    Document::parse(&json)
}
