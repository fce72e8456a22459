//! `schemas register`.

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use clap_complete::ArgValueCandidates;
use serde_json::json;
use stream_client::{RegistryError, SchemaType};

use super::file::SchemaArguments;
use crate::completions;
use crate::error::{CliError, Tried};
use crate::output::{print, print_json};
use crate::registry::{RegistryArguments, print_address};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream schemas register orders-value order.json
  hanzo-stream schemas register orders-value wider.json --lenient
  hanzo-stream schemas register bills-value bill.proto \\
      --reference common.proto=common:1
  hanzo-stream schemas get orders-value | \\
      hanzo-stream schemas register copy-value - --type json";

/// Arguments of `schemas register`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct RegisterArguments {
    /// The subject: TOPIC-value for record values, TOPIC-key for keys
    #[arg(value_parser = NonEmptyStringValueParser::new(), add = ArgValueCandidates::new(completions::subjects))]
    subject: String,
    #[command(flatten)]
    schema: SchemaArguments,
    /// Allow new optional fields in this subject's JSON schemas from now on (compatibilityPolicy LENIENT)
    #[arg(long)]
    lenient: bool,
    #[command(flatten)]
    registry: RegistryArguments,
}

pub(crate) async fn run(arguments: RegisterArguments) -> Result<(), CliError> {
    let registry = arguments.registry.registry().await?;
    let schema = arguments.schema.read()?;
    let (subject, normalize) = (&arguments.subject, arguments.schema.normalize);
    if arguments.lenient {
        if schema.schema_type != SchemaType::Json {
            let name = arguments.schema.name();
            return Err(CliError::usage(format!(
                "--lenient is for JSON schemas, and {name} is {}",
                schema.schema_type.name()
            )));
        }
        registry.set_lenient(subject).await.tried(|| format!("setting the compatibility policy of '{subject}'"))?;
    }
    let tried = || format!("registering {} for '{subject}'", arguments.schema.name());
    let known = match registry.lookup(subject, &schema, normalize).await {
        // Whoever may register may not always look.
        Err(RegistryError::Refused { .. }) => None,
        found => found.tried(tried)?,
    };
    let (id, version) = match &known {
        Some(known) => (known.id, Some(known.version)),
        None => {
            let id = registry.register(subject, &schema, normalize).await.tried(tried)?;
            // Older registries answer with the id alone. What is registered is, whatever becomes of this question.
            let stored = registry.lookup(subject, &schema, normalize).await.ok().flatten();
            (id, stored.map(|stored| stored.version))
        }
    };
    print_address(&registry);
    if arguments.registry.is_json() {
        return print_json(&json!({"subject": subject, "version": version, "id": id, "registered": known.is_none()}));
    }
    let version = version.map(|version| format!(" version {version}")).unwrap_or_default();
    let done = if known.is_some() { "registered already" } else { "registered" };
    print(&format!("{subject}{version} {done}: id {id}\n"))
}
