//! `topics delete`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use clap_complete::ArgValueCandidates;
use serde_json::json;
use stream_admin::holds::topic_deletion_warning;
use stream_admin::purge::check_same_topic;
use stream_admin::{set_aside, undo};
use stream_catalog::deletion_protection;
use stream_client::{Client, ConfigResource, Topic};
use stream_types::ErrorCode;
use stream_wire::ApiKey;

use crate::cluster_name::ClusterName;
use crate::completions;
use crate::confirm::{DRY_RUN, Preview, can_ask, confirm_preview};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried, short_reason};
use crate::holds::Holds;
use crate::loss::LossCounter;
use crate::output::{escaped, print, print_json};
use crate::retention::Retention;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream topics delete orders
  hanzo-stream topics delete orders payments --if-exists --yes";

/// How long a preview looks for groups with members.
const MEMBERS_WAIT_MAX: Duration = Duration::from_secs(5);

/// Arguments of `topics delete`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct DeleteArguments {
    /// The topics' names
    #[arg(required = true, add = ArgValueCandidates::new(completions::topics))]
    names: Vec<String>,
    /// Succeed also when a topic does not exist
    #[arg(long)]
    if_exists: bool,
    /// Do not prompt for confirmation (scripts are never prompted)
    #[arg(short, long)]
    yes: bool,
    /// Show what would be deleted, and delete nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: DeleteArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let mut topics = Vec::new();
    for name in &arguments.names {
        let tried = || format!("deleting topic '{name}'");
        // Waits for a broker, which the request for holds does not.
        client.offers(ApiKey::DeleteTopics).await.tried(tried)?;
        match client.topic(name).await {
            Ok(topic) => topics.push(topic),
            Err(error) if arguments.if_exists && error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {}
            Err(error) if arguments.dry_run => return Err(error).tried(tried),
            // The deletion has its own error, or succeeds for a user who may not describe the topic.
            Err(_) => {}
        }
    }
    if arguments.dry_run {
        return dry_run(&client, &arguments, &topics).await;
    }
    if !arguments.yes && can_ask() {
        let cluster = ClusterName::of(&arguments.connection, &client).await?;
        confirm_preview(&cluster, async || {
            for topic in &topics {
                check_same_topic(&client, topic).await?;
            }
            Ok(preview(&client, &arguments.names).await)
        })
        .await?;
    } else {
        let mut warnings = Preview::default();
        for topic in &topics {
            add_warnings(&client, topic, &mut warnings).await;
        }
        warnings.print();
    }
    let mut results = Vec::new();
    for name in &arguments.names {
        let deleted = match client.delete_topic(name).await {
            Ok(()) => true,
            Err(error) if arguments.if_exists && error.code() == Some(ErrorCode::UnknownTopicOrPartition) => false,
            Err(error) => return Err(error).tried(|| format!("deleting topic '{name}'")),
        };
        if !arguments.connection.is_json() {
            print(&format!("{name} {}\n", if deleted { "deleted" } else { "does not exist" }))?;
        }
        results.push(json!({"name": name, "deleted": deleted}));
    }
    if arguments.connection.is_json() { print_json(&results.into()) } else { Ok(()) }
}

async fn dry_run(client: &Client, arguments: &DeleteArguments, topics: &[Topic]) -> Result<(), CliError> {
    for topic in topics {
        check_deletable(client, &topic.name, false).await?;
    }
    preview(client, &arguments.names).await.print();
    if arguments.connection.is_json() {
        return print_json(&arguments.names.iter().map(|name| json!({"name": name, "deleted": false})).collect());
    }
    print(DRY_RUN)
}

