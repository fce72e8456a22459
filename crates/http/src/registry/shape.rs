//! The query parameters that change only what is sent of a response. They are applied here, so the leader of `_schemas` needs none.

use axum::response::Response;
use serde_json::Value;
use stream_schema::registry::{Format, Request, Subject};

use super::answer::{text, value};
use super::query::Page;
use super::{RegistryRefusal, RegistrySession};

/// What of a response is sent.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Shape {
    Whole,
    /// The text of the schema as it is.
    SchemaAlone,
    /// A part of a list.
    Page(Page),
    /// A part of the names that begin with a prefix.
    Prefixed(String, Box<Page>),
    /// A registration or lookup, with its schema in this format.
    Formatted(Format),
    /// A schema, with `maxId` or with its references' subjects in their context.
    Extended {
        has_max_id: bool,
        qualifies_references: bool,
    },
}

impl Shape {
    /// Executes the request.
    pub(super) async fn respond(
        self,
        session: &dyn RegistrySession,
        request: Request,
    ) -> Result<Response, RegistryRefusal> {
        let subject = request.subject().cloned();
        let mut response = session.execute(request).await?;

        match self {
            Shape::Whole | Shape::Formatted(Format::Canonical) => {}
            Shape::SchemaAlone => return Ok(text(response["schema"].as_str().unwrap_or_default())),
            Shape::Page(page) => response = page.of(response),
            Shape::Prefixed(prefix, page) => {
                if let Some(names) = response.as_array_mut() {
                    names.retain(|name| name.as_str().is_some_and(|name| name.starts_with(&prefix)));
                }
                response = page.of(response);
            }
            Shape::Formatted(format) => {
                let id = response["id"].as_i64().and_then(|id| i32::try_from(id).ok()).unwrap_or_default();
                let mut formatted = session.execute(Request::SchemaById { id, subject, format }).await?;
                response["schema"] = formatted["schema"].take();
            }
            Shape::Extended { has_max_id, qualifies_references } => {
                if qualifies_references && let Some(subject) = &subject {
                    qualify_references(&mut response, subject);
                }
                if has_max_id {
                    response["maxId"] = session.execute(Request::MaxId { subject }).await?;
                }
            }
        }
        Ok(value(&response))
    }
}

fn qualify_references(schema: &mut Value, subject: &Subject) {
    for reference in schema.get_mut("references").and_then(Value::as_array_mut).into_iter().flatten() {
        if let Some(Ok(qualified)) = reference["subject"].as_str().map(|name| subject.beside(name))
            && qualified.context() != "."
        {
            reference["subject"] = qualified.to_string().into();
        }
    }
}
