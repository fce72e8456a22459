//! The proof that a cluster's metadata accounts for the newest state of its object store.
//!
//! ```text
//! claims/{generation}/{sequence}    a random token
//! ```
//! A *renewal* commits the next claim to the metadata log, and then creates its object if that is absent. A process renews before its
//! first write, and before each object that [`publishes`] new records or metadata.
//!
//! - A cluster writes only while the newest claim in the store is that of its metadata.
//! - The metadata is at most one claim ahead of the store. Any broker stores that claim, so a crash between the two steps does no harm.
//! - Of two copies of the metadata, only one creates the next object. The other never finds its own claim to be the newest again.
//! - The newest claims are never deleted, and a claim counts only if a listing after its creation shows no later one.

use bytes::Bytes;
use stream_types::{StoreClaim, planted};

use crate::backup::Key;

/// The directory of all claims.
pub const CLAIMS: &str = "claims";
/// More than one, because the listing of a directory is not atomic.
const KEPT: usize = 4;
/// Old claims that one renewal deletes.
const DELETIONS_MAX: usize = 4;
/// A proof is given up after this many steps, if the cluster's other brokers keep overtaking it.
const STEPS_MAX: u32 = 100;

/// What the driver does next. After a failure it drops the proof.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// List a directory: [`Outcome::Keys`].
    List(String),
    /// Read an object: [`Outcome::Object`].
    Get(String),
    /// Create an object if it is absent: [`Outcome::Object`] with the content that it has then.
    Create(String, Bytes),
    /// The generation has no claims, as in a store of 0.3.0. Fail unless its backups can be this cluster's: [`Outcome::Accepted`].
    CheckBackups,
    /// Wait for all committed metadata: [`Outcome::CaughtUp`].
    CatchUp,
    /// Send the claim to the controller, and wait for the metadata with its decision: [`Outcome::Decided`].
    Commit(StoreClaim),
    /// The cluster may write. These old claims can be deleted.
    Proved(Vec<String>),
    /// Another copy of the cluster has written to the store.
    Lost,
    /// Begin a new proof later.
    Undecided,
}

/// The result of a [`Step`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub enum Outcome {
    Keys(Vec<String>),
    Object(Option<Bytes>),
    Accepted,
    CaughtUp,
    Decided,
}

/// One check of the claim, with or without a renewal.
#[derive(Debug)]
pub struct Proof {
    generation: u64,
    /// The token to renew with.
    token: Option<u64>,
    /// Claims from this sequence on were made after the proof began, by any broker of the cluster.
    fresh_from: u64,
    /// The metadata's claim before the last listing.
    listed_with: StoreClaim,
    /// The sequences in that listing, in order.
    listed: Vec<u64>,
    /// The last object that was requested, and its content.
    object: (u64, Option<Bytes>),
    steps: u32,
}

/// Whether the object makes new state visible: a manifest of a backup or of tiered segments, or an object of the archive.
pub fn publishes(key: &str) -> bool {
    matches!(Key::parse(key), Some(Key::Manifest(..))) || key.contains("/manifest-") || key.ends_with(".jsonl.gz")
}

/// The generation of a claim's object.
pub fn generation_of(key: &str) -> Option<u64> {
    key.strip_prefix(CLAIMS)?.split('/').nth(1)?.parse().ok()
}

/// The sequence of a claim's object.
pub fn sequence_of(key: &str) -> Option<u64> {
    key.rsplit('/').next()?.parse().ok()
}

/// A claim that metadata with `own` never accounts for. Once it is stored, that cluster writes nothing until it takes the store over.
pub fn foreign_claim(generation: u64, own: StoreClaim, token: u64) -> (String, Bytes) {
    // Beyond the renewals that may be under way.
    (key(generation, own.sequence.saturating_add(1_000)), encode(token))
}

impl Proof {
    /// `own` is the claim in the metadata. With a random `token`, the proof includes a renewal.
    pub fn begin(generation: u64, own: StoreClaim, token: Option<u64>) -> (Proof, Step) {
        let token = token.filter(|_| own.sequence == 0 || !planted::is("a-claim-is-never-renewed"));
        let (listed, object) = (Vec::new(), (0, None));
        let mut proof = Proof { generation, token, fresh_from: u64::MAX, listed_with: own, listed, object, steps: 0 };
        let step = proof.list(own);
        (proof, step)
    }

    /// Takes the outcome of the last step. `own` is the claim in the metadata after that step.
    pub fn advance(&mut self, own: StoreClaim, outcome: Outcome) -> Step {
        self.steps += 1;
        match outcome {
            _ if self.steps > STEPS_MAX => Step::Undecided,
            Outcome::Keys(keys) => self.read_newest(own, &keys),
            Outcome::Object(content) => {
                let is_newest = content.is_some() && self.listed.last() == Some(&self.object.0);
                self.object.1 = content;
                if is_newest { self.compare(own).unwrap_or(Step::CatchUp) } else { self.list(own) }
            }
            Outcome::CaughtUp if own == self.listed_with => Step::Lost,
            Outcome::Accepted | Outcome::CaughtUp => self.compare(own).unwrap_or_else(|| self.list(own)),
            Outcome::Decided => {
                let is_other = Some(own.token) != self.token;
                self.fresh_from = self.fresh_from.min(own.sequence.saturating_add(u64::from(is_other)));
                self.compare(own).unwrap_or_else(|| self.list(own))
            }
        }
    }

    fn list(&mut self, own: StoreClaim) -> Step {
        self.listed_with = own;
        Step::List(format!("{CLAIMS}/{}", self.generation))
    }

    fn read_newest(&mut self, own: StoreClaim, keys: &[String]) -> Step {
        let parse = |key: &String| sequence_of(key).filter(|sequence| self.key(*sequence) == *key);
        self.listed = keys.iter().filter_map(parse).collect();
        self.listed.sort_unstable();
        match (self.listed.last().copied(), &self.object) {
            (None, _) => Step::CheckBackups,
            (Some(newest), (read, Some(_))) if newest == *read => self.compare(own).unwrap_or(Step::CatchUp),
            (Some(newest), _) => {
                self.object = (newest, None);
                Step::Get(self.key(newest))
            }
        }
    }

    /// `None` if the newest claim in the store is neither `own` nor its predecessor.
    fn compare(&mut self, own: StoreClaim) -> Option<Step> {
        let is_newest = |sequence: u64, token: u64| match self.listed.last() {
            Some(newest) if planted::is("a-claim-is-known-by-its-number") => *newest == sequence,
            Some(_) => self.object == (sequence, Some(encode(token))),
            None => sequence == 0,
        };
        if is_newest(own.sequence, own.token) {
            return Some(match self.token {
                Some(token) if own.sequence < self.fresh_from => Step::Commit(own.next(token)),
                Some(_) => {
                    let old = self.listed.iter().take(self.listed.len().saturating_sub(KEPT).min(DELETIONS_MAX));
                    Step::Proved(old.map(|sequence| self.key(*sequence)).collect())
                }
                None => Step::Proved(Vec::new()),
            });
        }
        if !self.listed.is_empty() && !is_newest(own.sequence.checked_sub(1)?, own.previous) {
            return None;
        }
        self.object = (own.sequence, None);
        Some(Step::Create(self.key(own.sequence), encode(own.token)))
    }

    fn key(&self, sequence: u64) -> String {
        key(self.generation, sequence)
    }
}

fn key(generation: u64, sequence: u64) -> String {
    format!("{CLAIMS}/{generation}/{sequence:020}")
}

fn encode(token: u64) -> Bytes {
    format!("{token:016x}\n").into()
}
