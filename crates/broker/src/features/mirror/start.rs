//! `mirror start` with its report, and the later topics of `--all`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use regex::RegexSet;
use stream_client::{ConfigResource, Target, Topic};
use stream_codec::batch::{BatchError, BatchHeader};
use stream_metadata::MetadataImage;
use stream_metadata::acl::CLUSTER;
use stream_metadata::commands::mirror::{AlterMirrors, NewMirror, SecurityCopy, StartMirrors};
use stream_metadata::image::{MarkKey, MirrorMark, SCHEMAS_TOPIC};
use stream_mirror::api::{ChangeRequest, Changed, Plan, RESTORED, Refusal, StartOptions};
use stream_mirror::peer::{Peer, PeerRequest, continues};
use stream_mirror::review::TopicFacts;
use stream_mirror::skip::{self, Skips};
use stream_mirror::status::Round;
use stream_mirror::{SourceTopics, Survey, schema_ids, security};
use stream_types::mirror::{FailureCause, GroupScope, MirrorState};
use stream_types::{ErrorCode, PartitionIndex, TopicPartition, Uuid};
use tokio::time::timeout;

use super::audit::MirrorAudit;
use super::plan::{Planner, TopicPlan};
use super::security::SecurityRead;
use super::source::{Source, unreadable};
use super::{Mirrors, commands_of};

const SIZES_WAIT_MAX: Duration = Duration::from_secs(3);
/// Each returns a whole batch.
const PROBES_AT_ONCE: usize = 16;

impl Mirrors {
    pub(super) async fn start_topics(
        &self,
        request: &ChangeRequest,
        options: &StartOptions,
        audit: MirrorAudit<'_>,
    ) -> Result<Changed, Refusal> {
        let (image, is_all) = (self.context.image(), request.topics.is_none());
        check_options(request, options)?;
        let (source, skips) = (Source::connect_to_any(&self.context).await?, Skips::of(&image, &options.skip));
        let mut security = self.read_security(&source, &skips, is_all, audit.caller()).await;
        security.acl_error.take().map_or(Ok(()), Err)?;
        let (peer, is_source_restored) = self.read_peer(&source, &image, options.rejoin).await?;
        let removed =
            peer.as_ref().filter(|it| it.has_taken_over(&image)).map(|it| it.removed.clone()).unwrap_or_default();

        let mut changed = Changed { plan: source.empty_plan(), ..Changed::default() };
        let mut except = options.except.clone();
        except.extend(source.audit_topic().await.map(|name| regex::escape(&name)));
        let removed_topics =
            if is_all { removed_topics(&image, &removed, &patterns(&except)?, &mut changed) } else { BTreeMap::new() };
        let topics = self.select(&source, request, &patterns(&except)?, options.rejoin, &mut changed).await?;
        let mut planner = Planner::read(self, &source, &topics, options).await?;
        planner.is_source_restored = is_source_restored;
        if is_all {
            planner.keep_compacted_whole();
        }
        let (mut plans, facts) = self.plan_topics(&planner, &topics, &removed_topics, &mut changed).await?;
        if options.rejoin && is_all && is_new_primary(&image, &plans, &changed) {
            plans.clear();
        }
        self.check_rejoining_groups(&plans).await?;
        self.complete_plan(&source, &plans, &skips, &security, &mut changed.plan).await?;
        let (mut copy, _) = security::compare(&image, &security.found, &skips);
        changed.plan.differences =
            self.review((&source, peer.as_ref()), (&image, &skips), &facts, &copy.new_acls).await.differences;
        let warnings = self.start_warnings(&plans, request, options.rejoin, &changed);
        let warnings = warnings.into_iter().filter(|(name, _)| !removed_topics.contains_key(name));
        changed.warnings.extend(warnings.map(|(_, warning)| warning));
        if plans.is_empty() && !changed.refused.is_empty() {
            changed.plan.removed.clear();
            return Ok(changed);
        }
        let start = StartMirrors {
            all_except: is_all.then_some(except),
            is_automatic: false,
            validate_only: request.is_dry_run,
            skipped: options.skip.clone(),
            removed_topics: removed_topics.into_values().collect(),
            history: peer.as_ref().and_then(|peer| peer.history),
            ..automatic(&source, plans)
        };
        changed.refused.extend(self.submit_start(start, audit, &changed.plan.removed).await?);
        changed.plan.topics.retain(|topic| !changed.refused.contains_key(&topic.name));
        changed.topics = changed.plan.topics.iter().map(|topic| topic.name.clone()).collect();

        // The rounds copy the rest. They would hold back the ACLs of the cluster, which were just checked against the caller.
        copy.new_acls.retain(|acl| acl.resource_type == CLUSTER);
        let mut copy = SecurityCopy { new_acls: copy.new_acls, ..SecurityCopy::default() };
        let mut events = Vec::new();
        if options.rejoin {
            let handover = security::rejoin(&self.context.image(), &security.found, &removed);
            add_to_plan(&handover, &mut changed.plan);
            events = audit.removal_events(&handover.removed);
            copy = SecurityCopy { new_acls: copy.new_acls, ..handover.copy };
        }
        if !request.is_dry_run {
            // In one entry with the removals: a repeated command applies them again until the epoch is recorded.
            copy.source_epoch = peer.filter(|_| is_all).map_or(0, |peer| peer.epoch);
            self.copy_security(audit.client, copy, events).await?;
            // The next round repeats what fails here.
            let _ = self.complete_rejoins().await;
        }
        Ok(changed)
    }

