//! Gathers what the [`Review`] compares, for `mirror start` and for each round.

use std::collections::{BTreeMap, BTreeSet};

use stream_client::{Target, Topic};
use stream_metadata::MetadataImage;
use stream_metadata::acl::{AclBinding, NewAcl};
use stream_metadata::image::SCHEMAS_TOPIC;
use stream_mirror::peer::Peer;
use stream_mirror::review::{Review, TopicFacts};
use stream_mirror::skip::{self, Skips};
use stream_schema::registry::Subject;

use super::Mirrors;
use super::source::Source;

impl Mirrors {
    /// `new_acls` are not copied yet. What the source does not tell is no difference.
    pub(super) async fn review<'a>(
        &self,
        (source, peer): (&Source, Option<&Peer>),
        (image, skips): (&'a MetadataImage, &'a Skips),
        topics: &[TopicFacts],
        new_acls: &[NewAcl],
    ) -> Review<'a> {
        let mut review = Review::new(image, skips);
        if let Ok(offered) = source.client.offered_versions(Target::Any).await {
            review.versions(&offered.finalized);
        }
        review.topics(topics);
        if !skips.has(skip::USERS) {
            review.users(&self.missing_users(source, image).await);
        }
        if let Some(authorizer) = &self.context.config.authorizer {
            let acls = image.security().acls.values().map(AclBinding::from).chain(new_acls.iter().map(NewAcl::binding));
            let acls = Vec::from_iter(acls);
            review.acls(topics, &acls, !authorizer.allow_everyone_if_no_acl_found);
            if self.context.config.groups_claim().is_none() {
                review.group_acls(&acls);
            }
        }
        if source.is_ours {
            review.peer(peer, self.backups());
        }
        review
    }

    /// `schema_ids` are those in a sample of the topic's records. They count unless the source's schemas are mirrored too.
    pub(super) fn topic_facts(
        &self,
        topic: &Topic,
        own_replicas: usize,
        source_config: BTreeMap<String, String>,
        mut schema_ids: BTreeSet<i32>,
    ) -> TopicFacts {
        let (registry, subject) = (self.services.schemas.registry(), Subject::parse(&topic.name));
        let has_schemas = self.context.image().mirror_state(SCHEMAS_TOPIC).is_some();
        schema_ids
            .retain(|id| !has_schemas && subject.as_ref().is_ok_and(|it| registry.schema_type(it, *id).is_none()));
        TopicFacts {
            name: topic.name.clone(),
            source_replicas: replication_factor(topic),
            own_replicas,
            source_config,
            unknown_schema_ids: schema_ids,
        }
    }

    /// The source's SCRAM users that have no password here.
    pub(super) async fn missing_users(&self, source: &Source, image: &MetadataImage) -> Vec<String> {
        let declared = self.services.credentials.declared_users();
        let is_stored = |name: &String| {
            image.security().scram.iter_from(&(name.clone(), 0)).next().is_some_and(|((stored, _), _)| stored == name)
        };
        // KRaft has no SCRAM before Kafka 3.5.
        let users = source.client.scram_users(None).await.unwrap_or_default().into_iter().map(|user| user.name);
        users.filter(|name| !is_stored(name) && !declared.contains(name)).collect()
    }
}

/// The lowest, because a partition has more replicas while it is reassigned.
pub(super) fn replication_factor(topic: &Topic) -> usize {
    topic.partitions.iter().map(|partition| partition.replicas.len()).min().unwrap_or(1).max(1)
}
