//! `export`: what a cluster has, as the file that `plan` finds no difference to.

mod access;
mod inherited;
mod queues;
mod schemas;
mod yaml;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::Args;
use serde_json::{Map, Value, json};
use stream_admin::dead_letters::REPLAY_GROUP;
use stream_admin::problems::committed;
use stream_admin::reassign::throttle::REPLICAS_KEYS;
use stream_catalog::{ArchiveDeclaration, Catalog, RETENTION_KEY, format_millis, is_group_setting, is_topic_setting};
use stream_client::{AclFilter, Client, ClientQuotas, ResourceType, Topic};
use stream_types::ErrorCode;
use stream_types::limits::CATALOG_BYTES_MAX;

use super::groups::resource;
use super::kind::Kind;
use super::topics::{Existing, describe, existing};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::{escaped, print, print_json};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream export > topics.yaml
  hanzo-stream export --only topics,acls
  hanzo-stream export --schema-files schemas > topics.yaml
      each schema in a file of its own";

/// How Kafka Streams, Connect and MirrorMaker call the topics that they make for themselves.
const MADE_BY_TOOLS: &str = "naming: {except: ['*-changelog', '*-repartition', '*-subscription-registration-topic', \
    '*-subscription-response-topic', connect-configs, connect-offsets, connect-status, 'mm2-*', heartbeats, '*.heartbeats', \
    '*.checkpoints.internal']}";

/// Arguments of `export`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ExportArguments {
    /// Only these kinds, separated by commas
    #[arg(long, value_enum, value_delimiter = ',', value_name = "KIND")]
    only: Vec<Kind>,
    /// Write each schema to a file in this directory, and refer to that file in the catalog
    #[arg(long, value_name = "DIR", value_hint = clap::ValueHint::DirPath)]
    schema_files: Option<PathBuf>,
    /// The schema registry [default: schema.registry.url of --command-config or --profile, then $HANZO_STREAM_REGISTRY,
    /// then the cluster's own, or http://localhost:8081 if it has none]
    #[arg(long, value_name = "URL", value_hint = clap::ValueHint::Url, help_heading = "Connection")]
    registry: Option<String>,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn export(arguments: ExportArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let has = |kind| arguments.only.is_empty() || arguments.only.contains(&kind);
    let mut parts = Map::new();
    let mut remarks = Vec::new();
    if has(Kind::Topics) {
        topics(&client, &mut parts, &mut remarks).await?;
    }
    if has(Kind::Schemas) {
        schemas::export(&client, &arguments, &mut parts, &mut remarks).await?;
    }
    if has(Kind::Groups) {
        parts.insert("groups".to_owned(), groups(&client).await?);
        Box::pin(queues::export(&client, arguments.connection.is_json(), &mut parts, &mut remarks)).await?;
    }
    if has(Kind::Acls) || has(Kind::Users) {
        access(&client, (has(Kind::Users), has(Kind::Acls)), &mut parts, &mut remarks).await?;
    }
    if has(Kind::Quotas) {
        let quotas = client.client_quotas(None).await.tried(|| "reading quotas".to_owned())?;
        parts.insert("quotas".to_owned(), quotas.iter().map(quota).collect());
    }
    if arguments.only.is_empty()
        && let Ok(names) = client.config_resources(ResourceType::ClientMetrics).await
        && !names.is_empty()
    {
        remarks.push(format!(
            "A catalog has no subscriptions to client metrics, so these are left out: {}.",
            names.join(", ")
        ));
    }
    if arguments.connection.is_json() {
        remarks.iter().for_each(|remark| eprintln!("hanzo-stream: note: {}", escaped(remark)));
        let catalog = Value::Object(parts);
        check_size(&format!("{catalog:#}\n"))?;
        return print_json(&catalog);
    }
    let heading = "# The cluster's catalog, for hanzo-stream plan and apply. docs/catalog.md describes every key.\n";
    let remarks: String =
        remarks.iter().map(|remark| format!("# {}\n", remark.replace(char::is_control, " "))).collect();
    let text = format!("{heading}{remarks}{}", yaml::write(&parts));
    check_size(&text)?;
    print(&text)
}