    /// Also whether the source has another history now. The command accepts that for all topics, so none may still be copying.
    async fn read_peer(
        &self,
        source: &Source,
        image: &MetadataImage,
        lists_removals: bool,
    ) -> Result<(Option<Peer>, bool), Refusal> {
        let is_same = image.mirror_source().cluster_id == source.cluster_id;
        let known_history = image.mirror_source().history.filter(|_| is_same);
        let peer =
            source.peer(Target::Any, &PeerRequest { lists_removals, known_history, ..PeerRequest::default() }).await?;
        let is_restored = !continues(peer.as_ref(), known_history);
        if is_restored && image.mirrors().any(|(_, mirror)| mirror.state.is_copying()) {
            return Err(format!("{RESTORED}: 'hanzo-stream mirror status' says how to go on").into());
        }
        Ok((peer, is_restored))
    }

    /// The topics that can be mirrored. The others are refused in `changed`.
    async fn plan_topics(
        &self,
        planner: &Planner<'_>,
        topics: &[Topic],
        removed: &BTreeMap<String, Uuid>,
        changed: &mut Changed,
    ) -> Result<(Vec<TopicPlan>, Vec<TopicFacts>), Refusal> {
        let (mut plans, mut facts) = (Vec::new(), Vec::new());
        for topic in topics {
            let planned = async {
                let plan = planner.plan(topic, removed.contains_key(&topic.name)).await?;
                let sample = planner.source.sample(topic, &plan.new).await?;
                Ok::<_, Refusal>((plan, sample))
            };
            match planned.await {
                Ok((plan, Sample { old_format, schema_ids })) => {
                    let own = planner.image.topic(&topic.name).and_then(|own| own.partition(PartitionIndex(0)));
                    let replicas =
                        own.map_or(plan.new.topic.replication_factor.max(1) as usize, |it| it.replicas.len());
                    let config = planner.configs.get(&topic.name).cloned().and_then(Result::ok).unwrap_or_default();
                    facts.push(self.topic_facts(topic, replicas, config, schema_ids));
                    changed.plan.not_copied.extend(old_format);
                    changed
                        .plan
                        .removed
                        .extend(plan.removed_keys.iter().map(|key| format!("{key} of topic {}", topic.name)));
                    plans.push(plan);
                }
                Err(refusal) if refusal.is_retriable => return Err(refusal),
                Err(refusal) => _ = changed.refused.insert(topic.name.clone(), refusal.message),
            }
        }
        if plans.iter().any(|plan| plan.summary.name == SCHEMAS_TOPIC) {
            facts.iter_mut().for_each(|topic| topic.unknown_schema_ids.clear());
        }
        Ok((plans, facts))
    }

