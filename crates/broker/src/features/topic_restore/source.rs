//! Finds a topic in the backups.
//!
//! A change that deleted records has its own entries, in the first backup of each broker after it. Any other time, and any partition
//! that the change did not touch, comes from the ordinary backups.

use std::collections::{BTreeMap, BTreeSet};

use stream_admin::time::format_moment;
use stream_client::{RestoreRefusal, RestoreTopic};
use stream_metadata::MetadataImage;
use stream_metadata::config_def::StaticConfig;
use stream_store::Store;
use stream_store::backup::{Backups, Catalog, Change, PieceReader, Summary, read_manifest, stored_since};
use stream_store_logic::backup::{
    AmbiguousTime, Contents, Manifest, PartitionId, RestorePlan, TopicState, UndoCause, UndoPartition, Writer, select,
};
use stream_types::{PartitionIndex, WallMillis};

use super::refusal;
use crate::features::store::backup::{ambiguity, contents, read_image, shortfall};
use crate::features::store::undo::topic_state;

/// `--at` names a change if it is this close to it (milliseconds).
const NAMED_MS: u64 = 1_000;
/// The leaders of a topic see one purge, or one new configuration, within this time (milliseconds).
const SAME_CHANGE_MS: u64 = 10_000;
/// Images that are read in search of a topic whose deletion no backup records.
const SEARCHED_MAX: usize = 200;
const OTHER_CHANGES_MAX: usize = 5;

/// A topic at one time.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) topic: TopicState,
    pub(super) time: WallMillis,
    pub(super) cause: Option<UndoCause>,
    pub(super) partitions: Vec<RestorePlan>,
    pub(super) other_changes: Vec<(i64, String)>,
    pub(super) warnings: Vec<String>,
    pub(super) around: Around,
}

/// The backups on both sides of that time.
#[derive(Debug)]
pub(super) struct Around {
    /// The last of each broker, with its tail, and when it was current.
    pub(super) before: Vec<(Manifest, WallMillis)>,
    /// The first of each broker after a change, and when that broker saw the change.
    pub(super) after: Vec<(Manifest, WallMillis)>,
    pub(super) reader: PieceReader,
}

/// Reads one cluster's backups.
pub(super) struct Search<'a> {
    pub(super) store: &'a Store,
    pub(super) config: &'a StaticConfig,
    /// Later ones are those of a restore that was undone.
    pub(super) generation: u64,
    pub(super) now: WallMillis,
}

