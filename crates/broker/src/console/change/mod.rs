//! Changes made in the console, and their previews.
//!
//! - Every change is authorized before anything is looked up, so a refusal reveals neither a topic nor a setting.
//! - Every request goes through [`Pages::client`], in the user's name.
//! - A preview names what it could not count. A change that was made only in part is an error.

mod acls;
mod configure;
mod deleted_offsets;
mod encode;
mod groups;
mod plan;
mod produce;
mod quotas;
mod replicas;
mod subjects;
mod topics;
mod users;

use std::time::Duration;

use stream_admin::AdminError;
use stream_admin::dead_letters::LettersToReplay;
use stream_client::{ClientError, QuotaEntity, Target};
use stream_codec::Str;
use stream_console::{AccessChange, Change, Effect, Failure, OffsetsChange, Pinned, Refused, SubjectChange};
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;
use stream_wire::api::Request;

use super::{Pages, dead_letters, remote, schemas};
use crate::security::audit::AuditedChange;

pub(super) use plan::change;
pub(super) use produce::stored_record;

/// How long one request that changes something may take, with its retries.
const CHANGE_WAIT_MAX: Duration = Duration::from_secs(30);
const TIMEOUT_MS: i32 = CHANGE_WAIT_MAX.as_millis() as i32;
/// How long a sequence of requests may take.
const TOTAL_WAIT_MAX: Duration = Duration::from_secs(60);

/// Makes the change, or previews it. `pinned` has the offsets of an earlier preview, which replace those of now.
fn apply(pages: &Pages, change: &Change, pinned: Option<&Pinned>, executes: bool) -> Result<Effect, Refused> {
    let ends = |topic: &str| pinned.and_then(|pinned| pinned.get(topic));
    let mut effect = match change {
        Change::CreateTopic { topic, partitions, replicas, configuration } => {
            topics::create(pages, topic, (*partitions, *replicas), configuration, executes)
        }
        Change::Configure { topic, configuration } => configure::configure(pages, topic, configuration, executes),
        Change::AddPartitions { topic, partitions } => topics::add_partitions(pages, topic, *partitions, executes),
        Change::Purge { topic, partition, before } => {
            topics::purge(pages, topic, (*partition, before.as_deref()), ends(topic), executes)
        }
        Change::DeleteTopic { topic } => topics::delete(pages, topic, executes),
        Change::Produce { topic, record } => produce::produce(pages, topic, record, executes),
        Change::ResetOffsets { group, topic, partition, to } => {
            let pinned = pinned.map(groups::pinned_target);
            groups::reset_offsets(pages, group, (topic.as_deref(), *partition), pinned.as_ref().unwrap_or(to), executes)
        }
        Change::DeleteGroup { group } => groups::delete(pages, group, executes),
        Change::RegisterSchema { subject, kind, schema, uses } => {
            schemas::register(pages, (subject, kind), schema, uses, executes)
        }
        Change::Replay { letters, topic, reason, again, force, trusted } => {
            let (topic, reason) = (topic.as_deref(), reason.as_deref());
            dead_letters::replay(
                pages,
                LettersToReplay { letters, topic, reason, again: *again, force: *force, trusted, ends: ends(letters) },
                executes,
            )
        }
        Change::Access(change) => change_access(pages, change, executes),
        Change::Replicas(change) => replicas::change(pages, change, pinned, executes),
        Change::Offsets(OffsetsChange::Copy { group, target, topic }) => {
            groups::copy_offsets(pages, (group, target), topic.as_deref(), pinned, executes)
        }
        Change::Offsets(OffsetsChange::Delete { group, topic }) => {
            groups::delete_offsets(pages, group, topic, executes)
        }
        Change::Subject(SubjectChange::Delete { subject, version }) => {
            subjects::delete(pages, subject, *version, executes)
        }
        Change::Subject(SubjectChange::Compatibility { subject, level }) => {
            subjects::set_compatibility(pages, subject, level, executes)
        }
    }?;
    effect.is_done = executes;
    Ok(effect)
}

fn change_access(pages: &Pages, change: &AccessChange, executes: bool) -> Result<Effect, Refused> {
    match change {
        AccessChange::AddAcls(fields) => acls::add(pages, fields, executes),
        AccessChange::RemoveAcls(fields) => acls::remove(pages, fields, executes),
        AccessChange::SetPassword { user, password, is_new } => {
            users::set_password(pages, user, password, *is_new, executes)
        }
        AccessChange::DeleteUser(user) => users::delete(pages, user, executes),
        AccessChange::Quota { entity, key, limit } => {
            quotas::change(pages, &QuotaEntity { parts: entity.clone() }, key, limit.as_deref(), executes)
        }
    }
}

