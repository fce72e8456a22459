//! Lets a cluster's writes pass as `stream_store` does: each after a proof of the claim, with a renewal if the object publishes.
//!
//! Proofs run concurrently, as on several brokers, and may be cut off after any step has taken effect.

use std::collections::BTreeMap;

use bytes::Bytes;
use stream_store_logic::claim::{Outcome, Proof, Step, publishes};
use stream_types::StoreClaim;

use super::Request;
use crate::random::{Random, Stream};

#[derive(Debug)]
pub(super) struct Gate<Token> {
    /// In the cluster's metadata.
    claim: StoreClaim,
    has_renewed: bool,
    waiting: Vec<Waiting<Token>>,
    pub(super) random: Random,
    pub(super) facts: Facts,
}

/// What has become of the writes that were requested since the disks were copied.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Facts {
    pub(super) is_copied: bool,
    pub(super) has_written: bool,
    pub(super) has_renewed: bool,
    pub(super) has_lost: bool,
}

#[derive(Debug)]
struct Waiting<Token> {
    token: Token,
    request: Request,
    proof: Proof,
    step: Step,
    renews: bool,
    is_after_copy: bool,
}

impl<Token> Gate<Token> {
    pub(super) fn new(seed: u64) -> Gate<Token> {
        let (claim, facts) = Default::default();
        Gate { claim, has_renewed: false, waiting: Vec::new(), random: Random::new(seed, Stream::Network), facts }
    }

    pub(super) fn enter(&mut self, token: Token, request: Request) {
        let renews = !self.has_renewed
            || matches!(&request, Request::Put { key, .. } | Request::Create { key, .. } if publishes(key));
        let (proof, step) = Proof::begin(0, self.claim, renews.then(|| self.random.draw()));
        self.waiting.push(Waiting { token, request, proof, step, renews, is_after_copy: self.facts.is_copied });
    }

    pub(super) fn restart(&mut self) {
        self.has_renewed = false;
        self.waiting.clear();
    }

    /// Returns the writes that are decided; `None` for one that fails.
    pub(super) fn advance(&mut self, objects: &mut BTreeMap<String, Bytes>) -> Vec<(Token, Option<Request>)> {
        let mut decided = Vec::new();
        for _ in 0..self.random.below(8 * self.waiting.len() as u64 + 1) {
            if self.waiting.is_empty() {
                break;
            }
            let mut one = self.waiting.swap_remove(self.random.below(self.waiting.len() as u64) as usize);
            let outcome = self.perform(&one.step, objects).filter(|_| !self.random.chance(10));
            if let Some(outcome) = outcome {
                one.step = one.proof.advance(self.claim, outcome);
                self.waiting.push(one);
                continue;
            }
            let passes = matches!(one.step, Step::Proved(_));
            self.has_renewed |= passes && one.renews;
            self.facts.has_written |= passes && one.is_after_copy;
            self.facts.has_renewed |= passes && one.is_after_copy && one.renews;
            self.facts.has_lost |= one.step == Step::Lost;
            decided.push((one.token, passes.then_some(one.request)));
        }
        decided
    }

    /// `None` for the last step of a proof.
    fn perform(&mut self, step: &Step, objects: &mut BTreeMap<String, Bytes>) -> Option<Outcome> {
        Some(match step {
            Step::List(directory) => {
                Outcome::Keys(objects.keys().filter(|key| key.starts_with(directory)).cloned().collect())
            }
            Step::Get(key) => Outcome::Object(objects.get(key).cloned()),
            Step::Create(key, bytes) => {
                Outcome::Object(Some(objects.entry(key.clone()).or_insert_with(|| bytes.clone()).clone()))
            }
            Step::CheckBackups => Outcome::Accepted,
            Step::CatchUp => Outcome::CaughtUp,
            Step::Commit(claim) => {
                if *claim == self.claim.next(claim.token) {
                    self.claim = *claim;
                }
                Outcome::Decided
            }
            Step::Proved(old) => {
                old.iter().for_each(|key| drop(objects.remove(key)));
                return None;
            }
            Step::Lost | Step::Undecided => return None,
        })
    }
}