    /// Each with the name of its topic.
    fn start_warnings(
        &self,
        plans: &[TopicPlan],
        request: &ChangeRequest,
        rejoin: bool,
        changed: &Changed,
    ) -> Vec<(String, String)> {
        let (image, mut warnings) = (self.context.image(), Vec::new());
        let is_planned = |name: &str| plans.iter().any(|plan| plan.summary.name == name);
        let is_skipped =
            request.topics.is_none() && image.mirror_state(SCHEMAS_TOPIC).is_some() && !is_planned(SCHEMAS_TOPIC);
        let is_own = image.topic(SCHEMAS_TOPIC).is_some() && !image.is_mirror(SCHEMAS_TOPIC);
        if is_own && (is_skipped || changed.refused.contains_key(SCHEMAS_TOPIC)) {
            let warning = format!(
                "schemas are not copied; if no record here needs this cluster's own, run 'mirror demote {SCHEMAS_TOPIC}' and \
                 'topics delete {SCHEMAS_TOPIC}', and start again"
            );
            warnings.push((SCHEMAS_TOPIC.to_owned(), warning));
        }
        if rejoin && request.topics.is_none() && !(plans.is_empty() && is_new_primary(&image, plans, changed)) {
            let own = self.writable_topics(&image).into_iter().filter(|name| !is_planned(name));
            warnings.extend(own.map(|name| {
                (
                    name.clone(),
                    format!("{name} does not rejoin: it stays writable, and may have records that are only here"),
                )
            }));
        }
        warnings
    }

    pub(super) fn writable_topics(&self, image: &MetadataImage) -> Vec<String> {
        let topics = image.topics().iter().filter(|topic| !topic.is_internal() && !image.is_read_only(&topic.name));
        topics
            .map(|topic| topic.name.to_string())
            .filter(|name| self.context.config.audit_topic.as_ref() != Some(name))
            .collect()
    }

    /// Returns the topics that `--all` cannot mirror, each with the reason. `late` counts the source's records in promoted ones.
    pub(super) async fn start_later_topics(
        &self,
        source: &Source,
        late: &BTreeMap<Uuid, i64>,
    ) -> Result<BTreeMap<String, Refusal>, Refusal> {
        let image = self.context.image();
        let Some(except) = image.mirror_source().all_except.as_deref().map(patterns).transpose()? else {
            return Ok(BTreeMap::new());
        };
        let mut topics = source.topics(None).await?;
        topics.retain(|it| it.error_code == 0 && !self.is_reserved(it) && !except.is_match(&it.name));
        let mut refused = missing_rejoins(&image, source, &topics).await?;
        for topic in topics.iter().filter(|_| source.is_ours) {
            if let Some(reason) = left_behind(&image, topic, late) {
                refused.entry(topic.name.clone()).or_insert(reason.into());
            }
        }
        topics.retain(|topic| image.mirror_state(&topic.name).is_none());
        let planner = Planner::read(self, source, &topics, &StartOptions::default()).await?;
        let mut plans = Vec::new();
        for topic in &topics {
            match planner.plan(topic, false).await {
                Ok(plan) => plans.push(plan),
                Err(refusal) => _ = refused.insert(topic.name.clone(), refusal),
            }
        }
        if !plans.is_empty() {
            let others = self.submit_start(automatic(source, plans), MirrorAudit::of_round("StartMirror"), &[]).await?;
            refused.extend(others.into_iter().map(|(name, reason)| (name, reason.into())));
        }
        for (name, Refusal { message, .. }) in &mut refused {
            *message = format!("the source's topic {name} is not mirrored, nor excluded by --except: {message}");
        }
        Ok(refused)
    }

