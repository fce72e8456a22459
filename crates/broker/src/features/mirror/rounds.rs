//! The mirror coordinator's rounds: each reads both clusters, and has this one follow the source.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use stream_client::{OffsetSpec, Target, Topic};
use stream_metadata::MetadataImage;
use stream_metadata::commands::mirror::{AlterMirrors, TopicTransition, Transition};
use stream_mirror::api::{RESTORED, Refusal};
use stream_mirror::peer::{Peer, Role};
use stream_mirror::review::{self, TopicFacts};
use stream_mirror::skip::{self, Skips};
use stream_mirror::status::{self, Round};
use stream_mirror::{
    GroupCopier, PromotionGate, SourceTopics, Survey, config, expired_promotions, group_scope, history, security,
};
use stream_types::mirror::{GroupScope, MirrorState};
use stream_types::{ErrorCode, Monotonic, WallMillis};
use tokio::time::{sleep, timeout};

use super::audit::MirrorAudit;
use super::late_records::{self, LateRecords};
use super::security::SecurityRead;
use super::source::{Configs, Source, unreadable};
use super::{Mirrors, hidden_topics};

/// Also when `mirror status` requests one round after another.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PROMOTION_INTERVAL: Duration = Duration::from_millis(500);
/// How often a round looks whether the mirrors have reached its ends, before it leaves its offsets to a later one.
const REACH_ATTEMPTS: usize = 5;
const STALE_MILLIS: i64 = 120_000;
/// Longer than an election in the source.
const OFFLINE_WAIT: Duration = Duration::from_secs(15);

/// What one round passes to the next. A new coordinator begins without it.
#[derive(Default)]
struct Coordinator {
    source: Option<Source>,
    source_topics: SourceTopics,
    copier: GroupCopier,
    gate: PromotionGate,
    late_records: LateRecords,
    synced_at: Option<WallMillis>,
    /// When the groups that the last copy left out were last copied.
    unstable: BTreeMap<String, Option<WallMillis>>,
    /// When the records were last far behind, which explains old group offsets.
    lagged_at: Option<WallMillis>,
    /// Since when the end of each of these topics is unknown in the source.
    offline_since: BTreeMap<String, Monotonic>,
}

/// Why a round has ended early.
enum Interruption {
    Source(String),
    /// This cluster's own trouble, which `cluster status` reports anyway.
    Local(String),
}

impl From<String> for Interruption {
    fn from(error: String) -> Interruption {
        Interruption::Source(error)
    }
}

impl From<Refusal> for Interruption {
    fn from(refusal: Refusal) -> Interruption {
        Interruption::Local(refusal.message)
    }
}

pub(super) async fn run(mirrors: Arc<Mirrors>) {
    let (context, mut coordinator) = (&mirrors.context, Coordinator::default());
    loop {
        if !mirrors.has_rounds(&context.image()) {
            coordinator = Coordinator::default();
            mirrors.round.send_replace(Arc::default());
            drop(context.metadata.changes().wait_for(|image| mirrors.has_rounds(image)).await);
        }
        let before = Arc::clone(&mirrors.round.borrow());
        let mut round = Round { began: Some(context.clock.wall()), ..Round::default() };
        // While the source is down, its last review is the best that a forced promotion has.
        (round.groups, round.differences) = (before.groups.clone(), before.differences.clone());
        round.unshared.clone_from(&before.unshared);
        round.hidden_topics = before.hidden_topics;
        if let Err(interruption) = Box::pin(coordinator.run_round(&mirrors, &mut round)).await {
            match interruption {
                Interruption::Source(error) => round.source_error = Some(error),
                Interruption::Local(error) => round.local_error = Some(error),
            }
            round.progress = mirrors.progress().await;
        }
        round.late_records = coordinator.late_records.counts();
        round.writable_topics = mirrors.writable_topics(&context.image());
        coordinator.check_offset_age(&mirrors, &mut round);
        let image = context.image();
        if let Some(error) =
            round.source_error.as_ref().filter(|_| before.source_error.is_none() && image.is_mirroring())
        {
            tracing::warn!("{error}");
        }
        let promoting = || image.mirrors().filter(|(_, mirror)| mirror.state == MirrorState::Promoting);
        let is_urgent = round.local_error.is_some() || promoting().next().is_some();
        // A promotion takes two rounds without an obstacle, and producers wait meanwhile.
        if promoting().next().is_some()
            && promoting().all(|(topic, _)| round.obstacles.get(&topic.id).is_some_and(Vec::is_empty))
        {
            mirrors.needs_round.notify_one();
        }
        drop((before, image, mirrors.round.send_replace(Arc::new(round))));
        let interval =
            context.config.mirror_sync_interval.min(if is_urgent { PROMOTION_INTERVAL } else { Duration::MAX });
        sleep(PAUSE_MIN).await;
        let _ = timeout(interval.saturating_sub(PAUSE_MIN), mirrors.needs_round.notified()).await;
    }
}

