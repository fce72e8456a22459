//! `schemas delete`.

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use clap_complete::ArgValueCandidates;
use serde_json::json;
use stream_admin::validation::subject_deletion_warning;
use stream_client::{Registry, VersionChoice};

use crate::cluster_name::ClusterName;
use crate::completions;
use crate::confirm::{DRY_RUN, Preview, can_ask, confirm_preview};
use crate::error::{CliError, Tried};
use crate::output::{list, print, print_json};
use crate::registry::{RegistryArguments, print_address};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream schemas delete orders-value --version 2
  hanzo-stream schemas delete orders-value --permanent --yes";

/// Arguments of `schemas delete`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, disable_version_flag = true)]
pub struct DeleteArguments {
    /// The subject
    #[arg(value_parser = NonEmptyStringValueParser::new(), add = ArgValueCandidates::new(completions::subjects))]
    subject: String,
    /// Only this version: a number, or latest
    #[arg(long, value_name = "N")]
    version: Option<VersionChoice>,
    /// Delete permanently: consumers can no longer decode records that use these schemas
    #[arg(long)]
    permanent: bool,
    /// Do not prompt for confirmation (scripts are never prompted)
    #[arg(short, long)]
    yes: bool,
    /// Show the versions that would be deleted, and delete nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    registry: RegistryArguments,
}

pub(crate) async fn run(arguments: DeleteArguments) -> Result<(), CliError> {
    let registry = arguments.registry.registry().await?;
    let (subject, permanent) = (&arguments.subject, arguments.permanent);
    let what = match arguments.version {
        None => format!("subject '{subject}' with every version"),
        Some(VersionChoice::Latest) => format!("the latest version of '{subject}'"),
        Some(VersionChoice::Number(number)) => format!("version {number} of '{subject}'"),
    };
    let for_good = if permanent { " permanently" } else { "" };
    if arguments.dry_run {
        let versions = versions(&registry, &arguments, &what).await?;
        print_address(&registry);
        Box::pin(validation_warnings(&registry, &arguments)).await.print();
        if arguments.registry.is_json() {
            return print_json(
                &json!({"subject": subject, "versions": versions, "permanent": permanent, "dry_run": true}),
            );
        }
        return print(&format!("{subject} {} would be deleted{for_good}\n{DRY_RUN}", named(&versions)));
    }
    let prompts = !arguments.yes && can_ask();
    if prompts {
        print_address(&registry);
        let cluster = ClusterName::of_registry(&arguments.registry.connection, &registry).await;
        confirm_preview(&cluster, async || {
            let versions = versions(&registry, &arguments, &what).await?;
            let mut preview = Box::pin(validation_warnings(&registry, &arguments)).await;
            preview.lines.insert(0, format!("note: this deletes {}", named(&versions)));
            preview.question = Some(format!("delete {what}{for_good}"));
            preview.impact = preview.impact.with_facts(versions.iter().map(i32::to_string));
            Ok(preview)
        })
        .await?;
    } else {
        // A script has no use for the notes, which say only what could not be checked.
        let preview = Box::pin(validation_warnings(&registry, &arguments)).await;
        if !preview.impact.is_empty() {
            preview.print();
        }
    }
    let deleted = registry.delete(subject, arguments.version, permanent).await.tried(|| format!("deleting {what}"))?;
    if !prompts {
        print_address(&registry);
    }
    if arguments.registry.is_json() {
        return print_json(&json!({"subject": subject, "versions": deleted, "permanent": permanent}));
    }
    print(&format!("{subject} {} deleted{for_good}\n", named(&deleted)))
}

/// What becomes of new records in the topics that validate with the subject.
async fn validation_warnings(registry: &Registry, arguments: &DeleteArguments) -> Preview {
    let mut preview = Preview::default();
    let unchecked = || "note: whether topics validate with this subject could not be checked".to_owned();
    let topics = match registry.validating_topics(&arguments.subject).await {
        Ok(Some(topics)) if topics.is_empty() => return preview,
        Ok(Some(topics)) => topics,
        _ => return Preview { lines: vec![unchecked()], ..preview },
    };
    let mut kept = match registry.version_numbers(&arguments.subject, false).await {
        Ok(versions) => versions,
        // Every version is soft-deleted already.
        Err(error) if error.is_missing() => Vec::new(),
        Err(_) => return Preview { lines: vec![unchecked()], ..preview },
    };

    let latest = kept.iter().max().copied();
    kept.retain(|version| match arguments.version {
        None => false,
        Some(VersionChoice::Latest) => Some(*version) != latest,
        Some(VersionChoice::Number(number)) => *version != number,
    });
    let latest_after = kept.into_iter().max();
    if latest_after.is_none() || latest_after != latest {
        let is_all_gone = arguments.permanent && arguments.version.is_none();
        for topic in topics {
            preview.warn(subject_deletion_warning(topic.as_deref(), latest_after.map(i64::from), is_all_gone));
        }
    }
    preview
}

/// The versions that the command would delete now.
async fn versions(registry: &Registry, arguments: &DeleteArguments, what: &str) -> Result<Vec<i32>, CliError> {
    let tried = || format!("deleting {what}");
    let with_deleted = arguments.permanent && arguments.version != Some(VersionChoice::Latest);
    let all = registry.version_numbers(&arguments.subject, with_deleted).await.tried(tried)?;
    match arguments.version {
        None => Ok(all),
        Some(VersionChoice::Latest) => Ok(Vec::from_iter(all.into_iter().max())),
        Some(VersionChoice::Number(number)) if all.contains(&number) => Ok(vec![number]),
        Some(VersionChoice::Number(_)) => {
            Err(CliError::refused(tried(), format!("the subject has only {}", named(&all))))
        }
    }
}

fn named(versions: &[i32]) -> String {
    format!("version{} {}", if versions.len() == 1 { "" } else { "s" }, list(versions))
}
