//! Schemas in a registry. Of a topic the subject `{topic}-value` has what the file names, and schemas that it uses are subjects
//! too; `schemas` declares any other subject.
//!
//! - After `apply` the file's schema is the newest version, even if an older version has it too.
//! - What the compatibility level or `schema_evolution` does not allow is refused before anything is changed.
//! - Objects of JSON schemas of topics may get new fields: their subjects are compared leniently.
//! - Declared subjects are protected from producers. Others are left alone.

mod declared;
pub(super) mod planned;
mod references;
mod review;

use std::collections::{BTreeMap, BTreeSet};

use stream_catalog::{KEY_FIELD_KEY, SchemaEvolution};
use stream_client::{NewSchema, Registry, SchemaReference, SchemaVersion, SubjectSettings};
use stream_schema::{KeyField, Schema, SchemaType};
use stream_security::acl::Operation;

use self::declared::DeclaredSubject;
use self::review::{Proposal, Review};
use super::change::{Action, Change, Difference};
use super::kind::{Comparison, Context, Kind, Work};
use crate::error::{CliError, Tried};

/// What is done to a subject.
#[derive(Clone, Debug)]
pub(super) struct SchemaWork {
    pub(super) registry: Registry,
    /// The next version.
    pub(super) schema: Option<NewSchema>,
    next_version: i32,
    level: Option<&'static str>,
    settings: SubjectSettings,
    /// Why the schema must not be registered.
    refusals: Vec<String>,
}

impl PartialEq for SchemaWork {
    fn eq(&self, other: &SchemaWork) -> bool {
        (&self.schema, self.level, self.settings) == (&other.schema, other.level, other.settings)
    }
}

pub(super) async fn compare(context: &Context<'_>) -> Result<Comparison, CliError> {
    let subjects = declared::subjects(context)?;
    if subjects.is_empty() {
        return Ok(Comparison::default());
    }
    let registry = context.registry().await?;
    let mut validated: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for topic in &context.catalog.topics {
        let Some(subject) = topic.validation_subject() else { continue };
        let key_field = topic.settings().remove(KEY_FIELD_KEY).filter(|field| !field.is_empty());
        validated.entry(subject).or_default().extend(key_field);
    }
    let mut planner = Planner {
        registry,
        can_protect: registry.can_protect().await.tried(|| "reaching the schema registry".to_owned())?,
        evolution: context.catalog.schema_evolution,
        validated,
        found: Comparison::default(),
    };
    for subject in &subjects {
        Box::pin(planner.add(subject)).await?;
        planner.check_validator(subject).await?;
    }
    Ok(planner.found)
}

struct Planner<'a> {
    registry: &'a Registry,
    can_protect: bool,
    evolution: SchemaEvolution,
    /// Subjects against which brokers validate records, with the key fields of their topics.
    validated: BTreeMap<String, BTreeSet<String>>,
    found: Comparison,
}

