//! Committed offsets, and the group without members that holds retention.

use stream_types::ErrorCode;
use stream_wire::offset_commit::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use stream_wire::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestTopic, OffsetFetchResponse, OffsetFetchResponsePartition,
};

use super::TOTALS;
use super::link::{GROUP_COORDINATOR, Link, Route, tolerate};
use crate::ledger::resumption::ClientId;
use crate::ledger::{GROUP, PARTITIONS, Run, TOPIC};

/// The member has missed a rebalance, or one is going on.
pub(super) const FENCED_MEMBER: [ErrorCode; 5] = [
    ErrorCode::UnknownMemberId,
    ErrorCode::IllegalGeneration,
    ErrorCode::RebalanceInProgress,
    ErrorCode::StaleMemberEpoch,
    ErrorCode::FencedMemberEpoch,
];

pub(super) struct Commit<'a> {
    pub(super) group: &'a str,
    pub(super) member_id: &'a str,
    /// Or the member epoch.
    pub(super) generation: i32,
    pub(super) route: Route,
    pub(super) offset: i64,
    pub(super) metadata: &'a str,
}

impl Commit<'_> {
    /// From a client that is no member.
    pub(super) fn new(group: &str, route: Route, offset: i64) -> Commit<'_> {
        Commit { group, member_id: "", generation: -1, route, offset, metadata: "" }
    }
}

impl Run {
    /// Stays halfway through each partition, so that a retention hold has records both to release and to keep.
    pub(super) async fn commit_offsets(&self) {
        self.successes.register(ClientId::Committer);
        let mut random = self.new_random();
        let mut link = Link::new(self);
        while self.next_turn(&mut random, 500).await {
            let partition = *random.pick(&PARTITIONS);
            let stored = link.fetch_position(GROUP, partition).await;
            let offset = self.ends()[partition as usize] / 2;
            if stored < Some(offset) {
                // First, because the request can take effect without a response.
                self.model.borrow_mut().partition(partition).released_below = offset;
                link.commit(GROUP, &Commit::new(GROUP, (TOPIC, partition), offset))
                    .await
                    .expect("rule 4: it needs no membership");
                self.successes.record(ClientId::Committer);
            }
        }
    }

    /// The other groups have nothing to commit while their topic is refused.
    pub(in crate::ledger) async fn commit_in_new_group(&self) {
        let group = format!("new-{}", self.model.borrow_mut().new_id());
        let committed = Link::new(self).send_commit(&Commit::new(&group, (TOTALS, 0), 0)).await;
        committed.expect("rule 4: it needs no membership");
    }
}

impl Link<'_> {
    /// Commits a position in the topic, and tells the model.
    pub(super) async fn commit(&mut self, group: &'static str, commit: &Commit<'_>) -> Result<(), ErrorCode> {
        let timeouts = self.timeouts;
        let result = self.send_commit(commit).await;
        let mut model = self.run.model.borrow_mut();
        if self.timeouts > timeouts {
            model.delayed_commits.insert((group, commit.route.1, commit.offset));
        }
        result.map(|()| model.committed(group, commit.route.1, commit.offset))
    }

    /// Outside a transaction.
    pub(super) async fn send_commit(&mut self, commit: &Commit<'_>) -> Result<(), ErrorCode> {
        let (topic, partition_index) = commit.route;
        let partitions = vec![OffsetCommitRequestPartition {
            partition_index,
            committed_offset: commit.offset,
            committed_metadata: Some(commit.metadata.into()),
            ..Default::default()
        }];
        let request = OffsetCommitRequest {
            group_id: commit.group.into(),
            generation_id_or_member_epoch: commit.generation,
            member_id: commit.member_id.into(),
            topics: vec![OffsetCommitRequestTopic { name: topic.into(), partitions, ..Default::default() }],
            ..Default::default()
        };
        let (error, _) = self.call(GROUP_COORDINATOR, 9, &request, |it| it.topics[0].partitions[0].error_code).await;
        tolerate("OffsetCommit", error, &FENCED_MEMBER).inspect_err(|_| self.run.reach("fenced member"))
    }

    /// Where a group resumes in the topic, which is never before its last acknowledged commit. `None` while a transaction is pending.
    pub(super) async fn fetch_position(&mut self, group: &'static str, partition: i32) -> Option<i64> {
        let acknowledged = self.run.model.borrow().commits.get(&(group, partition)).copied();
        let stored = self.fetch_offset(group, (TOPIC, partition)).await?.committed_offset;
        let is_delayed = self.run.model.borrow().delayed_commits.contains(&(group, partition, stored));
        assert!(
            Some(stored) >= acknowledged || is_delayed,
            "rule 3: the commit of {group} in partition {partition} went back from {acknowledged:?} to {stored}"
        );
        Some(stored.max(0))
    }

    pub(super) async fn fetch_offset(&mut self, group: &str, route: Route) -> Option<OffsetFetchResponsePartition> {
        let request = OffsetFetchRequest {
            group_id: group.into(),
            topics: Some(vec![OffsetFetchRequestTopic { name: route.0.into(), partition_indexes: vec![route.1] }]),
            require_stable: true,
            ..Default::default()
        };
        self.forget_former_leaders();
        let (error, mut response) =
            self.call(GROUP_COORDINATOR, 7, &request, |it: &OffsetFetchResponse| it.error_code).await;
        let _ = tolerate("OffsetFetch", error, &[]);
        let stored = response.topics.swap_remove(0).partitions.swap_remove(0);
        let error = ErrorCode::from_code(stored.error_code).unwrap_or(ErrorCode::UnknownServerError);
        let is_stable = tolerate("OffsetFetch", error, &[ErrorCode::UnstableOffsetCommit]);
        is_stable.inspect_err(|_| self.run.reach("unstable offset")).ok().map(|()| stored)
    }
}
