//! Audited commands: the entry of a change also has its audit events, so that they are committed together.
//!
//! - A change is never refused for its events. Its reply says how many of them the entry has, and the sender logs the others.
//! - A node's own command, and one with supplied events, has none if it changes nothing: such commands are repeated freely.
//! - The events stay in the image until a broker confirms that it has reported them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use stream_codec::stored::metadata::RemoveAuditRecord;
use stream_types::{NodeId, Now, Uuid};

use super::{Command, Controller, Decision, RandomSource, Reply};
use crate::features::random_id;
use crate::image::{AuditedClient, RecordedChange};

/// The events of one entry (bytes, by [`RecordedChange::bytes`]): enough for the 10,000 ACLs that one request may have.
const CHANGE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// A command, and who has requested it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct AuditedCommand {
    /// The node that submits it.
    pub node_id: NodeId,
    /// `None` if that node acts by itself.
    pub client: Option<AuditedClient>,
    /// What each event says beyond the command.
    pub detail: String,
    /// The events that cannot be derived from the command.
    pub events: Vec<SuppliedEvent>,
    /// The change itself.
    pub command: Command,
}

/// An event whose text only the sender knows, because its command is one step of a request. It counts if that command succeeds.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SuppliedEvent {
    /// The name of the request.
    pub action: String,
    /// What it changes.
    pub what: String,
    /// For a command of mirrors: the event does not count if this topic is refused.
    pub topic: Option<String>,
}

impl AuditedCommand {
    /// A command without a detail or supplied events.
    pub fn new(node_id: NodeId, client: Option<AuditedClient>, command: Command) -> AuditedCommand {
        AuditedCommand { node_id, client, detail: String::new(), events: Vec::new(), command }
    }
}

impl SuppliedEvent {
    /// An event about the command as a whole.
    pub fn new(action: &str, what: String) -> SuppliedEvent {
        SuppliedEvent { action: action.to_owned(), what, topic: None }
    }
}

impl Controller {
    /// Adds the first of `events` to the decision of an audited command: as many as fit into `room_bytes`.
    pub fn record_events(
        &self,
        now: Now,
        random: &mut dyn RandomSource,
        audited: &AuditedCommand,
        events: Vec<(String, String)>,
        room_bytes: usize,
        decision: Decision,
    ) -> Decision {
        // The reply is not wrapped, so the sender logs nothing either.
        if decision.records.is_empty() && (audited.client.is_none() || !audited.events.is_empty()) {
            return decision;
        }

        let Decision { mut records, reply } = decision;
        let room_bytes = if self.image.can_record_changes() { room_bytes.min(CHANGE_BYTES_MAX) } else { 0 };

        // The id is the controller's, not the sender's: a retry that changes something again is another change.
        let mut change = RecordedChange {
            id: random_id(random),
            node_id: audited.node_id,
            time: now.wall,
            client: audited.client.clone(),
            events: Vec::new(),
        };

        let mut bytes = change.bytes();
        for (action, what) in events {
            bytes += change.event_bytes(&action, &what);
            if bytes > room_bytes {
                break;
            }
            change.events.push((action, what));
        }

        if !change.events.is_empty() {
            records.push(change.to_record());
        }
        Decision { records, reply: Reply::Audited { recorded_events: change.events.len(), reply: Box::new(reply) } }
    }

