//! From the body of a PostHog request to envelopes. Nothing here does I/O or reads a clock.
//!
//! Values are never parsed into a tree: they are validated, and copied as text. So numbers keep their digits.

mod encoding;
mod envelope;
mod fields;
mod json;
mod properties;
#[cfg(test)]
mod tests;
mod time_formats;
mod timestamp;

use std::sync::Arc;

use bytes::Bytes;
use serde_json::value::RawValue;

use crate::memory::{Charge, NoMemory};
use crate::tokens::{Team, Tokens};
use envelope::EnvelopeWriter;
use json::Document;
pub(crate) use timestamp::parse as parse_timestamp;

/// What a request may contain.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The body, before and after decompression.
    pub body_bytes: usize,
    /// Its events. An envelope is far larger than the smallest event.
    pub events: usize,
}

impl Limits {
    /// Those of the capture port.
    pub const MAX: Limits = Limits { body_bytes: 20 * 1024 * 1024, events: 50_000 };
}

/// What a route's events are.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum EventKind {
    /// Any event.
    #[default]
    Analytics,
    /// Changes of a person, which need no event name.
    Person,
    /// Calls of language models. With their prompts they are larger than other events.
    Ai,
}

/// What is known of a request besides its body.
#[derive(Clone, Debug, Default)]
pub struct RequestHead {
    /// Given by the route.
    pub kind: EventKind,
    /// The header `PostHog-Sdk-Info`: `name/version`.
    pub sdk_info: Option<String>,
    /// The header `Content-Encoding`.
    pub content_encoding: String,
    /// The token of the header `Authorization`.
    pub bearer: Option<String>,
    /// The client's time of sending, from a header or the query.
    pub sent_at_ms: Option<i64>,
    /// When the request arrived.
    pub arrival_ms: i64,
    /// The client's IP address.
    pub ip: Option<std::net::IpAddr>,
    /// For the ids of events that have none.
    pub random: [u8; 16],
}

/// The events of one request, in its order.
#[derive(Debug)]
pub struct Batch {
    /// Their owner.
    pub team: Arc<Team>,
    /// Valid and invalid ones.
    pub events: Vec<Event>,
}

/// One event.
#[derive(Debug)]
pub struct Event {
    /// The envelope's id, as a JSON string.
    pub id: Bytes,
    /// The envelope.
    pub value: Bytes,
    /// Where in the envelope its team, name, user and properties are. Unlike its times, a retry leaves them as they are.
    pub content: std::ops::Range<usize>,
    /// Why it is a dead letter.
    pub fault: Option<Fault>,
    /// Whether its timestamp was unreadable or implausible.
    pub is_time_replaced: bool,
}

/// Why an event is invalid.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fault {
    /// Where in the envelope.
    pub path: &'static str,
    /// What is wrong there.
    pub message: &'static str,
}

impl Fault {
    pub(crate) const TOO_LARGE: Fault = Fault { path: "", message: "the event has more than 1000000 bytes" };
    pub(crate) const AI_TOO_LARGE: Fault = Fault { path: "", message: "the AI event is too large" };
}

/// Why a request has no events.
#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    /// 400
    #[error("{reason}")]
    Malformed {
        /// Begins with "the body is" or "the Content-Encoding", by which a replay recognizes its dead letter.
        reason: String,
        /// If the token could be read, its team and the body as far as it was decoded.
        known: Option<(Arc<Team>, Bytes)>,
    },
    /// 401
    #[error("{0}")]
    Unauthorized(&'static str),
    /// 413
    #[error("the request has more than {0} {1}")]
    TooLarge(usize, &'static str),
    /// 503
    #[error(transparent)]
    NoMemory(#[from] NoMemory),
}

pub(crate) const NO_TOKEN: &str = "the request has no token";
pub(crate) const UNKNOWN_TOKEN: &str = "the token is unknown";

/// Decodes a request of either protocol. The memory of the result, and of what it took, is added to `charge`.
///
/// # Errors
/// If the request as a whole is refused. Invalid events are part of the result.
pub fn decode(
    head: &RequestHead,
    body: &Bytes,
    tokens: &Tokens,
    limits: Limits,
    charge: &mut Charge,
) -> Result<Batch, DecodeError> {
    let team_of = |token: &str| tokens.team(token).cloned().ok_or(DecodeError::Unauthorized(UNKNOWN_TOKEN));
    let bearer = head.bearer.as_deref().map(team_of).transpose()?;
    let charged = charge.bytes();
    let text = match encoding::unwrap_layers(body, &head.content_encoding, limits.body_bytes, charge) {
        Err(DecodeError::Malformed { reason, .. }) => {
            return Err(DecodeError::Malformed { reason, known: bearer.map(|team| (team, body.clone())) });
        }
        result => json::replace_lone_surrogates(result?, charge)?,
    };
    let repaired;
    let mut document = Document::parse(&text, limits.events);
    if document.error.is_some()
        && let Some(finite) = json::replace_non_finite(&text, charge)?
    {
        repaired = finite;
        document = Document::parse(&repaired, limits.events);
    }
    if document.events.len() > limits.events {
        return Err(DecodeError::TooLarge(limits.events, "events"));
    }
    let team = match bearer {
        Some(team) => Some(team),
        None => document.token()?.as_deref().map(team_of).transpose()?,
    };
    if let Some(reason) = document.error {
        return Err(DecodeError::Malformed { reason, known: team.map(|team| (team, text.clone())) });
    }
    let team = team.ok_or(DecodeError::Unauthorized(NO_TOKEN))?;
    let decoded_bytes = charge.bytes() - charged;
    let events = write_envelopes(&document.events, EnvelopeWriter::new(head, &document, &team), charge)?;
    charge.shrink_to(charge.bytes() - decoded_bytes);
    Ok(Batch { team, events })
}

fn write_envelopes(
    events: &[&RawValue],
    mut writer: EnvelopeWriter,
    charge: &mut Charge,
) -> Result<Vec<Event>, NoMemory> {
    /// The structs that carry one event to its partition (bytes).
    const EVENT_BYTES: usize = 512;
    let capacity: usize = events.iter().map(|event| event.get().len() + writer.added_bytes()).sum();
    charge.grow(capacity + events.len() * EVENT_BYTES)?;
    let mut output = Vec::with_capacity(capacity);
    let spans: Vec<_> = events.iter().map(|event| writer.write(event, &mut output)).collect();
    // Values that are copied out of `properties` appear twice.
    charge.grow(output.len().saturating_sub(capacity))?;
    let output = Bytes::from(output);
    let events = spans.into_iter().map(|span| Event {
        content: span.content,
        id: output.slice(span.id),
        value: output.slice(span.value),
        fault: span.fault,
        is_time_replaced: span.is_time_replaced,
    });
    Ok(events.collect())
}
