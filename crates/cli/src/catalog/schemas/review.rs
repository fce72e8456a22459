//! Checks the next version of a subject before anything is changed.

use stream_catalog::SchemaEvolution;
use stream_client::{Registry, SchemaVersion, VersionChoice};
use stream_schema::{Policy, Schema, SchemaType};

use super::declared::DeclaredSubject;
use super::planned;
use crate::catalog::change::Change;
use crate::error::{CliError, Tried};

/// A new version, and the settings under which it will be registered.
pub(super) struct Proposal<'a> {
    pub(super) registry: &'a Registry,
    pub(super) subject: &'a DeclaredSubject,
    pub(super) latest: Option<&'a SchemaVersion>,
    /// The changes that are made before this one.
    pub(super) earlier: &'a [Change],
    /// Whether the level or the policy changes too: the registry would check by the current ones.
    pub(super) has_new_rules: bool,
    /// The subject's own policy, if it will have one.
    pub(super) is_lenient: Option<bool>,
    pub(super) evolution: SchemaEvolution,
    /// Whether brokers validate records against the subject.
    pub(super) is_validated: bool,
}

/// The findings, a sentence each.
#[derive(Default)]
pub(super) struct Review {
    /// Any of these fails `plan` and `apply`.
    pub(super) refusals: Vec<String>,
    pub(super) dangers: Vec<String>,
    pub(super) notes: Vec<String>,
}

impl Proposal<'_> {
    pub(super) async fn review(&self) -> Result<Review, CliError> {
        let DeclaredSubject { name, schema, .. } = self.subject;
        let tried = || format!("checking the schema of subject '{name}'");
        let has_new_parts = planned::has_new_parts(self.earlier, name, schema);
        // The registry also reports an invalid schema here, for the first version too.
        let verdict = match has_new_parts {
            true => None,
            false => Some(self.registry.compatible(name, schema, false).await.tried(tried)?),
        };
        let mut review = Review::default();
        if verdict.is_some() && self.latest.is_none() {
            return Ok(review);
        }
        let new = planned::parse(self.registry, self.earlier, name, schema).await?;
        let reasons = match (verdict, &new) {
            (None, Err(error)) => return Err(CliError::refused(tried(), error.to_string())),
            (_, Ok(new)) if has_new_parts || self.has_new_rules => self.incompatibilities(new).await?,
            (Some(verdict), _) if !verdict.is_compatible && !self.has_new_rules => match verdict.reasons.is_empty() {
                true => vec!["it is incompatible with an earlier version".to_owned()],
                false => verdict.reasons,
            },
            _ => Vec::new(),
        };
        review.refusals.extend(reasons.iter().map(|reason| format!("the registry rejects it: {reason}")));
        let Some(latest) = self.latest else { return Ok(review) };
        match (new, planned::parse_version(self.registry, latest).await?) {
            (Ok(new), Ok(old)) => self.compare_fields(&new, &old, &mut review),
            (Err(error), _) | (_, Err(error)) => {
                self.report(&format!("it cannot be compared with version {}: {error}", latest.version), &mut review);
            }
        }
        Ok(review)
    }

    /// What the registry will object to, once the settings and the referenced subjects have changed.
    async fn incompatibilities(&self, new: &Schema) -> Result<Vec<String>, CliError> {
        let Some(latest) = self.latest else { return Ok(Vec::new()) };
        let (registry, name) = (self.registry, &self.subject.name);
        let tried = || format!("reading the versions and settings of subject '{name}'");
        let level = match self.subject.level {
            Some(level) => level.to_owned(),
            None => registry.level_in_force(name).await.tried(tried)?.unwrap_or_else(|| "BACKWARD".to_owned()),
        };
        let is_lenient = match self.is_lenient {
            None if new.schema_type() == SchemaType::Json => {
                registry.subject_settings(None).await.tried(tried)?.is_lenient
            }
            own => own,
        };
        let policy = if is_lenient == Some(true) { Policy::Lenient } else { Policy::Strict };
        let numbers = match level.ends_with("_TRANSITIVE") {
            true => registry.version_numbers(name, false).await.tried(tried)?,
            false => vec![latest.version],
        };
        let mut reasons = Vec::new();
        for number in numbers.into_iter().rev() {
            let (version, _) = registry.version(name, VersionChoice::Number(number)).await.tried(tried)?;
            // The registry decides about a version that only it can parse.
            let Ok(old) = planned::parse_version(registry, &version).await? else { continue };
            for (direction, reader, writer, what) in [
                ("BACKWARD", new, &old, format!("the new schema cannot read what version {number} wrote")),
                ("FORWARD", &old, new, format!("version {number} cannot read what the new schema writes")),
            ] {
                if level.starts_with(direction) || level.starts_with("FULL") {
                    let found = reader.can_read(writer, policy).err().into_iter().flatten();
                    reasons.extend(found.map(|found| format!("{what}: {}: {}", found.path, found.message)));
                }
            }
            if !reasons.is_empty() {
                break;
            }
        }
        Ok(reasons)
    }

    fn compare_fields(&self, new: &Schema, old: &Schema, review: &mut Review) {
        let changes = new.field_changes(old);
        // Bare JSON is validated against the newest version; other records name their own.
        if self.is_validated && old.schema_type() == SchemaType::Json && review.refusals.is_empty() {
            let unreadable = new.can_read(old, Policy::Lenient).err().into_iter().flatten();
            let reasons = unreadable.map(|found| format!("{}: {}", found.path, found.message)).chain(changes.stricter);
            review
                .dangers
                .extend(reasons.map(|reason| format!("records that are valid now may fail validation: {reason}")));
        }
        for change in &changes.breaking {
            self.report(change, review);
        }
    }

    fn report(&self, change: &str, review: &mut Review) {
        let name = &self.subject.name;
        if self.evolution == SchemaEvolution::Additive {
            review.refusals.push(format!("'schema_evolution: additive' forbids it: {change}"));
        } else {
            review.notes.push(format!("schema {name}: {change}; 'schema_evolution: additive' would refuse this"));
        }
    }
}
