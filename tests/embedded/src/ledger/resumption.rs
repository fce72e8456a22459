//! Rule 4 for each single client. The progress of a partition would hide one producer that stays locked out.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use super::Run;
use super::faults::for_at_most;
use crate::eventually;
use crate::virtual_host::is_virtual;

/// An election, a few request timeouts, and the pauses that clients make themselves. It is well below the minute after which a broker
/// stops waiting for a rejected batch.
pub(super) const RESUMPTION_MAX: Duration = Duration::from_secs(20);

/// A client of this round, with its partition or its instance.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum ClientId {
    Producer(i32),
    LimitedProducer(i32),
    TransactionalProducer(u64),
    Consumer,
    Committer,
    Member(u64),
    Worker(u64),
}

/// Whether each client has succeeded since the last check began.
#[derive(Default)]
pub(super) struct Successes(RefCell<BTreeMap<ClientId, bool>>);

impl Successes {
    pub(super) fn register(&self, client: ClientId) {
        self.0.borrow_mut().insert(client, false);
    }

    pub(super) fn record(&self, client: ClientId) {
        self.0.borrow_mut().insert(client, true);
    }

    pub(super) fn clear(&self) {
        self.0.borrow_mut().clear();
    }
}

impl Run {
    /// Waits until every running client has succeeded once more. At least one partition must be busy.
    pub(super) async fn wait_for_each_client(&self, when: &str) {
        for has_succeeded in self.successes.0.borrow_mut().values_mut() {
            *has_succeeded = false;
        }

        let what = format!("rule 4: each client succeeds {when}");
        let all_succeed = eventually(&what, async || self.stalled_clients().is_empty());
        if !is_virtual() {
            return all_succeed.await;
        }

        for_at_most(RESUMPTION_MAX.as_millis() as u64, all_succeed).await;
        let stalled = self.stalled_clients();
        assert!(stalled.is_empty(), "not within {RESUMPTION_MAX:?}: {what}: {stalled:?}");
    }

    fn stalled_clients(&self) -> Vec<ClientId> {
        let mut stalled = Vec::new();
        for (&client, &has_succeeded) in self.successes.0.borrow().iter() {
            let is_idle = match client {
                ClientId::Producer(partition) | ClientId::LimitedProducer(partition) => {
                    self.is_idle.get()[partition as usize]
                }
                _ => false,
            };
            if !has_succeeded && !is_idle {
                stalled.push(client);
            }
        }
        stalled
    }
}
