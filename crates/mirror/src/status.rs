//! What operators are told about mirrors.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use stream_metadata::config_def::{StaticConfig, effective_topic_config};
use stream_metadata::image::MirrorTopic;
use stream_metadata::{MetadataImage, TopicImage};
use stream_types::mirror::{FailureCause, MirrorState};
use stream_types::{Offset, PartitionIndex, ProblemKind, Uuid, WallMillis};

use crate::api::{Finding, GroupStatus, NOT_DEMOTED, PartitionStatus, Status, TopicStatus};
use crate::peer::Role;
use crate::{ClusterProgress, Survey, tombstones};

/// An error of a partition is a problem from this lag on. An election in the source takes less.
pub(crate) const STALLED_MILLIS: i64 = 10_000;

const UNCOUNTED: &str = "; each cluster may have records that the other lacks, even at the same offsets";
const DETAILS_HIDDEN: &str = "the details need Describe on all topics and groups";

/// What the mirror coordinator's last round has found.
#[derive(Clone, Debug, Default)]
pub struct Round {
    pub began: Option<WallMillis>,
    /// Why it has ended early, other than by an error of the source.
    pub local_error: Option<String>,
    /// Why the source could not be read.
    pub source_error: Option<String>,
    /// What else is not copied, by the name of a topic or another subject.
    pub errors: BTreeMap<String, String>,
    /// The ACLs and quotas that are left out, and why.
    pub skipped: Vec<String>,
    pub writable_topics: Vec<String>,
    pub groups: Vec<GroupStatus>,
    pub differences: Vec<Finding>,
    pub obstacles: BTreeMap<Uuid, Vec<String>>,
    pub progress: ClusterProgress,
    pub synced_at: Option<WallMillis>,
    /// The offsets that the source has beyond the copied ends of promoted topics.
    pub late_records: BTreeMap<Uuid, i64>,
    /// Why a promoted topic cannot be watched for late records, although the source responds.
    pub watch_error: Option<String>,
    /// The topics that lack older records of the source, because they have rejoined without them.
    pub incomplete: BTreeSet<Uuid>,
    /// Of the topics that have failed, and whose logs agree with the source's where they overlap.
    pub unshared: BTreeMap<Uuid, Unshared>,
    /// As [`Status::hidden_topics`].
    pub hidden_topics: Option<usize>,
}

/// How many offsets only one of the clusters has.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Unshared {
    pub here: i64,
    pub there: i64,
}

impl Unshared {
    /// Adds one partition.
    pub fn add(&mut self, own: &Range<Offset>, other: &Range<Offset>) {
        let count = |offsets: &Range<Offset>| (offsets.end.get() - offsets.start.get()).max(0);
        let shared = count(&(own.start.max(other.start)..own.end.min(other.end)));
        self.here += count(own) - shared;
        self.there += count(other) - shared;
    }
}

/// The groups of a survey.
pub fn groups(survey: &Survey) -> Vec<GroupStatus> {
    let groups = survey.source_groups.iter().filter(|(_, group)| !group.offsets.is_empty());
    let statuses = groups.map(|(id, group)| {
        let pairs = || {
            group.offsets.iter().map(|(it, source)| (source.offset, survey.local_offset(id, it).map(|own| own.offset)))
        };
        let skipped = group.offsets.iter().filter_map(|(partition, source)| {
            let source_start =
                survey.starts.get(&partition.topic)?.get(usize::try_from(partition.partition.get()).ok()?)?;
            let next = source.offset.max(*source_start);
            Some(survey.start_above(partition, next)?.get() - next.get())
        });
        let skipped_records = skipped.fold(0, i64::saturating_add);
        GroupStatus {
            skipped_records,
            repeated_records: if survey.has_moved(id) { 0 } else { group.finished_count },
            group: id.clone(),
            copied: !survey.has_moved(id),
            members_in_source: group.has_members,
            offsets_equal: !group.is_unstable
                && skipped_records == 0
                && pairs().all(|(source, own)| own == Some(source)),
            behind: pairs()
                .map(|(source, own)| source.0.saturating_sub(own.unwrap_or_default().0).max(0))
                .fold(0, i64::saturating_add),
        }
    });
    statuses.collect()
}

