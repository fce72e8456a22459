//! Which topics a Fetch may read.

use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;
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
        Ok(Readable { broker, session, as_follower })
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
}
