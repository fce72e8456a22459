//! What other registries and their clients send: equivalent schemas, imports and formats (issue 142).

use serde_json::{Value, json};

use super::tests::{Book, subject};
use super::*;

const ADDRESS: &str = r#"{"type":"record","name":"Address","namespace":"geo","fields":[{"name":"zip","type":"int"}]}"#;
const ORDER: &str = r#"{"type":"record","name":"shop.Order","aliases":["shop.Sale","Buy"],"b":1,"a":1.50,
    "fields":[{"name":"to","type":"geo.Address"},{"name":"from","type":["null","geo.Address"]}]}"#;

/// `ORDER` as a generated class has it.
fn written_out(address: &str) -> Value {
    let fields = format!(r#"[{{"name":"to","type":{address}}},{{"name":"from","type":["null","geo.Address"]}}]"#);
    let rest = r#""a":1.5,"b":1,"aliases":["Buy","Sale"]"#;
    json!({"schema": format!(r#"{{"type":"record","name":"Order","namespace":"shop","fields":{fields},{rest}}}"#)})
}

fn reference(name: &str, subject: &str) -> Value {
    json!({"name": name, "subject": subject, "version": 1})
}

impl Book {
    fn post(&mut self, name: &str, body: Value) -> Result<Value, RegistryError> {
        let schema = serde_json::from_value(body).unwrap();
        self.ask(Request::Register { subject: subject(name), schema, normalize: false, force: false })
    }

    /// The id, or the error's code.
    fn look_up(&mut self, name: &str, body: Value, normalize: bool) -> Value {
        let schema = serde_json::from_value(body).unwrap();
        let found = self.ask(Request::Lookup { subject: subject(name), schema, normalize, deleted: false });
        found.map_or_else(|error| error.code.into(), |found| found["id"].clone())
    }

    fn text(&mut self, id: i32, format: Format) -> String {
        self.ask(Request::SchemaById { id, subject: None, format }).unwrap()["schema"].as_str().unwrap().to_owned()
    }

    fn set_mode(&mut self, name: Option<&str>, mode: &str) {
        self.ask(Request::SetMode { subject: name.map(subject), mode: mode.to_owned(), force: true }).unwrap();
    }

    fn with_order() -> Book {
        let mut book = Book::default();
        book.post("address", json!({"schema": ADDRESS})).unwrap();
        book.post("order", json!({"schema": ORDER, "references": [reference("geo.Address", "address")]})).unwrap();
        book
    }
}

#[test]
fn a_schema_with_its_references_written_out_has_the_existing_id() {
    let mut book = Book::with_order();
    assert_eq!(book.look_up("order", written_out(ADDRESS), false), 2);

    let registered = book.post("order", written_out(ADDRESS)).unwrap();
    assert_eq!([&registered["id"], &registered["version"]], [2, 1]);

    let mut with_both = written_out(ADDRESS);
    with_both["references"] = json!([reference("geo.Address", "address")]);
    assert_eq!(book.look_up("order", with_both, false), 2);

    for other in [ADDRESS.replace("int", "long"), ADDRESS.replace(r#""zip""#, r#""zip","doc":"x""#)] {
        assert_eq!(book.look_up("order", written_out(&other), false), 40403);
    }
    assert_eq!(book.post("other", written_out(ADDRESS)).unwrap()["id"], 3);
}

#[test]
fn equivalent_versions_that_are_stored_keep_their_ids() {
    let mut book = Book::with_order();
    let mut inline = written_out(ADDRESS);
    inline["id"] = 7.into();
    book.set_mode(None, "IMPORT");
    book.post("order", inline).unwrap();

    assert_eq!(book.look_up("order", written_out(ADDRESS), false), 7);
    assert_eq!(
        book.look_up("order", json!({"schema": ORDER, "references": [reference("geo.Address", "address")]}), false),
        2
    );
}

#[test]
fn references_count_by_what_they_name() {
    let mut book = Book::default();
    let json_schema =
        |text: &str, references: &[Value]| json!({"schemaType": "JSON", "schema": text, "references": references});
    book.post("a", json_schema("true", &[])).unwrap();
    let text = r#"{"allOf":[{"$ref":"x"},{"$ref":"y"}]}"#;
    book.post("both", json_schema(text, &[reference("x", "a"), reference("y", "a")])).unwrap();

    assert_eq!(book.look_up("both", json_schema(text, &[reference("x", ":.:a"), reference("y", "a")]), false), 2);
    let reordered = json_schema(text, &[reference("y", "a"), reference("x", "a")]);
    assert_eq!([false, true].map(|normalize| book.look_up("both", reordered.clone(), normalize)), [40403, 2]);
    assert_eq!(book.look_up("both", json_schema(text, &[]), false), 42201);
}

#[test]
fn formats_resolve_references_and_leave_out_extensions() {
    let mut book = Book::with_order();
    let resolved = book.text(2, Format::Resolved);
    assert_eq!(resolved.matches(ADDRESS).count(), 1, "{resolved}");
    assert_eq!(book.look_up("order", json!({"schema": resolved}), false), 2);

    let text = r#"import "google/protobuf/descriptor.proto"; extend google.protobuf.FieldOptions { optional bool secret = 5000; }
        message M { optional int32 a = 1 [(secret) = true, deprecated = true]; extensions 9; }"#;
    book.post("proto", json!({"schemaType": "PROTOBUF", "schema": text})).unwrap();
    assert!(
        book.text(3, Format::IgnoreExtensions)
            .ends_with("message M {\n  optional int32 a = 1 [deprecated = true];\n}\n")
    );
    assert_eq!(book.text(3, Format::Resolved), book.text(3, Format::Canonical));
}

#[test]
fn an_import_stores_what_cannot_be_parsed_and_the_report_names_it() {
    let versions = [
        json!({"subject": "a", "schema": ORDER, "references": [reference("geo.Address", "b")]}),
        json!({"subject": "b", "schema": ADDRESS}),
        json!({"subject": "c", "schemaType": "PROTOBUF", "schema": "edition = \"2023\";"}),
        json!({"subject": "d", "schema": "\"geo.Address\"", "references": [reference("geo.Address", "gone")]}),
        json!({"subject": "e", "schemaType": "JSON", "schema": r#"{"pattern":"(?=a)"}"#}),
    ];
    let mut book = Book::default();
    book.set_mode(None, "IMPORT");
    let mut listed = Vec::new();
    for (id, mut version) in (10..).zip(versions) {
        version["id"] = id.into();
        version["version"] = 1.into();
        for name in [version["subject"].as_str().unwrap(), "shared"].repeat(2) {
            let mut version = version.clone();
            version["version"] = if name == "shared" { id } else { 1 }.into();
            assert_eq!(book.post(name, version).unwrap()["id"], id);
        }
        assert_eq!(book.text(id, Format::Canonical), version["schema"]);
        listed.push(version);
    }

    let problems = validation_problems(&listed.iter().collect::<Vec<_>>());
    assert_eq!(problems.iter().map(Option::is_some).collect::<Vec<_>>(), [false, false, true, true, true]);

    book.set_mode(None, "READWRITE");
    assert_eq!(book.look_up("a", written_out(ADDRESS), false), 10);
    assert_eq!(book.post("new", json!({"schema": "{"})).unwrap_err().code, 42201);

    let next = json!({"schemaType": "PROTOBUF", "schema": "message M {}"});
    let error = book.post("c", next.clone()).unwrap_err();
    assert_eq!(error.code, 409);
    assert!(error.message.contains("version 1 cannot be compared"), "{error}");

    let schema = serde_json::from_value(next).unwrap();
    let forced = book.ask(Request::Register { subject: subject("c"), schema, normalize: false, force: true });
    assert_eq!(forced.unwrap()["version"], 2);
}

#[test]
fn a_recursive_delete_of_a_mode_stays_in_its_context() {
    let mut book = Book::default();
    for name in [":.team:", ":.team:a", "b"] {
        book.set_mode(Some(name), "READONLY");
    }
    book.ask(Request::DeleteMode { subject: Some(subject(":.team:")), recursive: true }).unwrap();

    let has_mode = |name| book.ask(Request::Mode { subject: Some(subject(name)), default_to_global: false }).is_ok();
    assert_eq!([":.team:", ":.team:a", "b"].map(has_mode), [false, false, true]);
}
