//! The requests with which a replay verifies the writers of dead letters.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use stream_client::{AuthorizeWriters, StampRules, WriterLogin};
use stream_metadata::{MetadataImage, TopicImage};
use stream_rpc::{from_json, to_json};
use stream_security::Principal;
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;
use stream_types::mirror::MirrorState;

use super::command_line::resource_name;
use super::{Request, respond_blocking};
use crate::broker::Broker;
use crate::features::dead_letter_stamps::stamp_id;
use crate::net::Pending;

pub(super) fn stamp_rules(broker: &Broker, content: &[u8]) -> Result<Bytes, ErrorCode> {
    let image = broker.image();
    let topic = image.topic(resource_name(content)?).ok_or(ErrorCode::UnknownTopicOrPartition)?;

    let allows_everyone = !broker.authorization.is_on();
    Ok(to_json(&StampRules { allows_everyone, id: stamp_id(&image), first_offsets: first_offsets(&image, topic) }))
}

/// Where the records end that may be another cluster's. A mirror copies batches as they are, and its source may let a client
/// set any header. `topics restore` copies them again, and does not record whether their topic was a mirror.
fn first_offsets(image: &MetadataImage, topic: &TopicImage) -> BTreeMap<i32, i64> {
    let mut offsets = BTreeMap::new();
    let has_mirrored = !image.mirror_source().cluster_id.is_empty();
    if !has_mirrored {
        return offsets;
    }

    for index in topic.partitions.keys() {
        let Some(role) = image.mirror_role(topic.id, *index) else { continue };
        let first = match role.promotion {
            Some(promotion) => promotion.offset.get(),
            // The partition was added after the promotion.
            None if role.state == MirrorState::Promoted => 0,
            None => i64::MAX,
        };
        offsets.insert(index.get(), first);
    }
    offsets
}

pub(super) fn authorize_writers(broker: Arc<Broker>, request: &Request, content: Bytes) -> Pending {
    let session = request.session.clone();
    respond_blocking(request, broker.permits.peer_reads.clone(), move || {
        let wanted: AuthorizeWriters = from_json(&content).ok_or(ErrorCode::InvalidRequest)?;
        if !broker.may(&session, Operation::Read, ResourceType::Topic, &wanted.letters) {
            return Err(ErrorCode::TopicAuthorizationFailed);
        }

        // The response reveals ACLs, so a client gets it only for the topics to which it could replay.
        let mut allowed = Vec::new();
        for (login, target) in &wanted.writes {
            let may_ask = broker.would_let(&session, Operation::Write, ResourceType::Topic, target);
            allowed.push(may_ask && may_write(&broker, login, target));
        }
        Ok(to_json(&allowed))
    })
}

/// By today's ACLs, with the groups and the address that the writer had then.
fn may_write(broker: &Broker, login: &WriterLogin, topic: &str) -> bool {
    let Some(user) = Principal::parse(&login.user) else { return false };
    let principal = Principal::member(user.name(), login.groups.clone());

    let authorizer = broker.authorization.authorizer();
    let Some(authorizer) = &*authorizer else { return true };
    authorizer.authorize(&principal, login.host, Operation::Write, ResourceType::Topic, topic)
}
