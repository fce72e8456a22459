//! Which path asks what.

use axum::http::Method;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use stream_schema::registry::{Format, RegistryError, Request, Subject, VersionChoice};

use super::query::{Page, Query, percent_decode};
use super::shape::Shape;

/// What a request comes to.
#[derive(Debug, PartialEq)]
pub(super) enum Route {
    /// The same for everybody.
    Fixed(Value),
    ClusterId,
    /// Which subject the values of a topic belong to.
    SubjectOf(String),
    /// Which topics validate with a subject.
    ValidatingTopics(Subject),
    Ask(Request, Shape),
}

/// As `/v1/metadata/id` tells it.
pub(super) fn cluster(id: &str) -> Value {
    json!({"scope": {"path": [], "clusters": {"kafka-cluster": id, "schema-registry-cluster": "schema-registry"}}, "id": ""})
}

/// The answer to [`Route::SubjectOf`].
pub(super) fn association(cluster: &str, topic: &str, subject: Option<String>) -> Value {
    let association = |subject| {
        json!({
            "subject": subject, "resourceName": topic, "resourceNamespace": cluster, "resourceType": "topic",
            "associationType": "value", "frozen": false,
        })
    };
    subject.map(association).into_iter().collect()
}

/// What a request asks.
///
/// # Errors
/// 404 for paths that there are not, 405 for methods that a path does not have, 400 and 422 for what cannot be read.
pub(super) fn find(method: &Method, path: &str, query: &Query, body: &[u8]) -> Result<Route, RegistryError> {
    let parts: Vec<String> = path.split('/').filter(|part| !part.is_empty()).map(percent_decode).collect();
    let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
    let whole = |request| Ok(Route::Ask(request, Shape::Whole));
    match (method.as_str(), parts.as_slice()) {
        ("GET" | "HEAD", []) => Ok(Route::Fixed(json!({}))),
        ("GET", ["schemas", "types"]) => Ok(Route::Fixed(json!(["JSON", "PROTOBUF", "AVRO"]))),
        ("GET", ["v1", "metadata", "id"]) => Ok(Route::ClusterId),
        ("GET", ["v1", "metadata", "extensions"]) => Ok(Route::Fixed(json!(["protected"]))),
        ("GET", ["v1", "validating-topics", name]) => Ok(Route::ValidatingTopics(Subject::parse(name)?)),
        ("GET", ["v1", "metadata", "version"]) => {
            Ok(Route::Fixed(json!({"version": env!("CARGO_PKG_VERSION"), "commitId": ""})))
        }
        // Without an answer clients take `{topic}-key` and `{topic}-value`.
        ("GET", ["associations", "resources", _, _]) if query.text("associationType") == Some("key") => {
            Ok(Route::Fixed(json!([])))
        }
        ("GET", ["associations", "resources", _, topic]) => Ok(Route::SubjectOf((*topic).to_owned())),
        ("GET", ["contexts"]) => {
            let prefix = query.text("contextPrefix").unwrap_or_default().to_owned();
            Ok(Route::Ask(Request::Contexts, Shape::Prefixed(prefix, Box::new(query.page()?))))
        }
        ("GET", ["schemas", rest @ ..]) => schemas(rest, query),
        (_, ["subjects", rest @ ..]) => subjects(method, rest, query, body),
        ("POST", ["compatibility", "subjects", subject, "versions", rest @ ..]) if rest.len() < 2 => {
            whole(Request::Compatible {
                subject: Subject::parse(subject)?,
                version: rest.first().map(|version| VersionChoice::parse(version)).transpose()?,
                schema: read(body)?,
                normalize: query.is_set("normalize"),
                verbose: query.is_set("verbose"),
            })
        }
        (_, ["config", rest @ ..]) if rest.len() < 2 => config(method, scope(rest)?, query, body),
        (_, ["mode", rest @ ..]) if rest.len() < 2 => mode(method, scope(rest)?, query, body),
        _ => Err(missing()),
    }
}

fn paged(request: Request, query: &Query) -> Result<Route, RegistryError> {
    Ok(Route::Ask(request, Shape::Page(query.page()?)))
}

fn missing() -> RegistryError {
    RegistryError::new(404, "HTTP 404 Not Found: the schema registry has no such path")
}