/// `retention.ms`, if the topic deletes by time.
fn retention_ms(image: &MetadataImage, config: &StaticConfig, topic: &str) -> Option<i64> {
    let config = effective_topic_config(image, config, topic);
    (config.cleanup_policy.delete && config.retention_ms >= 0).then_some(config.retention_ms)
}

impl Round {
    /// The status by the current `image`, which may be newer than the round.
    pub fn status(&self, image: &MetadataImage, config: &StaticConfig, now: WallMillis) -> Status {
        let mut status = Status {
            source_cluster_id: image.mirror_source().cluster_id.clone(),
            all: image.mirror_source().all_except.is_some(),
            timestamp: now.0,
            checked_timestamp: self.began.map(|at| at.0),
            synced_timestamp: self.synced_at.map(|at| at.0),
            complete_timestamp: self.complete_at(image).map(|at| at.0),
            skipped: image.mirror_skips().map(str::to_owned).collect(),
            role: Role::of(image),
            epoch: image.mirror_source().epoch,
            hidden_topics: self.hidden_topics,
            ..Status::default()
        };
        self.add_findings(image, &mut status);
        self.add_topics(image, config, &mut status);
        status
    }

    /// Whether the topic lacks records of the source that only a new copy can give it.
    pub fn is_incomplete(&self, topic: &TopicImage) -> bool {
        let mut reports = topic.partitions.keys().filter_map(|index| self.progress.get(topic, *index));
        self.incomplete.contains(&topic.id) || reports.any(|report| report.missing.is_some())
    }

    /// Of the partition that is furthest behind. A mirror that has failed counts with its last checkpoint.
    fn complete_at(&self, image: &MetadataImage) -> Option<WallMillis> {
        let topics =
            image.mirrors().filter(|(_, mirror)| mirror.state.is_copying() || mirror.state == MirrorState::Failed);
        let times = topics.flat_map(|(topic, _)| {
            topic.partitions.keys().map(|index| {
                let checkpoint = image.mirror_partition(topic.id, *index).observed.complete.map(|(at, _)| at);
                self.progress.get(topic, *index).and_then(|it| it.complete_at).or(checkpoint)
            })
        });
        times.min().flatten()
    }

    /// Those that are not about one mirror topic.
    fn add_findings(&self, image: &MetadataImage, status: &mut Status) {
        if image.is_mirroring() {
            status.groups.clone_from(&self.groups);
            status.differences.clone_from(&self.differences);
            status.problems.extend(self.groups.iter().filter_map(split_group));
            status.notes.extend(self.local_error.iter().map(|error| {
                Finding::of(&ProblemKind::MirrorWaiting, "", format!("the copying of group offsets waits: {error}"))
            }));
            status.problems.extend(
                self.source_error.iter().map(|error| Finding::of(&ProblemKind::MirrorSource, "", error.clone())),
            );
            status.problems.extend(
                self.errors
                    .iter()
                    .map(|(name, error)| Finding::of(&ProblemKind::MirrorIncomplete, name, error.clone())),
            );
            status.notes.extend((!self.skipped.is_empty()).then(|| {
                Finding::of(&ProblemKind::MirrorSkipped, "", format!("not copied: {}", self.skipped.join("; ")))
            }));
        }
        let source_error = self.source_error.as_ref().filter(|_| !image.is_mirroring());
        if let Some(error) = source_error.or(self.watch_error.as_ref()) {
            status.notes.push(Finding::of(
                &ProblemKind::MirrorWaiting,
                "",
                format!("late records in the source would go unnoticed: {error}"),
            ));
        }
        if status.all && !self.writable_topics.is_empty() {
            let (first, rest) = self.writable_topics.split_at(self.writable_topics.len().min(10));
            let more = if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
            status.notes.push(Finding::of(
                &ProblemKind::MirrorWritableTopics,
                "",
                format!("not mirrors, and writable here: {}{more}", first.join(", ")),
            ));
        }
    }

