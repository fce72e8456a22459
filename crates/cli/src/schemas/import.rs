//! `schemas import`. It can be repeated: what is here already is left alone.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::Args;
use serde_json::{Value, json};
use stream_client::{Registry, RegistryError, SchemaVersion, VersionChoice};

use crate::error::{CliError, Tried};
use crate::output::{print, print_json};
use crate::registry::{RegistryArguments, print_address, registry};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream schemas import http://old-registry:8081 --dry-run
  hanzo-stream schemas import https://old-registry --source-config old.props";

/// Arguments of `schemas import`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ImportArguments {
    /// The registry to copy from, which is only read
    #[arg(value_name = "URL", value_hint = clap::ValueHint::Url)]
    source: String,
    /// Client properties with the login and the TLS settings for that registry
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    /// Check for conflicts and count the schemas, and change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    registry: RegistryArguments,
}

/// A version with the registry's whole response, which also has its metadata and rules.
type Described = (SchemaVersion, Value);

pub(crate) async fn run(arguments: ImportArguments) -> Result<(), CliError> {
    let source =
        registry(Some(&arguments.source), arguments.source_config.as_deref(), arguments.registry.connection.timeout)?;
    let own = arguments.registry.registry().await?;
    print_address(&own);
    let (reading, importing) = (|| "reading the other registry".to_owned(), || "importing schemas".to_owned());
    // Soft-deleted versions too: records still name their ids.
    let mut new = source.described_versions(true).await.tried(reading)?;
    let live: BTreeSet<_> =
        source.versions(false).await.tried(reading)?.into_iter().map(|it| (it.subject, it.version)).collect();
    let existing = own.versions(true).await.tried(importing)?;
    let total = new.len();
    let known: BTreeSet<_> = existing.iter().map(|it| (&it.subject, it.version, it.id)).collect();
    if let Some(conflict) = conflict(&new, &existing) {
        return Err(CliError::refused(importing(), format!("{conflict}; nothing was imported")));
    }
    let subjects: BTreeSet<String> = new.iter().map(|(version, _)| version.subject.clone()).collect();
    let deleted: BTreeSet<_> =
        new.iter().map(|(it, _)| (it.subject.clone(), it.version)).filter(|it| !live.contains(it)).collect();
    new.retain(|(it, _)| !known.contains(&(&it.subject, it.version, it.id)));
    if !arguments.dry_run {
        import(&own, &new).await.tried(importing)?;
        // Newest first, so that a schema goes before those that it references.
        let mut undeleted = own.versions(false).await.tried(importing)?;
        undeleted.sort_by_key(|it| std::cmp::Reverse(it.id));
        for it in undeleted.iter().filter(|it| deleted.contains(&(it.subject.clone(), it.version))) {
            own.delete(&it.subject, Some(VersionChoice::Number(it.version)), false).await.tried(importing)?;
        }
        for subject in subjects.iter().map(|subject| Some(subject.as_str())).chain([None]) {
            let level = source.level(subject).await.tried(reading)?;
            if let Some(level) = level.filter(|_| subject.is_some() || existing.is_empty()) {
                own.set_level(subject, &level).await.tried(importing)?;
            }
        }
    }
    let (imported, present) = (new.len(), total - new.len());
    if arguments.registry.is_json() {
        return print_json(
            &json!({"imported": imported, "present": present, "subjects": subjects.len(), "dry_run": arguments.dry_run}),
        );
    }
    let verb = if arguments.dry_run { "would import" } else { "imported" };
    print(&format!(
        "{verb} with their ids: versions {imported}, of subjects {}; here already: {present}\n",
        subjects.len()
    ))
}

/// The first version or id that stands for another schema here.
fn conflict(new: &[Described], existing: &[SchemaVersion]) -> Option<String> {
    let ids: BTreeMap<_, _> = existing.iter().map(|it| ((&it.subject, it.version), it.id)).collect();
    let imported: BTreeSet<_> = new.iter().map(|(it, _)| (&it.subject, it.version, it.id)).collect();
    let context =
        |subject: &str| subject.strip_prefix(":.").and_then(|rest| rest.split_once(':')).map(|(it, _)| it.to_owned());
    // An earlier import has shown that its ids agree, however this registry prints their schemas.
    let agreed: BTreeSet<_> =
        existing.iter().filter(|it| imported.contains(&(&it.subject, it.version, it.id))).map(|it| &it.text).collect();
    let own: BTreeMap<_, _> = existing.iter().map(|it| ((context(&it.subject), it.id), it)).collect();
    new.iter().find_map(|(SchemaVersion { subject, version, id, text, .. }, _)| {
        if let Some(other) = ids.get(&(subject, *version)).filter(|other| *other != id) {
            return Some(format!("version {version} of {subject} has the id {other} here, and {id} there"));
        }
        let is_other = |it: &&&SchemaVersion| {
            !is_same_text(&it.text, text) && (it.subject == *subject || !agreed.contains(&it.text))
        };
        let other = own.get(&(context(subject), *id)).filter(is_other)?;
        Some(format!("the id {id} is a schema of {} here, and another one of {subject} there", other.subject))
    })
}

/// Apart from white space and the order of keys.
fn is_same_text(one: &str, other: &str) -> bool {
    match [one, other].map(serde_json::from_str::<Value>) {
        [Ok(one), Ok(other)] => one == other,
        _ => one.split_whitespace().flat_map(str::chars).eq(other.split_whitespace().flat_map(str::chars)),
    }
}

async fn import(own: &Registry, new: &[Described]) -> Result<(), RegistryError> {
    let mut waiting: Vec<&Described> = new.iter().collect();
    waiting.sort_by_key(|(it, _)| (it.id, it.version));
    let mut missing: BTreeSet<_> = new.iter().map(|(it, _)| (&it.subject, it.version)).collect();
    while !waiting.is_empty() {
        // A schema follows its references, whatever their ids. In a cycle the registry reports the first that is missing.
        let is_ready =
            |(it, _): &&Described| it.references.iter().all(|it| !missing.contains(&(&it.subject, it.version)));
        let (version, described) = waiting.remove(waiting.iter().position(is_ready).unwrap_or(0));
        own.import(&version.subject, described).await?;
        missing.remove(&(&version.subject, version.version));
    }
    Ok(())
}