fn no_such_method() -> RegistryError {
    RegistryError::new(405, "HTTP 405 Method Not Allowed")
}

fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, RegistryError> {
    serde_json::from_slice(body).map_err(|error| {
        let code = if error.is_data() { 422 } else { 400 };
        RegistryError::new(code, format!("the body cannot be read: {error}"))
    })
}

/// Of config and mode: a subject, or all.
fn scope(rest: &[&str]) -> Result<Option<Subject>, RegistryError> {
    rest.first().map(|subject| Subject::parse(subject)).transpose()
}

fn format(query: &Query) -> Format {
    match query.text("format").unwrap_or_default().to_ascii_lowercase().as_str() {
        "serialized" => Format::Serialized,
        "resolved" => Format::Resolved,
        "ignore_extensions" => Format::IgnoreExtensions,
        _ => Format::Canonical,
    }
}

fn extended(query: &Query, has_max_id: bool) -> Shape {
    let qualifies_references = query.text("referenceFormat").is_some_and(|name| name.eq_ignore_ascii_case("qualified"));
    Shape::Extended { has_max_id, qualifies_references }
}

fn schemas(rest: &[&str], query: &Query) -> Result<Route, RegistryError> {
    let subject = query.text("subject").map(Subject::parse).transpose()?;
    let (deleted, format) = (query.is_set("deleted"), format(query));
    let number =
        |text: &str| text.parse().map_err(|_| RegistryError::new(404, "HTTP 404 Not Found: an id is a number"));
    let (request, shape) = match rest {
        [] => {
            let prefix = query.text("subjectPrefix").map(str::to_owned);
            let Page { offset, limit } = query.page()?;
            let latest_only = query.is_set("latestOnly");
            let rule_type = query.text("ruleType").map(str::to_owned);
            (Request::Schemas { prefix, deleted, latest_only, offset, limit, rule_type }, Shape::Whole)
        }
        ["ids", id] => {
            (Request::SchemaById { id: number(id)?, subject, format }, extended(query, query.is_set("fetchMaxId")))
        }
        ["ids", id, "schema"] => (Request::SchemaById { id: number(id)?, subject, format }, Shape::SchemaAlone),
        ["ids", id, "subjects"] => {
            (Request::SubjectsOf { id: number(id)?, subject, deleted }, Shape::Page(query.page()?))
        }
        ["ids", id, "versions"] => {
            (Request::VersionsOf { id: number(id)?, subject, deleted }, Shape::Page(query.page()?))
        }
        ["guids", guid] => (Request::SchemaByGuid { guid: (*guid).to_owned(), format }, Shape::Whole),
        _ => return Err(missing()),
    };
    Ok(Route::Ask(request, shape))
}

fn subjects(method: &Method, rest: &[&str], query: &Query, body: &[u8]) -> Result<Route, RegistryError> {
    let (deleted, deleted_only) = (query.is_set("deleted"), query.is_set("deletedOnly"));
    let (permanent, normalize) = (query.is_set("permanent"), query.is_set("normalize"));
    let [name, rest @ ..] = rest else {
        let prefix = query.text("subjectPrefix").map(str::to_owned);
        let request = Request::Subjects { prefix, deleted, deleted_only };
        return if method == Method::GET { paged(request, query) } else { Err(no_such_method()) };
    };
    let subject = Subject::parse(name)?;
    let version = |text| VersionChoice::parse(text);
    let request = match (method.as_str(), rest) {
        ("POST", []) => {
            let request = Request::Lookup { subject, schema: read(body)?, normalize, deleted };
            return Ok(Route::Ask(request, Shape::Formatted(format(query))));
        }
        ("DELETE", []) => Request::DeleteSubject { subject, permanent },
        ("GET", ["versions"]) if query.is_set("deletedAsNegative") => {
            return paged(Request::SignedVersions { subject }, query);
        }
        ("GET", ["versions"]) => return paged(Request::Versions { subject, deleted, deleted_only }, query),
        ("POST", ["versions"]) => {
            let request = Request::Register { subject, schema: read(body)?, normalize, force: query.is_set("force") };
            return Ok(Route::Ask(request, Shape::Formatted(format(query))));
        }
        ("GET", ["versions", number]) => {
            let request = Request::Version { subject, version: version(number)?, deleted, format: format(query) };
            return Ok(Route::Ask(request, extended(query, false)));
        }
        ("DELETE", ["versions", number]) => Request::DeleteVersion { subject, version: version(number)?, permanent },
        ("GET", ["versions", number, "schema"]) => {
            let request = Request::Version { subject, version: version(number)?, deleted, format: format(query) };
            return Ok(Route::Ask(request, Shape::SchemaAlone));
        }
        ("GET", ["versions", number, "referencedby"]) => {
            return paged(Request::ReferencedBy { subject, version: version(number)?, deleted }, query);
        }
        (_, [] | ["versions"] | ["versions", _]) => return Err(no_such_method()),
        _ => return Err(missing()),
    };
    Ok(Route::Ask(request, Shape::Whole))
}

