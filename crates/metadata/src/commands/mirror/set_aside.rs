//! Removing a topic without deleting anything: its directories become strays, and its objects stay in the store.
//!
//! A rejoin does that to a topic which the new primary has deleted. It also *replaces* a topic that cannot be truncated, because the
//! store has records that the source lacks. The mirror that takes its name has a new id, so their objects never mix.

use stream_codec::stored::metadata::RemoveTopicRecord;
use stream_types::{ArchiveProgress, Offset, Uuid};

use super::{Draft, NewMirror};
use crate::commands::NewTopic;
use crate::image::{MirrorMark, archive_record};
use crate::{ConfigResource, TopicImage, deletion_protection};

impl Draft<'_> {
    pub(super) fn remove_topic(&mut self, id: Uuid) {
        let Some(topic) = self.topic(id) else { return };
        let result = match self.image().is_deletion_protected(&topic.name) {
            true => Err(deletion_protection::refusal(&topic.name)),
            false => {
                self.set_aside(&topic);
                Ok(())
            }
        };
        self.refused.extend(result.err().map(|reason| (topic.name.to_string(), reason)));
    }

    /// Creates `new` in the place of `topic`, with its configuration and replication factor. Both have the records below `common_ends`.
    pub(super) fn replace(
        &mut self,
        topic: &TopicImage,
        new: &NewMirror,
        common_ends: &[Offset],
    ) -> Result<(), String> {
        let own =
            self.image().configs().get(&ConfigResource::topic(&topic.name)).into_iter().flat_map(|own| own.iter());
        let mut configs: std::collections::BTreeMap<_, _> =
            own.map(|(key, value)| (key.clone(), Some(value.clone()))).collect();
        configs.extend(new.topic.configs.iter().cloned());
        configs.retain(|_, value| value.is_some());
        let replicas =
            topic.partitions.values().map(|it| it.replicas.len() - it.adding_replicas.len()).max().unwrap_or(1);
        let settings = NewTopic {
            configs: configs.into_iter().collect(),
            replication_factor: i16::try_from(replicas).unwrap_or(i16::MAX),
            // It takes the place of as many replicas.
            may_exceed_limits: true,
            ..new.topic.clone()
        };
        // The archive has these records under the old id, and must not get them twice.
        let archived = topic.partitions.keys().zip(common_ends).filter_map(|(index, common_end)| {
            let offset = self.image().archived_offset(topic.id, *index)?.min(*common_end);
            Some((*index, ArchiveProgress { offset, claimed_day: None }))
        });
        let archived: Vec<_> = archived.collect();

        // The old topic stays unless the new one can be created.
        let (controller, record_count) = (self.controller.clone(), self.records.len());
        self.set_aside(topic);
        let created = self.create(&settings, new.partitions.len());
        let id = created.inspect_err(|_| {
            self.controller = controller;
            self.records.truncate(record_count);
        })?;
        self.write(archived.into_iter().map(|(index, progress)| archive_record(id, index, progress)));
        Ok(())
    }

    fn set_aside(&mut self, topic: &TopicImage) {
        self.mark(MirrorMark::SetAside(topic.id), true);
        self.write([RemoveTopicRecord { topic_id: topic.id }.into()]);
        self.mark(MirrorMark::SetAside(topic.id), false);
    }
}