/// Refuses a catalog that `plan` could not read.
fn check_size(text: &str) -> Result<(), CliError> {
    if text.len() > CATALOG_BYTES_MAX {
        let reason = format!(
            "the catalog would have {} bytes, above the limit of {CATALOG_BYTES_MAX}; move schemas out of it with \
             --schema-files DIR, or split it with --only",
            text.len()
        );
        return Err(CliError::refused("writing the catalog", reason));
    }
    Ok(())
}

async fn topics(client: &Client, parts: &mut Map<String, Value>, remarks: &mut Vec<String>) -> Result<(), CliError> {
    let tools = Catalog::parse(MADE_BY_TOOLS).map_err(|error| CliError::usage(error.to_string()))?.naming;
    let (left_out, topics): (Vec<Topic>, Vec<Topic>) =
        existing(client).await?.into_iter().partition(|topic| tools.is_exception(&topic.name));
    if !left_out.is_empty() {
        let names: Vec<&str> = left_out.iter().map(|topic| topic.name.as_str()).collect();
        remarks.push(
            "Topics under naming.except look like those that Kafka Streams, Connect and MirrorMaker make.".to_owned(),
        );
        parts.insert("naming".to_owned(), json!({"except": names}));
    }
    let mut declared = Map::new();
    let mut inherited_keys = BTreeSet::new();
    for topic in &topics {
        let Some(found) = describe(client, topic).await? else { continue };
        declared.insert(topic.name.clone(), declaration(&topic.name, &found, remarks));
        inherited_keys.extend(inherited::settings(&found).map(|(key, _)| key.clone()));
    }
    if !inherited_keys.is_empty() {
        let keys = Vec::from_iter(inherited_keys).join(", ");
        remarks.push(format!("Broker-wide defaults are written into each topic that inherits them: {keys}."));
    }
    parts.insert("topics".to_owned(), Value::Object(declared));
    Ok(())
}

fn declaration(name: &str, topic: &Existing, remarks: &mut Vec<String>) -> Value {
    let mut declared = Map::new();
    declared.insert("partitions".to_owned(), topic.partitions.into());
    declared.insert("replication".to_owned(), topic.replication.last().copied().unwrap_or(1).into());
    let mut config = Map::new();
    let own = topic.configs.iter().filter(|(_, setting)| setting.is_own).chain(inherited::settings(topic));
    // A throttle belongs to a reassignment, and names this cluster's brokers.
    let own = own.filter(|(key, _)| !REPLICAS_KEYS.contains(&key.as_str()));
    let mut own = own.map(|(key, setting)| (key.clone(), setting.value.clone())).collect();
    if let Some(declaration) = ArchiveDeclaration::take_from(&mut own) {
        declared.insert("archive".to_owned(), archive(declaration));
    }
    for (key, stored) in &own {
        let value = readable(key, stored);
        match stored.parse::<i64>() {
            Ok(-1) if key == RETENTION_KEY => {
                declared.insert("retention".to_owned(), "forever".into());
            }
            Ok(1..) if key == RETENTION_KEY => {
                declared.insert("retention".to_owned(), value.into());
            }
            _ if is_topic_setting(key, stored) => {
                config.insert(key.clone(), value.into());
            }
            _ => remarks.push(format!("Omitted unknown key: {key} of topic {name}.")),
        }
    }
    if !config.is_empty() {
        declared.insert("config".to_owned(), Value::Object(config));
    }
    Value::Object(declared)
}

fn archive(declaration: ArchiveDeclaration) -> Value {
    let fields = [("group", declaration.group), ("interval", declaration.interval_ms.map(format_millis))];
    let fields: Map<_, _> =
        fields.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?.into()))).collect();
    if fields.is_empty() { "jsonl".into() } else { Value::Object(fields) }
}