impl Mirrors {
    pub(super) fn has_rounds(&self, image: &MetadataImage) -> bool {
        let now = self.context.clock.wall();
        self.is_coordinator(image)
            && (image.is_mirroring()
                || image.mirrors().any(|(_, it)| it.state.is_mirror() || late_records::is_watched(it, now)))
    }

    /// Returns the ACLs that differ, and no longer follow.
    async fn follow_security(
        &self,
        read: SecurityRead,
        skips: &Skips,
        survey: &mut Survey,
        round: &mut Round,
    ) -> Result<Vec<String>, Refusal> {
        survey.group_errors.splice(..0, read.acl_error);
        round.skipped.extend(read.unread);
        let (copy, differing) = security::compare(&self.context.image(), &read.found, skips);
        round.skipped.extend(self.copy_security(None, copy, Vec::new()).await?);
        Ok(differing)
    }

    /// The facts of the topics that are copied.
    fn facts(&self, topics: &[Topic], mut configs: Configs, survey: &Survey, round: &Round) -> Vec<TopicFacts> {
        let describe = |topic: &Topic| {
            let own = survey.image.topic(&topic.name)?;
            let reports = own.partitions.keys().filter_map(|index| round.progress.get(own, *index));
            let schema_ids = reports.flat_map(|report| report.schema_ids.iter().copied()).collect();
            let replicas = own.partitions.values().map(|partition| partition.replicas.len()).min()?;
            Some(self.topic_facts(topic, replicas, configs.remove(&topic.name)?.ok()?, schema_ids))
        };
        topics.iter().filter_map(describe).collect()
    }

    /// Copies partition counts and configuration.
    async fn follow_topics(
        &self,
        mut configs: Configs,
        topics: &[Topic],
        survey: &mut Survey,
    ) -> Result<(), Interruption> {
        let (image, mut transitions) = (&survey.image, Vec::new());
        let defaults = config::defaults(image, &self.context.static_config);
        let audit = MirrorAudit::of_round("CopyMirrorSettings");
        for topic in topics {
            let Some((own, values)) = image.topic(&topic.name).zip(configs.remove(&topic.name)) else { continue };
            let values = values.map_err(|error| survey.topic_errors.insert(topic.name.clone(), error));
            let configs =
                values.map(|values| config::compare(image, &defaults, &topic.name, values).changes).unwrap_or_default();
            if !configs.is_empty() || topic.partitions.len() > own.partition_count() {
                let keys: Vec<_> = configs.iter().map(|(key, _)| key.as_str()).collect();
                let detail = format!(" partitions={} keys={}", topic.partitions.len(), keys.join(","));
                let transition = Transition::Follow { partition_count: topic.partitions.len(), configs };
                let epoch = image.mirror(own.id).map(|it| it.epoch);
                let event = audit.topic_event(&topic.name, &detail);
                transitions.push((TopicTransition { topic_id: own.id, epoch, transition }, event));
            }
        }
        for (name, reason) in self.submit_audited_transitions(audit.client, transitions).await? {
            survey
                .topic_errors
                .insert(name.clone(), format!("the source's settings of {name} are refused here: {reason}"));
        }
        Ok(())
    }
}

impl Coordinator {
    async fn run_round(&mut self, mirrors: &Mirrors, round: &mut Round) -> Result<(), Interruption> {
        let context = &mirrors.context;
        mirrors.submit_transitions(expired_promotions(&context.image(), context.clock.wall())).await?;
        mirrors.complete_rejoins().await?;
        round.progress = mirrors.progress().await;
        self.copy_due_offsets(mirrors, round).await;
        let source = Source::connect(context, self.source.take()).await?;
        // First, because a promotion waits for what it finds. The second of its two rounds then reads after the demotion.
        let watched = self.late_records.check(mirrors, &source).await;
        if context.image().is_mirroring() {
            Box::pin(self.compare(mirrors, &source, round)).await?;
        }
        round.watch_error = watched?;
        round.unshared = Box::pin(mirrors.compare_failed(&source)).await?;
        self.source = Some(source);
        Ok(())
    }

