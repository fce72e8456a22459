//! The plans behind the console's previews, until they are confirmed.
//!
//! A plan stays in the memory of the broker that made it, and its token names that broker. Any broker takes it from there, so it is
//! spent once in the whole cluster, also without a quorum. If that broker is down or has restarted, the change is previewed again.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use stream_admin::impact::Impact;
use stream_rpc::{NodeRequest, json_content};
use stream_security::same_secret;
use stream_types::Monotonic;
use stream_wire::node_message::MessageKind;

/// How long a preview can be confirmed.
const LIFETIME: Duration = Duration::from_secs(3600);
/// Plans of one user, so that a script's previews evict nobody else's, and of all users.
const PLANS_PER_USER_MAX: usize = 100;
const PLANS_MAX: usize = 1_000;
/// The offsets and impacts of all plans.
const BYTES_MAX: usize = 8_000_000;

/// What a preview showed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Plan {
    /// Of the requested change, the ids of its topics, and the old and new values.
    pub(crate) digest: String,
    /// The number of warnings. A broker of 0.9.0 cannot decode a plan without it.
    pub(crate) warnings: usize,
    /// The warnings and the loss.
    #[serde(default, skip_serializing_if = "Impact::is_empty")]
    pub(crate) impact: Impact,
    /// The absolute offsets that it applies, by topic and partition.
    pub(crate) offsets: BTreeMap<String, BTreeMap<i32, i64>>,
}

impl Plan {
    fn size_bytes(&self) -> usize {
        self.offsets.values().map(BTreeMap::len).sum::<usize>() * size_of::<(i32, i64)>() + self.impact.size_bytes()
    }
}

/// Spends a token.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct TakePlanRequest {
    pub(crate) token: String,
    /// The principal that confirms.
    pub(crate) user: String,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum TakenPlan {
    Plan(Plan),
    Spent,
    /// It has expired, or is another user's.
    Unknown,
}

json_content!(TakePlanRequest, TakenPlan);

impl NodeRequest for TakePlanRequest {
    const KIND: MessageKind = MessageKind::TakePlan;
    type Response = TakenPlan;
}

#[derive(Debug)]
struct Entry {
    token: String,
    user: String,
    made: Monotonic,
    /// None once it is spent.
    plan: Option<Plan>,
}

/// This broker's plans, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct Plans(Mutex<VecDeque<Entry>>);

impl Plans {
    pub(crate) fn insert(&self, token: String, user: String, plan: Plan, now: Monotonic) {
        let mut entries = self.0.lock();
        entries.retain(|entry| now.since(entry.made) < LIFETIME);
        if entries.iter().filter(|entry| entry.user == user).count() >= PLANS_PER_USER_MAX
            && let Some(oldest) = entries.iter().position(|entry| entry.user == user)
        {
            entries.remove(oldest);
        }
        let bytes = |entries: &VecDeque<Entry>| {
            entries.iter().flat_map(|entry| &entry.plan).map(Plan::size_bytes).sum::<usize>()
        };
        while entries.len() >= PLANS_MAX || bytes(&entries) > BYTES_MAX {
            entries.pop_front();
        }
        entries.push_back(Entry { token, user, made: now, plan: Some(plan) });
    }

    pub(crate) fn take(&self, request: &TakePlanRequest, now: Monotonic) -> TakenPlan {
        let mut entries = self.0.lock();
        let entry = entries.iter_mut().find(|entry| same_secret(entry.token.as_bytes(), request.token.as_bytes()));
        match entry.filter(|entry| entry.user == request.user && now.since(entry.made) < LIFETIME) {
            Some(entry) => entry.plan.take().map_or(TakenPlan::Spent, TakenPlan::Plan),
            None => TakenPlan::Unknown,
        }
    }
}
