//! DescribeConfigs (key 32), versions 1–4.
//!
//! - Topics (2), brokers (4; the empty name is the cluster-wide default), groups (32) and client
//!   metrics (16): every key with value, source and synonyms; sensitive values are null.
//! - Broker loggers (8): the log levels of this node (KIP-412).
//! - Needs DescribeConfigs on the topic or group, on the cluster for everything else.
//! - v3: types and documentation.
//! - Only asked-for keys where keys are named; a broker answers for itself only.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use stream_codec::Str;
use stream_metadata::config_def::{self, ConfigEntry, ConfigSource};
use stream_metadata::{ApiError, ConfigResource, ConfigResourceType, MetadataImage};
use stream_security::acl::Operation;
use stream_types::ErrorCode;
use stream_wire::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResponse,
    DescribeConfigsResult, DescribeConfigsSynonym,
};

use super::list_answer::{EncodedList, ListAnswer};
use super::request::Request;
use crate::broker::Broker;
use crate::net::Pending;
use crate::telemetry::levels;

/// Describes configuration.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: DescribeConfigsRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let image = broker.image();
    let answer = ListAnswer::new(request.responder, &DescribeConfigsResponse::default(), body.resources.len());
    let mut answer = answer.counted_in(&broker.memory);
    let mut described: HashMap<Likeness<'_>, EncodedList> = HashMap::new();
    for resource in &body.resources {
        let mut result = DescribeConfigsResult {
            error_message: None,
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
            ..Default::default()
        };
        let found = match ConfigResourceType::from_code(resource.resource_type) {
            Some(kind) => broker
                .may_configure(&request.session, Operation::DescribeConfigs, kind, &resource.resource_name)
                .map_err(|error| (error, None))
                .and_then(|()| find(broker, &image, kind, resource).map_err(|(error, text)| (error, Some(text)))),
            None => {
                let text = format!("there is no resource type {}", resource.resource_type);
                Err((ErrorCode::InvalidRequest, Some(text)))
            }
        };
        match found {
            Ok(likeness) => {
                let configs = described
                    .entry(likeness)
                    .or_insert_with_key(|likeness| answer.encode_list(&configs(broker, &image, likeness, &body)));
                answer.push_with(&result, configs);
            }
            Err((error, text)) => {
                result.error_code = error.code();
                result.error_message = text.map(Into::into);
                answer.push(&result);
            }
        }
    }
    Pending::Ready(answer.finish())
}

/// What decides what is said of a resource: those that are alike are described once, and the answer may be long.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Likeness<'a> {
    kind: ConfigResourceType,
    /// Of a broker, and of whatever has values of its own; else empty.
    name: &'a str,
    /// Of a topic. Its default `min.insync.replicas` depends on it.
    replication_factor: Option<usize>,
    /// The keys that are asked for; none for all.
    keys: &'a [Str],
}

fn find<'a>(
    broker: &Broker,
    image: &MetadataImage,
    kind: ConfigResourceType,
    resource: &'a DescribeConfigsResource,
) -> Result<Likeness<'a>, (ErrorCode, String)> {
    let name = &*resource.resource_name;
    let invalid = |text: String| Err((ErrorCode::InvalidRequest, text));
    match kind {
        ConfigResourceType::Topic if image.topic(name).is_none() => {
            stream_metadata::commands::check_topic_name(name).map_err(|error| (error.code, error.message))?;
            let error = ApiError::unknown_topic(name);
            return Err((error.code, error.message));
        }
        ConfigResourceType::Broker if name.is_empty() => {}
        ConfigResourceType::Broker | ConfigResourceType::BrokerLogger => {
            broker.check_own_id(name).map_err(|text| (ErrorCode::InvalidRequest, text))?
        }
        ConfigResourceType::Group | ConfigResourceType::ClientMetrics if name.is_empty() => {
            return invalid("the resource has no name".to_owned());
        }
        _ => {}
    }

    let topic = image.topic(name).filter(|_| kind == ConfigResourceType::Topic);
    let replication_factor = topic.and_then(|topic| topic.lowest_replication_factor());
    let has_own = image.configs().get(&ConfigResource { kind, name: name.to_owned() }).is_some();
    let name = if has_own || kind == ConfigResourceType::Broker { name } else { "" };
    // An empty list is what some clients send for all.
    Ok(Likeness { kind, name, replication_factor, keys: resource.configuration_keys.as_deref().unwrap_or_default() })
}

fn configs(
    broker: &Broker,
    image: &MetadataImage,
    Likeness { kind, name, replication_factor, keys }: &Likeness<'_>,
    body: &DescribeConfigsRequest,
) -> Vec<DescribeConfigsResourceResult> {
    let config = &broker.static_config;
    let keys: HashSet<&str> = keys.iter().map(|key| &**key).collect();
    let is_wanted = |key: &str| keys.is_empty() || keys.contains(key);
    let entries = match kind {
        ConfigResourceType::Topic if name.is_empty() => {
            config_def::describe_topic_values(image, config, &BTreeMap::new(), *replication_factor)
        }
        ConfigResourceType::Topic => config_def::describe_topic(image, config, name),
        ConfigResourceType::Broker if name.is_empty() => config_def::describe_default_broker(image),
        ConfigResourceType::BrokerLogger => {
            return levels::describe().into_iter().filter(|(logger, _)| is_wanted(logger)).map(encode_level).collect();
        }
        ConfigResourceType::Broker => config_def::describe_broker(image, config),
        ConfigResourceType::Group => config_def::describe_group(image, config, name),
        ConfigResourceType::ClientMetrics => config_def::describe_client_metrics(image, name),
    };
    let wanted = entries.into_iter().filter(|entry| is_wanted(&entry.name));
    wanted.map(|entry| encode(entry, body)).collect()
}

fn encode_level((logger, level): (String, String)) -> DescribeConfigsResourceResult {
    DescribeConfigsResourceResult {
        name: logger.into(),
        value: Some(level.into()),
        config_source: ConfigSource::DynamicBrokerLogger.code(),
        documentation: None,
        ..Default::default()
    }
}

fn encode(entry: ConfigEntry, body: &DescribeConfigsRequest) -> DescribeConfigsResourceResult {
    let synonyms = if body.include_synonyms { entry.synonyms } else { Vec::new() };
    DescribeConfigsResourceResult {
        name: entry.name.into(),
        value: entry.value.map(Into::into),
        read_only: entry.read_only,
        config_source: entry.source.code(),
        is_sensitive: entry.sensitive,
        synonyms: synonyms
            .into_iter()
            .map(|synonym| DescribeConfigsSynonym {
                name: synonym.name.into(),
                value: synonym.value.map(Into::into),
                source: synonym.source.code(),
            })
            .collect(),
        config_type: entry.kind.code(),
        documentation: body.include_documentation.then(|| Str::from(entry.doc)),
    }
}
