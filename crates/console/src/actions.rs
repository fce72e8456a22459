//! The actions that pages offer. A page leaves out those that ACLs or `hanzo.console=read-only` forbid; this is a convenience, and every
//! request is still authorized when it arrives.

use maud::{Html, html};

use super::address::{Address, path};

/// Something that a link or button leads to, with the name of its topic, group or subject.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action<'a> {
    /// Create a topic of some name.
    CreateTopic,
    /// Browse a topic's records.
    ReadRecords(&'a str),
    /// Produce a record.
    Produce(&'a str),
    /// Change a topic's configuration.
    AlterConfigs(&'a str),
    /// Add partitions to a topic.
    AddPartitions(&'a str),
    /// Delete a topic's records.
    Purge(&'a str),
    /// Delete a topic.
    DeleteTopic(&'a str),
    /// Reset a group's offsets.
    ResetOffsets(&'a str),
    /// Delete a group.
    DeleteGroup(&'a str),
    /// Register a version of this subject, or of some subject.
    RegisterSchema(Option<&'a str>),
    /// Replay the records of a dead-letter topic.
    Replay(&'a str),
    /// Delete a subject, or one of its versions.
    DeleteSchema(&'a str),
    /// Set a subject's compatibility level.
    SetCompatibility(&'a str),
    /// Copy a group's offsets to some other group.
    CopyOffsets(&'a str),
    /// Delete a group's offsets in some topic.
    DeleteOffsets(&'a str),
    /// `add` or `remove` ACLs.
    Acls(&'a str),
    /// `create` or `delete` a user, or change its `password`.
    Users(&'a str),
    /// `set` or `remove` a quota.
    Quotas(&'a str),
    /// Change a topic's replication factor.
    ChangeReplication(&'a str),
    /// Drain the broker with this id.
    Drain(&'a str),
    /// Throttle the reassignments in progress.
    Throttle,
    /// Cancel them.
    CancelReassignments,
    /// Open the pages about brokers, clients and ACLs.
    DescribeCluster,
    /// See every topic and group, whichever exist.
    SeeEverything,
}

impl Action<'_> {
    /// Whether read-only mode forbids it.
    pub fn is_change(self) -> bool {
        !matches!(self, Action::ReadRecords(_) | Action::DescribeCluster | Action::SeeEverything)
    }

    fn deletes(self) -> bool {
        use Action::{DeleteGroup, DeleteOffsets, DeleteSchema, DeleteTopic, Purge, Users};
        matches!(
            self,
            Purge(_) | DeleteTopic(_) | DeleteGroup(_) | DeleteOffsets(_) | DeleteSchema(_) | Users("delete")
        )
    }

    /// The address of its form, with these fields filled in.
    pub(super) fn link(self, fields: &[(&str, &str)]) -> String {
        Address::parse(&self.path(), "").with(fields)
    }

    fn path(self) -> String {
        match self {
            Action::CreateTopic => path(&["create-topic"]),
            Action::ReadRecords(topic) => path(&["topics", topic, "messages"]),
            Action::Produce(topic) => path(&["topics", topic, "send"]),
            Action::AlterConfigs(topic) => path(&["topics", topic, "configuration"]),
            Action::AddPartitions(topic) => path(&["topics", topic, "partitions"]),
            Action::Purge(topic) => path(&["topics", topic, "purge"]),
            Action::DeleteTopic(topic) => path(&["topics", topic, "delete"]),
            Action::ResetOffsets(group) => path(&["groups", group, "offsets"]),
            Action::DeleteGroup(group) => path(&["groups", group, "delete"]),
            Action::RegisterSchema(None) => path(&["register-schema"]),
            Action::RegisterSchema(Some(subject)) => path(&["schemas", subject, "register"]),
            Action::Replay(topic) => path(&["dead-letters", topic, "replay"]),
            Action::DeleteSchema(subject) => path(&["schemas", subject, "delete"]),
            Action::SetCompatibility(subject) => path(&["schemas", subject, "compatibility"]),
            Action::CopyOffsets(group) => path(&["groups", group, "copy-offsets"]),
            Action::DeleteOffsets(group) => path(&["groups", group, "delete-offsets"]),
            Action::Acls(verb) => path(&["access", "acls", verb]),
            Action::Users(verb) => path(&["access", "users", verb]),
            Action::Quotas(verb) => path(&["access", "quotas", verb]),
            Action::ChangeReplication(topic) => path(&["topics", topic, "replication"]),
            Action::Drain(id) => path(&["cluster", "brokers", id, "drain"]),
            Action::Throttle => path(&["cluster", "reassignments", "throttle"]),
            Action::CancelReassignments => path(&["cluster", "reassignments", "cancel"]),
            Action::DescribeCluster => path(&["cluster"]),
            Action::SeeEverything => "/".to_owned(),
        }
    }
}

/// What one user may do.
pub trait Permissions: Send + Sync + 'static {
    /// Whether ACLs and the console's mode allow the action. A refusal is not audited.
    fn allows(&self, action: Action<'_>) -> bool;
}

/// Renders the actions that a user may take.
#[derive(Clone, Copy)]
pub(crate) struct Actions<'a>(pub(super) &'a dyn Permissions);

impl Actions<'_> {
    pub(crate) fn may(self, action: Action<'_>) -> bool {
        self.0.allows(action)
    }

    /// Says that ACLs may hide something. It does not depend on whether they do.
    pub(crate) fn limited_view(self) -> Html {
        html! { @if !self.may(Action::SeeEverything) { p.note { "Your view is limited: it has only what your ACLs let you describe." } } }
    }

    /// A button that leads to the action's page, or nothing.
    pub(crate) fn button(self, action: Action<'_>, label: &str) -> Html {
        self.button_with(action, &[], label)
    }

    /// As [`Actions::button`], with these fields of the form filled in.
    pub(crate) fn button_with(self, action: Action<'_>, fields: &[(&str, &str)], label: &str) -> Html {
        html! { @if self.may(action) { a.button.danger[action.deletes()] href=(action.link(fields)) { (label) } } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Only(fn(Action<'_>) -> bool);

    impl Permissions for Only {
        fn allows(&self, action: Action<'_>) -> bool {
            self.0(action)
        }
    }

    impl Actions<'static> {
        pub(crate) const ALL: Actions<'static> = Actions(&Only(|_| true));
    }

    #[test]
    fn a_forbidden_action_has_no_button() {
        let delete = |actions: Actions<'_>| actions.button(Action::DeleteGroup("a/b"), "Delete").into_string();
        assert_eq!(delete(Actions::ALL), "<a class=\"button danger\" href=\"/groups/a%2Fb/delete\">Delete</a>");
        assert_eq!(delete(Actions(&Only(|action| !action.is_change()))), "");
    }
}