    fn add_topics(&self, image: &MetadataImage, config: &StaticConfig, status: &mut Status) {
        let mut mirrors: Vec<_> = image.mirrors().collect();
        mirrors.sort_by_key(|(topic, _)| &topic.name);
        let is_source_restored = crate::history::has_restored_source(image);
        for (topic, mirror) in mirrors {
            let described = self.topic(image, config, topic, mirror);
            status.problems.extend(self.problem(topic, mirror, is_source_restored));
            if let Some(mut message) = self.progress.second_copy(image, topic) {
                if let Some(retention_ms) = tombstones::retention_ms(image, config, &topic.name) {
                    message = format!("{message}; {}", tombstones::advice(&topic.name, retention_ms));
                }
                status.problems.push(Finding::of(&ProblemKind::MirrorIncomplete, &topic.name, message));
            }
            let retention =
                described.lag_ms.and_then(|lag| retention_ms(image, config, &topic.name).filter(|ms| lag > ms / 2));
            status.notes.extend(retention.map(|ms| near_retention(&described, ms)));
            status.notes.extend(missed(image, topic).filter(|_| mirror.state.is_mirror()));
            status.notes.extend(self.last_copy(topic).filter(|_| mirror.state.is_copying()));
            status.topics.push(described);
        }
    }

    fn last_copy(&self, topic: &TopicImage) -> Option<Finding> {
        let reports = topic.partitions.keys().filter_map(|index| self.progress.get(topic, *index));
        let all = crate::review::list(reports.filter_map(|report| {
            let (start, end) = report.last_copy?;
            Some(format!("offsets {start} to {} of {}-{}", end.plus(-1), topic.name, report.partition))
        }))?;
        let message = format!(
            "the source has lost {all}, so this cluster keeps the only copy until the source deletes later records; read them here, \
             or switch to this cluster"
        );
        Some(Finding::of(&ProblemKind::MirrorLastCopy, &topic.name, message))
    }

    fn topic(
        &self,
        image: &MetadataImage,
        config: &StaticConfig,
        topic: &TopicImage,
        mirror: &MirrorTopic,
    ) -> TopicStatus {
        let reports = || {
            topic.partitions.keys().map(|index| self.progress.get(topic, *index).filter(|_| mirror.state.is_copying()))
        };
        let mut obstacles = match mirror.state {
            MirrorState::Failed => vec![format!("it has failed: {}", mirror.reason)],
            MirrorState::Promoted | MirrorState::Demoted => Vec::new(),
            MirrorState::Stopping | MirrorState::Forcing => {
                let waiting = topic.partitions.iter().filter(|(index, partition)| {
                    image
                        .mirror_partition(topic.id, **index)
                        .promotion
                        .is_none_or(|it| it.leader_epoch != partition.leader_epoch)
                });
                waiting
                    .take(1)
                    .map(|(index, _)| format!("partition {index} has no leader that has committed all its records"))
                    .collect()
            }
            MirrorState::Mirroring | MirrorState::Promoting => {
                self.obstacles.get(&topic.id).cloned().unwrap_or_else(|| {
                    vec![
                        self.source_error
                            .clone()
                            .or(self.local_error.clone())
                            .unwrap_or_else(|| "it is not compared with the source yet".to_owned()),
                    ]
                })
            }
        };
        let awaits_demotion = obstacles.iter().any(|obstacle| obstacle == NOT_DEMOTED);
        // A dry run fails for any obstacle, and comes before the demotion.
        obstacles.retain(|obstacle| obstacle != NOT_DEMOTED || mirror.state == MirrorState::Promoting);
        let unshared = self.unshared.get(&topic.id).filter(|_| mirror.state == MirrorState::Failed);
        TopicStatus {
            awaits_demotion,
            only_here: unshared.map(|it| it.here),
            only_in_source: unshared.map(|it| it.there),
            is_compacted: tombstones::retention_ms(image, config, &topic.name).is_some(),
            name: topic.name.to_string(),
            state: mirror.state.name().to_owned(),
            reason: (mirror.state == MirrorState::Failed).then(|| mirror.reason.clone()),
            lag_records: reports().map(|report| report?.lag_records).sum(),
            lag_ms: reports().try_fold(0, |lag, report| Some(report?.lag_ms.max(lag))),
            obstacles,
            partitions: topic.partitions.keys().map(|index| self.partition(image, topic, mirror, *index)).collect(),
        }
    }