    /// `removed` is what the plan says that the start removes.
    async fn submit_start(
        &self,
        mut start: StartMirrors,
        audit: MirrorAudit<'_>,
        removed: &[String],
    ) -> Result<Vec<(String, String)>, Refusal> {
        let mut events = audit.first_start_events(&start, removed);

        // `--all` comes last, or a round would start the remaining topics without the command's flags.
        let mut parts = commands_of(std::mem::take(&mut start.topics), |new| new.partitions.len());
        let last = parts.pop().unwrap_or_default();
        let mut starts: Vec<StartMirrors> =
            parts.into_iter().map(|topics| StartMirrors { topics, all_except: None, ..start.clone() }).collect();
        starts.push(StartMirrors { topics: last, ..start });

        let mut refused = Vec::new();
        for start in starts {
            if start.validate_only {
                refused.extend(self.submit(AlterMirrors::Start(start)).await?);
                continue;
            }

            events.extend(audit.start_events(&start));
            let events = std::mem::take(&mut events);
            refused.extend(self.submit_audited(audit.client, AlterMirrors::Start(start), events).await?);
        }
        Ok(refused)
    }

    fn is_reserved(&self, topic: &Topic) -> bool {
        topic.is_internal || self.context.config.audit_topic.as_ref() == Some(&topic.name)
    }

