//! `schemas get`.

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use clap_complete::ArgValueCandidates;
use stream_client::VersionChoice;

use crate::completions;
use crate::error::{CliError, Tried};
use crate::output::{print, print_json};
use crate::registry::RegistryArguments;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream schemas get orders-value > order.json
  hanzo-stream schemas get orders-value --version 1
  hanzo-stream schemas get --id 1 --output json";

/// Arguments of `schemas get`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, disable_version_flag = true)]
pub struct GetArguments {
    /// The subject: the topic's name with -value or -key, unless you registered it under another
    #[arg(
        required_unless_present = "id",
        value_parser = NonEmptyStringValueParser::new(),
        add = ArgValueCandidates::new(completions::subjects)
    )]
    subject: Option<String>,
    /// Which version: a number, or latest
    #[arg(long, value_name = "N", default_value = "latest")]
    version: VersionChoice,
    /// Get the schema with this id, in any subject
    #[arg(long, value_name = "N", conflicts_with_all = ["subject", "version"], value_parser = clap::value_parser!(i32).range(1..))]
    id: Option<i32>,
    #[command(flatten)]
    registry: RegistryArguments,
}

pub(crate) async fn run(arguments: GetArguments) -> Result<(), CliError> {
    let registry = arguments.registry.registry().await?;
    let answer = match (arguments.id, &arguments.subject) {
        (None, Some(subject)) => {
            let found = registry.version(subject, arguments.version).await;
            found.tried(|| format!("reading the schema of '{subject}'"))?.1
        }
        (id, _) => {
            let id = id.unwrap_or_default();
            registry.schema_of_id(id).await.tried(|| format!("reading schema {id}"))?
        }
    };
    if arguments.registry.is_json() {
        return print_json(&answer);
    }
    let text = answer["schema"].as_str().unwrap_or_default();
    print(&format!("{}\n", text.trim_end_matches('\n')))
}