fn config(method: &Method, subject: Option<Subject>, query: &Query, body: &[u8]) -> Result<Route, RegistryError> {
    let request = match method.as_str() {
        "GET" => Request::Config { subject, default_to_global: query.is_set("defaultToGlobal") },
        "PUT" => Request::SetConfig { subject, settings: read(body)? },
        "DELETE" => Request::DeleteConfig { subject },
        _ => return Err(no_such_method()),
    };
    Ok(Route::Ask(request, Shape::Whole))
}

fn mode(method: &Method, subject: Option<Subject>, query: &Query, body: &[u8]) -> Result<Route, RegistryError> {
    let request = match method.as_str() {
        "GET" => Request::Mode { subject, default_to_global: query.is_set("defaultToGlobal") },
        "PUT" => {
            let body: Value = read(body)?;
            let mode = body["mode"].as_str().unwrap_or_default().to_owned();
            Request::SetMode { subject, mode, force: query.is_set("force") }
        }
        "DELETE" => Request::DeleteMode { subject, recursive: query.is_set("recursive") },
        _ => return Err(no_such_method()),
    };
    Ok(Route::Ask(request, Shape::Whole))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find_text(method: &str, path: &str, body: &str) -> Result<Route, i32> {
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let method: Method = method.parse().expect("a method");
        find(&method, path, &Query::parse(query), body.as_bytes()).map_err(|error| error.code)
    }

    #[test]
    fn paths_ask_what_they_say() {
        let subject = |name| Subject::parse(name).expect("a name");
        let whole = |request| Ok(Route::Ask(request, Shape::Whole));
        let versions = Request::Versions { subject: subject("a/b"), deleted: true, deleted_only: false };
        assert_eq!(
            find_text("GET", "/subjects/a%2Fb/versions?deleted=true", ""),
            Ok(Route::Ask(versions, Shape::Page(Page { offset: 0, limit: None })))
        );
        let by_id = Request::SchemaById { id: 7, subject: None, format: Format::Canonical };
        assert_eq!(find_text("GET", "/schemas/ids/7/schema", ""), Ok(Route::Ask(by_id, Shape::SchemaAlone)));
        let deleted = Request::DeleteConfig { subject: Some(subject(":.team:")) };
        assert_eq!(find_text("DELETE", "/config/:.team:", ""), whole(deleted));
    }

    #[test]
    fn formats_are_read_in_any_case_and_unknown_ones_are_ignored() {
        for (name, format) in [
            ("RESOLVED", Format::Resolved),
            ("ignore_extensions", Format::IgnoreExtensions),
            ("other&unknown=1", Format::Canonical),
        ] {
            let by_id = Request::SchemaById { id: 7, subject: None, format };
            let route = find_text("GET", &format!("/schemas/ids/7/schema?format={name}"), "");
            assert_eq!(route, Ok(Route::Ask(by_id, Shape::SchemaAlone)));
        }
    }

    #[test]
    fn what_is_not_there_has_its_number() {
        for (method, path, body, code) in [
            ("GET", "/nothing", "", 404),
            ("GET", "/schemas/ids/x", "", 404),
            ("PATCH", "/config", "", 405),
            ("PUT", "/subjects", "", 405),
            ("POST", "/subjects/s/versions", "{", 400),
            ("POST", "/subjects/s/versions", "{\"references\": 3}", 422),
            ("GET", "/subjects/s/versions/0", "", 42202),
            ("GET", "/subjects/__GLOBAL/versions", "", 42208),
        ] {
            assert_eq!(find_text(method, path, body), Err(code), "{method} {path}");
        }
    }
}