    /// The source's topics that the command means, and that are not mirrored yet.
    async fn select(
        &self,
        source: &Source,
        request: &ChangeRequest,
        except: &RegexSet,
        rejoin: bool,
        changed: &mut Changed,
    ) -> Result<Vec<Topic>, String> {
        let names: Option<Vec<&str>> = request.topics.as_ref().map(|names| names.iter().map(String::as_str).collect());
        let (image, mut selected) = (self.context.image(), Vec::new());
        let is_restored = |name: &str| {
            image
                .topic(name)
                .and_then(|it| image.mirror(it.id))
                .is_some_and(|it| it.cause() == Some(FailureCause::Restored))
        };
        // A copy is replaced only by name, and by what the leaders say now.
        let progress = if names.is_some() { self.progress().await } else { Default::default() };
        let round = Round { progress, ..Round::clone(&self.round.borrow()) };
        let is_incomplete =
            |name: &str| names.is_some() && image.topic(name).is_some_and(|own| round.is_incomplete(own));
        for topic in source.topics(names.as_deref()).await? {
            let (name, state) = (topic.name.clone(), image.mirror_state(&topic.name));
            let reason = match topic.checked() {
                Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                    "it does not exist in the source".to_owned()
                }
                Err(error) => unreadable(error),
                Ok(topic) if state == Some(MirrorState::Mirroring) && is_incomplete(&name) => {
                    selected.push(topic);
                    continue;
                }
                Ok(_) if state.is_some_and(|state| state.is_copying() || state.is_stopping()) => continue,
                Ok(topic) if self.is_reserved(&topic) => "each cluster has its own".to_owned(),
                Ok(_) if except.is_match(&name) => "it is excluded".to_owned(),
                Ok(_) if state == Some(MirrorState::Failed) && names.is_none() && !is_restored(&name) => {
                    "it has failed: name it to try again".to_owned()
                }
                Ok(_) if state == Some(MirrorState::Promoted) && !rejoin => "it is promoted".to_owned(),
                Ok(topic) => {
                    selected.push(topic);
                    continue;
                }
            };
            match names {
                Some(_) => _ = changed.refused.insert(name, reason),
                None => changed.plan.not_copied.push(format!("topic {name}: {reason}")),
            }
        }
        Ok(selected)
    }

    /// A member would commit beyond the truncation, and stop the copying of its group.
    async fn check_rejoining_groups(&self, plans: &[TopicPlan]) -> Result<(), Refusal> {
        let rejoining = plans
            .iter()
            .map(|plan| &plan.new)
            .filter(|new| new.replaces.is_some() || new.partitions.iter().any(|it| it.rejoin.is_some()));
        let topics: BTreeMap<_, _> =
            rejoining.filter_map(|new| Some((new.topic.name.clone(), new.existing?.0))).collect();
        if topics.is_empty() {
            return Ok(());
        }
        let groups = self.local_groups(&GroupScope { topics, ..GroupScope::default() }).await?;
        groups.values().find(|group| group.is_active && !group.offsets.is_empty()).map_or(Ok(()), |group| {
            let id = &group.id;
            Err(Refusal::retriable(format!("group '{id}' still has members or an open transaction here: stop its clients, and wait until they time out")))
        })
    }

    /// Adds sizes, groups, quotas, and everything that will not be copied.
    async fn complete_plan(
        &self,
        source: &Source,
        plans: &[TopicPlan],
        skips: &Skips,
        security: &SecurityRead,
        plan: &mut Plan,
    ) -> Result<(), String> {
        let (sizes, mut skipped) = (source.sizes().await, BTreeMap::<&str, Vec<&str>>::new());
        for TopicPlan { summary, skipped_configs, .. } in plans {
            let bytes = sizes.get(&summary.name).map(|partitions| partitions.values().sum());
            plan.topics.push(stream_mirror::api::PlannedTopic { bytes, ..summary.clone() });
            skipped_configs.iter().for_each(|config| skipped.entry(config).or_default().push(&summary.name));
        }
        plan.not_copied.extend(skipped.iter().map(|(config, topics)| match topics[..] {
            [_, _, _, _, ..] => format!("{config} of {} topics", topics.len()),
            _ => format!("{config} of {}", topics.join(", ")),
        }));
        let scope = GroupScope {
            topics: plan.topics.iter().map(|it| (it.name.clone(), Uuid::ZERO)).collect(),
            ..GroupScope::default()
        };
        let mut survey = Survey { image: self.context.image(), ..Survey::default() };
        source.read_groups(&scope, skips, &mut survey).await?;
        plan.not_copied.extend(plans.iter().filter_map(|plan| skipped_records(plan, &survey)));
        plan.not_copied.extend(survey.group_errors.iter().map(|error| format!("group offsets ({error})")));
        let share_groups = survey.source_groups.iter().filter(|(_, group)| group.is_share).map(|(id, _)| id);
        plan.not_copied.extend(share_groups.map(|id| match security.found.group_keys {
            Some(_) => format!("the acknowledgements of share group {id} after its start offsets"),
            None => format!("the configuration of share group {id}, and its acknowledgements after the start offsets"),
        }));
        plan.groups =
            survey.source_groups.into_iter().filter(|(_, group)| !group.offsets.is_empty()).map(|(id, _)| id).collect();
        plan.acls = security.found.acls.as_ref().map_or(0, Vec::len);
        plan.quotas = security.found.quotas.as_ref().map_or(0, BTreeMap::len);
        plan.not_copied.extend(security.unread.iter().cloned());
        let users = self.missing_users(source, &survey.image).await;
        plan.not_copied
            .extend(users.iter().map(|name| format!("the password of the SCRAM user {name}, who is missing here")));
        plan.not_copied.push("delegation tokens, broker settings and transactional ids".to_owned());
        Ok(())
    }
}

fn check_options(request: &ChangeRequest, options: &StartOptions) -> Result<(), Refusal> {
    skip::check(&options.skip)?;
    if options.copy_again && request.topics.is_none() {
        return Err("--copy-again needs the names of the topics".to_owned().into());
    }
    Ok(())
}

/// Whether a rejoin was sent to the cluster that has taken over. Starting the source's other topics would make it a standby.
fn is_new_primary(image: &MetadataImage, plans: &[TopicPlan], changed: &Changed) -> bool {
    changed.refused.keys().any(|name| image.mirror_state(name) == Some(MirrorState::Promoted))
        && plans
            .iter()
            .all(|plan| plan.new.partitions.iter().all(|it| it.rejoin.is_none()) && plan.new.replaces.is_none())
        && !image.mirrors().any(|(_, mirror)| mirror.state.is_copying())
}

