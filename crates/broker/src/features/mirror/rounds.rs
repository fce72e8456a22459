//! The mirror coordinator's rounds: each reads both clusters, and has this one follow the source.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stream_client::Topic;
use stream_metadata::MetadataImage;
use stream_metadata::controller::mirror::{AlterMirrors, SecurityCopy, TopicTransition, Transition};
use stream_mirror::api::Refusal;
use stream_mirror::status::{self, Round};
use stream_mirror::{
    GroupCopier, PromotionGate, SourceTopics, Survey, config, expired_promotions, group_scope, security,
};
use stream_types::mirror::MirrorState;
use stream_types::{ErrorCode, WallMillis};
use tokio::time::{sleep, timeout};

use super::Mirrors;
use super::late_records::{self, LateRecords};
use super::source::{Source, unreadable};

/// Also when `mirror status` requests one round after another.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PROMOTION_INTERVAL: Duration = Duration::from_secs(1);
/// How often a round looks whether the mirrors have reached its ends, before it leaves its offsets to a later one.
const REACH_ATTEMPTS: usize = 5;
const STALE_MILLIS: i64 = 120_000;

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
        let mut round = Round { began: Some(context.clock.wall()), groups: before.groups.clone(), ..Round::default() };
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
        let is_urgent =
            round.local_error.is_some() || image.mirrors().any(|(_, mirror)| mirror.state == MirrorState::Promoting);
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

    async fn copy_security(&self, source: &Source, survey: &mut Survey, round: &mut Round) -> Result<(), Refusal> {
        let acls = source.acls().await.map_err(|error| survey.group_errors.push(error)).ok();
        let quotas = source.quotas().await.map_err(|error| round.skipped.push(format!("quotas ({error})"))).ok();
        let before = self.context.image();
        let copy = security::compare(&before, acls.as_deref(), quotas.as_ref());
        if copy == SecurityCopy::default() {
            return Ok(());
        }
        let (added, removed, quotas) = (copy.new_acls.len(), copy.removed_acls.len(), copy.quotas.len());
        let refused = self.submit(AlterMirrors::CopySecurity(copy)).await?;
        if refused.len() < added + removed + quotas {
            let what = format!("acls_added={added} acls_removed={removed} quotas={quotas} refused={}", refused.len());
            self.audit.changed_by_broker("CopyMirrorSecurity", what);
        }
        round.skipped.extend(refused.into_iter().map(|(what, reason)| format!("{what} ({reason})")));
        Ok(())
    }

    /// Copies partition counts and configuration.
    async fn follow_topics(&self, source: &Source, topics: &[Topic], survey: &mut Survey) -> Result<(), Interruption> {
        let (mut configs, image, mut transitions) = (source.configs(topics).await?, &survey.image, Vec::new());
        let defaults = config::defaults(image, &self.context.static_config);
        let mut changes = BTreeMap::new();
        for topic in topics {
            let Some((own, values)) = image.topic(&topic.name).zip(configs.remove(&topic.name)) else { continue };
            let values = values.map_err(|error| survey.topic_errors.insert(topic.name.clone(), error));
            let configs =
                values.map(|values| config::compare(image, &defaults, &topic.name, values).changes).unwrap_or_default();
            if !configs.is_empty() || topic.partitions.len() > own.partition_count() {
                let keys: Vec<_> = configs.iter().map(|(key, _)| key.as_str()).collect();
                changes.insert(
                    topic.name.clone(),
                    format!("partitions={} keys={}", topic.partitions.len(), keys.join(",")),
                );
                let transition = Transition::Follow { partition_count: topic.partitions.len(), configs };
                transitions.push(TopicTransition {
                    topic_id: own.id,
                    epoch: image.mirror(own.id).map(|it| it.epoch),
                    transition,
                });
            }
        }
        for (name, reason) in self.submit_transitions(transitions).await? {
            changes.remove(&name);
            survey
                .topic_errors
                .insert(name.clone(), format!("the source's settings of {name} are refused here: {reason}"));
        }
        for (name, what) in changes {
            self.audit.changed_by_broker("CopyMirrorSettings", format_args!("topic {name} {what}"));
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
        if context.image().is_mirroring() {
            self.compare(mirrors, &source, round).await?;
        }
        self.late_records.check(mirrors, &source).await?;
        self.source = Some(source);
        Ok(())
    }

    async fn compare(&mut self, mirrors: &Mirrors, source: &Source, round: &mut Round) -> Result<(), Interruption> {
        let context = &mirrors.context;
        let mut survey = Survey { began: context.clock.now(), image: context.image(), ..Survey::default() };
        let scope = group_scope(&survey.image, false);

        survey.local_groups = mirrors.local_groups(&scope).await?;
        source.read_groups(&scope, &mut survey).await?;
        let topics = self.existing_topics(mirrors, source, &mut survey).await?;
        if security::may_be_emptied(&survey.image, &topics.iter().map(|topic| topic.name.as_str()).collect()) {
            round.skipped.push("ACLs and quotas (the source has none of the topics that it had)".to_owned());
        } else {
            mirrors.copy_security(source, &mut survey, round).await?;
        }
        mirrors.follow_topics(source, &topics, &mut survey).await?;
        let unmirrored = mirrors.start_later_topics(source).await?;
        for (name, ends) in source.ends(&topics).await? {
            survey.ends.extend(survey.image.topic(&name).map(|topic| (topic.id, ends)));
        }
        round.errors.extend(survey.topic_errors.clone());
        round.errors.extend(survey.group_errors.first().map(|error| (String::new(), error.clone())));
        // A promotion would leave these behind, with what groups have written to them.
        survey.group_errors.extend(unmirrored.values().next().cloned());
        round.errors.extend(unmirrored);
        // A group may have written to a new topic, whose end this survey lacks.
        if group_scope(&context.image(), false) != scope {
            mirrors.needs_round.notify_one();
            return Ok(());
        }
        let groups = survey.newly_moved();
        if !groups.is_empty() {
            mirrors.submit(AlterMirrors::MarkGroups { groups, have_moved: true }).await?;
        }
        for _ in 0..if self.copier.offer(&survey) { REACH_ATTEMPTS } else { 1 } {
            round.progress = mirrors.progress().await;
            if self.copy_due_offsets(mirrors, round).await {
                survey.local_groups = mirrors.local_groups(&scope).await?;
                break;
            }
            sleep(PAUSE_MIN).await;
        }
        let stops = self.gate.review(context.clock.monotonic(), &survey, &round.progress);
        (round.groups, round.obstacles) = (status::groups(&survey), self.gate.obstacles().clone());
        mirrors.submit_transitions(stops).await?;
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

    /// The source's topics that are copied. Mirrors of deleted topics fail.
    async fn existing_topics(
        &mut self,
        mirrors: &Mirrors,
        source: &Source,
        survey: &mut Survey,
    ) -> Result<Vec<Topic>, Interruption> {
        let own: BTreeMap<&str, _> =
            survey.topics().map(|(topic, mirror)| (&*topic.name, (topic.id, mirror))).collect();
        let names: Vec<&str> = own.keys().copied().collect();
        let (mut existing, mut failures, mut errors) = (Vec::new(), Vec::new(), BTreeMap::new());
        for topic in source.topics(Some(&names)).await? {
            let Some((&name, &(topic_id, mirror))) = own.get_key_value(&*topic.name) else { continue };
            let found = match topic.checked() {
                Err(error) if error.code() != Some(ErrorCode::UnknownTopicOrPartition) => {
                    errors.insert(name.to_owned(), unreadable(error));
                    continue;
                }
                found => found.ok(),
            };
            match self.source_topics.failure(
                survey.began.monotonic,
                topic_id,
                mirror,
                found.as_ref().map(|topic| topic.id),
            ) {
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