/// Admits a change that the console audits itself, because the brokers see only a producer or a consumer.
pub(super) fn admit(pages: &Pages) -> Result<AuditedChange, Refused> {
    pages.broker.audit.admit(&pages.session, 0).map_err(|error| Refused::unavailable(sentence(&error.to_string())))
}

fn authorize_on_cluster(pages: &Pages, operation: Operation) -> Result<(), Refused> {
    authorize(pages, operation, ResourceType::Cluster, ResourceType::CLUSTER_NAME)
}

/// A denial is audited.
fn authorize(pages: &Pages, operation: Operation, kind: ResourceType, name: &str) -> Result<(), Refused> {
    if pages.broker.may(&pages.session, operation, kind, name) {
        return Ok(());
    }
    let kind = kind.name().to_lowercase();
    let why = format!("Authorization denied: {} lacks {operation} on {kind} {name}.", pages.session.principal);
    Err(Refused { failure: Failure::Forbidden, why })
}

/// Sends a request to this broker's handler, which passes it on to the controller. Blocks: not for tasks.
fn call<R: Request + Sync>(pages: &Pages, request: &R) -> Result<R::Response, Refused> {
    let response = try_run(pages.client_within(CHANGE_WAIT_MAX).call(Target::Any, request))?;
    response.map_err(|error| Refused::unavailable(format!("The request failed: {error}.")))
}

/// The controller's result for one resource of a response.
fn check(what: &str, result: Option<(i16, Option<&Str>)>, executes: bool) -> Result<(), Refused> {
    let (code, message) = result.unwrap_or((ErrorCode::UnknownServerError.code(), None));
    if code == ErrorCode::RequestTimedOut.code() {
        let doubt = if executes { " The change may still be applied." } else { "" };
        let why = format!("{what}: the controller did not respond (REQUEST_TIMED_OUT).{doubt} Check the overview");
        return Err(Refused::unavailable(sentence(&why)));
    }
    ClientError::check(what, code, message.map(Str::as_str)).map_err(refusal)
}

/// Runs requests of a client. Blocks: not for tasks.
fn run<T>(work: impl Future<Output = Result<T, ClientError>>) -> Result<T, Refused> {
    try_run(work)?.map_err(refusal)
}

/// As [`run`], for what the command line does too.
fn run_admin<T>(work: impl Future<Output = Result<T, AdminError>>) -> Result<T, Refused> {
    try_run(work)?.map_err(admin_refusal)
}

/// As [`run`], for callers that look at the error. The outer one is the timeout.
fn try_run<T>(work: impl Future<Output = T>) -> Result<T, Refused> {
    remote::block_on(TOTAL_WAIT_MAX, Box::pin(async { Ok::<T, String>(work.await) })).map_err(Refused::unavailable)
}

fn refusal(error: ClientError) -> Refused {
    use ErrorCode::{ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed};
    let failure = match error.code() {
        Some(TopicAuthorizationFailed | GroupAuthorizationFailed | ClusterAuthorizationFailed) => Failure::Forbidden,
        _ if error.is_unreachable() || error.is_retriable() => Failure::Unavailable,
        _ => Failure::Invalid,
    };

    // Kafka's responses have no message for these.
    let explanation = match error.code() {
        Some(ErrorCode::ThrottlingQuotaExceeded) => " A quota is used up, or too many changes are in progress. Retry.",
        Some(ErrorCode::NotController) => " The broker is stopping, or has lost its controller. Retry.",
        _ => "",
    };
    Refused { failure, why: format!("{}{explanation}", sentence(&error.to_string())) }
}

/// Without the advice about commands that the command line adds.
pub(super) fn admin_refusal(error: AdminError) -> Refused {
    match error {
        AdminError::Cluster { error, .. } => refusal(*error),
        other => Refused::from(sentence(&other.to_string())),
    }
}

fn sentence(clause: &str) -> String {
    let mut chars = clause.trim_end_matches('.').chars();
    let first = chars.next().map(|first| first.to_ascii_uppercase());
    let stop = (!clause.ends_with('?')).then_some('.');
    first.into_iter().chain(chars).chain(stop).collect()
}

fn no_topic(topic: &str) -> Refused {
    Refused::from(format!("Topic {topic} does not exist."))
}

/// `KEY=VALUE` lines, with durations and sizes as numbers.
fn settings(lines: &[String]) -> Result<Vec<(String, String)>, Refused> {
    lines.iter().map(|line| stream_admin::units::setting(line)).collect::<Result<_, _>>().map_err(Refused::from)
}

fn shown(key: &str, value: &str) -> String {
    format!("{value}{}", stream_admin::units::meaning(key, Some(value)))
}
