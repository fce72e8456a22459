//! Responses in the form of Confluent's REST Proxy.

use bytes::Bytes;
use hyper::header::{self, HeaderValue};
use hyper::{Response, StatusCode};
use serde::Serialize;
use serde_json::json;
use stream_types::ErrorCode;

use crate::writer::{Outcome, WriteError};

const CONTENT_TYPE: HeaderValue = HeaderValue::from_static("application/vnd.kafka.v2+json");
const RETRY_AFTER: HeaderValue = HeaderValue::from_static("1");
/// The `error_code` of one record.
const NOT_RETRIABLE: u8 = 1;
const RETRIABLE: u8 = 2;

/// Why a request fails as a whole.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Refusal {
    /// An HTTP status, or one followed by two more digits.
    pub(super) code: u32,
    message: String,
    /// Whether a 401 also offers bearer tokens.
    takes_tokens: bool,
}

#[derive(Serialize)]
struct Offsets {
    offsets: Vec<RecordResult>,
    key_schema_id: (),
    value_schema_id: (),
    /// Both only with status 503, because every response but 200 has them.
    #[serde(skip_serializing_if = "Option::is_none")]
    error_code: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<String>,
}

#[derive(Default, Serialize)]
struct RecordResult {
    partition: Option<i32>,
    offset: Option<i64>,
    error_code: Option<u8>,
    error: Option<String>,
}

impl Refusal {
    /// The caller must authenticate.
    pub fn unauthenticated(message: impl Into<String>, takes_tokens: bool) -> Refusal {
        Refusal { takes_tokens, ..Refusal::new(40101, message) }
    }

    /// The caller lacks a permission.
    pub fn forbidden(message: impl Into<String>) -> Refusal {
        Refusal::new(40301, message)
    }

    /// The topic does not exist.
    pub fn unknown_topic(topic: &str) -> Refusal {
        Refusal::new(40401, format!("the topic {topic} does not exist"))
    }

    /// `code` is an HTTP status, or one followed by two more digits.
    pub fn new(code: u32, message: impl Into<String>) -> Refusal {
        Refusal { code, message: message.into(), takes_tokens: false }
    }

    pub(super) fn of_write(topic: &str, error: &WriteError) -> Refusal {
        match error.code() {
            ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidTopicException => Refusal::unknown_topic(topic),
            ErrorCode::TopicAuthorizationFailed => Refusal::forbidden(error.to_string()),
            ErrorCode::RecordListTooLarge => Refusal::new(413, error.to_string()),
            _ => Refusal::new(503, error.to_string()),
        }
    }

    pub(super) fn response(&self) -> Response<Bytes> {
        let status = if self.code >= 1000 { self.code / 100 } else { self.code };
        let status = StatusCode::from_u16(status as u16).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let mut response = respond(status, &json!({"error_code": self.code, "message": self.message}));
        let headers = response.headers_mut();
        match status {
            StatusCode::UNAUTHORIZED => stream_http::challenge(headers, self.takes_tokens),
            StatusCode::METHOD_NOT_ALLOWED => drop(headers.insert(header::ALLOW, HeaderValue::from_static("POST"))),
            StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS => {
                drop(headers.insert(header::RETRY_AFTER, RETRY_AFTER))
            }
            _ => {}
        }
        response
    }
}

/// One entry for each record, in the order of the request. The status is 503 if a retry may store a record that has failed,
/// because many clients read nothing else.
pub(super) fn offsets(outcomes: &[Outcome]) -> Response<Bytes> {
    let result = |outcome: &Outcome| match outcome {
        Ok(written) => {
            RecordResult { partition: Some(written.partition), offset: Some(written.offset), ..RecordResult::default() }
        }
        Err(error) => {
            let error_code = Some(if is_permanent(error) { NOT_RETRIABLE } else { RETRIABLE });
            RecordResult { error_code, error: Some(describe(error)), ..RecordResult::default() }
        }
    };
    let mut body = Offsets {
        offsets: outcomes.iter().map(result).collect(),
        key_schema_id: (),
        value_schema_id: (),
        error_code: None,
        message: None,
    };

    let mut errors = outcomes.iter().filter_map(|outcome| outcome.as_ref().err());
    let Some(retriable) = errors.find(|error| !is_permanent(error)) else { return respond(StatusCode::OK, &body) };
    body.error_code = Some(StatusCode::SERVICE_UNAVAILABLE.as_u16());
    body.message = Some(describe(retriable));

    let mut response = respond(StatusCode::SERVICE_UNAVAILABLE, &body);
    response.headers_mut().insert(header::RETRY_AFTER, RETRY_AFTER);
    response
}

/// The last error of a record that was retried says nothing about its earlier attempts.
fn describe(error: &WriteError) -> String {
    if is_permanent(error) || matches!(error, WriteError::Overloaded | WriteError::Throttled | WriteError::NotSent(_)) {
        return error.to_string();
    }
    format!("{error}; it may be stored all the same")
}

/// Any other error may pass, because the next request gets a new producer.
fn is_permanent(error: &WriteError) -> bool {
    use ErrorCode::{InvalidTopicException, PolicyViolation, TopicAuthorizationFailed, UnknownTopicOrPartition};
    let concerns_topic = matches!(
        error.code(),
        InvalidTopicException | PolicyViolation | TopicAuthorizationFailed | UnknownTopicOrPartition
    );
    concerns_topic || error.is_rejection()
}

pub(super) fn respond(status: StatusCode, body: &impl Serialize) -> Response<Bytes> {
    let mut response = Response::new(serde_json::to_vec(body).expect("its keys are strings").into());
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, CONTENT_TYPE);
    response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

#[cfg(test)]
mod tests {
    use stream_client::ClientError;

    use super::*;
    use crate::writer::Written;

    #[test]
    fn the_status_is_503_if_a_retry_may_store_a_record() {
        let stored: Outcome = Ok(Written { partition: 0, offset: 7 });
        let failed = |code| -> Outcome { Err(ClientError::refused("partition logs-1", code).into()) };

        let rejected = offsets(&[stored.clone(), failed(ErrorCode::InvalidRecord)]);
        assert_eq!(rejected.status(), StatusCode::OK);

        let partly_stored = offsets(&[stored, failed(ErrorCode::KafkaStorageError)]);
        assert_eq!(partly_stored.status(), StatusCode::SERVICE_UNAVAILABLE);
        assert!(partly_stored.headers().contains_key(header::RETRY_AFTER));
        let body: serde_json::Value = serde_json::from_slice(partly_stored.body()).unwrap();
        assert_eq!(body["offsets"][0]["offset"], 7);
        assert_eq!(body["offsets"][1]["error_code"], 2);
    }
}