    fn partition(
        &self,
        image: &MetadataImage,
        topic: &TopicImage,
        mirror: &MirrorTopic,
        index: PartitionIndex,
    ) -> PartitionStatus {
        let (stored, report) = (image.mirror_partition(topic.id, index), self.progress.get(topic, index));
        let observed = Some(report.map_or(stored.observed, |report| report.observed)).filter(|it| it.seen_at.0 > 0);
        let copied =
            if mirror.state.is_mirror() { report.map(|report| report.high_watermark) } else { stored.copied_end };
        PartitionStatus {
            partition: index.get(),
            copied_offset: copied.map(Offset::get),
            source_offset: observed.map(|it| it.end.get()),
            source_timestamp: observed.map(|it| it.seen_at.0),
            promotion_offset: stored.promotion.filter(|_| !mirror.state.is_mirror()).map(|it| it.offset.get()),
            missed_records: stored.missed_count,
        }
    }

    fn problem(&self, topic: &TopicImage, mirror: &MirrorTopic, is_source_restored: bool) -> Option<Finding> {
        let name = &*topic.name;
        match mirror.state {
            MirrorState::Failed => {
                let unshared = self.unshared.get(&topic.id).map_or(UNCOUNTED.to_owned(), |Unshared { here, there }| {
                    format!("; by their offsets, {here} records are only here, and {there} only in the source")
                });
                let advice = failure_advice(name, mirror.cause(), is_source_restored);
                let message = format!("the mirror of {name} has failed, and keeps its records: {}{unshared}; {advice}", mirror.reason);
                Some(Finding::of(&ProblemKind::MirrorFailed, name, message))
            }
            MirrorState::Promoted => self.late_records.get(&topic.id).map(|count| {
                let message = format!("{name} is promoted, but the source has records that are not here (it has grown by {count} since): stop its producers there, unless you have failed over to it again");
                Finding::of(&ProblemKind::MirrorLateRecords, name, message)
            }),
            state if state.is_copying() && self.source_error.is_none() && !self.errors.contains_key(name) => {
                let reports = topic.partitions.keys().filter_map(|index| self.progress.get(topic, *index));
                if let Some((index, missing)) = reports.clone().find_map(|it| Some((it.partition, it.missing?))) {
                    return Some(Finding::of(&ProblemKind::MirrorIncomplete, name, format!("{name}-{index} {}", missing_records(name, missing))));
                }
                let (index, error) = reports.filter(|it| it.lag_ms >= STALLED_MILLIS).find_map(|it| Some((it.partition, it.error.as_ref()?)))?;
                Some(Finding::of(&ProblemKind::MirrorStalled, name, format!("{name}-{index} is not being copied: {error}")))
            }
            _ => None,
        }
    }
}

fn near_retention(topic: &TopicStatus, retention_ms: i64) -> Finding {
    let (name, lag, retention) = (&topic.name, topic.lag_ms.unwrap_or_default() / 1000, retention_ms / 1000);
    let message = format!(
        "the mirror of {name} is {lag} s behind, and the source deletes records after {retention} s: raise retention.ms there"
    );
    Finding::of(&ProblemKind::MirrorNearRetention, name, message)
}