    async fn compare(&mut self, mirrors: &Mirrors, source: &Source, round: &mut Round) -> Result<(), Interruption> {
        let context = &mirrors.context;
        let (image, quiet_times) = (context.image(), mirrors.quiet_times.lock().clone());
        let mut survey =
            Survey { began: context.clock.now(), image: Arc::clone(&image), quiet_times, ..Survey::default() };
        let (scope, skips) = (group_scope(&image, false), Skips::of(&image, &[]));
        if history::has_restored_source(&image) && scope.topics.is_empty() {
            return Ok(());
        }
        survey.local_groups = mirrors.local_groups(&scope).await?;
        source.read_groups(&scope, &skips, &mut survey).await?;
        let security = mirrors.read_security(source, &skips, image.mirror_source().all_except.is_some(), None).await;
        let configs = source.configs(&Vec::from_iter(scope.topics.keys().map(String::as_str))).await?;
        // These come last. If they show no restore, all that was read before is of the history that this cluster has.
        let topics = source.topics(Some(&Vec::from_iter(survey.topics().map(|(topic, _)| &*topic.name)))).await?;
        let known = image.mirror_source().history;
        let (peer, is_restored) =
            source.read_history(Target::Any, known, image.mirror_source().all_except.clone()).await?;
        let restored = match is_restored {
            true => topics.iter().map(|topic| topic.name.clone()).collect(),
            false => source.restored_by_epochs(&image, &round.progress, &topics).await?,
        };
        let topics = self.existing_topics(mirrors, topics, &restored, &mut survey).await?;
        if is_restored {
            let advice = || format!("{RESTORED}, so nothing is copied; 'mirror start --all' follows it as it is now");
            round.errors.extend((!history::has_restored_source(&context.image())).then(|| (String::new(), advice())));
            return Ok(());
        }
        mirrors.follow_history(known, peer.as_ref()).await?;
        let (mut differing_acls, mut unmirrored) = (Vec::new(), BTreeMap::new());
        if history::has_restored_source(&context.image()) {
            round.skipped.push("ACLs, quotas and new topics (the source was restored)".to_owned());
        } else {
            if security::may_be_emptied(&image, &topics.iter().map(|topic| topic.name.as_str()).collect()) {
                round.skipped.push("ACLs and quotas (the source has none of the topics that it had)".to_owned());
            } else {
                differing_acls = mirrors.follow_security(security, &skips, &mut survey, round).await?;
            }
            unmirrored = mirrors.start_later_topics(source, &self.late_records.counts()).await?;
        }
        mirrors.follow_topics(configs.clone(), &topics, &mut survey).await?;
        source.read_ends(&topics, peer.as_ref(), &mut survey).await?;
        source.check_rejoined_starts(&topics, &configs, &mut survey, round).await?;
        self.wait_for_offline_topics(&mut survey, &unmirrored)?;
        round.hidden_topics = peer.as_ref().and_then(|peer| peer.hidden_topics);
        report_uncopied(unmirrored, &mut survey, round);
        // A group may have written to a new topic, whose end this survey lacks.
        if group_scope(&context.image(), false) != scope {
            mirrors.needs_round.notify_one();
            return Ok(());
        }
        // After a migration from Kafka, workers may move before the promotion.
        for (groups, are_copies) in survey.changed_queues().into_iter().zip([true, false]).filter(|_| source.is_ours) {
            mirrors.mark_queues(groups, are_copies).await?;
        }
        self.copy_groups(mirrors, &scope, &mut survey, round).await?;
        let facts = mirrors.facts(&topics, configs, &survey, round);
        self.stop_promoted(mirrors, &facts, &skips, &mut survey, round).await?;

        let image = context.image();
        let mut review = mirrors.review((source, peer.as_ref()), (&image, &skips), &facts, &[]).await;
        review.promoted_acls(&differing_acls);
        let is_old = |copied: &Option<WallMillis>| copied.is_some_and(|at| survey.began.wall.0 - at.0 > STALE_MILLIS);
        review
            .groups(&round.groups, self.unstable.iter().filter(|(_, copied)| is_old(copied)).map(|(id, _)| id.clone()));
        review.transactions(self.gate.hanging_transactions(context.clock.monotonic()));
        round.differences = review.differences;
        Ok(())
    }

