//! What the machine wants done.

use bytes::Bytes;

use crate::group::reply::GroupReply;
use crate::share::StateJob;
use crate::{CoordinatorEvent, TxnMarker, TxnProducer};

/// A record for a coordinator's topic in Kafka's format, ready to append.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CoordinatorRecord {
    /// The kind's number and the key.
    pub key: Bytes,
    /// The value behind its version; `None` deletes what the key names.
    pub value: Option<Bytes>,
}

impl CoordinatorRecord {
    /// What key and value take (bytes).
    pub fn size(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Bytes::len)
    }
}

/// What came of one command or one passage of time.
///
/// The records are to be appended in order and replayed once the append is accepted. The replies may
/// leave when these records and everything proposed before are committed. A token that is not
/// answered here comes back in a later step.
#[derive(Debug)]
#[must_use]
pub struct Step<Token, Reply = GroupReply, Request = StateJob> {
    /// To append, in this order.
    pub records: Vec<CoordinatorRecord>,
    /// To answer once the records are committed.
    pub replies: Vec<(Token, Reply)>,
    /// Whether the records go into one batch, so that a crash keeps all or none. Bulk deletions opt out.
    pub is_atomic: bool,
    /// What kind of batch is appended.
    pub kind: StepKind,
    /// To send once the records are committed.
    pub requests: Vec<Request>,
    /// Whether the records and replies may wait briefly for a later step, to share its sync. A request ends the wait, and so does a
    /// step that cannot linger.
    pub can_linger: bool,
    /// To log.
    pub events: Vec<CoordinatorEvent>,
}

/// What kind of batch a step appends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StepKind {
    /// Records that count at once. They may share a batch with those of other steps.
    Plain,
    /// Records of this producer's transaction, in a batch of their own.
    Transactional(TxnProducer),
    /// A marker. The step has no records.
    Marker(TxnMarker),
}

impl<Token, Reply, Request> Step<Token, Reply, Request> {
    /// Nothing to do.
    pub fn new() -> Self {
        Step {
            records: Vec::new(),
            replies: Vec::new(),
            is_atomic: true,
            kind: StepKind::Plain,
            requests: Vec::new(),
            can_linger: false,
            events: Vec::new(),
        }
    }

    /// Whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        let has_marker = matches!(self.kind, StepKind::Marker(_));
        self.records.is_empty() && self.replies.is_empty() && self.requests.is_empty() && !has_marker
    }
}

impl<Token, Reply, Request> Default for Step<Token, Reply, Request> {
    fn default() -> Self {
        Step::new()
    }
}