fn missed(image: &MetadataImage, topic: &TopicImage) -> Option<Finding> {
    let partitions = || topic.partitions.keys().map(|index| (index, image.mirror_partition(topic.id, *index)));
    let (index, (start, end)) = partitions().find_map(|(index, stored)| Some((index, stored.missed?)))?;
    let (name, count) = (&*topic.name, partitions().map(|(_, stored)| stored.missed_count).sum::<i64>());
    let message = format!(
        "the source deleted {count} records of {name} before they were copied, such as offsets {start} to {} of partition {index}",
        end.plus(-1)
    );
    Some(Finding::of(&ProblemKind::MirrorMissedRecords, name, message))
}

/// What is wrong with a partition of the topic `name` that lacks these offsets.
pub fn missing_records(name: &str, (start, end): (Offset, Offset)) -> String {
    format!("lacks the source's offsets {start} to {}: {}", end.plus(-1), new_copy_advice(name))
}

fn new_copy_advice(name: &str) -> String {
    format!("'hanzo-stream mirror start {name}' sets this copy aside, and copies the topic again")
}

/// The way on for a failed mirror whose records differ from the source's.
pub fn copy_again_advice(name: &str) -> String {
    format!("'hanzo-stream mirror start {name} --copy-again' sets this copy aside, and copies the topic again")
}

/// No step that it names deletes a record.
fn failure_advice(name: &str, cause: Option<FailureCause>, is_source_restored: bool) -> String {
    match cause {
        Some(FailureCause::Restored) => format!(
            "if the clients stay in the source, 'mirror start --all' resumes the topics of which it has lost \
             nothing, and {}. To go on here instead, stop its producers, run 'mirror promote --all --force', and \
             have it rejoin, which sets aside what only it has",
            copy_again_advice(name)
        ),
        Some(FailureCause::Truncated) => format!(
            "a restore of this cluster can cause that too. {}; 'mirror promote {name} --force' makes it writable \
             without what only the source has",
            copy_again_advice(name)
        ),
        _ if is_source_restored => format!(
            "the source was restored, so this may be the only copy: 'mirror promote {name} --force' makes it writable"
        ),
        Some(FailureCause::Recreated) => format!("'mirror start {name}' sets them aside, and copies the new topic"),
        Some(FailureCause::NeedsNewCopy) => new_copy_advice(name),
        None => format!(
            "'mirror start {name}' retries, and 'mirror promote {name} --force' makes it writable without what only \
             the source has; deleting it destroys what is only here"
        ),
    }
}

/// A group that is no longer copied, although it goes on in the source. Both sides then process its records.
fn split_group(group: &GroupStatus) -> Option<Finding> {
    let id = &group.group;
    (!group.copied && (group.members_in_source || group.behind > 0)).then(|| {
        let message = format!(
            "group '{id}' was used here, so its offsets are not copied, but it goes on in the source: stop it there, or stop it here \
             and run 'hanzo-stream mirror resume {id}'"
        );
        Finding::of(&ProblemKind::MirrorGroupSplit, id, message)
    })
}

impl Status {
    /// For a caller who may not describe every topic and group. Problems keep their kind, so that they still count.
    pub fn hide(&mut self, sees_topic: impl Fn(&str) -> bool, sees_group: impl Fn(&str) -> bool) {
        self.topics.retain(|topic| sees_topic(&topic.name));
        self.groups.retain(|group| sees_group(&group.group));

        // A text can quote an error of the source, which may name what only the source has. No search would find such a name.
        self.notes.clear();
        self.skipped.clear();
        for finding in self.problems.iter_mut().chain(&mut self.differences) {
            *finding = Finding::new(&finding.kind, "", format!("{}: {DETAILS_HIDDEN}", finding.kind));
        }
        self.problems.dedup();
        for topic in self.topics.iter_mut().filter(|topic| !topic.obstacles.is_empty()) {
            topic.obstacles = vec![DETAILS_HIDDEN.to_owned()];
        }
    }
}
