//! `hanzo.capture.tokens`: which team an SDK's token stands for.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;

/// The owner of events.
#[derive(Debug)]
pub struct Team {
    /// The id, which is the key of its records.
    pub key: Bytes,
    /// The id as a JSON string.
    pub(crate) json: String,
}

/// Teams by token.
#[derive(Debug, Default)]
pub struct Tokens(HashMap<String, Arc<Team>>);

impl Tokens {
    /// Reads `token:team_id,...`, which the configuration has validated.
    pub fn parse(text: &str) -> Tokens {
        let entries = text.split(',').filter_map(|entry| entry.split_once(':')).map(|(token, team)| {
            let team = team.trim();
            let json = serde_json::Value::from(team).to_string();
            (token.trim().to_owned(), Arc::new(Team { key: Bytes::copy_from_slice(team.as_bytes()), json }))
        });
        Tokens(entries.collect())
    }

    /// Whether every request would be refused.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn team(&self, token: &str) -> Option<&Arc<Team>> {
        self.0.get(token)
    }
}
