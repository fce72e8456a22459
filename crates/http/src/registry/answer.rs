//! Answers in the form that clients of the registry read.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use stream_schema::registry::RegistryError;

use super::RegistryRefusal;
use crate::guard::challenge;

pub(super) fn value(answer: &Value) -> Response {
    text(&answer.to_string())
}

/// A text that is JSON or a schema already.
pub(super) fn text(body: &str) -> Response {
    body.to_owned().into_response()
}

pub(super) fn fail(error: &RegistryError) -> Response {
    let status = StatusCode::from_u16(error.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let body = json!({"error_code": error.code, "message": error.message});
    (status, value(&body)).into_response()
}

pub(super) fn refuse(refusal: RegistryRefusal) -> Response {
    match refusal {
        RegistryRefusal::Refused(error) => fail(&error),
        RegistryRefusal::Unknown { bearer } => {
            let mut response = fail(&RegistryError::new(401, "log in as a user of this broker"));
            challenge(response.headers_mut(), bearer);
            response
        }
    }
}
