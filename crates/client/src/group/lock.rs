//! A consumer group as a lock.
//!
//! The holder joins with an assignor name that no other client has, so the coordinator rejects every other JoinGroup with
//! INCONSISTENT_GROUP_PROTOCOL until the holder leaves or its session expires. A holder whose session expired cannot commit.

use std::collections::BTreeMap;
use std::time::Duration;

use stream_types::ErrorCode;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use super::{GroupConsumer, GroupOptions};
use crate::admin::offset_commit::Committer;
use crate::clock::random_u64;
use crate::{Client, ClientError, CommittedOffset, StartAt};

const RETRY_BACKOFF: Duration = Duration::from_millis(200);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// Tried in turn where the broker does not allow the default session timeout.
const OTHER_SESSION_TIMEOUTS: [Duration; 3] =
    [Duration::from_secs(45), Duration::from_secs(300), Duration::from_secs(6)];

/// The only member of a group. Dropping it leaves the group in the background.
#[derive(Debug)]
pub struct GroupLock {
    client: Client,
    committer: Committer,
    held: oneshot::Sender<()>,
    heartbeats: JoinHandle<()>,
}

impl GroupLock {
    /// Joins `group` once it has no other member; none if that takes longer than `wait_max`. `on_wait` is called before a wait.
    ///
    /// # Errors
    /// When the coordinator rejects the member for another reason, or cannot be reached.
    pub async fn acquire(
        client: &Client,
        group: &str,
        wait_max: Duration,
        on_wait: impl FnOnce(),
    ) -> Result<Option<GroupLock>, ClientError> {
        let mut member = GroupConsumer::new(client.clone(), GroupOptions::new(group, Vec::new(), StartAt::Earliest));
        member.assignor = format!("exclusive-{:016x}", random_u64());
        let (deadline, mut on_wait) = (Instant::now() + wait_max, Some(on_wait));
        let mut session_timeouts = OTHER_SESSION_TIMEOUTS.into_iter();
        while let Err(error) = member.join_without_partitions().await {
            match error.code() {
                Some(ErrorCode::InvalidSessionTimeout) => {
                    member.options.session_timeout = session_timeouts.next().ok_or(error)?;
                    continue;
                }
                Some(ErrorCode::InconsistentGroupProtocol | ErrorCode::GroupMaxSizeReached) => {}
                _ if super::rejoins(&error) => {}
                _ => return Err(error),
            }
            if Instant::now() >= deadline {
                return Ok(None);
            }
            if let Some(on_wait) = on_wait.take() {
                on_wait();
            }
            sleep(RETRY_BACKOFF).await;
        }
        let (generation, member_id) = (member.generation, member.member_id.clone());
        let committer = Committer { group: group.to_owned(), generation, member_id, instance_id: None };
        let (held, released) = oneshot::channel();
        Ok(Some(GroupLock {
            client: client.clone(),
            committer,
            held,
            heartbeats: tokio::spawn(hold(member, released)),
        }))
    }

    /// Commits offsets with their metadata. They are kept for `retention`, whatever `offsets.retention.minutes` says.
    ///
    /// # Errors
    /// Kafka's error for the first partition that has one; UNKNOWN_MEMBER_ID when the lock was lost.
    pub async fn commit(
        &self,
        offsets: &BTreeMap<(String, i32), CommittedOffset>,
        retention: Duration,
    ) -> Result<(), ClientError> {
        let offsets =
            offsets.iter().map(|(partition, committed)| (partition, committed.offset, committed.metadata.as_str()));
        self.client.commit(&self.committer, offsets, Some(retention)).await
    }

    /// Leaves the group, and waits for the coordinator's response.
    pub async fn release(self) {
        drop(self.held);
        let _ = self.heartbeats.await;
    }
}

/// Errors need no handling here: a lost session fails the next commit, and a member that cannot leave expires.
async fn hold(member: GroupConsumer, mut released: oneshot::Receiver<()>) {
    while timeout(HEARTBEAT_INTERVAL, &mut released).await.is_err() {
        let _ = member.heartbeat().await;
    }
    let _ = member.leave().await;
}
