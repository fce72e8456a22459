//! The requests of `hanzo-stream mirror` that the coordinator serves.

use std::sync::Arc;
use std::time::Duration;

use stream_client::Target;
use stream_metadata::commands::mirror::AlterMirrors;
use stream_metadata::commands::mirror::{TopicTransition, Transition};
use stream_metadata::image::SCHEMAS_TOPIC;
use stream_metadata::{MetadataImage, TopicImage};
use stream_mirror::api::{Change, ChangeRequest, Changed, Refusal, Status};
use stream_mirror::peer::PeerRequest;
use stream_mirror::status::Round;
use stream_mirror::{review, security, skip, tombstones};
use stream_types::WallMillis;
use stream_types::mirror::{FailureCause, MirrorState};

use super::Mirrors;
use super::audit::MirrorAudit;
use super::source::Source;
use crate::security::audit::AuditedChange;

/// A status does not wait longer for a round with a source that hangs.
const ROUND_WAIT_MAX: Duration = Duration::from_secs(5);
/// The command line cancels its promotion itself. The coordinator does so this much later, if the command is gone.
const CANCEL_DELAY_MILLIS: i64 = 3_000;
/// A promotion lasts only while its command renews it.
const LEASE_MILLIS: i64 = 15_000;

impl Mirrors {
    /// With `is_fresh`, the source is read for it.
    pub(crate) async fn status(&self, is_fresh: bool) -> Result<Status, Refusal> {
        let (image, now) = (self.context.image(), self.context.clock.wall());
        if !self.is_coordinator(&image) {
            return Err(Refusal::retriable("the mirror coordinator is moving to another broker"));
        }
        if is_fresh && self.has_rounds(&image) {
            self.needs_round.notify_one();
            drop(
                tokio::time::timeout(ROUND_WAIT_MAX, self.round.subscribe().wait_for(|round| round.began >= Some(now)))
                    .await,
            );
        }
        // Taken first: every broker that reports has then applied the states that the status shows.
        let image = self.context.image();
        let round = Round { progress: self.progress().await, ..Round::clone(&self.round.borrow()) };
        Ok(self.status_of(&round, &image, now))
    }

    /// Each command that it submits is audited. A dry run and a renewal have no event.
    pub(crate) async fn change(&self, request: &ChangeRequest, client: &AuditedChange) -> Result<Changed, Refusal> {
        self.context
            .metadata
            .catch_up()
            .await
            .map_err(|_| Refusal::retriable("this cluster has no active controller"))?;

        let audit = MirrorAudit::of_request(client, &request.change);
        let changed = match &request.change {
            Change::Start(options) => Box::pin(self.start_topics(request, options, audit)).await,
            Change::Promote { timeout_ms } => {
                self.look_for_new_topics(request).await?;
                let mut changed = self.change_states(request, self.promotion(*timeout_ms), audit).await;
                if let Ok(Changed { topics, warnings, .. }) = &mut changed
                    && request.is_dry_run
                    && !topics.is_empty()
                {
                    warnings.extend(Box::pin(self.transactional_producers_warning(topics)).await);
                }
                changed
            }
            Change::RenewPromotion { timeout_ms } => return self.renew(request, self.promotion(*timeout_ms)).await,
            Change::CancelPromotion => self.change_states(request, Transition::Cancel, audit).await,
            Change::Force => self.change_states(request, Transition::Force, audit).await,
            Change::Demote => self.change_states(request, Transition::Demote, audit).await,
            Change::UndoDemote => self.change_states(request, Transition::UndoDemote, audit).await,
            Change::Skip { items, undo } => {
                skip::check(items)?;
                let command = AlterMirrors::Skip { items: items.clone(), is_skipped: !undo };
                self.submit_unless_dry_run(request, command, audit, &items.join(",")).await
            }
            Change::ResumeGroups(groups) => {
                let command = AlterMirrors::MarkGroups { groups: groups.clone(), have_moved: false };
                let object = format!("groups {}", groups.join(","));
                self.submit_unless_dry_run(request, command, audit, &object).await
            }
        };
        self.needs_round.notify_one();
        // When the command returns, the other brokers have applied it too.
        self.progress().await;
        changed
    }

    /// Without a mirror topic to wait for, `promote --all` ends the mirroring at once. It must not do so by a round that began before the
    /// source got a topic. A source that cannot be read is no obstacle: it may have been shut down after the last topic was promoted.
    async fn look_for_new_topics(&self, request: &ChangeRequest) -> Result<(), Refusal> {
        let (image, now) = (self.context.image(), self.context.clock.wall());
        let ends_at_once =
            request.topics.is_none() && image.is_mirroring() && !image.mirrors().any(|(_, it)| it.state.is_mirror());
        if !ends_at_once {
            return Ok(());
        }
        self.status(true).await?;
        let round = self.round.borrow();
        match &round.local_error {
            Some(error) => Err(Refusal::retriable(error)),
            None if round.began >= Some(now) || round.source_error.is_some() => Ok(()),
            None => Err(Refusal::retriable("the source has not listed its topics yet")),
        }
    }