/// After a rejoin, the topics that are still this cluster's own although the source has taken them over.
async fn missing_rejoins(
    image: &MetadataImage,
    source: &Source,
    topics: &[Topic],
) -> Result<BTreeMap<String, Refusal>, String> {
    let has_rejoined = image.mirrors().any(|(topic, mirror)| {
        mirror.state.is_mirror() && image.mirror_partition(topic.id, PartitionIndex(0)).first_epoch.get() == 0
    });
    let own = topics.iter().filter(|topic| image.mirror_state(&topic.name).is_some_and(|state| !state.is_mirror()));
    let own: BTreeMap<_, _> = own.filter_map(|topic| Some((&topic.name, image.topic(&topic.name)?))).collect();
    if !has_rejoined || own.is_empty() {
        return Ok(BTreeMap::new());
    }
    let mut promoted = source.promotions().await?;
    promoted.retain(|it| own.get(&it.name).is_some_and(|topic| it.check(image, topic).is_ok()));
    Ok(promoted.into_iter().map(|it| (it.name, "it has not rejoined".to_owned().into())).collect())
}

/// Why a topic of the source has not moved, although its namesake here is promoted.
fn left_behind(image: &MetadataImage, topic: &Topic, late: &BTreeMap<Uuid, i64>) -> Option<String> {
    let own = image.topic(&topic.name)?;
    let mirror = image.mirror(own.id).filter(|mirror| !mirror.state.is_mirror())?;
    if mirror.promoted_at.is_none() || !SourceTopics::is_same(mirror.source_topic_id, topic.id) {
        return Some("this cluster has another topic of that name".to_owned());
    }
    late.get(&own.id).map(|count| {
        format!(
            "it is promoted here, and lacks {count} later records of the source; to mirror it again, save what was written here, and \
             demote and delete it here"
        )
    })
}

/// The topics that the new primary has promoted and then deleted, by name. Deletion protection keeps a topic.
fn removed_topics(
    image: &MetadataImage,
    removed: &BTreeSet<MarkKey>,
    except: &RegexSet,
    changed: &mut Changed,
) -> BTreeMap<String, Uuid> {
    let mut topics = BTreeMap::new();
    for topic in image.topics().iter().filter(|topic| removed.contains(&MirrorMark::PromotedSource(topic.id).key())) {
        let name = &topic.name;
        if image.is_deletion_protected(name) || except.is_match(name) {
            changed
                .warnings
                .push(format!("the source has deleted {name}, which stays here because it is protected or excluded"));
        } else {
            changed.plan.removed.push(format!("topic {name}, whose records are set aside"));
            topics.insert(name.to_string(), topic.id);
        }
    }
    topics
}

/// Reports the ACLs, quotas and group configuration that a rejoin keeps and removes.
fn add_to_plan(handover: &security::Handover, plan: &mut Plan) {
    let kept = handover.kept.iter().map(|name| format!("revocations: {name} keeps ACLs here that the source lacks"));
    plan.not_copied.extend(kept);
    plan.removed.extend_from_slice(&handover.removed);
}

/// What `--from` leaves out, and the groups that have not read it.
fn skipped_records(plan: &TopicPlan, survey: &Survey) -> Option<String> {
    let (name, ranges) =
        (&plan.summary.name, || (0..).zip(&plan.skipped_offsets).filter(|(_, range)| !range.is_empty()));
    let count = ranges().map(|(_, range)| range.end.get() - range.start.get()).reduce(i64::saturating_add)?;
    let behind = survey.source_groups.iter().filter(|(_, group)| {
        ranges().any(|(index, range)| {
            group
                .offsets
                .get(&TopicPartition::new(name.clone(), PartitionIndex(index)))
                .is_some_and(|it| it.offset < range.end)
        })
    });
    let groups: Vec<_> = behind.map(|(id, _)| format!("; group '{id}' has not read them all")).collect();
    Some(format!("{count} records of {name} before --from{}", groups.concat()))
}

