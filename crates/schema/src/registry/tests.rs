//! Scripts of requests, each answered and replayed as a broker does it.

use serde_json::{Value, json};
use stream_types::WallMillis;

use super::*;

/// A registry whose records are kept, as a topic keeps them.
#[derive(Default)]
pub(super) struct Book {
    registry: Registry,
    log: Vec<SchemaRecord>,
}

impl Book {
    pub(super) fn ask(&mut self, request: Request) -> Result<Value, RegistryError> {
        self.ask_after_restores(&request, 0)
    }

    fn ask_after_restores(&mut self, request: &Request, restores: u32) -> Result<Value, RegistryError> {
        let Decision { records, answer } = self.registry.decide_after_restores(request, restores, WallMillis(0))?;
        for record in records {
            self.registry.replay(&record.key, record.value.as_deref()).unwrap();
            self.log.push(record);
        }
        Ok(answer)
    }

    /// What a broker knows that reads the topic after compaction.
    fn compacted(&self) -> Book {
        let mut newest: Vec<SchemaRecord> = Vec::new();
        for record in &self.log {
            newest.retain(|known| known.key != record.key);
            newest.push(record.clone());
        }
        newest.retain(|record| record.value.is_some());
        let mut registry = Registry::default();
        newest.iter().for_each(|record| registry.replay(&record.key, record.value.as_deref()).unwrap());
        Book { registry, log: newest }
    }

    fn register(&mut self, name: &str, schema: &Value) -> Result<Value, RegistryError> {
        self.ask(Request::Register {
            subject: subject(name),
            schema: json_schema(schema),
            normalize: false,
            force: false,
        })
    }

    fn code(&mut self, request: Request) -> i32 {
        self.ask(request).map_or_else(|error| error.code, |answer| panic!("{answer}"))
    }
}

pub(super) fn subject(name: &str) -> Subject {
    Subject::parse(name).unwrap()
}

fn json_schema(schema: &Value) -> NewSchema {
    NewSchema { schema: schema.to_string(), schema_type: Some("JSON".to_owned()), ..NewSchema::default() }
}

fn event(properties: &Value) -> Value {
    json!({"type": "object", "properties": properties, "additionalProperties": false})
}

fn delete(name: &str, permanent: bool) -> Request {
    Request::DeleteSubject { subject: subject(name), permanent }
}

#[test]
fn the_same_schema_has_one_id_and_a_changed_one_the_next() {
    let mut book = Book::default();
    let (one, two) = (event(&json!({"a": {"type": "string"}})), event(&json!({"a": {"type": "string"}, "b": {}})));
    let numbers = |answer: Value| (answer["id"].as_i64().unwrap(), answer["version"].as_i64().unwrap());
    assert_eq!(numbers(book.register("one", &one).unwrap()), (1, 1));
    assert_eq!(numbers(book.register("one", &one).unwrap()), (1, 1));
    assert_eq!(numbers(book.register("other", &one).unwrap()), (1, 1));
    assert_eq!(numbers(book.register("one", &two).unwrap()), (2, 2));
    assert_eq!(numbers(book.register(":.team:one", &two).unwrap()), (1, 1), "a context counts for itself");
    assert_eq!(book.registry.schema_count(), 4);
    assert_eq!(book.log.len(), 4, "what is there already needs no record");
    let read = Request::Version {
        subject: subject("one"),
        version: VersionChoice::Latest,
        deleted: false,
        format: Format::Canonical,
    };
    assert_eq!(book.ask(read).unwrap()["schema"], two.to_string());
}

#[test]
fn a_change_that_breaks_readers_is_refused_with_its_reason() {
    let mut book = Book::default();
    book.register("s", &event(&json!({"a": {"type": "string"}}))).unwrap();
    let changed = event(&json!({"a": {"type": "integer"}}));
    let error = book.register("s", &changed).unwrap_err();
    assert_eq!((error.code, error.status()), (409, 409));
    assert!(error.message.contains("whose level is BACKWARD") && error.message.contains("version 1"), "{error}");
    let settings = Settings { compatibility: Some("none".to_owned()), ..Settings::default() };
    let set = Request::SetConfig { subject: Some(subject("s")), settings };
    assert_eq!(book.ask(set).unwrap(), json!({"compatibility": "NONE"}));
    book.register("s", &changed).unwrap();
    assert_eq!(book.code(Request::Config { subject: Some(subject("t")), default_to_global: false }), 40408);
    let level = book.ask(Request::Config { subject: None, default_to_global: false }).unwrap();
    assert_eq!(level, json!({"compatibilityLevel": "BACKWARD"}));
}