impl Planner<'_> {
    async fn add(&mut self, subject: &DeclaredSubject) -> Result<(), CliError> {
        let (registry, name) = (self.registry, &subject.name);
        let tried = || format!("reading subject '{name}'");
        let latest = registry.latest(name).await.tried(tried)?;
        let current = registry.subject_settings(Some(name)).await.tried(tried)?;
        let current_level = match subject.level {
            Some(_) => registry.level_in_force(name).await.tried(tried)?,
            None => None,
        };
        let level = subject.level.filter(|level| current_level.as_deref() != Some(level));
        let settings = SubjectSettings {
            is_lenient: subject.is_lenient.filter(|wanted| *wanted != current.is_lenient.unwrap_or(false)),
            is_protected: (self.can_protect && subject.is_protected != current.is_protected.unwrap_or(false))
                .then_some(subject.is_protected),
        };
        let version = latest.as_ref().map(|latest| latest.version);
        let next_version = version.unwrap_or(0).saturating_add(1);
        let (mut differences, mut review, mut schema) = (Vec::new(), Review::default(), None);
        if !self.is_newest(subject, latest.as_ref()).await? {
            differences.push(Difference::new("version", version, Some(next_version)));
            let proposal = Proposal {
                registry,
                subject,
                latest: latest.as_ref(),
                earlier: &self.found.changes,
                has_new_rules: level.is_some() || settings.is_lenient.is_some(),
                is_lenient: settings.is_lenient.or(current.is_lenient),
                evolution: self.evolution,
                is_validated: self.validated.contains_key(name),
            };
            (review, schema) = (proposal.review().await?, Some(subject.schema.clone()));
        }
        if let Some(level) = level {
            differences.push(Difference::new("compatibility", current_level.filter(|_| latest.is_some()), Some(level)));
        }
        if latest.is_some() {
            let policy = |is_lenient: bool| Some(if is_lenient { "LENIENT" } else { "STRICT" });
            differences
                .extend(settings.is_lenient.map(|to| Difference::new("compatibilityPolicy", policy(!to), policy(to))));
            differences.extend(settings.is_protected.map(|to| Difference::new("protected", Some(!to), Some(to))));
        }
        if differences.is_empty() {
            return Ok(());
        }
        let Review { refusals, dangers, notes } = review;
        let dangers = refusals.iter().cloned().chain(dangers).collect();
        let work = SchemaWork { registry: registry.clone(), schema, next_version, level, settings, refusals };
        let action = if latest.is_none() { Action::Create } else { Action::Alter };
        let change = Change::new(Kind::Schemas, action, name, Work::Schema(work));
        self.found.changes.push(Change { differences, dangers, ..change });
        self.found.notes.extend(notes);
        Ok(())
    }

    /// Whether the newest version has the declared schema, and will still refer to the right versions of others.
    async fn is_newest(&self, subject: &DeclaredSubject, latest: Option<&SchemaVersion>) -> Result<bool, CliError> {
        let Some(latest) = latest else { return Ok(false) };
        let DeclaredSubject { name, schema, .. } = subject;
        if planned::has_new_parts(&self.found.changes, name, schema) {
            return Ok(false);
        }
        if latest.schema_type == schema.schema_type.name() && self.has_references(subject, latest).await? {
            // A lookup alone would miss a version that has metadata or unused references.
            let dependencies = planned::dependencies(self.registry, &[], name, &latest.references).await?;
            let parse = |text: &str| Schema::parse_stored(latest.schema_type.parse().ok()?, text, &dependencies).ok();
            if parse(&schema.text).zip(parse(&latest.text)).is_some_and(|(new, old)| new.canonical() == old.canonical())
            {
                return Ok(true);
            }
        }
        let known = self.registry.lookup(name, schema, false).await;
        let known = known.tried(|| format!("looking up the schema of subject '{name}'"))?;
        Ok(known.is_some_and(|known| known.id == latest.id))
    }

    async fn has_references(&self, subject: &DeclaredSubject, latest: &SchemaVersion) -> Result<bool, CliError> {
        let (declared, is_derived) = (&subject.schema.references, subject.has_derived_references);
        let matches = |one: &SchemaReference, other: &SchemaReference| {
            one.subject == other.subject && (is_derived || one.name == other.name)
        };
        if !declared.iter().all(|wanted| latest.references.iter().any(|found| matches(wanted, found))) {
            return Ok(false);
        }
        for found in &latest.references {
            let version = match declared.iter().find(|wanted| matches(wanted, found)) {
                Some(wanted) if wanted.version > 0 => Some(wanted.version),
                None if !is_derived || planned::new_schema(&self.found.changes, &found.subject).is_some() => None,
                _ => {
                    let used = planned::qualified(&subject.name, found).subject;
                    let newest = self.registry.latest(&used).await.tried(|| format!("reading subject '{used}'"))?;
                    newest.map(|newest| newest.version)
                }
            };
            if version != Some(found.version) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Some schemas can be registered but not used for validation: brokers would reject every record.
    async fn check_validator(&mut self, subject: &DeclaredSubject) -> Result<(), CliError> {
        let DeclaredSubject { name, schema, .. } = subject;
        let Some(key_fields) = self.validated.get(name) else { return Ok(()) };
        let Ok(parsed) = planned::parse(self.registry, &self.found.changes, name, schema).await? else { return Ok(()) };
        let refused = |reason: String| CliError::refused(format!("validating records against '{name}'"), reason);
        let validator = parsed.validator().map_err(|error| refused(error.to_string()))?;
        for field in key_fields.iter().filter(|field| !validator.declares(&KeyField::new(field))) {
            let problem = format!(
                "schema {name} has no field {field} to compare keys with; write a nested field as /outer/inner"
            );
            // Only a JSON value can have fields that its schema does not list.
            if parsed.schema_type() != SchemaType::Json {
                return Err(refused(problem));
            }
            self.found.notes.push(problem);
        }
        Ok(())
    }
}

impl SchemaWork {
    /// What it needs on the subject's topic.
    pub(super) fn operations(&self) -> impl Iterator<Item = Operation> {
        let configures = self.settings != SubjectSettings::default() || self.level.is_some();
        let write = self.schema.is_some().then_some(Operation::Write);
        write.into_iter().chain(configures.then_some(Operation::AlterConfigs))
    }

    /// Refuses all changes if this one must not be made.
    pub(super) fn check(&self, subject: &str) -> Result<(), CliError> {
        if self.refusals.is_empty() {
            return Ok(());
        }
        Err(CliError::refused(format!("registering the schema of '{subject}'"), self.refusals.join("; ")))
    }

    pub(super) async fn apply(&self, subject: &str) -> Result<(), CliError> {
        let registry = &self.registry;
        if self.settings != SubjectSettings::default() {
            registry.configure(subject, self.settings).await.tried(|| format!("configuring '{subject}'"))?;
        }
        if let Some(level) = self.level {
            registry
                .set_level(Some(subject), level)
                .await
                .tried(|| format!("setting the compatibility level of '{subject}'"))?;
        }
        let Some(schema) = &self.schema else { return Ok(()) };
        let tried = || format!("registering the schema of '{subject}'");
        let known =
            if self.next_version > 1 { registry.lookup(subject, schema, false).await.tried(tried)? } else { None };
        let Some(known) = known else { return registry.register(subject, schema, false).await.map(drop).tried(tried) };
        registry.register_again(subject, schema).await.tried(tried)?;
        let latest = registry.latest(subject).await.tried(tried)?;
        if latest.is_some_and(|latest| latest.id == known.id || latest.version >= self.next_version) {
            return Ok(());
        }
        let reason = format!(
            "version {} has this schema, and the registry did not register it again: that needs AlterConfigs, and a registry that \
             supports version -1",
            known.version
        );
        Err(CliError::refused(tried(), reason))
    }
}