/// DeleteTopics and DeleteRecords cannot just validate, so a dry run looks at the configuration, if the user may read it.
pub(super) async fn check_deletable(client: &Client, name: &str, is_purge: bool) -> Result<(), CliError> {
    let entries = client.describe_configs(&ConfigResource::topic(name), false).await.unwrap_or_else(|error| {
        let reason = short_reason(&error);
        eprintln!("note: topic '{name}': whether its configuration allows this could not be checked: {reason}");
        Vec::new()
    });
    for entry in entries {
        let Some(value) = entry.value else { continue };
        let is_protected = entry.name == deletion_protection::KEY && deletion_protection::is_on(&value);
        if is_protected || (is_purge && entry.name == "cleanup.policy" && !value.contains("delete")) {
            let tried = format!("{} topic '{name}'", if is_purge { "purging" } else { "deleting" });
            return Err(CliError::refused(tried, format!("it has {}={value} (POLICY_VIOLATION)", entry.name)));
        }
    }
    Ok(())
}

async fn preview(client: &Client, names: &[String]) -> Preview {
    let plural = if names.len() == 1 { "" } else { "s" };
    let question = format!("delete topic{plural} {} with every record", names.join(", "));
    let mut preview = Preview { question: Some(question), ..Preview::default() };
    let mut counter = LossCounter::new(client);
    let (assigned, is_complete) = Box::pin(assigned_groups(client)).await;
    for name in names {
        let counted = match client.topic(name).await {
            Ok(topic) => {
                add_warnings(client, &topic, &mut preview).await;
                counter.of(&topic, Retention::default(), Retention::NOTHING).await
            }
            Err(error) => Err(error),
        };
        match &counted {
            Ok(estimate) => preview.lines.push(format!("note: topic '{name}': this deletes {}", estimate.loss.text())),
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                preview.lines.push(format!("note: topic '{name}' does not exist"));
                continue;
            }
            Err(error) => {
                preview.warn(format!("topic '{name}': its records could not be counted: {}", short_reason(error)))
            }
        }
        let estimate = counted.unwrap_or_default();
        for caveat in estimate.caveats() {
            preview.warn(format!("topic '{name}': {caveat}"));
        }
        for group in assigned.get(name).into_iter().flatten().filter(|group| !estimate.groups.contains(*group)) {
            preview.warn(format!("topic '{name}': group {} consumes it, and may have unread records", escaped(group)));
        }
        if !is_complete {
            preview.warn(format!("topic '{name}': the members of some groups could not be checked"));
        }
        let (undo, window_ms) = undo::clause(client, name, false).await;
        preview.lines.push(format!("note: topic '{name}': {undo}"));
        preview.impact.add_deletion(name, &estimate.deletion, window_ms);
    }
    preview
}

/// By topic, the groups whose members are assigned to it, and whether all groups could be described in time.
async fn assigned_groups(client: &Client) -> (BTreeMap<String, BTreeSet<String>>, bool) {
    let mut assigned = BTreeMap::<String, BTreeSet<String>>::new();
    let collect = async {
        let mut is_described = true;
        for listed in client.list_groups().await.ok()?.into_iter().filter(|listed| listed.state != "Empty") {
            let group = match client.describe_any_group(&listed.group_id).await {
                Ok(group) => group,
                Err(error) => {
                    // A group that was deleted since the listing consumes nothing.
                    is_described &= error.code() == Some(ErrorCode::GroupIdNotFound);
                    continue;
                }
            };
            for (topic, _) in group.members.into_iter().flat_map(|member| member.assignment) {
                assigned.entry(topic).or_default().insert(listed.group_id.clone());
            }
        }
        is_described.then_some(())
    };

    let is_complete = matches!(tokio::time::timeout(MEMBERS_WAIT_MAX, collect).await, Ok(Some(())));
    (assigned, is_complete)
}

/// What scripts are told too.
async fn add_warnings(client: &Client, topic: &Topic, preview: &mut Preview) {
    let held = topic_deletion_warning(Holds::of(client.topic_holds(&topic.name).await).groups());
    for warning in held.into_iter().chain(set_aside::deletion_warning(client, topic).await) {
        preview.warn(format!("topic '{}': {warning}", topic.name));
    }
}
