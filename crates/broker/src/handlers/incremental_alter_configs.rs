//! IncrementalAlterConfigs (key 44), versions 0–1.
//!
//! - SET (0) and DELETE (1) single keys; APPEND (2) to and SUBTRACT (3) from lists, which start from the key's default
//!   (KIP-339).
//! - Needs AlterConfigs on the topic or group, on the cluster for everything else.
//! - Dead letters, the archive, deduplication and retention groups need more permissions: see `broker/change`.
//! - Each resource has its own outcome; `validate_only` decides and changes nothing.
//! - Keys that this broker cannot change while it runs are refused, as Kafka refuses its read-only ones; DescribeConfigs
//!   calls the same keys read-only.
//! - Setting `hanzo.log.dirs.forget` on a broker is no change of its configuration: it gives a missing log directory up, once.
//! - Broker loggers (8) are changed on this node alone, until it restarts (KIP-412).
//! - The answer leaves when this broker works with the change.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use stream_codec::Str;
use stream_metadata::commands::{ConfigChange, ConfigOperation, IncrementalAlterConfigs};
use stream_metadata::{Command, ConfigResource, ConfigResourceType, Reply};
use stream_partition::GiveUpError;
use stream_security::acl::Operation;
use stream_types::ErrorCode;
use stream_wire::incremental_alter_configs::{
    AlterConfigsResource, AlterConfigsResourceResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};

use super::request::Request;
use crate::broker::Broker;
use crate::net::{Pending, Session};
use crate::telemetry::levels;

/// Set on a broker, it gives up the missing log directory that is its value.
const FORGET_LOG_DIR: &str = "hanzo.log.dirs.forget";

/// Changes configurations key by key.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: IncrementalAlterConfigsRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let mut asked: Vec<(i8, Str)> = Vec::new();
    let (mut responses, mut resources, mut given_up) = (Vec::new(), Vec::new(), Vec::new());
    let is_local = !body.resources.is_empty() && body.resources.iter().all(is_logger);
    for resource in body.resources {
        let (kind, name) = (resource.resource_type, resource.resource_name.clone());
        let allowed = ConfigResourceType::from_code(kind).map_or(Ok(()), |resource_type| {
            broker.may_configure(&request.session, Operation::AlterConfigs, resource_type, &name)
        });
        if let Err(error) = allowed {
            responses.push(outcome(kind, name, error, None));
            continue;
        }
        if is_logger(&resource) {
            let (error, message) =
                alter_log_levels(broker, &request.session, &resource, body.validate_only).err().unzip();
            responses.push(outcome(kind, name, error.unwrap_or(ErrorCode::None), message));
            continue;
        }
        if resource.configs.iter().any(|config| &*config.name == FORGET_LOG_DIR) {
            given_up.push((kind, name, missing_dir(broker, &resource)));
            continue;
        }
        match wanted(resource) {
            Ok(resource) => {
                asked.push((kind, name));
                resources.push(resource);
            }
            Err(message) => responses.push(outcome(kind, name, ErrorCode::InvalidRequest, Some(message))),
        }
    }
    // More log lines are needed most when there is no controller.
    if is_local {
        return request.ready(&IncrementalAlterConfigsResponse { throttle_time_ms: 0, responses });
    }
    let command = IncrementalAlterConfigs { resources, validate_only: body.validate_only };
    let (broker, responder, session) = (Arc::clone(broker), request.responder, request.session.clone());
    Pending::later(async move {
        for (kind, name, dir) in given_up {
            let (error, message) = match dir {
                Ok(dir) => give_up(&broker, &session, dir, command.validate_only).await,
                Err(message) => (ErrorCode::InvalidRequest, Some(message)),
            };
            responses.push(outcome(kind, name, error, message));
        }
        let refused = |error| asked.into_iter().map(move |(kind, name)| outcome(kind, name, error, None));
        match broker.change(&session, Command::IncrementalAlterConfigs(command)).await {
            Ok(Reply::IncrementalAlterConfigs(reply)) => {
                responses.extend(reply.resources.into_iter().map(|(resource, result)| {
                    let (error, message) = result.err().map(|error| (error.code, error.message)).unzip();
                    outcome(resource.kind.code(), resource.name.into(), error.unwrap_or(ErrorCode::None), message)
                }));
            }
            Ok(_) => responses.extend(refused(ErrorCode::UnknownServerError)),
            Err(error) => responses.extend(refused(error)),
        }
        responder.respond(&IncrementalAlterConfigsResponse { throttle_time_ms: 0, responses })
    })
}

fn is_logger(resource: &AlterConfigsResource) -> bool {
    resource.resource_type == ConfigResourceType::BrokerLogger.code()
}

