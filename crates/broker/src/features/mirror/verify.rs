//! Reads the source for `mirror verify`, because only the brokers have its credentials.

use bytes::Bytes;
use stream_client::{OffsetSpec, ReadBatch, Target};
use stream_metadata::config_def::effective_topic_config;
use stream_mirror::SourceTopics;
use stream_mirror::api::{Refusal, SourceRange, SourceRanges, SourceRead};
use stream_types::PartitionIndex;

use super::Mirrors;
use super::source::{Source, unreadable};

const READ_BYTES: usize = 1024 * 1024;

impl Mirrors {
    /// Whether the topic has records of the source. No other topic of the source may be read with the mirror's credentials.
    pub(crate) fn is_verifiable(&self, topic: &str) -> bool {
        let image = self.context.image();
        image
            .topic(topic)
            .and_then(|topic| image.mirror(topic.id))
            .is_some_and(|it| it.state.is_mirror() || it.promoted_at.is_some())
    }

    pub(crate) async fn source_ranges(&self, names: &[String]) -> Result<SourceRanges, Refusal> {
        let source = self.take_verify_source().await?;
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let topics = source.topics(Some(&names)).await?;
        let (starts, ends) =
            (source.offsets(&topics, OffsetSpec::Earliest).await?, source.offsets(&topics, OffsetSpec::Latest).await?);
        let peer = source.read_history(Target::Any, None, None).await?.0.unwrap_or_default();
        let (image, mut found) = (self.context.image(), SourceRanges::default());
        for topic in topics {
            let name = topic.name.clone();
            let Some((own, mirror)) = image.topic(&name).and_then(|own| Some((own, image.mirror(own.id)?))) else {
                continue;
            };
            let is_same = SourceTopics::is_same(mirror.source_topic_id, topic.id);
            let error = topic.checked().err().map(unreadable);
            if let Some(error) = error.or((!is_same).then(|| "the source has another topic of this name".to_owned())) {
                found.unreadable.insert(name, error);
                continue;
            }
            let offline = || Refusal::retriable(format!("a partition of {name} has no leader in the source"));
            let (starts, ends) = starts.get(&name).zip(ends.get(&name)).ok_or_else(offline)?;
            let is_compacted =
                effective_topic_config(&image, &self.context.static_config, &name).cleanup_policy.compact;
            for ((partition, start), end) in (0..).zip(starts).zip(ends) {
                let stored = image.mirror_partition(own.id, PartitionIndex(partition));
                let deleted_below = peer.deleted_below(mirror.source_topic_id, PartitionIndex(partition), *start);
                let lost_from = Some(deleted_below.max(stored.start_offset)).filter(|from| from < start);
                found.ranges.push(SourceRange {
                    lost_from: lost_from.filter(|_| mirror.state.is_mirror()).map(|from| from.get()),
                    topic: name.clone(),
                    partition,
                    start: stored.start_offset.max(*start).get(),
                    end: end.get(),
                    is_compacted,
                    is_copying: mirror.state.is_copying(),
                    copied_end: (!mirror.state.is_mirror()).then(|| stored.copied_end.unwrap_or_default().get()),
                });
            }
        }
        *self.verify_source.lock() = Some(source);
        Ok(found)
    }

    pub(crate) async fn read_source(
        &self,
        topic: &str,
        partition: i32,
        offsets: std::ops::Range<i64>,
    ) -> Result<(SourceRead, Vec<Bytes>), Refusal> {
        let source = self.take_verify_source().await?;
        let (found, image) = (source.topics(Some(&[topic])).await?, self.context.image());
        let is_mirrored =
            image.topic(topic).and_then(|own| Some((own.id, image.mirror(own.id)?))).is_some_and(|(id, mirror)| {
                let stored = image.mirror_partition(id, PartitionIndex(partition));
                found.iter().all(|it| SourceTopics::is_same(mirror.source_topic_id, it.id))
                    && offsets.start >= stored.start_offset.get()
                    && (mirror.state.is_mirror() || offsets.end <= stored.copied_end.unwrap_or_default().get())
            });
        if !is_mirrored {
            return Err(format!("these records of {topic} are not mirrored").into());
        }
        let read = source.client.read_batches(topic, partition, offsets, READ_BYTES).await.map_err(unreadable)?;
        *self.verify_source.lock() = Some(source);
        let committed = read.batches.iter().map(ReadBatch::is_committed);
        let batches = read.batches.iter().map(|it| it.batch.bytes().clone()).collect();
        Ok((SourceRead { next_offset: read.next_offset, committed: committed.collect() }, batches))
    }

    async fn take_verify_source(&self) -> Result<Source, String> {
        let kept = self.verify_source.lock().take();
        Source::connect(&self.context, kept).await
    }
}