    /// Removes the recorded changes whose events a broker has reported.
    pub fn confirm_audit(&self, ids: &[Uuid]) -> Decision<()> {
        let confirmed: BTreeSet<Uuid> = ids.iter().copied().collect();
        let recorded = self.image.recorded_changes().map(|change| change.id);
        let ids: Vec<Uuid> = recorded.filter(|id| confirmed.contains(id)).collect();

        if ids.is_empty() {
            return Decision::nothing(());
        }
        Decision { records: vec![RemoveAuditRecord { ids }.into()], reply: () }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use stream_codec::stored::metadata::FeatureLevelRecord;

    use super::*;
    use crate::config_def::StaticConfig;
    use crate::features::HANZO_VERSION;
    use crate::image::MetadataImage;
    use crate::record::encode_entry;

    fn at_level(feature_level: i16) -> MetadataImage {
        let mut image = MetadataImage::empty("c");
        image.replay(&FeatureLevelRecord { name: HANZO_VERSION.into(), feature_level }.into()).unwrap();
        image
    }

    fn controller(image: &MetadataImage) -> Controller {
        Controller::new(Arc::new(image.clone()), Arc::new(StaticConfig::new(NodeId(1), BTreeMap::new())))
    }

    /// Commits a change with `count` events of 1,000 bytes. Returns how many of them its entry has.
    fn commit(image: &mut MetadataImage, principal: &str, count: usize, room_bytes: usize) -> usize {
        let client = AuditedClient { principal: principal.into(), address: "10.0.0.7:5".into(), listener: "L".into() };
        let audited = AuditedCommand::new(NodeId(2), Some(client), Command::RemoveExpiredTokens);
        let events = vec![("CreateAcls".to_owned(), "x".repeat(1_000)); count];
        let number = u8::try_from(image.recorded_changes().count()).unwrap();
        let mut random = |bytes: &mut [u8]| bytes.fill(number);

        let change = Decision::nothing(Reply::RemoveExpiredTokens(Vec::new()));
        let decision =
            controller(image).record_events(Now::default(), &mut random, &audited, events, room_bytes, change);
        let entry = encode_entry(&decision.records).unwrap();
        assert!(entry.len() <= room_bytes);
        image.replay_entry(entry).unwrap();

        let Reply::Audited { recorded_events, .. } = decision.reply else { panic!("{:?}", decision.reply) };
        recorded_events
    }

    fn confirm_oldest(image: &mut MetadataImage) {
        let id = image.recorded_changes().next().unwrap().id;
        let decision = controller(image).confirm_audit(&[id]);
        image.replay_all(&decision.records).unwrap();
        assert!(controller(image).confirm_audit(&[id]).records.is_empty());
    }

    #[test]
    fn events_survive_a_snapshot_until_they_are_confirmed() {
        let mut image = at_level(7);
        assert_eq!(commit(&mut image, "User:ada", 1, usize::MAX), 1);
        assert_eq!(commit(&mut image, "User:bob", 2, usize::MAX), 2);
        confirm_oldest(&mut image);

        let mut copy = MetadataImage::empty("c");
        copy.replay_entry(encode_entry(image.records()).unwrap()).unwrap();
        assert_eq!(copy, image);
        let principals = copy.recorded_changes().map(|change| change.client.as_ref().unwrap().principal.as_str());
        assert_eq!(Vec::from_iter(principals), ["User:bob"]);
    }

    #[test]
    fn nothing_is_recorded_below_level_7_or_without_an_event() {
        for (level, count) in [(6, 1), (7, 0)] {
            let mut image = at_level(level);
            assert_eq!(commit(&mut image, "User:ada", count, usize::MAX), 0);
            assert_eq!(image, at_level(level));
        }
    }

    #[test]
    fn a_repeated_step_that_changes_nothing_has_no_event() {
        let client = AuditedClient { principal: "User:ada".into(), address: "10.0.0.7:5".into(), listener: "L".into() };
        let own = AuditedCommand::new(NodeId(2), None, Command::RemoveExpiredTokens);
        let supplied = vec![SuppliedEvent::new("LogOut", "console".to_owned())];
        let step = AuditedCommand { client: Some(client), events: supplied, ..own.clone() };
        let controller = controller(&at_level(7));
        let mut random = |bytes: &mut [u8]| bytes.fill(1);

        for audited in [own, step] {
            let events = vec![("LogOut".to_owned(), "console".to_owned())];
            let nothing = Decision::nothing(Reply::RemoveExpiredTokens(Vec::new()));
            let decision =
                controller.record_events(Now::default(), &mut random, &audited, events, usize::MAX, nothing.clone());
            assert_eq!(decision, nothing);
        }
    }

    #[test]
    fn an_entry_and_the_image_take_only_what_fits() {
        let mut image = at_level(7);
        assert_eq!(commit(&mut image, "User:ada", 5, 3_500), 2);
        assert_eq!(commit(&mut image, &"ä".repeat(20_000), 1, usize::MAX), 1);

        for _ in 0..4 {
            assert!((3_000..5_000).contains(&commit(&mut image, "User:ada", 5_000, usize::MAX)));
        }
        assert_eq!(commit(&mut image, "User:ada", 1, usize::MAX), 0);

        for _ in 0..3 {
            confirm_oldest(&mut image);
        }
        assert!(image.can_record_changes());
    }
}