    /// Notes what each topic's promotion waits for, and stops the leaders of those that wait for nothing.
    async fn stop_promoted(
        &mut self,
        mirrors: &Mirrors,
        facts: &[TopicFacts],
        skips: &Skips,
        survey: &mut Survey,
        round: &mut Round,
    ) -> Result<(), Refusal> {
        let context = &mirrors.context;
        for topic in facts.iter().filter(|it| !it.unknown_schema_ids.is_empty() && !skips.has(skip::SCHEMAS)) {
            survey.topic_errors.entry(topic.name.clone()).or_insert_with(review::schemas_obstacle);
        }
        let stops = self.gate.review(context.clock.monotonic(), survey, &round.progress);
        (round.groups, round.obstacles) = (status::groups(survey), self.gate.obstacles().clone());
        mirrors.submit_transitions(stops).await.map(drop)
    }

    /// Groups wait for a topic whose end is unknown, because they may have written to it. After a while the other topics go on.
    fn wait_for_offline_topics(
        &mut self,
        survey: &mut Survey,
        unmirrored: &BTreeMap<String, Refusal>,
    ) -> Result<(), Refusal> {
        let (now, before, image) =
            (survey.began.monotonic, std::mem::take(&mut self.offline_since), Arc::clone(&survey.image));
        let mut is_overdue = |name: &str| {
            let since = before.get(name).copied().unwrap_or(now);
            self.offline_since.insert(name.to_owned(), since);
            now.since(since) >= OFFLINE_WAIT
        };
        for (topic, _) in
            image.mirrors().filter(|(topic, it)| it.state.is_copying() && !survey.ends.contains_key(&topic.id))
        {
            if is_overdue(&topic.name) {
                let error = || {
                    format!(
                        "a partition of {} has no leader in the source, so its group offsets are not copied",
                        topic.name
                    )
                };
                survey.topic_errors.entry(topic.name.to_string()).or_insert_with(error);
                survey.offline.insert(topic.id);
            }
        }
        let waiting: Vec<_> = unmirrored.iter().filter(|(name, it)| it.is_retriable && !is_overdue(name)).collect();
        waiting.first().map_or(Ok(()), |(_, refusal)| Err(Refusal::clone(refusal)))
    }

    async fn copy_groups(
        &mut self,
        mirrors: &Mirrors,
        scope: &GroupScope,
        survey: &mut Survey,
        round: &mut Round,
    ) -> Result<(), Refusal> {
        let groups = survey.newly_moved();
        if !groups.is_empty() {
            mirrors.submit(AlterMirrors::MarkGroups { groups, have_moved: true }).await?;
        }
        for _ in 0..if self.copier.offer(survey) { REACH_ATTEMPTS } else { 1 } {
            round.progress = mirrors.progress().await;
            if self.copy_due_offsets(mirrors, round).await {
                survey.local_groups = mirrors.local_groups(scope).await?;
                break;
            }
            sleep(PAUSE_MIN).await;
        }
        Ok(())
    }

    /// Reports group offsets that are much older than the records: a failover would rewind those groups.
    fn check_offset_age(&mut self, mirrors: &Mirrors, round: &mut Round) {
        let (image, now) = (mirrors.context.image(), mirrors.context.clock.wall());
        round.synced_at = self.unstable.values().copied().fold(self.synced_at, Option::min);
        let is_lagging = image.mirrors().filter(|(_, it)| it.state.is_copying()).any(|(topic, _)| {
            topic
                .partitions
                .keys()
                .filter_map(|index| round.progress.get(topic, *index))
                .any(|it| it.lag_ms > STALE_MILLIS / 2)
        });
        if is_lagging || self.lagged_at.is_none() || !image.is_mirroring() {
            self.lagged_at = Some(now);
        }
        let age = now.0 - round.synced_at.max(self.lagged_at).unwrap_or(now).0;
        if age - STALE_MILLIS > 2 * mirrors.context.config.mirror_sync_interval.as_millis() as i64 {
            let unstable = self.unstable.keys().next().map(|id| format!("group '{id}' is always in a transaction"));
            let cause = round.local_error.clone().or(unstable).map(|cause| format!(": {cause}")).unwrap_or_default();
            round
                .errors
                .entry(String::new())
                .or_insert(format!("group offsets were not copied for {} s{cause}", age / 1000));
        }
    }

