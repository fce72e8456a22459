//! `topics restore`: a new topic is filled from the backups of an old one, while the cluster runs.
//!
//! 1. The broker that gets the request has every broker take a backup, finds the `source` and its `commits`, and stores a `plan`.
//! 2. The controller creates the topic as one that is being restored. Clients do not see it, and nothing expires in the store.
//! 3. Each leader copies its partition's batches (`fill`). It continues at its log end, so a restart or an election repeats nothing.
//! 4. When all are committed, one broker has the commits written, and the controller opens the topic (`complete`).

mod begin;
mod commits;
mod complete;
mod fill;
mod peers;
mod plan;
mod source;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use stream_client::{Finding, RestoreRefusal};
use stream_store::{Store, StoreError};
use stream_types::{PartitionIndex, ProblemKind, Uuid};
use tokio::sync::OnceCell;

use self::plan::Plan;
use crate::context::Context;
use crate::coordinators::shards::GroupCoordinator;
use crate::features::store::StoreState;

pub(crate) use peers::RestorePeerRequest;

/// This broker's part in restores of topics.
#[derive(Debug)]
pub(crate) struct TopicRestores {
    context: Arc<Context>,
    store: Arc<StoreState>,
    groups: Arc<GroupCoordinator>,
    /// Of the topics that are being restored.
    plans: Mutex<BTreeMap<Uuid, Arc<OnceCell<Arc<Plan>>>>>,
    /// Why partitions that this broker leads do not advance.
    obstacles: Mutex<BTreeMap<(Uuid, PartitionIndex), RestoreRefusal>>,
}

impl TopicRestores {
    pub(crate) fn new(context: Arc<Context>, store: Arc<StoreState>, groups: Arc<GroupCoordinator>) -> TopicRestores {
        TopicRestores { context, store, groups, plans: Mutex::default(), obstacles: Mutex::default() }
    }

    /// Call it once the broker is registered.
    pub(crate) fn start(self: &Arc<Self>) {
        if self.context.config.roles.broker {
            self.context.spawn("topic restores", Arc::clone(self).run());
        }
    }

    /// For `cluster status`.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let (image, obstacles) = (self.context.image(), self.obstacles.lock());
        let finding = |topic: &Arc<stream_metadata::TopicImage>| {
            let name = &*topic.name;
            match obstacles.iter().find(|((id, _), _)| *id == topic.id) {
                Some((_, obstacle)) => Finding::new(
                    ProblemKind::TopicRestoreStalled,
                    name,
                    format!("the restore of topic {name} is stalled: {}", obstacle.message),
                ),
                None => Finding::new(
                    ProblemKind::TopicRestore,
                    name,
                    format!("topic {name} is being restored, and clients cannot use it yet"),
                ),
            }
        };
        image.restoring_topics().map(finding).collect()
    }

    fn client(&self) -> Result<&Store, RestoreRefusal> {
        let unset =
            || RestoreRefusal::permanent(format!("hanzo.store.url is not set on broker {}", self.context.node_id()));
        self.store.client.as_ref().ok_or_else(unset)
    }

    /// The plan of a topic that is being restored.
    async fn plan(&self, topic_id: Uuid) -> Result<Arc<Plan>, RestoreRefusal> {
        let key = self.context.image().restore_plan(topic_id).map(str::to_owned);
        let key = key.ok_or_else(|| RestoreRefusal::retriable("the restore has ended"))?;
        let cell = Arc::clone(self.plans.lock().entry(topic_id).or_default());
        let store = self.client()?;
        cell.get_or_try_init(|| async { Plan::read(store, &key).await.map(Arc::new).map_err(refusal) }).await.cloned()
    }
}

/// A damaged object stays damaged. Everything else may pass.
fn refusal(error: StoreError) -> RestoreRefusal {
    RestoreRefusal { is_retriable: !error.is_damage(), message: error.to_string() }
}
