//! Tells leaders of unwritten dead letters. A new leader loads a share partition at its first fetch, which never comes if the group's
//! consumers have stopped.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_coordinator::share_state::{StateCommand, StateReply};
use stream_rpc::{NodeRequest, json_content};
use stream_types::NodeId;
use stream_types::share::ShareKey;
use stream_wire::node_message::MessageKind;

use super::ShareState;
use super::jobs::NOTICE_ROUTE;
use crate::coordinators::shards::SHARE_STATE_TOPIC;

const INTERVAL: Duration = Duration::from_secs(5);
/// After a restart, blocked dead letters are soon in `cluster status` again.
const FIRST_INTERVAL: Duration = Duration::from_millis(100);

/// Share partitions with records in the archiving state.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct ArchivingNotice(Vec<ShareKey>);

json_content!(ArchivingNotice);

impl NodeRequest for ArchivingNotice {
    const KIND: MessageKind = MessageKind::ShareArchiving;
    type Response = ();
}

pub(super) async fn run(state: Arc<ShareState>) {
    drop(state.context.metadata.changes().wait_for(|image| image.topic(SHARE_STATE_TOPIC).is_some()).await);
    let mut pause = FIRST_INTERVAL;
    while state.context.stopping.sleep(pause).await {
        pause = (pause * 2).min(INTERVAL);
        let mut notices = state.archiving_by_leader().await;
        state.serve_archiving(&notices.remove(&state.context.node_id()).unwrap_or_default());
        state.context.router.call_all(NOTICE_ROUTE, notices.into_iter().collect()).await;
    }
}

impl ShareState {
    /// Has `load` called, again and again, for each share partition that is led here and has unwritten dead letters. It must not block.
    pub(crate) fn on_archiving(&self, load: impl Fn(&ShareKey) + Send + Sync + 'static) {
        assert!(self.archiving_listener.set(Box::new(load)).is_ok(), "there is one listener");
    }

    pub(crate) fn serve_archiving(&self, notice: &ArchivingNotice) {
        if let Some(load) = self.archiving_listener.get() {
            notice.0.iter().for_each(load);
        }
    }

    async fn archiving_by_leader(&self) -> BTreeMap<NodeId, ArchivingNotice> {
        let (image, mut notices) = (self.context.image(), BTreeMap::<NodeId, ArchivingNotice>::new());
        for reply in self.coordinator.submit_to_all(&StateCommand::ListArchiving) {
            let Ok(StateReply::Archiving(keys)) = reply.wait().await else { continue };
            for key in keys {
                if let Some(leader) =
                    image.topics().by_id(key.topic_id).and_then(|topic| topic.partition(key.partition)?.leader)
                {
                    notices.entry(leader).or_default().0.push(key);
                }
            }
        }
        notices
    }
}