impl Search<'_> {
    pub(super) async fn find(&self, request: &RestoreTopic) -> Result<Source, RestoreRefusal> {
        let catalog = Catalog::read(self.store).await.map_err(refusal)?;
        let own = catalog.summaries().iter().filter(|backup| backup.writer.generation <= self.generation);
        let mut changes: Vec<(&Summary, &Change)> =
            own.flat_map(|backup| backup.changes.iter().map(move |change| (backup, change))).collect();
        changes.retain(|(_, change)| change.topic == request.topic);
        // By id, which rises when a clock is corrected.
        changes.sort_by_key(|(backup, change)| (backup.writer.generation, backup.id, change.time));
        let named = |at: i64| {
            changes
                .iter()
                .filter(|(_, it)| it.time.0.abs_diff(at) < NAMED_MS)
                .min_by_key(|(_, it)| it.time.0.abs_diff(at))
        };
        let mut source = match (request.at.map_or(changes.last(), named), request.at) {
            (Some(&(backup, change)), _) => self.before_change(&catalog, backup.writer.generation, change).await?,
            (None, Some(at)) => self.at_time(&catalog, &request.topic, WallMillis(at), true).await?,
            (None, None) => {
                self.at_time(&catalog, &request.topic, self.last_seen(&catalog, &request.topic).await?, false).await?
            }
        };
        if request.at.is_none() && changes.is_empty() {
            let newest = "no deletion, purge or retention change of it is kept, so this is its last backup: --at reaches records that had expired by then";
            source.warnings.push(newest.to_owned());
        }
        let chosen = changes.iter().filter(|(_, it)| (Some(it.cause), it.time) == (source.cause, source.time));
        let mut seen: Vec<_> = chosen.copied().collect();
        for &(backup, change) in changes.iter().rev() {
            // One broker sees a change once, and the others a little earlier or later.
            let is_same = |(other_backup, other): &(&Summary, &Change)| {
                let within_ms = if other_backup.writer == backup.writer { NAMED_MS } else { SAME_CHANGE_MS };
                (other.topic_id, other.cause) == (change.topic_id, change.cause)
                    && other.time.0.abs_diff(change.time.0) < within_ms
            };
            if !seen.iter().any(is_same) {
                seen.push((backup, change));
                source.other_changes.push((change.time.0, change.cause.name().to_owned()));
            }
        }
        source.other_changes.truncate(OTHER_CHANGES_MAX);
        Ok(source)
    }

    async fn before_change(
        &self,
        catalog: &Catalog,
        generation: u64,
        chosen: &Change,
    ) -> Result<Source, RestoreRefusal> {
        let is_same = |topic_id, cause, time: WallMillis| {
            (topic_id, cause) == (chosen.topic_id, chosen.cause)
                && (cause == UndoCause::Deletion || time.0.abs_diff(chosen.time.0) < SAME_CHANGE_MS)
        };
        // Where the clock makes the time ambiguous, the change's own entries have to do.
        let mut around = match catalog.at(chosen.time) {
            Ok(point) => self.around(&Backups::find_skipping_damaged(self.store, Some(&point)).await.map_err(refusal)?),
            Err(_) => Around { before: Vec::new(), after: Vec::new(), reader: PieceReader::new(self.store) },
        };
        around.before.retain(|(manifest, _)| manifest.writer.generation == generation);
        let mut undos = Vec::new();
        for backups in catalog.by_writer().filter(|backups| backups[0].writer.generation == generation) {
            let has_change =
                |backup: &&Summary| backup.changes.iter().any(|it| is_same(it.topic_id, it.cause, it.time));
            let first_later = backups.iter().find(|backup| backup.time >= chosen.time && backup.image.is_some());
            let mut wanted: Vec<&Summary> = backups.iter().filter(has_change).collect();
            wanted.extend(first_later.filter(|_| wanted.is_empty()));
            for (number, backup) in wanted.into_iter().enumerate() {
                let mut manifest = read_manifest(self.store, backup.writer, backup.id).await.map_err(refusal)?;
                let own: Vec<_> =
                    manifest.undo.drain(..).filter(|it| is_same(it.topic.id, it.cause, it.time)).collect();
                let seen_at = own
                    .iter()
                    .map(|undo| undo.time)
                    .min_by_key(|time| time.0.abs_diff(chosen.time.0))
                    .unwrap_or(chosen.time);
                undos.extend(own.into_iter().map(|undo| (backup.writer, undo)));
                around.after.extend((number == 0).then_some((manifest, seen_at)));
            }
        }
        // Of two changes in a row, the chosen one counts.
        undos.sort_by_key(|(_, undo)| undo.time.0.abs_diff(chosen.time.0));
        let expired = || RestoreRefusal::retriable("the backup has just expired");
        let topic = undos.first().ok_or_else(expired)?.1.topic.clone();
        let mut kept = BTreeMap::<PartitionIndex, (Writer, UndoPartition)>::new();
        for (writer, undo) in undos {
            for partition in undo.partitions {
                kept.entry(partition.entry.id.index).or_insert((writer, partition));
            }
        }
        let mut source = self.source(topic, (chosen.time, Some(chosen.cause)), around, kept).await?;
        if chosen.cause == UndoCause::Retention {
            self.add_expired_since(catalog, generation, &mut source).await?;
        }
        Ok(source)
    }

    /// A retention goes on deleting. Where it has reached later records, the plan continues to the end of the backups, because the
    /// markers of their transactions may be anywhere.
    async fn add_expired_since(
        &self,
        catalog: &Catalog,
        generation: u64,
        source: &mut Source,
    ) -> Result<(), RestoreRefusal> {
        let mut later =
            stored_since(self.store, catalog, generation, source.topic.id, source.time).await.map_err(refusal)?;
        later.sort_by_key(|(_, entry)| entry.id);
        for entries in later.chunk_by(|(_, one), (_, next)| one.id == next.id) {
            let (index, log_start) = (entries[0].1.id.index, entries.iter().map(|(_, entry)| entry.log_start).max());
            let plan = usize::try_from(index.get()).ok().and_then(|index| source.partitions.get_mut(index));
            let Some((plan, log_start)) = plan.zip(log_start).filter(|(plan, start)| plan.end < *start) else {
                continue;
            };
            plan.continue_with(entries);
            if plan.end < log_start {
                source.warnings.push(format!(
                    "offsets {} to {} of {}-{index} were written after the change and have expired, and are not restored: no backup \
                     continues the log there",
                    plan.end,
                    log_start.plus(-1),
                    source.topic.name
                ));
            }
        }
        Ok(())
    }

    async fn at_time(
        &self,
        catalog: &Catalog,
        name: &str,
        at: WallMillis,
        is_asked: bool,
    ) -> Result<Source, RestoreRefusal> {
        let point = catalog.at(at).map_err(|times: AmbiguousTime| RestoreRefusal::permanent(ambiguity(at, times)))?;
        let backups = Backups::find_skipping_damaged(self.store, Some(&point)).await.map_err(refusal)?;
        let around = self.around(&backups);
        let manifests: Vec<&Manifest> = around.before.iter().map(|(manifest, _)| manifest).collect();
        let at_text = format_moment(at.0);
        let no_backup =
            || RestoreRefusal::permanent(format!("there is no backup up to {at_text}: see `hanzo-stream backup list`"));
        let newest = select(&manifests).ok_or_else(no_backup)?.metadata;
        let image = read_image(self.store, newest).await.map_err(refusal)?;
        let topic = image
            .topic(name)
            .ok_or_else(|| RestoreRefusal::permanent(format!("the backup at {at_text} has no topic {name}")))?;
        if contents(&image, self.config, newest.tail.is_some(), name) == Contents::Bounds && !image.is_tiered(name) {
            return Err(RestoreRefusal::permanent(format!(
                "the backups have no records of topic {name}: they have those of tiered and compacted topics, and with \
                 hanzo.backup.continuous=true those of every topic that does not set hanzo.backup.enable=false"
            )));
        }
        let time = around.before.iter().map(|(_, time)| *time).max().unwrap_or(at);
        let mut source = self.source(topic_state(&image, topic), (time, None), around, BTreeMap::new()).await?;
        source.warnings.extend(shortfall(at.min(self.now), time, backups.next_point()).filter(|_| is_asked));
        let damage = backups.found().filter_map(|found| found.tail_damage.as_ref());
        source.warnings.extend(damage.map(|damage| format!("{damage}, so the records in it are missing")));
        let rejected = backups.rejected().map(|(_, damage, _)| damage);
        source.warnings.extend(rejected.map(|damage| format!("{damage}, so the records after it are missing")));
        Ok(source)
    }

    /// The time of the last backup whose metadata has the topic.
    async fn last_seen(&self, catalog: &Catalog, name: &str) -> Result<WallMillis, RestoreRefusal> {
        let mut backups: Vec<&Summary> =
            catalog.summaries().iter().filter(|it| it.writer.generation <= self.generation).collect();
        backups.sort_by_key(|backup| std::cmp::Reverse((backup.writer.generation, backup.id)));
        let mut searched = BTreeSet::new();
        backups.retain(|backup| backup.image.is_some_and(|image| searched.insert(image.key(backup.writer))));
        for (number, backup) in backups.into_iter().take(SEARCHED_MAX).enumerate() {
            let image =
                async { read_image(self.store, &read_manifest(self.store, backup.writer, backup.id).await?).await };
            match image.await {
                Ok(image) if image.topic(name).is_some() => {
                    return Ok(if number == 0 { self.now } else { backup.time });
                }
                Err(error) if !error.is_damage() => return Err(refusal(error)),
                _ => {}
            }
        }
        Err(RestoreRefusal::permanent(format!(
            "no kept backup has a topic {name}: check its name, and that its records were backed up (docs/undo.md)"
        )))
    }

    fn around(&self, backups: &Backups) -> Around {
        let own = backups.found().filter(|found| found.manifest.writer.generation <= self.generation);
        Around {
            before: own.map(|found| (found.manifest.clone(), found.time)).collect(),
            after: Vec::new(),
            reader: backups.reader(),
        }
    }

    /// Completes the partitions that a change has `kept` with those of the ordinary backups.
    async fn source(
        &self,
        topic: TopicState,
        (time, cause): (WallMillis, Option<UndoCause>),
        around: Around,
        mut kept: BTreeMap<PartitionIndex, (Writer, UndoPartition)>,
    ) -> Result<Source, RestoreRefusal> {
        let all: Vec<&(Manifest, WallMillis)> = around.after.iter().chain(&around.before).collect();
        let (mut partitions, mut warnings) = (Vec::new(), Vec::new());
        let mut images = BTreeMap::<usize, MetadataImage>::new();
        for index in (0..).map(PartitionIndex).take(topic.partition_count) {
            let (id, name) = (PartitionId { topic_id: topic.id, index }, format!("{}-{index}", topic.name));
            let entries = all
                .iter()
                .enumerate()
                .filter_map(|(place, (manifest, _))| Some((place, manifest, manifest.entry(id)?)));
            let best =
                entries.max_by_key(|(_, manifest, entry)| (manifest.writer.generation, entry.leader_epoch, entry.end));
            let (writer, found) = match (kept.remove(&index), best) {
                (Some(kept), _) => kept,
                (None, Some((place, manifest, entry))) => {
                    if let std::collections::btree_map::Entry::Vacant(unread) = images.entry(place) {
                        unread.insert(read_image(self.store, manifest).await.map_err(refusal)?);
                    }
                    let is_older =
                        entry.as_of.is_some() || (cause == Some(UndoCause::Deletion) && place >= around.after.len());
                    if is_older {
                        let time = format_moment(entry.as_of.unwrap_or(all[place].1).0);
                        warnings.push(format!("{name} is from the backup of {time}, and lacks any later records"));
                    }
                    let (tiered, archived) =
                        (images[&place].tiered(topic.id, index), images[&place].archived_offset(topic.id, index));
                    (manifest.writer, UndoPartition { entry: entry.clone(), tiered, archived, end: entry.end })
                }
                (None, None) => {
                    warnings.push(format!("no backup has {name}"));
                    partitions.push(RestorePlan::default());
                    continue;
                }
            };
            partitions.push(partition_plan(writer, found, &name, &mut warnings));
        }
        Ok(Source { topic, time, cause, partitions, other_changes: Vec::new(), warnings, around })
    }
}

fn partition_plan(writer: Writer, found: UndoPartition, name: &str, warnings: &mut Vec<String>) -> RestorePlan {
    let UndoPartition { entry, tiered, archived, end } = found;
    let mut plan = RestorePlan { end, archived, ..RestorePlan::new(writer, &entry) };
    tiered.into_iter().for_each(|range| plan.skip_tiered(range));
    // Their offsets are not used again: consumers may have committed them.
    let (stored_end, end) = (plan.stored_end(), plan.end);
    if stored_end < end {
        warnings.push(format!("no backup has the offsets {stored_end} to {} of {name}", end.plus(-1)));
    }
    plan
}
