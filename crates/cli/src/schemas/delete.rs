//! `schemas delete`.

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use clap_complete::ArgValueCandidates;
use serde_json::json;
use stream_client::VersionChoice;

use crate::completions;
use crate::confirm::{can_ask, confirm};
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
    let prompts = !arguments.yes && can_ask();
    if prompts {
        print_address(&registry);
        confirm(&format!("delete {what}{for_good}"))?;
    }
    let deleted = registry.delete(subject, arguments.version, permanent).await.tried(|| format!("deleting {what}"))?;
    if !prompts {
        print_address(&registry);
    }
    if arguments.registry.is_json() {
        return print_json(&json!({"subject": subject, "versions": deleted, "permanent": permanent}));
    }
    let plural = if deleted.len() == 1 { "" } else { "s" };
    print(&format!("{subject} version{plural} {} deleted{for_good}\n", list(&deleted)))
}
