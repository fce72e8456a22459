//! What a preview says about undoing a change that deletes records.

use stream_client::{Client, wall_millis};

use crate::error::short_reason;
use crate::figure::minute;

/// The sentence for a topic whose records the backups keep for `window_ms`. A topic that stays is restored under another name.
pub fn sentence(topic: &str, window_ms: Option<i64>, keeps_topic: bool) -> String {
    let Some(window_ms) = window_ms else { return "This cannot be undone.".to_owned() };
    let (until, rename) =
        (minute(wall_millis().saturating_add(window_ms)), if keeps_topic { " --as NAME" } else { "" });
    format!("Until {until}, this can be undone with: hanzo-stream topics restore {topic}{rename}")
}

/// The same as a clause for the command line, after asking a broker, and the window if there is one.
pub async fn clause(client: &Client, topic: &str, keeps_topic: bool) -> (String, Option<i64>) {
    let window_ms = match client.undo_window(topic).await {
        Err(error) if error.is_unknown_node_message() => None,
        Err(error) => return (format!("whether this can be undone is unknown: {}", short_reason(&error)), None),
        Ok(window_ms) => window_ms,
    };
    let sentence = sentence(topic, window_ms, keeps_topic);
    let clause =
        sentence[..1].to_lowercase() + sentence[1..].trim_end_matches(if window_ms.is_some() { '\n' } else { '.' });
    (clause, window_ms)
}
