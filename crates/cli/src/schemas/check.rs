//! `schemas check`.

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use clap_complete::ArgValueCandidates;
use serde_json::json;

use super::file::SchemaArguments;
use crate::completions;
use crate::error::{CliError, Tried};
use crate::output::{print, print_json};
use crate::registry::RegistryArguments;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream schemas check orders-value order.json
  hanzo-stream schemas check payments-value - --type avro < payment.avsc";

/// Arguments of `schemas check`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct CheckArguments {
    /// The subject to check compatibility with
    #[arg(value_parser = NonEmptyStringValueParser::new(), add = ArgValueCandidates::new(completions::subjects))]
    subject: String,
    #[command(flatten)]
    schema: SchemaArguments,
    #[command(flatten)]
    registry: RegistryArguments,
}

pub(crate) async fn run(arguments: CheckArguments) -> Result<(), CliError> {
    let registry = arguments.registry.registry().await?;
    let schema = arguments.schema.read()?;
    let subject = &arguments.subject;
    let tried = || format!("checking {} for '{subject}'", arguments.schema.name());
    let found = registry.compatible(subject, &schema, arguments.schema.normalize).await.tried(tried)?;
    if arguments.registry.is_json() {
        print_json(&json!({"subject": subject, "accepted": found.is_compatible, "reasons": found.reasons}))?;
    } else if found.is_compatible {
        return print(&format!("{subject} would accept it\n"));
    } else {
        print(&found.reasons.iter().map(|reason| format!("{reason}\n")).collect::<String>())?;
    }
    if found.is_compatible {
        return Ok(());
    }
    let reason = "it would be rejected, because it is incompatible with earlier versions".to_owned();
    Err(CliError::Local { tried: tried(), reason, closed_pipe: false })
}
