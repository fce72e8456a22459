//! Controller registrations say where the members of the quorum listen (KIP-853, KIP-919).

use std::collections::{BTreeMap, BTreeSet};

use stream_codec::stored::metadata::UnregisterControllerRecord;
use stream_types::{NodeId, Uuid};

use super::Controller;
use crate::image::{ControllerRegistration, Endpoint, register_controller};
use crate::record::MetadataRecord;

impl Controller {
    /// The records after which the registrations are those of the quorum's members. A node that is alone needs none.
    pub fn register_controllers(
        &self,
        members: &BTreeSet<NodeId>,
        endpoints: &BTreeMap<NodeId, Endpoint>,
    ) -> Vec<MetadataRecord> {
        let is_needed = |id: &NodeId| members.len() > 1 && members.contains(id);
        let mut records = Vec::new();
        for gone in self.image.controllers().filter(|known| !is_needed(&known.id)) {
            records.push(UnregisterControllerRecord { controller_id: gone.id.get() }.into());
        }
        for (id, endpoint) in endpoints.iter().filter(|(id, _)| is_needed(id)) {
            if !self.image.controllers().any(|known| known.id == *id && known.endpoints.first() == Some(endpoint)) {
                let (endpoints, features) = (vec![endpoint.clone()], BTreeMap::new());
                let registration = ControllerRegistration { id: *id, incarnation_id: Uuid::ZERO, endpoints, features };
                records.push(register_controller(&registration).into());
            }
        }
        records
    }
}
