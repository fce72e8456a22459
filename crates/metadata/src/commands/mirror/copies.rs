//! Topic settings, ACLs, quotas and group configuration from the source. They pass the checks of the ordinary commands.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use stream_codec::stored::metadata::RemoveAccessControlEntryRecord;
use stream_types::{PartitionIndex, Uuid};

use super::Draft;
use crate::acl::NewAcl;
use crate::commands::create_topics::Allowance;
use crate::commands::{AlterClientQuotas, ConfigValue, CreateAcls, NewPartitions, QuotaChange};
use crate::image::{ConfigResourceType, MirrorMark, MirrorSource, QuotaEntity};
use crate::{ConfigResource, MetadataRecord, TopicImage};

/// Changes of copied ACLs, quotas and group configuration. Those that were made here are never touched.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct SecurityCopy {
    pub new_acls: Vec<NewAcl>,
    pub removed_acls: Vec<Uuid>,
    /// Entities are sorted.
    pub quotas: Vec<(QuotaEntity, QuotaChange)>,
    /// In a rejoin, what both clusters have becomes a copy.
    pub shared_acls: Vec<Uuid>,
    pub shared_quotas: Vec<(QuotaEntity, String)>,
    #[serde(default)]
    pub shared_group_keys: Vec<(String, String)>,
    /// By group.
    #[serde(default)]
    pub group_configs: Vec<(String, Vec<ConfigValue>)>,
    /// The epoch of a source that is one of our clusters.
    #[serde(default)]
    pub source_epoch: i64,
}

impl Draft<'_> {
    /// Adds partitions and changes the configuration: both, or neither.
    pub(super) fn copy_settings(
        &mut self,
        topic: &TopicImage,
        partition_count: usize,
        configs: &[ConfigValue],
    ) -> Result<(), String> {
        let changed = self.controller.copy_configs(&ConfigResource::topic(&topic.name), configs);
        let mut records = changed.map_err(|error| error.message)?;
        if partition_count > topic.partition_count() {
            let count = i32::try_from(partition_count).unwrap_or(i32::MAX);
            let wanted = NewPartitions { name: topic.name.to_string(), count, assignments: None };
            let added = self.controller.grow_topic(self.random, &wanted, &mut Allowance::of(&self.controller));
            records.extend(added.map_err(|error| error.message)?);
        }
        self.write(records);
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
        copy.shared_acls.iter().for_each(|id| self.mark_acl(*id, true));
        copy.shared_quotas.iter().for_each(|(entity, key)| self.mark(MirrorMark::Quota(entity, key), true));
        let created = self.controller.create_acls(self.random, &CreateAcls { acls: copy.new_acls.clone() });
        for record in created.records {
            let id = if let MetadataRecord::AccessControlEntry(acl) = &record { Some(acl.id) } else { None };
            self.write([record]);
            id.into_iter().for_each(|id| self.mark_acl(id, true));
        }
        for (acl, result) in copy.new_acls.iter().zip(created.reply.results) {
            self.refused.extend(result.err().map(|error| (format!("an ACL of {}", acl.principal), error.message)));
        }
        for id in copy.removed_acls.iter().copied() {
            if self.image().has_mirror_mark(MirrorMark::Acl(id)) {
                self.mark_acl(id, false);
                self.write([RemoveAccessControlEntryRecord { id }.into()]);
            }
        }
        copy.quotas.iter().for_each(|(entity, change)| self.copy_quota(entity, change));
        copy.shared_group_keys.iter().for_each(|(group, key)| self.mark(MirrorMark::GroupKey(group, key), true));
        copy.group_configs.iter().for_each(|(group, values)| self.copy_group_config(group, values));

        let source = self.image().mirror_source().clone();
        let raised = (source.epoch < copy.source_epoch).then_some(MirrorSource { epoch: copy.source_epoch, ..source });
        self.write(raised.map(|source| source.to_record()));
    }

    fn mark_acl(&mut self, id: Uuid, is_copy: bool) {
        self.mark(MirrorMark::Acl(id), is_copy);
        if let Some(acl) = self.image().security().acls.get(&id).cloned() {
            self.mark_copy(MirrorMark::SharedAcl((&acl).into()), is_copy);
        }
    }

    /// A removal is remembered: if the source is restored to before it and rejoins, it has to repeat it.
    fn mark_copy(&mut self, mark: MirrorMark<'_>, exists: bool) {
        self.mark(mark, exists);
        self.mark(MirrorMark::Removed(&mark.key()), !exists);
    }

    /// All keys at once, because some are valid only together.
    fn copy_group_config(&mut self, group: &str, values: &[ConfigValue]) {
        let resource = ConfigResource { kind: ConfigResourceType::Group, name: group.to_owned() };
        match self.controller.copy_configs(&resource, values) {
            Ok(records) => {
                self.write(records);
                values
                    .iter()
                    .for_each(|(key, value)| self.mark_copy(MirrorMark::GroupKey(group, key), value.is_some()));
            }
            Err(error) => self.refused.push((format!("the configuration of group {group}"), error.message)),
        }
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
            None => self.mark_copy(mark, change.value.is_some()),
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
