//! The audit events of mirrors. A request can take several commands of the controller, and each is committed with the events of its part.

use stream_metadata::commands::SuppliedEvent;
use stream_metadata::commands::mirror::StartMirrors;
use stream_mirror::api::Change;

use super::security::Caller;
use crate::security::audit::AuditedChange;

const SKIP: &str = "SkipInMirror";

/// Who changes mirrors, and what its events are called.
#[derive(Clone, Copy, Debug)]
pub(super) struct MirrorAudit<'a> {
    /// `None` for the coordinator's rounds.
    pub(super) client: Option<&'a AuditedChange>,
    action: &'static str,
    /// The end of each text.
    flag: &'static str,
}

impl<'a> MirrorAudit<'a> {
    pub(super) fn of_request(client: &'a AuditedChange, change: &Change) -> MirrorAudit<'a> {
        let (action, flag) = match change {
            Change::Start(options) if options.copy_again => ("StartMirror", " copy_again=true"),
            Change::Start(options) => ("StartMirror", if options.rejoin { " rejoin=true" } else { "" }),
            Change::Promote { .. } | Change::RenewPromotion { .. } => ("PromoteMirror", ""),
            Change::CancelPromotion => ("PromoteMirror", " cancelled=true"),
            Change::Force => ("PromoteMirror", " force=true"),
            Change::Demote => ("DemoteTopic", ""),
            Change::UndoDemote => ("DemoteTopic", " undo=true"),
            Change::Skip { undo, .. } => (SKIP, if *undo { " undo=true" } else { " undo=false" }),
            Change::ResumeGroups(_) => ("ResumeMirror", ""),
        };
        MirrorAudit { client: Some(client), action, flag }
    }

    pub(super) fn of_round(action: &'static str) -> MirrorAudit<'a> {
        MirrorAudit { client: None, action, flag: "" }
    }

    pub(super) fn caller(self) -> Option<Caller<'a>> {
        let session = self.client?.session();
        Some((&session.principal, session.peer.ip()))
    }

    /// An event about a command as a whole.
    pub(super) fn event(self, object: &str) -> SuppliedEvent {
        SuppliedEvent::new(self.action, format!("{object}{}", self.flag))
    }

    /// An event that does not count if the controller refuses the topic. `detail` follows its name.
    pub(super) fn topic_event(self, name: &str, detail: &str) -> SuppliedEvent {
        SuppliedEvent { topic: Some(name.to_owned()), ..self.event(&format!("topic {name}{detail}")) }
    }

    /// What a rejoin removes, in the words of its plan.
    pub(super) fn removal_events(self, removed: &[String]) -> Vec<SuppliedEvent> {
        removed.iter().map(|what| self.event(&format!("removed {what}"))).collect()
    }

    /// What a start removes and skips. Its first command does that.
    pub(super) fn first_start_events(self, start: &StartMirrors, removed: &[String]) -> Vec<SuppliedEvent> {
        let mut events = self.removal_events(removed);
        if !start.skipped.is_empty() {
            events.push(SuppliedEvent::new(SKIP, format!("{} undo=false", start.skipped.join(","))));
        }
        events
    }

    /// The topics that one command of a start begins to copy.
    pub(super) fn start_events(self, start: &StartMirrors) -> Vec<SuppliedEvent> {
        let mut events: Vec<_> = start.topics.iter().map(|new| self.topic_event(&new.topic.name, "")).collect();
        if start.all_except.is_some() {
            events.push(self.event(&format!("all topics of cluster {}", start.source_cluster_id)));
        }
        events
    }
}
