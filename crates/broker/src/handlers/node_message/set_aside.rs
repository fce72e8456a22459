//! The requests of `cluster set-aside`. A request is a JSON array of paths, and the response lists what is there, or what was deleted.

use std::collections::BTreeSet;
use std::sync::Arc;

use stream_client::SetAsideCopy;
use stream_log::DiskError;
use stream_log::set_aside::{self, Kept};
use stream_rpc::to_json;
use stream_security::acl::{Operation, ResourceType};
use stream_types::{ErrorCode, Uuid};
use stream_wire::node_message::MessageKind;

use super::{Request, respond_blocking, response};
use crate::broker::Broker;
use crate::net::{Pending, Session};
use crate::security::audit::{AuditedChange, ChangeError};

pub(super) fn handle(broker: Arc<Broker>, request: &Request, kind: MessageKind, content: &[u8]) -> Pending {
    let Ok(paths) = serde_json::from_slice::<BTreeSet<String>>(content) else {
        return request.ready(&response(Err(ErrorCode::InvalidRequest)));
    };

    let session = request.session.clone();
    let bytes = content.len();
    respond_blocking(request, broker.permits.peer_reads.clone(), move || {
        let is_deletion = kind == MessageKind::DeleteSetAside;
        let change = is_deletion.then(|| broker.audit.admit(&session, bytes)).transpose().map_err(ChangeError::code)?;

        let deleted = change.as_ref().map(|change| (change, &paths));
        serve(&broker, &session, deleted).map(|copies| to_json(&copies)).map_err(|error| {
            tracing::error!("cannot list or delete set-aside records: {error}");
            ErrorCode::KafkaStorageError
        })
    })
}

/// A path only selects among the listed entries, so a request can reach no other file.
fn serve(
    broker: &Broker,
    session: &Session,
    deleted: Option<(&AuditedChange, &BTreeSet<String>)>,
) -> Result<Vec<SetAsideCopy>, DiskError> {
    let (disk, offline, mut copies) = (broker.host.disk(), broker.log_dirs.offline(), Vec::new());
    let dirs = broker.disk_space.known().map(|(dir, _, _)| dir);
    for dir in dirs.filter(|dir| offline.iter().all(|failed| failed.path != *dir)) {
        for Kept { entry, bytes, .. } in set_aside::list(&*disk, dir)? {
            let path = entry.dir.display().to_string();
            match deleted {
                Some((_, paths)) if !paths.contains(&path) => continue,
                Some((change, _)) => {
                    let attempt = change.attempt("DeleteSetAside", format_args!("directory {path} bytes={bytes}"));
                    set_aside::delete(&*disk, &entry)?;

                    let principal = &change.session().principal;
                    tracing::info!("{principal} has deleted the {bytes} bytes that were set aside in {path}");
                    attempt.succeeded();
                }
                None if !is_listed(broker, session, entry.topic_id) => continue,
                None => {}
            }
            copies.push(SetAsideCopy { name: entry.name().to_owned(), path, size_bytes: bytes });
        }
    }
    Ok(copies)
}

/// A copy is named after its topic, which the metadata may no longer know.
fn is_listed(broker: &Broker, session: &Session, topic_id: Uuid) -> bool {
    // A user with Alter on the cluster deletes all copies, and could grant itself any permission.
    if broker.would_let_on_cluster(session, Operation::Alter) {
        return true;
    }

    let image = broker.image();
    match image.topics().by_id(topic_id) {
        Some(topic) => broker.would_let(session, Operation::Describe, ResourceType::Topic, &topic.name),
        None => broker.would_show_every(session, ResourceType::Topic),
    }
}
