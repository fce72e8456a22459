//! Which topics a Fetch may read.

use stream_metadata::TopicImage;
use stream_security::acl::{Operation, ResourceType};
use stream_types::{ErrorCode, Uuid};
use stream_wire::fetch::FetchRequest;

use super::follower;
use crate::broker::Broker;
use crate::handlers::request::Request;
use crate::net::Session;

/// Which topics the client may read: consumers need Read on each, followers ClusterAction, which is Read on all.
pub(super) struct Readable<'a> {
    broker: &'a Broker,
    session: &'a Session,
    as_follower: Option<bool>,
    /// The last known topic and whether it may be read: partitions of a topic mostly follow each other.
    last: Option<(Uuid, bool)>,
}

impl<'a> Readable<'a> {
    pub(super) fn new(
        broker: &'a Broker,
        request: &'a Request,
        body: &FetchRequest,
    ) -> Result<Readable<'a>, ErrorCode> {
        let session = &request.session;
        if session.listener.is_controller && !broker.may_on_cluster(session, Operation::ClusterAction) {
            return Err(ErrorCode::ClusterAuthorizationFailed);
        }
        let as_follower =
            follower(request.version(), body).map(|_| broker.may_on_cluster(session, Operation::ClusterAction));
        Ok(Readable { broker, session, as_follower, last: None })
    }

    pub(super) fn may_replicate(&self) -> bool {
        self.as_follower == Some(true)
    }

    pub(super) fn may(&self, topic: &str) -> bool {
        if !self.broker.authorization.is_on() {
            return true;
        }
        if let Some(may) = self.as_follower {
            return may;
        }
        self.broker.may(self.session, Operation::Read, ResourceType::Topic, topic)
    }

    pub(super) fn may_known(&mut self, topic: &TopicImage) -> bool {
        if let Some((last, may)) = self.last
            && last == topic.id
        {
            return may;
        }
        let may = self.may(&topic.name);
        self.last = Some((topic.id, may));
        may
    }
}