#[test]
fn ids_are_never_given_twice_and_deleted_schemas_stay_deleted() {
    let mut book = Book::default();
    let schema = |name: &str| event(&json!({name: {"type": "string"}}));
    book.register("a", &schema("a")).unwrap();
    book.register("b", &schema("b")).unwrap();
    assert_eq!(book.code(delete("b", true)), 40405);
    assert_eq!(book.ask(delete("b", false)).unwrap(), json!([1]));
    assert_eq!(book.code(delete("b", false)), 40404);
    assert_eq!(book.ask(delete("b", true)).unwrap(), json!([1]));
    assert_eq!(book.code(delete("b", true)), 40401);
    let mut later = book.compacted();
    assert_eq!(later.code(Request::SchemaById { id: 2, subject: None, format: Format::Canonical }), 40403);
    assert_eq!(later.register("b", &schema("c")).unwrap()["id"], 3);
}

#[test]
fn a_tombstone_has_the_bytes_of_the_key_that_it_deletes() {
    let mut book = Book::default();
    // As older registries wrote it.
    let key = br#"{"subject":"old","version":1,"magic":1,"keytype":"SCHEMA"}"#;
    let value = json!({"subject": "old", "version": 1, "id": 7, "schema": "\"string\"", "deleted": false}).to_string();
    let record = SchemaRecord { key: key.to_vec(), value: Some(value.into_bytes()) };
    book.registry.replay(&record.key, record.value.as_deref()).unwrap();
    book.log.push(record);
    book.ask(delete("old", false)).unwrap();
    book.ask(delete("old", true)).unwrap();
    assert_eq!(book.compacted().registry.schema_count(), 0);
    assert_eq!(book.register("new", &json!({"type": "null"})).unwrap()["id"], 8);
}

#[test]
fn settings_and_metadata_count_as_memory() {
    let mut book = Book::default();
    let metadata = Some(json!({"properties": {"owner": "x".repeat(100_000)}}));
    let schema = NewSchema { metadata, ..json_schema(&json!({"type": "null"})) };
    book.ask(Request::Register { subject: subject("known"), schema, normalize: false, force: false }).unwrap();
    assert!(book.registry.memory_bytes() > 100_000);

    let config = |name: &str| {
        let settings = Settings { compatibility: Some("NONE".to_owned()), ..Settings::default() };
        Request::SetConfig { subject: Some(subject(name)), settings }
    };
    let mode =
        |name: &str| Request::SetMode { subject: Some(subject(name)), mode: "READONLY".to_owned(), force: false };
    assert!(!book.registry.grows_by(&config("known")));
    assert!(!book.registry.grows_by(&mode("known")));

    for request in [config("new"), mode("new")] {
        let before = book.registry.memory_bytes();
        assert!(book.registry.grows_by(&request));
        book.ask(request.clone()).unwrap();
        assert!(book.registry.memory_bytes() > before);
        assert!(!book.registry.grows_by(&request));
    }
}

#[test]
fn nothing_remains_of_a_permanently_deleted_subject() {
    let (mut book, mut cache) = (Book::default(), ValidatorCache::default());
    book.register("gone", &event(&json!({}))).unwrap();
    let key = book.registry.schema_key(&subject("gone"), 1).unwrap();
    cache.insert(key.clone(), 0, ());
    for permanent in [false, true] {
        book.ask(delete("gone", permanent)).unwrap();
        cache.retain_known(&book.registry);
        assert_eq!(cache.get(&key).is_none(), permanent);
    }
    assert!(book.compacted().log.iter().all(|record| !String::from_utf8_lossy(&record.key).contains("gone")));
}