fn automatic(source: &Source, plans: Vec<TopicPlan>) -> StartMirrors {
    let (source_cluster_id, topics) = (source.cluster_id.clone(), plans.into_iter().map(|plan| plan.new).collect());
    StartMirrors { source_cluster_id, all_except: None, is_automatic: true, topics, ..StartMirrors::default() }
}

pub(super) fn patterns(except: &[String]) -> Result<RegexSet, String> {
    RegexSet::new(except.iter().map(|pattern| format!("^(?:{pattern})$"))).map_err(|error| format!("--except: {error}"))
}

/// What the first batches of a topic's partitions show.
#[derive(Default)]
struct Sample {
    /// A line for the report, if one has an old format.
    old_format: Option<String>,
    schema_ids: BTreeSet<i32>,
}

impl Source {
    fn empty_plan(&self) -> Plan {
        let source_bootstrap = self.client.config().bootstrap.join(",");
        Plan { source_cluster_id: self.cluster_id.clone(), source_bootstrap, ..Plan::default() }
    }

    /// Reads the first batch of each partition, which also proves the permission to.
    async fn sample(&self, topic: &Topic, new: &NewMirror) -> Result<Sample, Refusal> {
        let firsts =
            (0..).zip(&new.partitions).filter_map(|(index, it)| Some((index, it.start_offset?, it.observed.end)));
        let firsts: Vec<_> = firsts.filter(|(index, start, end)| *index == 0 || start < end).collect();
        let (name, mut sample) = (&topic.name, Sample::default());
        for some in firsts.chunks(PROBES_AT_ONCE) {
            let probes: Vec<_> = some.iter().map(|(index, start, _)| self.first_batch(topic, *index, *start)).collect();
            for (batch, (index, start, _)) in join_all(probes).await.into_iter().zip(some) {
                let records = match batch {
                    Err(error) if error.is_retriable() => {
                        return Ok(Sample {
                            old_format: Some(format!("old message formats, if {name} has any ({error})")),
                            ..sample
                        });
                    }
                    batch => batch.map_err(unreadable)?.unwrap_or_default(),
                };
                if let Err(BatchError::UnsupportedMagic { magic }) = BatchHeader::parse(&records) {
                    let line = format!(
                        "{name}-{index} has message format {magic} at offset {start}, which fails the topic: start later with --from"
                    );
                    return Ok(Sample { old_format: Some(line), ..sample });
                }
                sample.schema_ids.extend(schema_ids(&records).into_iter().flatten());
            }
        }
        Ok(sample)
    }

    /// The largest replica of each partition (bytes), by topic, as far as the brokers tell in time.
    async fn sizes(&self) -> BTreeMap<String, BTreeMap<i32, i64>> {
        // On connections of their own: a request that hangs would delay all later ones.
        let (client, mut sizes) = (self.client.within(SIZES_WAIT_MAX), BTreeMap::<String, BTreeMap<i32, i64>>::new());
        let describe = |id| timeout(SIZES_WAIT_MAX, client.describe_log_dirs(id));
        let responses =
            join_all(self.client.brokers().iter().map(|broker| describe(broker.id)).collect::<Vec<_>>()).await;
        for replica in responses.into_iter().flatten().flatten().flatten().flat_map(|dir| dir.replicas) {
            let size = sizes.entry(replica.topic).or_default().entry(replica.partition).or_default();
            *size = replica.total_bytes.max(*size);
        }
        sizes
    }

    /// That of a hanzo-stream source, if the mirror's user may read its configuration.
    async fn audit_topic(&self) -> Option<String> {
        let broker = ConfigResource::broker(self.client.brokers().first()?.id);
        let entries = self.client.describe_configs(&broker, false).await.ok()?;
        entries.into_iter().find(|entry| entry.name == "hanzo.audit.topic")?.value.filter(|name| !name.is_empty())
    }
}
