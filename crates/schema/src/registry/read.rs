//! Answers that change nothing.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{Format, Registry, RegistryError, Request, Stored, Subject, Version};
use crate::SchemaType;
use crate::avro::AvroSchema;

/// Longest list of whole schemas in one answer; `offset` gives the next ones.
const SCHEMAS_MAX: usize = 1_000;

/// What belongs to a schema beside its text.
pub(super) fn add_parts(answer: &mut Value, stored: &Stored) {
    if stored.schema_type != SchemaType::Avro {
        answer["schemaType"] = stored.schema_type.as_str().into();
    }
    if !stored.references.is_empty() {
        answer["references"] = serde_json::to_value(&stored.references).expect("texts and numbers make JSON");
    }
    for (name, part) in [("metadata", &stored.metadata), ("ruleSet", &stored.rule_set)] {
        if let Some(part) = part {
            answer[name] = part.clone();
        }
    }
}

fn has_rule(stored: &Stored, rule_type: &str) -> bool {
    let lists = stored.rule_set.iter().filter_map(Value::as_object).flat_map(|rule_set| rule_set.values());
    lists.filter_map(Value::as_array).flatten().any(|rule| rule["type"] == rule_type)
}

/// A version, as most routes answer it.
pub(super) fn described(subject: &Subject, number: i32, id: i32, stored: &Stored, text: String) -> Value {
    let guid = stored.guid.to_string();
    let mut answer = json!({"subject": subject.to_string(), "version": number, "id": id, "guid": guid, "schema": text});
    add_parts(&mut answer, stored);
    answer
}

impl Registry {
    /// Answers what changes nothing.
    ///
    /// # Errors
    /// Why there is no answer.
    pub fn read(&self, request: &Request) -> Result<Value, RegistryError> {
        self.read_visible(request, &|_| true)
    }

    /// As [`read`](Registry::read). A page of [`Request::Schemas`] holds and counts only the subjects that the client may see.
    ///
    /// # Errors
    /// The same.
    pub fn read_visible(
        &self,
        request: &Request,
        is_visible: &dyn Fn(&Subject) -> bool,
    ) -> Result<Value, RegistryError> {
        match request {
            Request::Subjects { prefix, deleted, deleted_only } => {
                Ok(self.subject_names(prefix.as_deref(), *deleted, *deleted_only))
            }
            Request::Versions { subject, deleted, deleted_only } => {
                let numbers = self.seen(subject, *deleted, *deleted_only).map(|(number, _)| *number);
                let numbers: Vec<i32> = numbers.collect();
                if numbers.is_empty() { Err(RegistryError::no_subject(subject)) } else { Ok(numbers.into()) }
            }
            Request::Version { subject, version, deleted, format } => {
                let (number, version) = self.version(subject, *version, *deleted)?;
                let stored = self.stored(subject.context(), version.id).ok_or_else(RegistryError::no_schema)?;
                let text = self.text_of(subject, stored, *format)?;
                Ok(described(subject, number, version.id, stored, text))
            }
            Request::SignedVersions { subject } => self.signed_versions(subject),
            Request::MaxId { subject } => {
                let context = self.contexts.get(subject.as_ref().map_or(".", Subject::context));
                Ok(context.map_or(0, |context| context.id_max).into())
            }
            Request::ReferencedBy { subject, version, deleted } => {
                let (number, _) = self.version(subject, *version, true)?;
                Ok(self.referenced_by(subject, number, *deleted).into_iter().collect())
            }
            Request::Lookup { subject, schema, normalize, deleted } => {
                self.lookup(subject, schema, *normalize, *deleted)
            }
            Request::SchemaById { id, subject, format } => {
                let (subject, stored) = self.by_id(*id, subject.as_ref())?;
                self.schema_alone(&subject, stored, *format)
            }
            Request::SchemaByGuid { guid, format } => self.by_guid(guid, *format),
            Request::SubjectsOf { id, subject, deleted } => {
                let names = self.places(*id, subject.as_ref(), *deleted)?;
                let names: BTreeSet<String> = names.into_iter().map(|(subject, _)| subject.to_string()).collect();
                Ok(names.into_iter().collect())
            }
            Request::VersionsOf { id, subject, deleted } => {
                let places = self.places(*id, subject.as_ref(), *deleted)?;
                let place =
                    |(subject, number): (&Subject, i32)| json!({"subject": subject.to_string(), "version": number});
                Ok(places.into_iter().map(place).collect())
            }
            Request::Schemas { prefix, deleted, latest_only, offset, limit, rule_type } => {
                let subjects = self.with_prefix(prefix.as_deref()).filter(|subject| is_visible(subject));
                Ok(self.schemas(subjects, *deleted, *latest_only, rule_type.as_deref(), *offset, *limit))
            }
            Request::Contexts => {
                let names: BTreeSet<&str> = self.contexts.keys().map(|name| &**name).chain(["."]).collect();
                Ok(names.into_iter().collect())
            }
            Request::Compatible { subject, version, schema, normalize, verbose } => {
                self.read_compatible(subject, *version, schema, *normalize, *verbose)
            }
            Request::Config { subject, default_to_global } => self.read_config(subject.as_ref(), *default_to_global),
            Request::Mode { subject, default_to_global } => self.read_mode(subject.as_ref(), *default_to_global),
            _ => Err(RegistryError::new(50001, "a write request reached the read path")),
        }
    }