#[test]
fn what_others_use_is_not_deleted() {
    let mut book = Book::default();
    book.register("part", &json!({"type": "string", "maxLength": 3})).unwrap();
    let reference = |version| Reference { name: "part.json".to_owned(), subject: "part".to_owned(), version };
    let with = |version| NewSchema {
        references: Some(vec![reference(version)]),
        ..json_schema(&json!({"type": "object", "properties": {"p": {"$ref": "part.json"}}}))
    };
    let register = |schema| Request::Register { subject: subject("whole"), schema, normalize: false, force: false };
    let error = book.ask(register(with(2))).unwrap_err();
    assert!(error.code == 42201 && error.message.contains("version 2 of the subject \"part\""), "{error}");
    assert_eq!(book.ask(register(with(-1))).unwrap()["references"][0]["version"], 1);
    assert_eq!(book.code(delete("part", false)), 42206);
    let by = Request::ReferencedBy { subject: subject("part"), version: VersionChoice::Latest, deleted: false };
    assert_eq!(book.ask(by).unwrap(), json!([2]));
    book.ask(delete("whole", false)).unwrap();
    book.ask(delete("part", false)).unwrap();
}

#[test]
fn schemas_keep_their_ids_when_they_are_imported() {
    let mut book = Book::default();
    let schema = json_schema(&json!({"type": "null"}));
    let register = |id| Request::Register {
        subject: subject("s"),
        schema: NewSchema { id: Some(id), version: Some(4), ..schema.clone() },
        normalize: false,
        force: false,
    };
    assert_eq!(book.code(register(40)), 42205);
    book.ask(Request::SetMode { subject: None, mode: "import".to_owned(), force: false }).unwrap();
    let answer = book.ask(register(40)).unwrap();
    assert_eq!((&answer["id"], &answer["version"]), (&json!(40), &json!(4)));
    assert_eq!(book.code(Request::SetMode { subject: None, mode: "IMPORT".to_owned(), force: false }), 42205);
    book.ask(Request::SetMode { subject: None, mode: "READONLY".to_owned(), force: false }).unwrap();
    assert_eq!(book.code(delete("s", false)), 42205);
    assert_eq!(book.code(Request::SetMode { subject: None, mode: "OFF".to_owned(), force: false }), 42204);
}

#[test]
fn strange_names_and_records_are_refused() {
    for text in ["", ":.nowhere", "a\nb", "__GLOBAL", &"x".repeat(600)] {
        assert_eq!(Subject::parse(text).unwrap_err().code, 42208, "{text:?}");
    }
    assert_eq!(subject(":.:name").to_string(), "name");
    assert_eq!(subject(":.team:name").to_string(), ":.team:name");
    let mut registry = Registry::default();
    for (key, value) in [
        ("", "{}"),
        (r#"{"keytype":"NEW","magic":0}"#, "{}"),
        (r#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}"#, "[]"),
    ] {
        assert!(registry.replay(key.as_bytes(), Some(value.as_bytes())).is_err());
    }
    assert_eq!(registry.schema_count(), 0);
}

#[test]
fn the_first_change_after_a_restore_skips_ids_in_every_context_for_good() {
    let mut book = Book::default();
    let schema = |name: &str| event(&json!({name: {}}));
    book.register("kept", &schema("a")).unwrap();
    book.register("obsolete", &schema("b")).unwrap();

    let known = Request::Register {
        subject: subject("kept"),
        schema: json_schema(&schema("a")),
        normalize: false,
        force: false,
    };
    assert_eq!(book.ask_after_restores(&known, 1).unwrap()["id"], 1);
    assert_eq!(book.log.len(), 2, "a read-only registry must still return a known schema's id");

    // The permanent deletion replaces the record of the skip.
    book.ask_after_restores(&delete("obsolete", false), 1).unwrap();
    book.ask(delete("obsolete", true)).unwrap();

    let mut book = book.compacted();
    assert_eq!(book.register("new", &schema("c")).unwrap()["id"], 1_000_001);
    assert_eq!(book.register(":.team:new", &schema("c")).unwrap()["id"], 1_000_001);
    assert_eq!(book.register("other", &schema("a")).unwrap()["id"], 1);
}
