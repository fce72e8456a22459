//! `schemas import`. It can be repeated: what is here already is left alone.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::Args;
use serde_json::{Value, json};
use stream_client::{Registry, SchemaVersion, VersionChoice};
use stream_schema::registry::validation_problems;

use crate::error::{CliError, Tried};
use crate::output::{escaped, print, print_json};
use crate::registry::{RegistryArguments, print_address, registry};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream schemas import http://old-registry:8081 --dry-run
  hanzo-stream schemas import https://old-registry --source-config old.props";

const INVALID_SCHEMA: i64 = 42201;
const INVALID_SUBJECT: i64 = 42208;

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

/// A version that the report names.
struct Problem {
    subject: String,
    version: i32,
    id: i32,
    reason: String,
    /// Whether the subject's name was refused, so that it cannot have a compatibility level either.
    has_invalid_subject: bool,
}

impl Problem {
    fn new(of: &SchemaVersion, reason: String) -> Problem {
        Problem { subject: of.subject.clone(), version: of.version, id: of.id, reason, has_invalid_subject: false }
    }

    fn json(&self) -> Value {
        json!({"subject": self.subject, "version": self.version, "id": self.id, "reason": self.reason})
    }

    fn line(&self, verdict: &str) -> String {
        let Problem { subject, version, id, reason, .. } = self;
        format!("{verdict}: {} version {version}, id {id}: {}\n", escaped(subject), escaped(reason))
    }
}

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
    let mut unusable = unusable(&new);
    new.retain(|(it, _)| !known.contains(&(&it.subject, it.version, it.id)));

    let mut refused = Vec::new();
    if !arguments.dry_run {
        refused = import(&own, &new).await?;
        unusable.retain(|it| !refused.iter().any(|other| (&other.subject, other.version) == (&it.subject, it.version)));
        delete(&own, &deleted).await?;

        let is_absent = |subject: &str| refused.iter().any(|it| it.subject == subject && it.has_invalid_subject);
        for subject in subjects.iter().filter(|it| !is_absent(it)).map(|it| Some(it.as_str())).chain([None]) {
            let level = source.level(subject).await.tried(reading)?;
            if let Some(level) = level.filter(|_| subject.is_some() || existing.is_empty()) {
                let tried = || format!("importing the compatibility level of {}", subject.unwrap_or("the registry"));
                own.set_level(subject, &level).await.tried(tried)?;
            }
        }
    }

    let (imported, present) = (new.len() - refused.len(), total - new.len());
    if arguments.registry.is_json() {
        print_json(&json!({
            "imported": imported, "present": present, "subjects": subjects.len(), "dry_run": arguments.dry_run,
            "cannot_validate": unusable.iter().map(Problem::json).collect::<Value>(),
            "refused": refused.iter().map(Problem::json).collect::<Value>(),
        }))?;
    } else {
        let verb = if arguments.dry_run { "would import" } else { "imported" };
        let mut report = format!(
            "{verb} with their ids: versions {imported}, of subjects {}; here already: {present}\n",
            subjects.len()
        );
        report.extend(unusable.iter().map(|it| it.line("cannot validate or decode records")));
        report.extend(refused.iter().map(|it| it.line("not imported")));
        print(&report)?;
    }

    if refused.is_empty() {
        return Ok(());
    }
    Err(CliError::refused(importing(), format!("versions that were refused: {}; all others are here", refused.len())))
}

/// The versions that this release cannot validate records with. They are imported all the same, because records name their ids.
fn unusable(versions: &[Described]) -> Vec<Problem> {
    let problems = validation_problems(&versions.iter().map(|(_, described)| described).collect::<Vec<_>>());
    versions.iter().zip(problems).filter_map(|((version, _), reason)| Some(Problem::new(version, reason?))).collect()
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

/// Returns the versions that the registry refuses for what they are. Any other error would repeat, and ends the import.
async fn import(own: &Registry, new: &[Described]) -> Result<Vec<Problem>, CliError> {
    let mut waiting: Vec<&Described> = new.iter().collect();
    waiting.sort_by_key(|(it, _)| (it.id, it.version));
    let mut missing: BTreeSet<_> = new.iter().map(|(it, _)| (&it.subject, it.version)).collect();
    let mut refused = Vec::new();
    while !waiting.is_empty() {
        // A schema follows its references, whatever their ids.
        let is_ready =
            |(it, _): &&Described| it.references.iter().all(|it| !missing.contains(&(&it.subject, it.version)));
        let (version, described) = waiting.remove(waiting.iter().position(is_ready).unwrap_or(0));

        match own.import(&version.subject, described).await {
            Err(error) if matches!(error.code(), Some(INVALID_SCHEMA | INVALID_SUBJECT)) => {
                let has_invalid_subject = error.code() == Some(INVALID_SUBJECT);
                refused.push(Problem { has_invalid_subject, ..Problem::new(version, error.to_string()) });
            }
            result => result.tried(|| format!("importing version {} of {}", version.version, version.subject))?,
        }
        missing.remove(&(&version.subject, version.version));
    }
    Ok(refused)
}

/// Soft-deletes the versions that are deleted in the other registry.
async fn delete(own: &Registry, deleted: &BTreeSet<(String, i32)>) -> Result<(), CliError> {
    // Newest first, so that a schema goes before those that it references.
    let mut undeleted = own.versions(false).await.tried(|| "importing schemas".to_owned())?;
    undeleted.sort_by_key(|it| std::cmp::Reverse(it.id));

    for it in undeleted.iter().filter(|it| deleted.contains(&(it.subject.clone(), it.version))) {
        let tried = || format!("marking version {} of {} as deleted", it.version, it.subject);
        own.delete(&it.subject, Some(VersionChoice::Number(it.version)), false).await.tried(tried)?;
    }
    Ok(())
}