    fn signed_versions(&self, subject: &Subject) -> Result<Value, RegistryError> {
        let versions = self.versions(subject).ok_or_else(|| RegistryError::no_subject(subject))?;
        Ok(versions.iter().map(|(number, version)| if version.is_deleted { -number } else { *number }).collect())
    }

    fn seen(&self, subject: &Subject, deleted: bool, deleted_only: bool) -> impl Iterator<Item = (&i32, &Version)> {
        let versions = self.versions(subject).into_iter().flatten();
        versions
            .filter(move |(_, version)| if deleted_only { version.is_deleted } else { deleted || !version.is_deleted })
    }

    /// Subjects whose name begins so. Names of contexts count as they are written; `:*:` stands for every context.
    fn with_prefix<'a>(&'a self, prefix: Option<&'a str>) -> impl Iterator<Item = &'a Subject> {
        let prefix = prefix.unwrap_or_default();
        let in_all = prefix.strip_prefix(":*:");
        self.subjects.keys().filter(move |subject| match in_all {
            Some(name) => subject.name().starts_with(name),
            None => subject.to_string().starts_with(prefix),
        })
    }

    fn subject_names(&self, prefix: Option<&str>, deleted: bool, deleted_only: bool) -> Value {
        let subjects = self.with_prefix(prefix).filter(|subject| {
            let has_live = self.seen(subject, false, false).next().is_some();
            if deleted_only { !has_live } else { deleted || has_live }
        });
        subjects.map(ToString::to_string).collect()
    }

    fn text_of(&self, subject: &Subject, stored: &Stored, format: Format) -> Result<String, RegistryError> {
        let formatted = match (format, stored.schema_type) {
            (Format::Serialized, SchemaType::Protobuf) => self.parsed(subject, stored)?.serialized(),
            (Format::IgnoreExtensions, SchemaType::Protobuf) => self.parsed(subject, stored)?.without_extensions(),
            (Format::Resolved, SchemaType::Avro) if !stored.references.is_empty() => {
                let resolved = AvroSchema::resolved(&stored.text, &self.dependencies(subject, &stored.references)?);
                Some(resolved.map_err(RegistryError::invalid)?.canonical())
            }
            // As in Confluent's registry, the format of another schema type has no effect.
            _ => None,
        };
        Ok(formatted.unwrap_or_else(|| stored.text.clone()))
    }

    fn schema_alone(&self, subject: &Subject, stored: &Stored, format: Format) -> Result<Value, RegistryError> {
        let mut answer = json!({"schema": self.text_of(subject, stored, format)?, "guid": stored.guid.to_string()});
        add_parts(&mut answer, stored);
        Ok(answer)
    }

    /// The schema of an id, in the context of a subject if one is named, else in the one without a name.
    fn by_id(&self, id: i32, subject: Option<&Subject>) -> Result<(Subject, &Stored), RegistryError> {
        let missing = || RegistryError::new(40403, format!("Schema {id} not found"));
        let subject = match subject {
            Some(subject) => subject.clone(),
            None => Subject::parse(":.:")?,
        };
        let stored = self.stored(subject.context(), id).ok_or_else(missing)?;
        Ok((subject, stored))
    }

    fn by_guid(&self, guid: &str, format: Format) -> Result<Value, RegistryError> {
        for (context, known) in &self.contexts {
            if let Some((_, stored)) = known.schemas().find(|(_, stored)| stored.guid.to_string() == guid) {
                return self.schema_alone(&Subject::parse(&format!(":{context}:"))?, stored, format);
            }
        }
        let shown: String = guid.chars().take(40).collect();
        Err(RegistryError::new(40403, format!("Schema {shown} not found")))
    }

    /// Where a schema is registered.
    fn places(&self, id: i32, subject: Option<&Subject>, deleted: bool) -> Result<Vec<(&Subject, i32)>, RegistryError> {
        let (wanted, _) = self.by_id(id, subject)?;
        let mut places = Vec::new();
        for (subject, versions) in self.in_context(wanted.context()) {
            let is_meant = wanted.name().is_empty() || *subject == wanted;
            let versions = versions.iter().filter(|(_, version)| version.id == id && (deleted || !version.is_deleted));
            places.extend(versions.filter(|_| is_meant).map(|(number, _)| (subject, *number)));
        }
        Ok(places)
    }

    fn schemas<'a>(
        &self,
        subjects: impl Iterator<Item = &'a Subject>,
        deleted: bool,
        latest_only: bool,
        rule_type: Option<&str>,
        offset: usize,
        limit: Option<usize>,
    ) -> Value {
        let mut all = Vec::new();
        for subject in subjects {
            let seen = self.seen(subject, deleted, false);
            let seen: Vec<_> = if latest_only { seen.last().into_iter().collect() } else { seen.collect() };
            all.extend(seen.into_iter().map(|(number, version)| (subject, *number, version.id)));
        }
        if let Some(rule_type) = rule_type {
            all.retain(|(subject, _, id)| {
                self.stored(subject.context(), *id).is_some_and(|it| has_rule(it, rule_type))
            });
        }

        let limit = limit.unwrap_or(SCHEMAS_MAX).min(SCHEMAS_MAX);
        let page = all.into_iter().skip(offset).take(limit);
        let describe = |(subject, number, id): (&Subject, i32, i32)| {
            let stored = self.stored(subject.context(), id)?;
            Some(described(subject, number, id, stored, stored.text.clone()))
        };
        page.filter_map(describe).collect()
    }
}
