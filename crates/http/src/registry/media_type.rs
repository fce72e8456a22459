//! Content negotiation. The registry's three media types are names for the same JSON.

use axum::http::{HeaderMap, HeaderValue, header};

/// In the order of preference.
const TYPES: [&str; 3] =
    ["application/vnd.schemaregistry.v1+json", "application/vnd.schemaregistry+json", "application/json"];

/// The type that `Accept` ranks highest. A client that accepts none gets the first instead of 406.
pub(super) fn negotiate(headers: &HeaderMap) -> HeaderValue {
    let mut best = (TYPES[0], (0.0, 0));
    for media_type in TYPES {
        if let Some(rank) = rank(headers, media_type).filter(|rank| rank.0 > 0.0 && *rank > best.1) {
            best = (media_type, rank);
        }
    }
    HeaderValue::from_static(best.0)
}

/// The quality of the most specific range that matches, and how specific that is (RFC 9110, 12.5.1).
fn rank(headers: &HeaderMap, media_type: &str) -> Option<(f32, usize)> {
    let values = headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
    let matches = values.flat_map(|value| value.split(',')).filter_map(|range| {
        let mut parts = range.split(';').map(str::trim);
        let name = parts.next()?;
        let specificity = ["*/*", "application/*", media_type].iter().position(|own| own.eq_ignore_ascii_case(name))?;
        let quality = parts.find_map(|part| part.strip_prefix("q=")?.parse().ok());
        Some((quality.unwrap_or(1.0), specificity))
    });
    matches.max_by_key(|(_, specificity)| *specificity)
}
