//! Topic settings, ACLs and quotas from the source. They pass the checks of the ordinary commands.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use stream_codec::stored::metadata::RemoveAccessControlEntryRecord;
use stream_types::limits::PARTITIONS_PER_REQUEST_MAX;
use stream_types::{PartitionIndex, Uuid};

use super::Draft;
use crate::acl::NewAcl;
use crate::controller::{
    AlterClientQuotas, ConfigChange, ConfigOperation, ConfigValue, CreateAcls, IncrementalAlterConfigs, NewPartitions,
    QuotaChange,
};
use crate::image::{MirrorMark, QuotaEntity};
use crate::{ConfigResource, MetadataRecord, TopicImage};

/// Changes of copied ACLs and quotas. Those that were made here are never touched.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct SecurityCopy {
    pub new_acls: Vec<NewAcl>,
    pub removed_acls: Vec<Uuid>,
    /// Entities are sorted.
    pub quotas: Vec<(QuotaEntity, QuotaChange)>,
    /// In a rejoin, what both clusters have becomes a copy.
    pub shared_acls: Vec<Uuid>,
    pub shared_quotas: Vec<(QuotaEntity, String)>,
}

impl Draft<'_> {
    /// Adds partitions and changes the configuration: both, or neither.
    pub(super) fn copy_settings(
        &mut self,
        topic: &TopicImage,
        partition_count: usize,
        configs: &[ConfigValue],
    ) -> Result<(), String> {
        let change = |(name, value): &ConfigValue| ConfigChange {
            name: name.clone(),
            operation: if value.is_some() { ConfigOperation::Set } else { ConfigOperation::Delete },
            value: value.clone(),
        };
        let resources = vec![(ConfigResource::topic(&topic.name), configs.iter().map(change).collect())];
        let mut decision =
            self.controller.incremental_alter_configs(&IncrementalAlterConfigs { resources, validate_only: false });
        decision.reply.resources.into_iter().try_for_each(|(_, result)| result.map_err(|error| error.message))?;
        if partition_count > topic.partition_count() {
            let count = i32::try_from(partition_count).unwrap_or(i32::MAX);
            let wanted = NewPartitions { name: topic.name.to_string(), count, assignments: None };
            let added = self.controller.grow_topic(self.random, &wanted, PARTITIONS_PER_REQUEST_MAX);
            decision.records.extend(added.map_err(|error| error.message)?);
        }
        self.write(decision.records);
        let now = self.now;
        for index in topic.partition_count()..partition_count {
            self.change_partition(topic.id, PartitionIndex(index as i32), |added| added.copy_began = now);
        }
        Ok(())
    }

    pub(super) fn copy_security(&mut self, copy: &SecurityCopy) {
        if !self.image().is_mirroring() {
            return;
        }
        copy.shared_acls.iter().for_each(|id| self.mark(MirrorMark::Acl(*id), true));
        copy.shared_quotas.iter().for_each(|(entity, key)| self.mark(MirrorMark::Quota(entity, key), true));
        let created = self.controller.create_acls(self.random, &CreateAcls { acls: copy.new_acls.clone() });
        for record in &created.records {
            if let MetadataRecord::AccessControlEntry(acl) = record {
                self.mark(MirrorMark::Acl(acl.id), true);
            }
        }
        self.write(created.records);
        for (acl, result) in copy.new_acls.iter().zip(created.reply.results) {
            self.refused.extend(result.err().map(|error| (format!("an ACL of {}", acl.principal), error.message)));
        }
        for id in copy.removed_acls.iter().copied() {
            if self.image().has_mirror_mark(MirrorMark::Acl(id)) {
                self.write([RemoveAccessControlEntryRecord { id }.into()]);
                self.mark(MirrorMark::Acl(id), false);
            }
        }
        copy.quotas.iter().for_each(|(entity, change)| self.copy_quota(entity, change));
    }

    fn copy_quota(&mut self, entity: &QuotaEntity, change: &QuotaChange) {
        let mark = MirrorMark::Quota(entity, &change.key);
        if self.image().security().quotas.contains_key(&(entity.clone(), change.key.clone()))
            && !self.image().has_mirror_mark(mark)
        {
            return;
        }
        let entries = vec![(entity.clone(), vec![change.clone()])];
        let decision = self.controller.alter_client_quotas(&AlterClientQuotas { entries, validate_only: false });
        self.write(decision.records);
        match decision.reply.entries.into_iter().find_map(|(_, result)| result.err()) {
            Some(error) => self.refused.push((format!("the quota {}", change.key), error.message)),
            None => self.mark(mark, change.value.is_some()),
        }
    }
}

/// The copied `hanzo.*` keys after these changes.
pub(super) fn copied_keys(before: &[String], changes: &[ConfigValue]) -> Vec<String> {
    let mut keys: BTreeSet<&String> = before.iter().collect();
    for (key, value) in changes.iter().filter(|(key, _)| key.starts_with("hanzo.")) {
        match value {
            Some(_) => keys.insert(key),
            None => keys.remove(key),
        };
    }
    keys.into_iter().cloned().collect()
}
