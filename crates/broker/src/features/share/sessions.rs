//! Share sessions: the partitions that a member fetches from this broker.
//!
//! A session ends with its final request or its connection, which releases the member's records. A new session of the member
//! replaces it and keeps them. At the limit, a new session evicts one of the connection that has the most, so that none can take all.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use stream_partition::share::Owner;
use stream_types::{ErrorCode, limits};

use super::memory::{Allowance, Charge};
use super::{PartitionId, Queues};
use crate::context::Context;
use crate::net::{Memory, Session};
use crate::stopping::Stopping;

/// Opens a session.
pub(crate) const INITIAL_EPOCH: i32 = 0;
/// Closes it.
pub(crate) const FINAL_EPOCH: i32 = -1;

/// The part of `hanzo.memory.bytes` that sessions may have.
const MEMORY_PART: usize = 8;
const SESSION_BYTES: usize = 512;
/// A partition in a session, and in its waiting fetch.
const PARTITION_BYTES: usize = 256;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct MemberKey {
    pub(crate) group_id: Arc<str>,
    pub(crate) member_id: Owner,
}

/// What a request does to its session.
#[derive(Debug, Default)]
pub(crate) struct SessionUpdate {
    pub(crate) epoch: i32,
    pub(crate) added: Vec<PartitionId>,
    pub(crate) forgotten: Vec<PartitionId>,
    /// Whether it acquires records.
    pub(crate) fetches: bool,
}

/// A session as one request sees it.
#[derive(Debug, Default)]
pub(crate) struct ShareSession {
    /// Each fetch begins with another one, so that none starves. Empty unless the request fetches.
    pub(crate) partitions: Vec<PartitionId>,
    /// Signals that the session was closed or replaced, after which its waiting fetch must acquire nothing.
    pub(crate) ended: Stopping,
}

#[derive(Debug)]
pub(super) struct Sessions {
    /// `group.share.max.share.sessions`
    count_max: usize,
    allowance: Arc<Allowance>,
    by_member: Mutex<HashMap<MemberKey, Entry>>,
}

#[derive(Debug)]
struct Entry {
    connection: u64,
    next_epoch: i32,
    fetch_count: usize,
    partitions: BTreeSet<PartitionId>,
    ended: Stopping,
    charge: Charge,
}

/// Closes the sessions of a connection when that drops it.
#[derive(Debug)]
struct ConnectionGuard {
    queues: Arc<Queues>,
    connection: u64,
}

impl Sessions {
    pub(super) fn new(context: &Context, memory: &Arc<Memory>) -> Sessions {
        let count_max = context.static_config.effective_number(&context.image(), "group.share.max.share.sessions");
        Sessions {
            count_max: count_max.unwrap_or(0) as usize,
            allowance: Allowance::new(memory, MEMORY_PART),
            by_member: Mutex::default(),
        }
    }

    pub(super) fn count(&self) -> usize {
        self.by_member.lock().len()
    }

    fn update(&self, connection: u64, key: &MemberKey, update: SessionUpdate) -> Result<ShareSession, ErrorCode> {
        let mut by_member = self.by_member.lock();
        if update.epoch == FINAL_EPOCH {
            return by_member.remove(key).map(|_| ShareSession::default()).ok_or(ErrorCode::ShareSessionNotFound);
        }
        if update.epoch == INITIAL_EPOCH {
            by_member.remove(key);
            if by_member.len() >= self.count_max || self.allowance.is_exhausted() {
                let evicted = excess_session(&by_member, connection).ok_or(ErrorCode::ShareSessionLimitReached)?;
                by_member.remove(&evicted);
            }
            let (partitions, ended, charge) = (BTreeSet::new(), Stopping::default(), self.allowance.charge());
            by_member.insert(
                key.clone(),
                Entry { connection, next_epoch: INITIAL_EPOCH, fetch_count: 0, partitions, ended, charge },
            );
        }
        let entry = by_member.get_mut(key).ok_or(ErrorCode::ShareSessionNotFound)?;
        if update.epoch != entry.next_epoch {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        entry.connection = connection;
        entry.next_epoch = update.epoch.checked_add(1).unwrap_or(1);
        let before = entry.partitions.len();
        entry.partitions.extend(update.added);
        for id in &update.forgotten {
            entry.partitions.remove(id);
        }
        let count = entry.partitions.len();
        if count > limits::PARTITIONS_PER_REQUEST_MAX || (count > before && self.allowance.is_exhausted()) {
            by_member.remove(key);
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        entry.charge.resize(SESSION_BYTES + key.group_id.len() + count * PARTITION_BYTES);
        let mut partitions = Vec::new();
        if update.fetches && count > 0 {
            partitions.extend(&entry.partitions);
            partitions.rotate_left(entry.fetch_count % count);
            entry.fetch_count += 1;
        }
        Ok(ShareSession { partitions, ended: entry.ended.clone() })
    }
}

/// The largest session of the connection with the most, if that still has as many as `connection` afterwards.
fn excess_session(by_member: &HashMap<MemberKey, Entry>, connection: u64) -> Option<MemberKey> {
    let mut counts = BTreeMap::<u64, usize>::new();
    by_member.values().for_each(|entry| *counts.entry(entry.connection).or_default() += 1);
    let own = counts.get(&connection).copied().unwrap_or(0);
    let (greediest, _) = counts.into_iter().max_by_key(|(_, count)| *count).filter(|(_, count)| *count > own + 1)?;
    let sessions = by_member.iter().filter(|(_, entry)| entry.connection == greediest);
    sessions.max_by_key(|(key, entry)| (entry.partitions.len(), &key.member_id)).map(|(key, _)| key.clone())
}

impl Queues {
    /// Opens, continues or closes the member's session. After closing it, call [`Queues::release_all`].
    ///
    /// # Errors
    /// SHARE_SESSION_NOT_FOUND, INVALID_SHARE_SESSION_EPOCH or SHARE_SESSION_LIMIT_REACHED.
    pub(crate) fn update_session(
        self: &Arc<Self>,
        client: &Session,
        key: &MemberKey,
        update: SessionUpdate,
    ) -> Result<ShareSession, ErrorCode> {
        let connection = client.number;
        client.visit.guard_share_sessions(|| Box::new(ConnectionGuard { queues: Arc::clone(self), connection }));
        self.sessions.update(connection, key, update)
    }

    /// Releases every record that the member holds on this broker.
    pub(crate) fn release_all(self: &Arc<Self>, key: &MemberKey) {
        let queues = self.of_group(&key.group_id);
        for queue in &queues {
            queue.update(|machine, now| machine.release_all(now, &key.member_id));
        }
        self.write(&queues);
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.ended.request();
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        // The broker's own stop is no failed delivery.
        if self.queues.context.stopping.is_requested() {
            return;
        }
        // Locked throughout, so that the member's next session acquires nothing that would be released here.
        let mut by_member = self.queues.sessions.by_member.lock();
        for (key, entry) in by_member.extract_if(|_, entry| entry.connection == self.connection) {
            drop(entry);
            self.queues.release_all(&key);
        }
    }
}