/// A value as people write it: `7d` where Kafka has milliseconds.
fn readable(key: &str, value: &str) -> String {
    let millis = value.parse::<i64>().ok().filter(|millis| key.ends_with(".ms") && *millis > 0);
    // `plan` compares some values as text, so `0100` must not come back as `100`.
    millis.filter(|millis| millis.to_string() == value).map_or_else(|| value.to_owned(), format_millis)
}

/// Groups of consumers with the topics that they have read.
async fn groups(client: &Client) -> Result<Value, CliError> {
    let tried = || "reading groups".to_owned();
    let committed = committed(client).await.tried(tried)?;
    let mut groups = Map::new();
    // A group can be configured before its first member creates it.
    let mut ids = BTreeSet::from_iter(client.config_resources(ResourceType::Group).await.unwrap_or_default());
    for group in client.list_groups().await.tried(tried)? {
        match group.protocol_type.as_str() {
            "consumer" | "share" | "streams" | "" => ids.insert(group.group_id),
            _ => ids.remove(&group.group_id),
        };
    }
    for group_id in ids.into_iter().filter(|id| !id.is_empty() && id != REPLAY_GROUP) {
        let is_read = |(_, by): &(&String, &Vec<(String, i32, i64)>)| by.iter().any(|(id, _, _)| *id == group_id);
        let topics: Vec<&String> = committed.iter().filter(is_read).map(|(topic, _)| topic).collect();
        let mut declared = Map::from_iter([("topics".to_owned(), json!(topics))]);
        let settings = group_settings(client, &group_id).await;
        let config: Map<_, _> =
            settings.iter().map(|(key, value)| (key.clone(), readable(key, value).into())).collect();
        if !config.is_empty() {
            declared.insert("config".to_owned(), Value::Object(config));
        }
        groups.insert(group_id, Value::Object(declared));
    }
    Ok(Value::Object(groups))
}

/// The keys that are set on the group, and that a catalog can have.
async fn group_settings(client: &Client, group: &str) -> BTreeMap<String, String> {
    // Older clusters have no configurations of groups.
    let entries = client.describe_configs(&resource(group), false).await.unwrap_or_default();
    let own = entries.into_iter().filter(|entry| entry.source.is_own());
    own.filter_map(|entry| Some((entry.name, entry.value?)))
        .filter(|(key, value)| is_group_setting(key, value))
        .collect()
}

async fn access(
    client: &Client,
    (with_users, with_acls): (bool, bool),
    parts: &mut Map<String, Value>,
    remarks: &mut Vec<String>,
) -> Result<(), CliError> {
    let users = match with_users {
        true => client.scram_users(None).await.tried(|| "reading users".to_owned())?,
        false => Vec::new(),
    };
    if !users.is_empty() {
        remarks.push(
            "Passwords cannot be exported: to create these users, give each password_env or password_file.".to_owned(),
        );
    }
    let acls = match client.describe_acls(&AclFilter::ALL).await {
        _ if !with_acls => Vec::new(),
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => {
            remarks.push("There are no ACLs: the brokers have no authorizer.".to_owned());
            Vec::new()
        }
        found => found.tried(|| "reading ACLs".to_owned())?,
    };
    let names: Vec<String> = users.into_iter().map(|user| user.name).collect();
    let access = access::declare(&names, &acls);
    parts.insert("credentials".to_owned(), access.credentials);
    if with_acls {
        parts.insert("acls".to_owned(), access.acls);
    }
    Ok(())
}

fn quota(quotas: &ClientQuotas) -> Value {
    let name = |kind: &str| if kind == "client-id" { "client".to_owned() } else { kind.to_owned() };
    let whose = quotas.entity.parts.iter();
    let whose = whose.map(|(kind, entity)| (name(kind), Value::from(entity.as_deref().unwrap_or("<default>"))));
    let number = |value: f64| if value.fract() == 0.0 && value < 9e15 { json!(value as i64) } else { json!(value) };
    let limits = quotas.values.iter().map(|(key, value)| (key.clone(), number(*value)));
    Value::Object(whose.chain(limits).collect())
}