    /// `object` is what the command's audit event names.
    async fn submit_unless_dry_run(
        &self,
        request: &ChangeRequest,
        command: AlterMirrors,
        audit: MirrorAudit<'_>,
        object: &str,
    ) -> Result<Changed, Refusal> {
        if request.is_dry_run {
            return Ok(Changed::default());
        }

        let refused = self.submit_audited(audit.client, command, vec![audit.event(object)]).await?;
        Ok(Changed { refused: refused.into_iter().collect(), ..Changed::default() })
    }

    /// A dry run leaves a promotion that is under way alone.
    fn note_quiet_time(&self, image: &MetadataImage, request: &ChangeRequest, transitions: &[TopicTransition]) {
        let mut quiet_times = self.quiet_times.lock();
        quiet_times.retain(|id, _| image.mirror(*id).is_some_and(|mirror| mirror.state.is_mirror()));
        let is_promoting = |id| image.mirror(id).is_some_and(|mirror| mirror.state == MirrorState::Promoting);
        for id in transitions.iter().map(|it| it.topic_id).filter(|id| !request.is_dry_run || !is_promoting(*id)) {
            match request.quiet_ms {
                Some(millis) => quiet_times.insert(id, Duration::from_millis(millis.into())),
                None => quiet_times.remove(&id),
            };
        }
    }

    fn promotion(&self, timeout_ms: u32) -> Transition {
        let lease = i64::from(timeout_ms).min(LEASE_MILLIS);
        Transition::Promote { deadline: WallMillis(self.context.clock.wall().0 + lease + CANCEL_DELAY_MILLIS) }
    }

    /// A topic whose leaders are stopping gets no more time, because it is not compared with the source any more.
    async fn renew(&self, request: &ChangeRequest, promotion: Transition) -> Result<Changed, Refusal> {
        let image = self.context.image();
        let renewal = |name: &String| {
            let topic_id = image.topic(name)?.id;
            let mirror = image.mirror(topic_id).filter(|mirror| mirror.state == MirrorState::Promoting)?;
            Some(TopicTransition { topic_id, epoch: Some(mirror.epoch), transition: promotion.clone() })
        };
        let renewals = request.topics.iter().flatten().filter_map(renewal).collect::<Vec<_>>();
        self.note_quiet_time(&image, request, &renewals);
        self.submit_transitions(renewals).await.map(|_| Changed::default())
    }

    /// Changes nothing if one of the topics is in the wrong state.
    async fn change_states(
        &self,
        request: &ChangeRequest,
        transition: Transition,
        audit: MirrorAudit<'_>,
    ) -> Result<Changed, Refusal> {
        let (image, mut changed, mut transitions) = (self.context.image(), Changed::default(), Vec::new());
        let all = || {
            image
                .topics()
                .iter()
                .filter(|topic| self.is_meant_by_all(&image, topic, &transition))
                .map(|it| it.name.to_string())
        };
        for name in request.topics.clone().unwrap_or_else(|| all().collect()) {
            match self.check_state(&image, &name, &transition) {
                Ok(topic) => {
                    transitions.push(TopicTransition {
                        topic_id: topic.id,
                        epoch: None,
                        transition: transition.clone(),
                    });
                    changed.topics.push(name);
                }
                Err(_) if transition == Transition::Cancel => {}
                Err(reason) => _ = changed.refused.insert(name, reason),
            }
        }
        if transition == Transition::UndoDemote && !changed.topics.is_empty() {
            Box::pin(self.check_other_cluster(&image, &mut changed)).await?;
        }
        if matches!(transition, Transition::Promote { .. } | Transition::Force) {
            self.note_quiet_time(&image, request, &transitions);
            changed.warnings = promotion_warnings(&image, &changed.topics, transition == Transition::Force);
        }
        if transition == Transition::Force {
            let warning = tombstones::unverified_warning(&image, &self.context.static_config, &changed.topics);
            changed.warnings.extend(warning);
        }
        if transition == Transition::Force && request.topics.is_none() {
            let progress = self.progress().await;
            for (topic, _) in image.mirrors() {
                let reason = progress
                    .second_copy(&image, topic)
                    .map(|hole| format!("{hole}; to lose them, promote it by name first"));
                changed.refused.extend(reason.map(|reason| (topic.name.to_string(), reason)));
            }
        }
        if !changed.refused.is_empty() {
            changed.topics.clear();
        } else if !request.is_dry_run {
            let is_complete = matches!(transition, Transition::Promote { .. }) && self.round.borrow().errors.is_empty();
            if transitions.is_empty() && request.topics.is_none() && (is_complete || transition == Transition::Force) {
                self.submit_audited(audit.client, AlterMirrors::EndAll, vec![audit.event("all topics")]).await?;
            }

            // The names are in the order of their transitions.
            let events: Vec<_> = changed.topics.iter().map(|name| audit.topic_event(name, "")).collect();
            let transitions: Vec<_> = transitions.into_iter().zip(events).collect();
            changed.refused.extend(self.submit_audited_transitions(audit.client, transitions).await?);
            changed.topics.retain(|name| !changed.refused.contains_key(name));
        }
        Ok(changed)
    }

