//! The note about `Group:` ACLs that have applied to nobody, because no token had the groups claim.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stream_types::ProblemKind;

use super::problem::Problem;

/// The tokens that one broker has accepted since it started.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TokensSeen {
    pub broker: i32,
    /// Its `hanzo.oauth.groups.claim.name`.
    pub claim: Option<String>,
    pub with_claim: u64,
    pub without_claim: u64,
}

/// A broker may see only services without groups, so one token with the claim clears all brokers that read the same claim. It proves
/// nothing for a broker that is configured with another.
pub(super) fn notes(seen: &[TokensSeen]) -> Vec<Problem> {
    let mut brokers_by_claim = BTreeMap::<Option<&str>, Vec<String>>::new();
    for tokens in seen.iter().filter(|tokens| tokens.without_claim > 0) {
        brokers_by_claim.entry(tokens.claim.as_deref()).or_default().push(tokens.broker.to_string());
    }
    for tokens in seen.iter().filter(|tokens| tokens.with_claim > 0) {
        brokers_by_claim.remove(&tokens.claim.as_deref());
    }
    brokers_by_claim.into_iter().map(|(claim, brokers)| note(claim, &brokers)).collect()
}

fn note(claim: Option<&str>, brokers: &[String]) -> Problem {
    let cause = match claim {
        Some(claim) => format!("no token since startup had the claim '{claim}'; check hanzo.oauth.groups.claim.name"),
        None => "clients log in with tokens, but hanzo.oauth.groups.claim.name is not set".to_owned(),
    };
    let noun = if brokers.len() == 1 { "broker" } else { "brokers" };
    let message =
        format!("on {noun} {}, ACLs for Group: principals allow and deny nothing: {cause}", brokers.join(", "));
    Problem::new(ProblemKind::MissingGroupsClaim, claim.unwrap_or_default(), message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(broker: i32, claim: Option<&str>, with_claim: u64, without_claim: u64) -> TokensSeen {
        TokensSeen { broker, claim: claim.map(str::to_owned), with_claim, without_claim }
    }

    #[test]
    fn a_token_with_the_claim_clears_the_brokers_that_read_the_same_claim() {
        let groups = Some("groups");
        assert_eq!(notes(&[seen(1, groups, 0, 0)]), []);
        assert_eq!(notes(&[seen(1, groups, 0, 9), seen(2, groups, 0, 0)]), [note(groups, &["1".into()])]);
        assert_eq!(notes(&[seen(1, groups, 0, 9), seen(2, groups, 1, 0)]), []);
        for other in [Some("grops"), None] {
            assert_eq!(notes(&[seen(1, groups, 1, 0), seen(2, other, 0, 1)]), [note(other, &["2".into()])]);
        }
    }
}
