//! The audit events that were committed with their changes, and that no broker has confirmed yet. They are a part of the image, so that
//! a snapshot keeps them (docs/contributors/adr/2027-01-04-audited-changes.md).

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use stream_codec::Str;
use stream_codec::stored::metadata::{AuditEvent, AuditRecord, RemoveAuditRecord};
use stream_types::{NodeId, Uuid, WallMillis};

use super::MetadataImage;
use crate::features::HANZO_VERSION;
use crate::record::MetadataRecord;

/// The level of `hanzo.version` from which every node can read an [`AuditRecord`].
const AUDIT_LEVEL: i16 = 7;
/// From this size on, the image takes no further change's events (bytes, by [`RecordedChange::bytes`]).
const BACKLOG_BYTES_MAX: usize = 16 * 1024 * 1024;
/// What a change and an event count besides their texts (bytes). It is more than their records take.
const CHANGE_OVERHEAD_BYTES: usize = 1024;
const EVENT_OVERHEAD_BYTES: usize = 100;
/// The longest string that a record's decoder accepts (bytes).
const STRING_BYTES_MAX: usize = i16::MAX as usize;

/// The client that has requested a change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AuditedClient {
    /// As `User:name`, or for a console session in a form that also has its groups.
    pub principal: String,
    /// Its IP address and port.
    pub address: String,
    /// The name of the listener that it has used.
    pub listener: String,
}

/// The audit events of one entry of the metadata log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordedChange {
    /// Random. With its position, it identifies each event.
    pub id: Uuid,
    /// The node that has submitted the change.
    pub node_id: NodeId,
    /// When the controller decided it.
    pub time: WallMillis,
    /// `None` if the node has acted by itself.
    pub client: Option<AuditedClient>,
    /// The action and the text of each event.
    pub events: Vec<(String, String)>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct AuditImage {
    /// In the order of their entries.
    changes: VecDeque<Arc<RecordedChange>>,
    /// The sum of their sizes.
    bytes: usize,
}

impl RecordedChange {
    /// An upper bound on the size of its record.
    pub(crate) fn bytes(&self) -> usize {
        let events: usize = self.events.iter().map(|(action, what)| self.event_bytes(action, what)).sum();
        CHANGE_OVERHEAD_BYTES + events
    }

    /// The client counts for each event, because each record of the audit topic repeats it.
    pub(crate) fn event_bytes(&self, action: &str, what: &str) -> usize {
        let client = self.client.as_ref().map_or(0, |it| it.principal.len() + it.address.len() + it.listener.len());
        EVENT_OVERHEAD_BYTES + client + action.len() + what.len()
    }

    pub(crate) fn to_record(&self) -> MetadataRecord {
        let events = self.events.iter().map(|(action, what)| AuditEvent { action: stored(action), what: stored(what) });
        let mut record = AuditRecord {
            id: self.id,
            node_id: self.node_id.get(),
            timestamp: self.time.0,
            events: events.collect(),
            ..AuditRecord::default()
        };

        if let Some(client) = &self.client {
            record.principal = stored(&client.principal);
            record.address = stored(&client.address);
            record.listener = stored(&client.listener);
        }
        record.into()
    }

    fn of(record: &AuditRecord) -> RecordedChange {
        let client = (!record.principal.is_empty()).then(|| AuditedClient {
            principal: record.principal.to_string(),
            address: record.address.to_string(),
            listener: record.listener.to_string(),
        });
        let events = record.events.iter().map(|event| (event.action.to_string(), event.what.to_string())).collect();

        RecordedChange {
            id: record.id,
            node_id: NodeId(record.node_id),
            time: WallMillis(record.timestamp),
            client,
            events,
        }
    }
}

impl MetadataImage {
    /// Whether an entry can have the audit events of its change.
    pub fn can_record_changes(&self) -> bool {
        self.feature_level(HANZO_VERSION) >= AUDIT_LEVEL && self.audit.bytes < BACKLOG_BYTES_MAX
    }

    /// The changes whose events are not confirmed yet, oldest first.
    pub fn recorded_changes(&self) -> impl Iterator<Item = &Arc<RecordedChange>> {
        self.audit.changes.iter()
    }

    pub(super) fn replay_audit(&mut self, record: &AuditRecord) {
        let change = RecordedChange::of(record);
        let audit = Arc::make_mut(&mut self.audit);
        audit.bytes += change.bytes();
        audit.changes.push_back(Arc::new(change));
    }

    /// An unknown id is no error: two brokers may confirm the same change.
    pub(super) fn replay_remove_audit(&mut self, record: &RemoveAuditRecord) {
        let ids: BTreeSet<Uuid> = record.ids.iter().copied().collect();
        let AuditImage { changes, bytes } = Arc::make_mut(&mut self.audit);

        let removed: usize = changes.iter().filter(|it| ids.contains(&it.id)).map(|it| it.bytes()).sum();
        *bytes -= removed;
        changes.retain(|change| !ids.contains(&change.id));
    }
}

/// A committed record that cannot be decoded would stop every node, so a longer text is truncated.
fn stored(text: &str) -> Str {
    Str::from(&text[..text.floor_char_boundary(STRING_BYTES_MAX)])
}
