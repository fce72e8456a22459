//! The ACL operations behind each action that pages offer.

use stream_admin::purge::holds_cluster_state;
use stream_config::ConsoleMode;
use stream_console::{Action, Permissions};
use stream_metadata::image::is_internal_topic;
use stream_schema::registry::Subject;
use stream_security::acl::{Operation, ResourceType};

use super::Pages;

impl Permissions for Pages {
    fn allows(&self, action: Action<'_>) -> bool {
        let (broker, session) = (&self.broker, &self.session);
        if action.is_change() && broker.config.console != ConsoleMode::On {
            return false;
        }
        let on_topic = |operation, name: &str| broker.would_let(session, operation, ResourceType::Topic, name);
        let on_group = |operation, name: &str| broker.would_let(session, operation, ResourceType::Group, name);
        let on_any_topic = |operation| broker.would_let_on_any(session, operation, ResourceType::Topic);
        let on_user_topic = |operation, name: &str| on_topic(operation, name) && !holds_cluster_state(name);
        let on_cluster = |operation| broker.would_let_on_cluster(session, operation);
        let on_subject = |operation, name: &str| Subject::parse(name).is_ok_and(|it| on_topic(operation, it.topic()));
        match action {
            Action::Purge(topic) | Action::DeleteTopic(topic) if broker.image().is_deletion_protected(topic) => false,
            Action::CreateTopic => {
                broker.would_let_on_cluster(session, Operation::Create) || on_any_topic(Operation::Create)
            }
            Action::ReadRecords(topic) => on_topic(Operation::Read, topic),
            // Clients may write to `_schemas`.
            Action::Produce(topic) => on_topic(Operation::Write, topic) && !is_internal_topic(topic),
            Action::AlterConfigs(topic) => on_topic(Operation::AlterConfigs, topic),
            Action::AddPartitions(topic) => on_user_topic(Operation::Alter, topic),
            Action::Purge(topic) => on_user_topic(Operation::Delete, topic),
            Action::DeleteTopic(topic) => {
                (broker.would_let_on_cluster(session, Operation::Delete) || on_topic(Operation::Delete, topic))
                    && !holds_cluster_state(topic)
            }
            Action::ResetOffsets(group) => on_group(Operation::Read, group) && on_any_topic(Operation::Read),
            Action::DeleteGroup(group) => on_group(Operation::Delete, group),
            Action::RegisterSchema(None) => on_any_topic(Operation::Write),
            Action::RegisterSchema(Some(subject)) => on_subject(Operation::Write, subject),
            Action::DeleteSchema(subject) => on_subject(Operation::Delete, subject),
            Action::SetCompatibility(subject) => on_subject(Operation::AlterConfigs, subject),
            Action::CopyOffsets(_) => {
                broker.would_let_on_any(session, Operation::Read, ResourceType::Group) && on_any_topic(Operation::Read)
            }
            Action::DeleteOffsets(group) => on_group(Operation::Delete, group) && on_any_topic(Operation::Read),
            Action::Acls(_) => broker.authorization.is_on() && on_cluster(Operation::Alter),
            Action::Users(_) | Action::ChangeReplication(_) | Action::CancelReassignments => {
                on_cluster(Operation::Alter)
            }
            Action::Quotas(_) => on_cluster(Operation::AlterConfigs),
            Action::Drain(_) | Action::Throttle => on_cluster(Operation::Alter) && on_cluster(Operation::AlterConfigs),
            Action::Replay(topic) => on_topic(Operation::Read, topic) && on_any_topic(Operation::Write),
            Action::SeeEverything => broker.would_show_everything(session),
            Action::DescribeCluster => broker.would_let_on_cluster(session, Operation::Describe),
        }
    }
}
