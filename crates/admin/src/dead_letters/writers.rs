//! Whose dead letters a replay sends. It produces with the operator's permissions, so a client's letter is sent only if that client may
//! write the target itself, or if the operator trusts it. The others are held back.
//!
//! One writer's letters for one target are all sent or all held back, so that the progress can name them in little space.

use std::collections::{BTreeMap, BTreeSet};

use stream_client::{AuthorizeWriters, Client, LetterWriter};
use stream_types::limits::TOPIC_NAME_CHARS_MAX;

use super::letter::Letter;
use super::progress::{Hold, Holds};
use crate::error::{AdminError, Tried};

/// Writes in one request.
const REQUEST_WRITES_MAX: usize = 100;

/// The writers and targets of letters that no broker has made, each with its first offset by partition.
#[derive(Debug, Default)]
pub(super) struct Writes(BTreeMap<(LetterWriter, String), BTreeMap<i32, i64>>);

/// Which of them are sent.
#[derive(Debug, Default)]
pub(super) struct Verdicts {
    /// Targets, by the writer's name.
    allowed: BTreeMap<String, BTreeSet<String>>,
    pub(super) holds: Holds,
}

/// Checks the names of the writers to trust.
pub(super) fn check_trusted(names: &[String]) -> Result<(), AdminError> {
    for name in names {
        let is_user = name.strip_prefix("User:").is_some_and(|user| !user.is_empty());
        if !is_user && name != LetterWriter::Unknown.name() {
            return Err(AdminError::usage(format!(
                "cannot trust '{name}': name a writer as the preview does, User:NAME or unknown"
            )));
        }
    }
    Ok(())
}

impl Writes {
    pub(super) fn add(&mut self, letter: &Letter) {
        if letter.writer != LetterWriter::Broker {
            let first_offsets = self.0.entry((letter.writer.clone(), letter.topic.clone())).or_default();
            let first = first_offsets.entry(letter.partition).or_insert(letter.offset);
            *first = letter.offset.min(*first);
        }
    }

    /// Asks a broker about the writers that are not `trusted`. `letters` is the dead-letter topic.
    pub(super) async fn authorize(
        &self,
        client: &Client,
        letters: &str,
        trusted: &[String],
    ) -> Result<Verdicts, AdminError> {
        let mut denied = BTreeSet::new();
        let mut undecided = Vec::new();
        for (writer, target) in self.0.keys() {
            if trusted.iter().any(|name| name == writer.name()) {
                continue;
            }
            match writer {
                LetterWriter::Client(login) if target.len() <= TOPIC_NAME_CHARS_MAX => {
                    undecided.push((login.clone(), target.clone()));
                }
                _ => {
                    denied.insert((writer.name().to_owned(), target.clone()));
                }
            }
        }

        for writes in undecided.chunks(REQUEST_WRITES_MAX) {
            let request = AuthorizeWriters { letters: letters.to_owned(), writes: writes.to_vec() };
            let response = client.authorize_writers(&request).await;
            let allowed = response.tried(|| format!("authorizing the writers of topic '{letters}'"))?;
            for (index, (login, target)) in request.writes.into_iter().enumerate() {
                if allowed.get(index) != Some(&true) {
                    denied.insert((login.user, target));
                }
            }
        }

        Ok(self.verdicts(&denied))
    }

    /// `denied` has the names of writers, and their targets.
    fn verdicts(&self, denied: &BTreeSet<(String, String)>) -> Verdicts {
        let mut verdicts = Verdicts::default();
        let mut first_held = BTreeMap::<(i32, &str), i64>::new();
        for ((writer, target), first_offsets) in &self.0 {
            let name = writer.name();
            if !denied.contains(&(name.to_owned(), target.clone())) {
                verdicts.allowed.entry(name.to_owned()).or_default().insert(target.clone());
                continue;
            }
            for (partition, offset) in first_offsets {
                let first = first_held.entry((*partition, name)).or_insert(*offset);
                *first = (*first).min(*offset);
            }
        }

        for ((partition, writer), from) in first_held {
            let except = verdicts.allowed.get(writer).cloned().unwrap_or_default();
            verdicts.holds.entry(partition).or_default().push(Hold { writer: writer.to_owned(), from, except });
        }
        verdicts
    }
}

impl Verdicts {
    /// False also for a writer and a target that were not asked about.
    pub(super) fn allows(&self, letter: &Letter) -> bool {
        letter.writer == LetterWriter::Broker
            || self.allowed.get(letter.writer.name()).is_some_and(|targets| targets.contains(&letter.topic))
    }
}
