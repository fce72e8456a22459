//! A Fetch in which a follower only reports how far it has synced. It reads nothing, has no session, and gets no response.
//!
//! A partition whose report does not count gets no error. The follower's fetch session repeats the report, and learns the cause.

use stream_security::acl::Operation;
use stream_types::PartitionIndex;
use stream_wire::fetch::FetchRequest;

use super::follower;
use super::following::Follower;
use crate::broker::Broker;
use crate::handlers::request::Request;
use crate::net::ResponseAction;

pub(super) fn handle(broker: &Broker, request: &Request, body: &FetchRequest) -> ResponseAction {
    let is_permitted = |_: &_| broker.may_on_cluster(&request.session, Operation::ClusterAction);
    let Some(node) = follower(request.version(), body).filter(is_permitted) else {
        return ResponseAction::Close("only a follower with ClusterAction may report its syncs".to_owned());
    };

    let follower = Follower::new(&broker.image(), node, request, body);
    for topic in &body.topics {
        for reported in &topic.partitions {
            if let Some(partition) = broker.partitions.get(topic.topic_id, PartitionIndex(reported.partition)) {
                follower.record_sync(broker, &partition, reported);
            }
        }
    }
    ResponseAction::NoOp
}
