//! The forms in which handlers use `crate::security::authorization`.

use stream_metadata::ConfigResourceType;
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;

use super::Broker;
use crate::net::Session;

impl Broker {
    /// Whether the client may do this to the resource; that it may not is in the audit trail.
    pub(crate) fn may(&self, session: &Session, operation: Operation, resource_type: ResourceType, name: &str) -> bool {
        self.authorization.may(session, operation, resource_type, name)
    }

    /// Whether the client may do this to the cluster; that it may not is in the audit trail.
    pub(crate) fn may_on_cluster(&self, session: &Session, operation: Operation) -> bool {
        self.may(session, operation, ResourceType::Cluster, ResourceType::CLUSTER_NAME)
    }

    /// Whether the client may do this to the resource, asked to leave something out or to try another way: no denial.
    pub(crate) fn would_let(
        &self,
        session: &Session,
        operation: Operation,
        resource_type: ResourceType,
        name: &str,
    ) -> bool {
        self.authorization.would_let(session, operation, resource_type, name)
    }

    /// As [`Broker::would_let`], of the cluster.
    pub(crate) fn would_let_on_cluster(&self, session: &Session, operation: Operation) -> bool {
        self.would_let(session, operation, ResourceType::Cluster, ResourceType::CLUSTER_NAME)
    }

    /// Whether a request came the way that other brokers send theirs. ClusterAction alone does not tell, because every
    /// super user has it.
    pub(crate) fn is_on_inter_broker_listener(&self, session: &Session) -> bool {
        !session.is_http() && session.listener.name == self.config.inter_broker_listener_name
    }

    /// Whether the client has Create on the cluster or on the topic. A denial is audited.
    pub(crate) fn may_create_topic(&self, session: &Session, name: &str) -> bool {
        self.would_let_on_cluster(session, Operation::Create)
            || self.may(session, Operation::Create, ResourceType::Topic, name)
    }

    /// Whether the client may do this to the configuration of the resource.
    ///
    /// # Errors
    /// What its answer says of the resource if it may not.
    pub(crate) fn may_configure(
        &self,
        session: &Session,
        operation: Operation,
        resource_type: ConfigResourceType,
        name: &str,
    ) -> Result<(), ErrorCode> {
        let (may, error) = match resource_type {
            ConfigResourceType::Topic => {
                (self.may(session, operation, ResourceType::Topic, name), ErrorCode::TopicAuthorizationFailed)
            }
            ConfigResourceType::Group => {
                (self.may(session, operation, ResourceType::Group, name), ErrorCode::GroupAuthorizationFailed)
            }
            _ => (self.may_on_cluster(session, operation), ErrorCode::ClusterAuthorizationFailed),
        };
        if may { Ok(()) } else { Err(error) }
    }

    /// Whether there can be a resource of this type that the client may do this to (KIP-679).
    pub(crate) fn would_let_on_any(
        &self,
        session: &Session,
        operation: Operation,
        resource_type: ResourceType,
    ) -> bool {
        let authorizer = self.authorization.authorizer();
        let Some(authorizer) = &*authorizer else { return true };
        authorizer.authorize_any_resource(&session.principal, session.peer.ip(), operation, resource_type)
    }

    /// Whether no ACL can hide a resource of this type from the client.
    pub(crate) fn would_show_every(&self, session: &Session, resource_type: ResourceType) -> bool {
        let authorizer = self.authorization.authorizer();
        let Some(authorizer) = &*authorizer else { return true };
        authorizer.authorize_every_resource(&session.principal, session.peer.ip(), Operation::Describe, resource_type)
    }

    /// Whether no ACL can hide a topic, a group or the cluster from the client.
    pub(crate) fn would_show_everything(&self, session: &Session) -> bool {
        self.would_let_on_cluster(session, Operation::Describe)
            && self.would_show_every(session, ResourceType::Topic)
            && self.would_show_every(session, ResourceType::Group)
    }

    /// The bits of the operations that the client may do to the resource (KIP-430).
    pub(crate) fn authorized_operations(&self, session: &Session, resource_type: ResourceType, name: &str) -> i32 {
        let authorizer = self.authorization.authorizer();
        let Some(authorizer) = &*authorizer else {
            return resource_type.operations().iter().fold(0, |bits, operation| bits | 1 << operation.code());
        };
        authorizer.authorized_operations(&session.principal, session.peer.ip(), resource_type, name)
    }

    /// The bits of the operations that the client may do to the cluster; none for whoever may not describe it.
    pub(crate) fn authorized_cluster_operations(&self, session: &Session) -> i32 {
        if !self.may_on_cluster(session, Operation::Describe) {
            return 0;
        }
        self.authorized_operations(session, ResourceType::Cluster, ResourceType::CLUSTER_NAME)
    }
}
