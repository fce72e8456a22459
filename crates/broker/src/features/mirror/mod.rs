//! Mirror topics: connections, tasks and timers for the machines of `stream_mirror`.
//!
//! Every broker copies the partitions that it leads (`leaders`, `routes`, `fetcher`). The unfenced broker with the lowest id is also
//! the *mirror coordinator*: it compares the clusters (`rounds`), and serves the command line. Without mirrors, the tasks only wait
//! for the metadata to change.

mod audit;
mod commands;
mod fetcher;
mod groups;
mod hidden_topics;
mod history;
mod late_records;
mod leaders;
mod log_pair;
mod peers;
mod plan;
mod ranges;
mod rejoin;
mod review;
mod role;
mod rounds;
mod routes;
mod security;
mod share_groups;
mod source;
mod source_leader;
mod start;
mod transactional_producers;
mod verify;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stream_metadata::commands::mirror::{AlterMirrors, TopicTransition};
use stream_metadata::commands::{AuditedCommand, SuppliedEvent};
use stream_metadata::{Command, MetadataImage, Reply};
use stream_mirror::api::{Refusal, Status};
use stream_mirror::rejoin::PromotedTopic;
use stream_mirror::status::{Round, Unshared};
use stream_types::{PartitionIndex, Uuid, WallMillis};
use tokio::sync::{Notify, watch};

pub(crate) use peers::PeerRequest;

use crate::context::Context;
use crate::coordinators::shards::GroupCoordinator;
use crate::coordinators::share_state::ShareState;
use crate::coordinators::transactions::Transactions;
use crate::features::registry::Schemas;
use crate::features::retention_groups::RetentionGroups;
use crate::features::store::StoreState;
use crate::quorum_driver::{LEADERLESS_MAX, Submission};
use crate::replication::Throttle;
use crate::security::audit::{AuditTrail, AuditedChange};
use crate::security::credentials::Credentials;

/// The one refusal after which a change may have happened.
const UNCONFIRMED: &str = "this cluster's controller has not confirmed the change";
/// Bounds an entry of the metadata log. A larger topic has a command of its own.
const PARTITIONS_PER_COMMAND: usize = 2_000;

type PartitionKey = (Uuid, PartitionIndex);

/// The other parts of the broker that mirrors use.
#[derive(Debug)]
pub(crate) struct MirrorServices {
    pub(crate) groups: Arc<GroupCoordinator>,
    pub(crate) share_state: Arc<ShareState>,
    pub(crate) transactions: Arc<Transactions>,
    pub(crate) retention_groups: Arc<RetentionGroups>,
    pub(crate) store: Arc<StoreState>,
    pub(crate) schemas: Arc<Schemas>,
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) audit: Arc<AuditTrail>,
}

/// This broker's part in mirroring.
#[derive(Debug)]
pub(crate) struct Mirrors {
    context: Arc<Context>,
    services: MirrorServices,
    led: watch::Sender<Arc<BTreeMap<PartitionKey, Arc<leaders::Led>>>>,
    /// `hanzo.mirror.bytes.per.second`
    throttle: Throttle,
    needs_routes: Notify,
    needs_round: Notify,
    round: watch::Sender<Arc<Round>>,
    /// Kept between the requests of `mirror verify`.
    verify_source: Mutex<Option<source::Source>>,
    /// Of `promote --quiet-time`, by topic. Each renewal repeats it, and a new coordinator waits the default until then.
    quiet_times: Mutex<BTreeMap<Uuid, Duration>>,
    /// The topics that the other cluster has promoted, as last seen, and what each cluster has got in them since.
    peer_promotions: Mutex<Vec<(PromotedTopic, Option<Unshared>)>>,
}

impl Mirrors {
    pub(crate) fn new(context: Arc<Context>, services: MirrorServices) -> Mirrors {
        Mirrors {
            context,
            services,
            led: watch::Sender::default(),
            throttle: Throttle::default(),
            needs_routes: Notify::new(),
            needs_round: Notify::new(),
            round: watch::Sender::default(),
            verify_source: Mutex::default(),
            quiet_times: Mutex::default(),
            peer_promotions: Mutex::default(),
        }
    }

    /// Starts the tasks when the cluster gets its first mirror. Call it once the broker is registered.
    pub(crate) fn start(self: &Arc<Self>) {
        if self.context.config.mirror_source_file.is_some() {
            self.context.spawn("mirror peer", role::watch_peer(Arc::clone(self)));
        }
        let mirrors = Arc::clone(self);
        self.context.spawn("mirror start", async move {
            let (context, shared) = (&mirrors.context, || Arc::clone(&mirrors));
            drop(context.metadata.changes().wait_for(|image| !image.mirror_source().cluster_id.is_empty()).await);
            context.spawn("mirror leaders", leaders::follow_metadata(shared()));
            context.spawn("mirror reports", leaders::report(shared()));
            context.spawn("mirror holds", leaders::check_holds(shared()));
            context.spawn("mirror routes", routes::run(shared()));
            context.spawn("mirror coordinator", rounds::run(shared()));
        });
    }

