//! `mirror start` with its report, and the later topics of `--all`.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use regex::RegexSet;
use stream_client::{ConfigResource, Topic};
use stream_codec::batch::BatchError;
use stream_metadata::MetadataImage;
use stream_metadata::controller::mirror::{AlterMirrors, NewMirror, StartMirrors};
use stream_metadata::image::SCHEMAS_TOPIC;
use stream_mirror::Survey;
use stream_mirror::api::{ChangeRequest, Changed, Plan, Refusal, StartOptions};
use stream_mirror::security;
use stream_types::PartitionIndex;
use stream_types::TopicPartition;
use stream_types::mirror::{GroupScope, MirrorState};
use stream_types::{ErrorCode, Uuid};

use super::plan::{Planner, TopicPlan};
use super::source::{Source, unreadable};
use super::{Mirrors, commands_of};

/// Each returns a whole batch.
const PROBES_AT_ONCE: usize = 16;

impl Mirrors {
    /// `users` are those whose passwords are in this broker's configuration.
    pub(super) async fn start_topics(
        &self,
        request: &ChangeRequest,
        options: &StartOptions,
        users: &[String],
    ) -> Result<Changed, Refusal> {
        let source = Source::connect_to_any(&self.context).await?;
        let plan =
            Plan { source_cluster_id: source.cluster_id.clone(), acls: source.acls().await?.len(), ..Plan::default() };
        let (mut changed, mut except) = (Changed { plan, ..Changed::default() }, options.except.clone());
        except.extend(source.audit_topic().await.map(|name| regex::escape(&name)));
        let topics = self.select(&source, request, &patterns(&except)?, options.rejoin, &mut changed).await?;
        let mut planner = Planner::read(self, &source, &topics, options).await?;
        if request.topics.is_none() {
            planner.keep_compacted_whole();
        }
        let mut plans = Vec::new();
        for topic in &topics {
            let planned = async {
                let plan = planner.plan(topic).await?;
                changed.plan.not_copied.extend(source.old_format(topic, &plan.new).await?);
                Ok::<_, Refusal>(plan)
            };
            match planned.await {
                Ok(plan) => plans.push(plan),
                Err(refusal) if refusal.is_retriable => return Err(refusal),
                Err(refusal) => _ = changed.refused.insert(topic.name.clone(), refusal.message),
            }
        }
        changed.warnings = self.start_warnings(&plans, request, options.rejoin, &changed);
        self.check_rejoining_groups(&plans).await?;
        self.complete_plan(&source, &plans, users, &mut changed.plan).await?;
        if plans.is_empty() && (request.topics.is_some() || !changed.refused.is_empty()) {
            return Ok(changed);
        }
        let all_except = request.topics.is_none().then_some(except);
        let start = StartMirrors {
            all_except,
            is_automatic: false,
            validate_only: request.is_dry_run,
            ..automatic(&source, plans)
        };
        changed.refused.extend(self.submit_start(start).await?);
        changed.plan.topics.retain(|topic| !changed.refused.contains_key(&topic.name));
        changed.topics = changed.plan.topics.iter().map(|topic| topic.name.clone()).collect();
        if options.rejoin {
            self.rejoin_security(&source, request.is_dry_run, &mut changed.plan).await?;
        }
        if !request.is_dry_run {
            // The next round repeats what fails here.
            let _ = self.complete_rejoins().await;
        }
        Ok(changed)
    }