    /// Refuses to make a second primary of a topic whose mirror was promoted, or is about to be.
    async fn check_other_cluster(&self, image: &MetadataImage, changed: &mut Changed) -> Result<(), Refusal> {
        let read = async {
            let source = Source::connect_to_any(&self.context).await?;
            let coordinator = source.client.brokers().first().map_or(Target::Any, |broker| Target::Node(broker.id));
            // In this order, a promotion that completes in between is in both.
            let peer = source.peer(coordinator, &PeerRequest::default()).await?.unwrap_or_default();
            Ok::<_, String>((peer.completing, source.promotions().await?))
        };
        let Ok((completing, promotions)) = read.await else {
            let warning = "the other cluster could not be asked: if it was promoted, both accept writes now";
            changed.warnings.push(warning.to_owned());
            return Ok(());
        };
        if let Some(name) =
            changed.topics.iter().find(|name| image.topic(name).is_some_and(|it| completing.contains(&it.id)))
        {
            return Err(Refusal::retriable(format!("the other cluster is completing the promotion of {name}")));
        }
        for promoted in promotions.iter().filter(|it| image.is_read_only(&it.name) && changed.topics.contains(&it.name))
        {
            if image.topic(&promoted.name).is_some_and(|topic| promoted.check(image, topic).is_ok()) {
                let reason = "it was promoted in the other cluster: follow that with 'mirror start --rejoin'";
                changed.refused.insert(promoted.name.clone(), reason.to_owned());
            }
        }
        Ok(())
    }

    fn is_meant_by_all(&self, image: &MetadataImage, topic: &TopicImage, transition: &Transition) -> bool {
        match transition {
            Transition::Demote => self.check_state(image, &topic.name, transition).is_ok(),
            Transition::UndoDemote => image.mirror_state(&topic.name) == Some(MirrorState::Demoted),
            _ => image.is_mirror(&topic.name),
        }
    }

    fn check_state<'a>(
        &self,
        image: &'a MetadataImage,
        name: &str,
        transition: &Transition,
    ) -> Result<&'a Arc<TopicImage>, String> {
        let topic = image.topic(name).ok_or("it does not exist")?;
        let is_brokers_own = topic.is_internal() || self.context.config.audit_topic.as_deref() == Some(name);
        match (transition, image.mirror(topic.id)) {
            _ if is_brokers_own => Err("it is an internal topic".to_owned()),
            (Transition::Demote | Transition::UndoDemote, _) if image.is_mirror(name) => {
                Err("it is a mirror topic".to_owned())
            }
            (Transition::Demote | Transition::UndoDemote, _) => Ok(topic),
            (_, None) => Err("it is not a mirror topic".to_owned()),
            (_, Some(mirror)) if mirror.state == MirrorState::Demoted => {
                Err("it is demoted: 'mirror demote --undo' allows writes again".to_owned())
            }
            (Transition::Promote { .. }, Some(mirror)) if mirror.state == MirrorState::Failed => Err(format!(
                "it has failed ({}): 'mirror status' says what only each cluster has, and how to go on",
                mirror.reason
            )),
            _ => Ok(topic),
        }
    }
}

/// What the operator may not expect of these topics once they are promoted.
fn promotion_warnings(image: &MetadataImage, topics: &[String], is_forced: bool) -> Vec<String> {
    let mut warnings = Vec::new();
    if is_forced && image.is_mirror(SCHEMAS_TOPIC) && topics.iter().any(|name| name == SCHEMAS_TOPIC) {
        warnings.push(
            "the ids of schemas that were not copied will be issued again: restart clients, which cache them"
                .to_owned(),
        );
    }
    for name in topics {
        let mirror = image.topic(name).and_then(|topic| image.mirror(topic.id));
        let failed = mirror.filter(|it| it.state == MirrorState::Failed && it.cause() != Some(FailureCause::Restored));
        warnings
            .extend(failed.map(|it| format!("{name} becomes writable with its old records, although {}", it.reason)));
    }
    warnings.extend(review::list(security::copied_write_denials(image, topics)).map(|all| {
        format!("ACLs that were copied from the source keep producers out here too: {all}; 'acls remove' deletes them after the promotion")
    }));
    warnings
}