fn alter_log_levels(
    broker: &Broker,
    session: &Session,
    resource: &AlterConfigsResource,
    validate_only: bool,
) -> Result<(), (ErrorCode, String)> {
    broker.check_own_id(&resource.resource_name).map_err(|message| (ErrorCode::InvalidRequest, message))?;
    let mut changes = BTreeMap::new();
    for config in &resource.configs {
        let level = match ConfigOperation::from_code(config.config_operation) {
            Some(ConfigOperation::Set) => Some(config.value.as_deref().unwrap_or_default()),
            Some(ConfigOperation::Delete) => None,
            _ => return Err((ErrorCode::InvalidRequest, "a log level can only be set or deleted".to_owned())),
        };
        if changes.insert(&*config.name, level).is_some() {
            return Err((ErrorCode::InvalidRequest, format!("the logger '{}' is named twice", config.name)));
        }
    }
    let changes = Vec::from_iter(changes);
    levels::alter(&changes, validate_only).map_err(|message| (ErrorCode::InvalidConfig, message))?;
    for (logger, level) in changes.into_iter().filter(|_| !validate_only) {
        let change = level.map_or_else(|| "reset".to_owned(), |level| format!("set to {}", level.to_lowercase()));
        broker.audit.changed_at_once(session, "IncrementalAlterConfigs", format!("log level of {logger} {change}"));
    }
    Ok(())
}

/// The directory that is to be given up; the error is for people.
fn missing_dir(broker: &Broker, resource: &AlterConfigsResource) -> Result<PathBuf, String> {
    let is_this_broker = ConfigResourceType::from_code(resource.resource_type) == Some(ConfigResourceType::Broker)
        && *resource.resource_name == *broker.node_id().to_string();
    match resource.configs.as_slice() {
        _ if !is_this_broker => Err(format!("{FORGET_LOG_DIR} is set on the broker whose log directory it names")),
        [config] if ConfigOperation::from_code(config.config_operation) == Some(ConfigOperation::Set) => {
            let value = config.value.as_deref().filter(|value| !value.is_empty());
            value.map(PathBuf::from).ok_or_else(|| format!("{FORGET_LOG_DIR} needs the path of a log directory"))
        }
        _ => Err(format!("{FORGET_LOG_DIR} can only be set, and by itself")),
    }
}

async fn give_up(
    broker: &Arc<Broker>,
    session: &Session,
    dir: PathBuf,
    validate_only: bool,
) -> (ErrorCode, Option<String>) {
    let owner = Arc::clone(broker);
    let given_up = broker.audit.run(session, 0, |change| async move {
        if validate_only {
            return owner.give_up_log_dir(dir, true).await;
        }

        let attempt =
            change.attempt("IncrementalAlterConfigs", format_args!("log directory {} given up", dir.display()));
        let result = owner.give_up_log_dir(dir, false).await;
        match &result {
            Ok(()) => attempt.succeeded(),
            // The new list may be on the disk all the same.
            Err(GiveUpError::Unwritten(_)) => drop(attempt),
            Err(_) => attempt.dismiss(),
        }
        result
    });
    let given_up = match given_up.await {
        Ok(given_up) => given_up,
        Err(error) => return (error.code(), Some(error.to_string())),
    };

    match given_up {
        Ok(()) => (ErrorCode::None, None),
        Err(error @ GiveUpError::Unwritten(_)) => (ErrorCode::KafkaStorageError, Some(error.to_string())),
        Err(error @ GiveUpError::Controller(_)) => (ErrorCode::CoordinatorNotAvailable, Some(error.to_string())),
        Err(error) => (ErrorCode::InvalidConfig, Some(error.to_string())),
    }
}

fn wanted(resource: AlterConfigsResource) -> Result<(ConfigResource, Vec<ConfigChange>), String> {
    let kind = resource.resource_type;
    let kind = ConfigResourceType::from_code(kind)
        .ok_or_else(|| format!("there is no resource type {kind} whose configuration can be changed"))?;
    let mut changes = Vec::with_capacity(resource.configs.len());
    for config in resource.configs {
        let operation = ConfigOperation::from_code(config.config_operation)
            .ok_or_else(|| format!("operation {} on {} is unknown", config.config_operation, config.name))?;
        let value = config.value.map(|value| value.to_string());
        changes.push(ConfigChange { name: config.name.to_string(), operation, value });
    }
    Ok((ConfigResource { kind, name: resource.resource_name.to_string() }, changes))
}

fn outcome(kind: i8, name: Str, error: ErrorCode, message: Option<String>) -> AlterConfigsResourceResponse {
    AlterConfigsResourceResponse {
        error_code: error.code(),
        error_message: message.map(Into::into),
        resource_type: kind,
        resource_name: name,
    }
}