    /// The status as of the last round, if this broker is the coordinator.
    pub(crate) fn last_status(&self, image: &MetadataImage) -> Option<Status> {
        let round = Arc::clone(&self.round.borrow());
        self.is_coordinator(image).then(|| self.status_of(&round, image, self.context.clock.wall()))
    }

    fn status_of(&self, round: &Round, image: &MetadataImage, now: WallMillis) -> Status {
        let mut status = round.status(image, &self.context.static_config, now);
        status.problems.splice(..0, self.second_primary(image));
        status
    }

    /// It does no harm if two brokers believe so for a while: every change that they request is conditional.
    fn is_coordinator(&self, image: &MetadataImage) -> bool {
        image.unfenced_brokers().next().is_some_and(|first| first.id == self.context.node_id())
    }

    /// Returns what was refused, with the reasons.
    async fn submit(&self, command: AlterMirrors) -> Result<Vec<(String, String)>, Refusal> {
        let submission = self.context.controller.commit(&Command::AlterMirrors(command), LEADERLESS_MAX).await;
        self.wait_for_outcome(submission).await
    }

    /// As [`Mirrors::submit`], with the command's audit events. Without a client, the broker acts by itself.
    async fn submit_audited(
        &self,
        client: Option<&AuditedChange>,
        command: AlterMirrors,
        events: Vec<SuppliedEvent>,
    ) -> Result<Vec<(String, String)>, Refusal> {
        let command = Command::AlterMirrors(command);
        let submission = if let Some(client) = client {
            client.commit_step(&self.context, command, events).await
        } else {
            let audited = AuditedCommand { events, ..AuditedCommand::new(self.context.node_id(), None, command) };
            Box::pin(self.services.audit.commit(&self.context, audited, LEADERLESS_MAX)).await
        };
        self.wait_for_outcome(submission).await
    }

    async fn wait_for_outcome(&self, submission: Submission) -> Result<Vec<(String, String)>, Refusal> {
        let has_lost_reply = submission.has_lost_reply;

        match self.services.audit.wait_until_logged(&self.context, submission).await {
            Ok(Reply::AlterMirrors(Ok(refused))) if refused.is_empty() => Ok(refused),
            // After a lost reply, the retry may be refused because the first attempt has made the change.
            Ok(Reply::AlterMirrors(reply)) if !has_lost_reply => reply.map_err(|error| error.message.into()),
            Ok(_) | Err(_) => Err(Refusal::retriable(UNCONFIRMED)),
        }
    }

    async fn submit_transitions(&self, transitions: Vec<TopicTransition>) -> Result<Vec<(String, String)>, Refusal> {
        let (image, mut refused) = (self.context.image(), Vec::new());
        for some in commands_of(transitions, |it| partitions_of(&image, it)) {
            refused.extend(self.submit(AlterMirrors::Transitions(some)).await?);
        }
        Ok(refused)
    }

    /// Each transition is committed with its audit event.
    async fn submit_audited_transitions(
        &self,
        client: Option<&AuditedChange>,
        transitions: Vec<(TopicTransition, SuppliedEvent)>,
    ) -> Result<Vec<(String, String)>, Refusal> {
        let image = self.context.image();
        let commands = commands_of(transitions, |(it, _)| partitions_of(&image, it));

        let mut refused = Vec::new();
        for some in commands {
            let (transitions, events): (Vec<TopicTransition>, Vec<SuppliedEvent>) = some.into_iter().unzip();
            refused.extend(self.submit_audited(client, AlterMirrors::Transitions(transitions), events).await?);
        }
        Ok(refused)
    }
}

fn partitions_of(image: &MetadataImage, transition: &TopicTransition) -> usize {
    image.topics().by_id(transition.topic_id).map_or(0, |topic| topic.partition_count())
}

/// Divides topics among commands.
fn commands_of<T>(topics: Vec<T>, partition_count: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let (mut commands, mut size): (Vec<Vec<T>>, usize) = (Vec::new(), 0);
    for topic in topics {
        size += partition_count(&topic);
        match commands.last_mut().filter(|_| size <= PARTITIONS_PER_COMMAND) {
            Some(last) => last.push(topic),
            None => {
                size = partition_count(&topic);
                commands.push(vec![topic]);
            }
        }
    }
    commands
}
