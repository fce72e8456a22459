//! The requests and responses of `POST /queues/{group}/{topic}/{action}`, with which HTTP workers consume as a share group.

use std::time::Duration;

use bytes::Bytes;
use hyper::{Response, StatusCode};
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::RawValue;

use super::is_topic_name;
use super::request::parse_object;
use super::response::{Refusal, respond};

pub(super) const PREFIX: &str = "/queues/";
pub(super) const BODY_BYTES_MAX: usize = 256 * 1024;
/// Records or receipts in one request.
const RECORDS_MAX: u32 = 1000;
const WAIT_DEFAULT_MS: u64 = 20_000;
/// Below the idle timeouts of the listener and of common load balancers.
const WAIT_MAX_MS: u64 = 30_000;
const DELAY_MAX_MS: u64 = 12 * 3_600_000;
/// A longer reason is cut off, because refusing it would leave the record locked.
const REASON_BYTES_MAX: usize = 1000;

/// A topic as one share group consumes it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QueueName {
    /// The share group.
    pub group: String,
    /// The topic.
    pub topic: String,
}

/// What a worker does with records that it holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum QueueAction {
    /// Finishes them.
    Accept,
    /// Has them delivered again.
    Release,
    /// Sends them to the dead-letter topic.
    Reject,
    /// Restarts their locks.
    Renew,
}

/// A decoded request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum QueueRequest {
    /// Locks records and returns them.
    Acquire {
        /// At least 1.
        records_max: u32,
        /// For the first record.
        wait: Duration,
    },
    /// Acts on acquired records.
    Acknowledge {
        /// For all of them.
        action: QueueAction,
        /// As the worker has sent them.
        receipts: Vec<String>,
        /// Of a release, in place of the group's backoff.
        delay_ms: Option<u32>,
        /// Of a rejection, for the dead letter.
        reason: Option<String>,
    },
}

/// What became of one receipt. The names are also part of the protocol between nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ReceiptOutcome {
    /// The action is committed.
    Ok,
    /// The receipt holds no lock, and nothing was done.
    Stale,
    /// The action may count or not.
    Unconfirmed,
}

/// The result of a [`QueueRequest`].
#[derive(Debug)]
pub enum QueueResponse {
    /// Of an acquisition.
    Records {
        /// JSON objects.
        records: Vec<Box<RawValue>>,
        /// How long they are locked.
        lock_duration: Duration,
    },
    /// One for each receipt.
    Outcomes(Vec<ReceiptOutcome>),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AcquireBody {
    max_records: Option<u32>,
    wait_ms: Option<u64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AcknowledgeBody {
    receipts: Vec<String>,
    delay_ms: Option<u64>,
    reason: Option<String>,
}

#[derive(Serialize)]
struct RecordsBody {
    records: Vec<Box<RawValue>>,
    lock_ms: u128,
}

/// The queue and the action of a path. An acquisition has no action.
pub(super) fn route(path: &str) -> Result<(QueueName, Option<QueueAction>), Refusal> {
    let unknown = || {
        Refusal::new(404, "the routes are POST /queues/{group}/{topic}/ and acquire, accept, release, reject or renew")
    };
    let segments: Vec<&str> = path.strip_prefix(PREFIX).unwrap_or_default().split('/').collect();
    let [group, topic, action] = segments[..] else { return Err(unknown()) };
    let action = match action {
        "acquire" => None,
        "accept" => Some(QueueAction::Accept),
        "release" => Some(QueueAction::Release),
        "reject" => Some(QueueAction::Reject),
        "renew" => Some(QueueAction::Renew),
        _ => return Err(unknown()),
    };
    let group = percent_decode_str(group).decode_utf8().ok().filter(|group| !group.is_empty() && is_topic_name(topic));
    Ok((QueueName { group: group.ok_or_else(unknown)?.into_owned(), topic: topic.to_owned() }, action))
}

impl QueueRequest {
    pub(super) fn decode(action: Option<QueueAction>, body: &[u8]) -> Result<QueueRequest, Refusal> {
        let body = if body.is_empty() { b"{}" } else { body };
        if body.trim_ascii_start().starts_with(b"[") {
            return Err(Refusal::new(422, "the body must be a JSON object"));
        }
        if let Some(action) = action {
            let AcknowledgeBody { receipts, delay_ms, mut reason } = parse_object(body)?;
            if receipts.len() > RECORDS_MAX as usize {
                return Err(Refusal::new(422, format!("a request may have at most {RECORDS_MAX} receipts")));
            }
            if (delay_ms.is_some() && action != QueueAction::Release)
                || (reason.is_some() && action != QueueAction::Reject)
            {
                return Err(Refusal::new(422, "only release takes delay_ms, and only reject a reason"));
            }
            if delay_ms > Some(DELAY_MAX_MS) {
                return Err(Refusal::new(422, format!("delay_ms must be from 0 to {DELAY_MAX_MS}")));
            }
            reason.take_if(|reason| reason.is_empty());
            reason.iter_mut().for_each(|reason| reason.truncate(reason.floor_char_boundary(REASON_BYTES_MAX)));
            return Ok(QueueRequest::Acknowledge { action, receipts, delay_ms: delay_ms.map(|ms| ms as u32), reason });
        }
        let AcquireBody { max_records, wait_ms } = parse_object(body)?;
        let (records_max, wait_ms) = (max_records.unwrap_or(1), wait_ms.unwrap_or(WAIT_DEFAULT_MS));
        if !(1..=RECORDS_MAX).contains(&records_max) {
            return Err(Refusal::new(422, format!("max_records must be from 1 to {RECORDS_MAX}")));
        }
        if wait_ms > WAIT_MAX_MS {
            return Err(Refusal::new(422, format!("wait_ms must be from 0 to {WAIT_MAX_MS}")));
        }
        Ok(QueueRequest::Acquire { records_max, wait: Duration::from_millis(wait_ms) })
    }
}

impl QueueResponse {
    pub(super) fn encode(self) -> Response<Bytes> {
        let results = match self {
            QueueResponse::Records { records, lock_duration } => {
                return respond(StatusCode::OK, &RecordsBody { records, lock_ms: lock_duration.as_millis() });
            }
            QueueResponse::Outcomes(results) => results,
        };
        let (status, code, message) = if results.contains(&ReceiptOutcome::Unconfirmed) {
            (
                StatusCode::SERVICE_UNAVAILABLE,
                503,
                "a leader did not confirm the action; the record may be delivered again",
            )
        } else if results.contains(&ReceiptOutcome::Stale) {
            (
                StatusCode::CONFLICT,
                40901,
                "a receipt is stale: it is used, expired, of a leader that has failed, or of another group or topic",
            )
        } else {
            return respond(StatusCode::OK, &json!({"results": results}));
        };
        respond(status, &json!({"error_code": code, "message": message, "results": results}))
    }
}