    fn start_warnings(
        &self,
        plans: &[TopicPlan],
        request: &ChangeRequest,
        rejoin: bool,
        changed: &Changed,
    ) -> Vec<String> {
        let (image, mut warnings) = (self.context.image(), Vec::new());
        let is_planned = |name: &str| plans.iter().any(|plan| plan.summary.name == name);
        let is_skipped =
            request.topics.is_none() && image.mirror_state(SCHEMAS_TOPIC).is_some() && !is_planned(SCHEMAS_TOPIC);
        let is_own = image.topic(SCHEMAS_TOPIC).is_some() && !image.is_mirror(SCHEMAS_TOPIC);
        if is_own && (is_skipped || changed.refused.contains_key(SCHEMAS_TOPIC)) {
            warnings.push(format!("schemas are not copied; if no record here needs this cluster's own, run 'mirror demote {SCHEMAS_TOPIC}' and \
                 'topics delete {SCHEMAS_TOPIC}', and start again"));
        }
        if rejoin && request.topics.is_none() {
            let own = self.writable_topics(&image).into_iter().filter(|name| !is_planned(name));
            warnings.extend(
                own.map(|name| format!("{name} does not rejoin: it stays writable, and its records are only here")),
            );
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

    async fn rejoin_security(&self, source: &Source, is_dry_run: bool, plan: &mut Plan) -> Result<(), Refusal> {
        let (acls, quotas) = (source.acls().await?, source.quotas().await.unwrap_or_default());
        let (copy, principals) = security::rejoin(&self.context.image(), &acls, &quotas);
        plan.not_copied
            .extend(principals.iter().map(|name| format!("revocations: {name} keeps ACLs here that the source lacks")));
        if !is_dry_run {
            self.submit(AlterMirrors::CopySecurity(copy)).await?;
        }
        Ok(())
    }

    /// Returns the topics that `--all` cannot mirror, each with a message.
    pub(super) async fn start_later_topics(&self, source: &Source) -> Result<BTreeMap<String, String>, Refusal> {
        let image = self.context.image();
        let Some(except) = image.mirror_source().all_except.as_deref().map(patterns).transpose()? else {
            return Ok(BTreeMap::new());
        };
        let mut topics = source.topics(None).await?;
        topics.retain(|it| it.error_code == 0 && !self.is_reserved(it) && !except.is_match(&it.name));
        let mut refused = missing_rejoins(&image, source, &topics).await?;
        topics.retain(|topic| image.mirror_state(&topic.name).is_none());
        let planner = Planner::read(self, source, &topics, &StartOptions::default()).await?;
        let mut plans = Vec::new();
        for topic in &topics {
            match planner.plan(topic).await {
                Ok(plan) => plans.push(plan),
                // Groups wait for it too: they may have written to it.
                Err(refusal) if refusal.is_retriable => return Err(refusal),
                Err(refusal) => _ = refused.insert(topic.name.clone(), refusal.message),
            }
        }
        if !plans.is_empty() {
            refused.extend(self.submit_start(automatic(source, plans)).await?);
        }
        for topic in topics.iter().filter(|topic| self.context.image().is_mirror(&topic.name)) {
            self.audit.changed_by_broker("StartMirror", format_args!("topic {}", topic.name));
        }
        Ok(refused
            .into_iter()
            .map(|(name, reason)| {
                (name.clone(), format!("the source's topic {name} is not mirrored, nor excluded by --except: {reason}"))
            })
            .collect())
    }

    async fn submit_start(&self, mut start: StartMirrors) -> Result<Vec<(String, String)>, Refusal> {
        let (mut commands, mut refused) =
            (commands_of(std::mem::take(&mut start.topics), |new| new.partitions.len()), Vec::new());
        // `--all` comes last, or a round would start the remaining topics without the command's flags.
        let last = commands.pop().unwrap_or_default();
        for topics in commands {
            refused.extend(
                self.submit(AlterMirrors::Start(StartMirrors { topics, all_except: None, ..start.clone() })).await?,
            );
        }
        refused.extend(self.submit(AlterMirrors::Start(StartMirrors { topics: last, ..start })).await?);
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
        for topic in source.topics(names.as_deref()).await? {
            let (name, state) = (topic.name.clone(), image.mirror_state(&topic.name));
            let reason = match topic.checked() {
                Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                    "it does not exist in the source".to_owned()
                }
                Err(error) => unreadable(error),
                Ok(_) if state.is_some_and(|state| state.is_copying() || state.is_stopping()) => continue,
                Ok(topic) if self.is_reserved(&topic) => "each cluster has its own".to_owned(),
                Ok(_) if except.is_match(&name) => "it is excluded".to_owned(),
                Ok(_) if state == Some(MirrorState::Failed) && names.is_none() => {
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
        let rejoining =
            plans.iter().map(|plan| &plan.new).filter(|new| new.partitions.iter().any(|it| it.rejoin.is_some()));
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
        users: &[String],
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
        source.read_groups(&scope, &mut survey).await?;
        plan.not_copied.extend(plans.iter().filter_map(|plan| skipped_records(plan, &survey)));
        plan.groups =
            survey.source_groups.into_iter().filter(|(_, group)| !group.offsets.is_empty()).map(|(id, _)| id).collect();
        plan.not_copied.extend(survey.group_errors.iter().map(|error| format!("group offsets ({error})")));
        let listed = source.client.list_groups().await.map_err(unreadable)?;
        plan.not_copied.extend(listed.iter().filter(|group| group.is_share()).map(|group| {
            format!(
                "the configuration of share group {}, and its acknowledgements after the start offsets",
                group.group_id
            )
        }));
        plan.quotas = source
            .quotas()
            .await
            .map_err(|error| plan.not_copied.push(format!("quotas ({error})")))
            .map_or(0, |it| it.len());
        // KRaft has no SCRAM before Kafka 3.5.
        for user in source.client.scram_users(None).await.unwrap_or_default() {
            let stored =
                survey.image.security().scram.iter_from(&(user.name.clone(), 0)).next().map(|((name, _), _)| name);
            if stored != Some(&user.name) && !users.contains(&user.name) {
                plan.not_copied.push(format!("the password of the SCRAM user {}, who is missing here", user.name));
            }
        }
        plan.not_copied.push("delegation tokens, broker settings and transactional ids".to_owned());
        Ok(())
    }
}

/// After a rejoin, the topics that are still this cluster's own although the source has taken them over.
async fn missing_rejoins(
    image: &MetadataImage,
    source: &Source,
    topics: &[Topic],
) -> Result<BTreeMap<String, String>, String> {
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
    Ok(promoted.into_iter().map(|it| (it.name, "it has not rejoined".to_owned())).collect())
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
    StartMirrors { source_cluster_id, all_except: None, is_automatic: true, topics, validate_only: false }
}

fn patterns(except: &[String]) -> Result<RegexSet, String> {
    RegexSet::new(except.iter().map(|pattern| format!("^(?:{pattern})$"))).map_err(|error| format!("--except: {error}"))
}

impl Source {
    /// Reads the first batch of each partition, which also proves the permission to. Returns a line if one has an old format.
    async fn old_format(&self, topic: &Topic, new: &NewMirror) -> Result<Option<String>, Refusal> {
        let firsts =
            (0..).zip(&new.partitions).filter_map(|(index, it)| Some((index, it.start_offset?, it.observed.end)));
        let firsts: Vec<_> = firsts.filter(|(index, start, end)| *index == 0 || start < end).collect();
        for some in firsts.chunks(PROBES_AT_ONCE) {
            let probes: Vec<_> = some.iter().map(|(index, start, _)| self.header_at(topic, *index, *start)).collect();
            for (header, (index, start, _)) in join_all(probes).await.into_iter().zip(some) {
                let name = &topic.name;
                match header {
                    Ok(Some(Err(BatchError::UnsupportedMagic { magic }))) => {
                        return Ok(Some(format!(
                            "{name}-{index} has message format {magic} at offset {start}, which fails the topic: start later with --from"
                        )));
                    }
                    Err(error) if error.is_retriable() => {
                        return Ok(Some(format!("old message formats, if {name} has any ({error})")));
                    }
                    header => _ = header.map_err(unreadable)?,
                }
            }
        }
        Ok(None)
    }

    /// The largest replica of each partition (bytes), by topic, as far as the brokers tell.
    async fn sizes(&self) -> BTreeMap<String, BTreeMap<i32, i64>> {
        let mut sizes = BTreeMap::<String, BTreeMap<i32, i64>>::new();
        for broker in self.client.brokers() {
            for replica in
                self.client.describe_log_dirs(broker.id).await.into_iter().flatten().flat_map(|dir| dir.replicas)
            {
                let size = sizes.entry(replica.topic).or_default().entry(replica.partition).or_default();
                *size = replica.total_bytes.max(*size);
            }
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