    /// Whether a survey was due.
    async fn copy_due_offsets(&mut self, mirrors: &Mirrors, round: &Round) -> bool {
        let Some(due) = self.copier.take_due(&mirrors.context.image(), &round.progress) else { return false };
        if mirrors.copy_offsets(&due.scope, &due.copies).await {
            let last_copy = |id: &String| (id.clone(), self.unstable.get(id).copied().unwrap_or(self.synced_at));
            self.unstable = due.unstable.iter().map(last_copy).collect();
            self.synced_at = Some(due.read_at);
        }
        true
    }

    /// Those of the source's `topics` that are still copied. Mirrors of deleted topics fail, and so do the `restored` ones.
    async fn existing_topics(
        &mut self,
        mirrors: &Mirrors,
        topics: Vec<Topic>,
        restored: &[String],
        survey: &mut Survey,
    ) -> Result<Vec<Topic>, Interruption> {
        let own: BTreeMap<&str, _> =
            survey.topics().map(|(topic, mirror)| (&*topic.name, (topic.id, mirror))).collect();
        let (mut existing, mut failures, mut errors) = (Vec::new(), Vec::new(), BTreeMap::new());
        for topic in topics {
            let Some((&name, &(topic_id, mirror))) = own.get_key_value(&*topic.name) else { continue };
            let is_restored = restored.contains(&topic.name);
            let found = match topic.checked() {
                Err(error) if error.code() != Some(ErrorCode::UnknownTopicOrPartition) && !is_restored => {
                    errors.insert(name.to_owned(), unreadable(error));
                    continue;
                }
                found => found.ok(),
            };
            let failure =
                self.source_topics.failure(survey.began.monotonic, topic_id, mirror, found.as_ref().map(|it| it.id));
            match failure.or(is_restored.then_some(RESTORED)) {
                Some(reason) => {
                    tracing::warn!("the mirror of {name} has failed: {reason}");
                    failures.push(TopicTransition {
                        topic_id,
                        epoch: Some(mirror.epoch),
                        transition: Transition::Fail(reason.to_owned()),
                    });
                }
                None => existing.extend(found),
            }
        }
        survey.topic_errors = errors;
        mirrors.submit_transitions(failures).await?;
        Ok(existing)
    }
}

/// Hidden and `unmirrored` topics stop every promotion, which would leave them behind with what groups have written to them.
fn report_uncopied(unmirrored: BTreeMap<String, Refusal>, survey: &mut Survey, round: &mut Round) {
    if let Some(count @ 1..) = round.hidden_topics {
        survey.group_errors.push(hidden_topics::obstacle(count));
    }
    round.errors.extend(survey.topic_errors.clone());
    round.errors.extend(survey.group_errors.first().map(|error| (String::new(), error.clone())));

    survey.group_errors.extend(unmirrored.values().next().map(|refusal| refusal.message.clone()));
    round.errors.extend(unmirrored.into_iter().map(|(name, refusal)| (name, refusal.message)));
}

impl Source {
    /// Adds the ends to a survey that has the groups, and what else depends on the source's offsets.
    async fn read_ends(&self, topics: &[Topic], peer: Option<&Peer>, survey: &mut Survey) -> Result<(), String> {
        let (ends, image) = (self.ends(topics).await?, Arc::clone(&survey.image));
        let own_id = |name: &str| image.topic(name).map(|topic| topic.id);
        survey.can_demote = peer.is_some() && self.has_mirrors().await?;
        let may_be_demoted = |topic: &&Topic| {
            peer.is_some_and(|peer| peer.role == Role::Demoted)
                || image.mirror_state(&topic.name) == Some(MirrorState::Promoting)
        };
        let demoted = self.demoted(&Vec::from_iter(topics.iter().filter(may_be_demoted)), &ends).await;
        survey.demoted = demoted.into_iter().filter_map(|it| own_id(&it.name)).collect();
        survey.ends = ends.into_iter().filter_map(|(name, ends)| Some((own_id(&name)?, ends))).collect();

        let offsets = survey.source_groups.values().flat_map(|group| &group.offsets);
        let behind = offsets.filter(|(partition, committed)| survey.start_above(partition, committed.offset).is_some());
        let names: BTreeSet<&String> = behind.map(|(partition, _)| &partition.topic).collect();
        let behind: Vec<Topic> = topics.iter().filter(|topic| names.contains(&topic.name)).cloned().collect();
        survey.starts = self.offsets(&behind, OffsetSpec::Earliest).await?;
        Ok(())
    }
}
