//! One request with events: read, decode, commit, respond. 200 means that every event is committed, to the topic or as a dead letter.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use stream_client::{ClientError, ProducerRecord, partition_for_key};
use stream_types::ErrorCode;
use stream_types::panics::isolated_fn;
use tokio::time::{Instant, timeout};

use super::dead_letter::{DeadLetter, Origin};
use super::rejections::{Refusal, RejectionReason};
use super::{Capture, Service};
use crate::decode::{Batch, DecodeError, Event, EventKind, Fault, Limits, RequestHead, UNKNOWN_TOKEN, decode};
use crate::listener::{BodyError, RequestBody};
use crate::memory::{Charge, NoMemory};
use crate::tokens::Team;
use crate::writer::WriteError;

/// What is decoded on a thread that polls sockets: less than a millisecond of work.
const INLINE_LIMITS: Limits = Limits { body_bytes: 192 * 1024, events: 500 };
/// How long a larger body waits for a CPU.
const DECODER_WAIT_MAX: Duration = Duration::from_secs(4);
/// A larger response may not fit into the socket's buffer, so it is charged until the client has read it (bytes).
const UNCHARGED_RESPONSE_BYTES_MAX: usize = 8 * 1024;
const REJECTED: Fault = Fault { path: "", message: "the topic rejects the event" };
/// The result that makes the SDKs send an AI event again, without its prompt and output.
const AI_EVENT_TOO_BIG: &str = "ai_event_too_big";

/// The form of the response.
#[derive(Clone, Copy, Debug)]
pub(super) enum Protocol {
    /// A status for the whole request.
    First,
    /// A result for each event.
    Second,
}

impl Service {
    /// `query_data` is a query with `data=...`, which stands in for an empty body.
    pub(super) async fn ingest(
        &self,
        protocol: Protocol,
        head: RequestHead,
        body: RequestBody,
        query_data: Option<&str>,
    ) -> Result<Bytes, Refusal> {
        if head.bearer.as_deref().is_some_and(|token| self.tokens.read().team(token).is_none()) {
            return Err(Refusal::unauthorized(UNKNOWN_TOKEN));
        }
        let (mut charge, arrival_ms, kind) = (self.memory.charge(), head.arrival_ms, head.kind);
        let body = body.read(Limits::MAX.body_bytes, &mut charge).await.map_err(|error| match error {
            BodyError::NoMemory(error) => self.no_memory(error),
            BodyError::TooLarge { .. } => Refusal::new(RejectionReason::TooLarge, error),
            BodyError::TimedOut => Refusal::new(RejectionReason::TooSlow, error),
            BodyError::Malformed => Refusal::new(RejectionReason::Malformed, error),
        })?;
        let body = query_data.filter(|_| body.is_empty()).map_or(body, Vec::from);
        let (decoded, charge) = self.decode(head, body.into(), charge).await?;
        let charge = Arc::new(charge);
        let deadline = Instant::now() + Capture::COMMIT_WAIT_MAX;
        match decoded {
            Ok(Batch { team, mut events }) => {
                let origin = self.origin(&team, arrival_ms, deadline).await?;
                self.commit(&mut events, kind, &origin, &charge, deadline).await?;
                self.accepted_requests.fetch_add(1, Ordering::Relaxed);
                match protocol {
                    Protocol::First => Ok(r#"{"status":1}"#.into()),
                    Protocol::Second => self.charged(results(&events)).map_err(|error| self.no_memory(error)),
                }
            }
            Err(DecodeError::Malformed { reason, known }) => {
                if let Some((team, value)) = known {
                    let origin = self.origin(&team, arrival_ms, deadline).await?;
                    let letter = DeadLetter { value, path: "", error: reason.clone().into() };
                    self.commit_dead_letters(vec![letter], &origin, &charge, deadline).await?;
                }
                Err(Refusal::new(RejectionReason::Malformed, reason))
            }
            Err(DecodeError::Unauthorized(message)) => Err(Refusal::unauthorized(message)),
            Err(error @ DecodeError::TooLarge(..)) => Err(Refusal::new(RejectionReason::TooLarge, error)),
            Err(DecodeError::NoMemory(error)) => Err(self.no_memory(error)),
        }
    }

    async fn decode(
        &self,
        head: RequestHead,
        body: Bytes,
        mut charge: Charge,
    ) -> Result<(Result<Batch, DecodeError>, Charge), Refusal> {
        let (tokens, body_bytes) = (Arc::clone(&self.tokens.read()), charge.bytes());
        // Brotli fills its window of up to 16 MiB before the first byte of output, so a limit does not bound its work.
        let is_brotli = head.content_encoding.trim().eq_ignore_ascii_case("br");
        let inline_limits = if is_brotli { Limits { body_bytes: 0, events: 0 } } else { INLINE_LIMITS };
        let decode_within = move |limits, charge: &mut Charge| {
            charge.shrink_to(body_bytes);
            decode(&head, &body, &tokens, limits, charge)
        };
        let mut decoded = decode_within(inline_limits, &mut charge);
        if matches!(decoded, Err(DecodeError::TooLarge(..))) {
            let busy = || {
                self.overload.report("decoding large requests uses every CPU".to_owned());
                Refusal::unavailable()
            };
            let permit = timeout(DECODER_WAIT_MAX, Arc::clone(&self.decoders).acquire_owned()).await;
            let permit = permit.map_err(|_| busy())?;
            let task = tokio::task::spawn_blocking(isolated_fn(move || {
                let _permit = permit;
                (decode_within(Limits::MAX, &mut charge), charge)
            }));
            (decoded, charge) = task.await.map_err(|_| Refusal::unavailable())?;
        }
        if decoded.is_ok() {
            // The body is freed with the closure.
            charge.shrink_to(charge.bytes() - body_bytes);
        }
        Ok((decoded, charge))
    }

    async fn origin(&self, team: &Team, arrival_ms: i64, deadline: Instant) -> Result<Origin, Refusal> {
        let count = self.writer.partition_count(&self.config.topic, 0, deadline).await;
        let count = count.map_err(|error| self.not_committed(&error))?;
        Ok(Origin { key: team.key.clone(), partition: partition_for_key(&team.key, count), arrival_ms })
    }

    /// Valid events come first: if dead letters cannot be written, they are stored all the same, and the SDK's retries skip them.
    async fn commit(
        &self,
        events: &mut [Event],
        kind: EventKind,
        origin: &Origin,
        charge: &Arc<Charge>,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        let (mut letters, mut records, mut valid) = (Vec::new(), Vec::new(), Vec::new());
        let mut stored: Vec<&Event> = Vec::new();
        let has_unacknowledged = !self.unacknowledged.is_empty();
        for event in events {
            let value = event.value.clone();
            if let Some(Fault { path, message }) = event.fault {
                letters.push(DeadLetter { value, path, error: message.into() });
                continue;
            }
            if has_unacknowledged && self.unacknowledged.contains(event) {
                stored.push(event);
                continue;
            }
            records.push(ProducerRecord {
                partition: Some(origin.partition),
                key: Some(origin.key.clone()),
                value: Some(value),
                headers: Vec::new(),
                // Not the event's time: retention could delete imported events at once.
                timestamp: Some(origin.arrival_ms),
            });
            valid.push(event);
        }

        let outcomes = self.writer.write(&self.config.topic, records, charge, deadline).await;
        let outcomes = outcomes.map_err(|error| self.not_committed(&error))?;
        self.events.commit(outcomes.iter().filter(|outcome| outcome.is_ok()).count());
        for (event, outcome) in valid.into_iter().zip(outcomes) {
            match outcome {
                Ok(_) => {
                    if event.is_time_replaced {
                        self.replaced_timestamps.fetch_add(1, Ordering::Relaxed);
                    }
                    stored.push(event);
                }
                Err(error) if error.is_rejection() => {
                    let may_shrink = kind == EventKind::Ai && error.code() != ErrorCode::InvalidRecord;
                    event.fault = Some(if may_shrink { Fault::AI_TOO_LARGE } else { REJECTED });
                    letters.push(DeadLetter { value: event.value.clone(), path: "", error: error.to_string().into() });
                }
                Err(error) => return Err(self.not_committed(&error)),
            }
        }

        let committed = self.commit_dead_letters(letters, origin, charge, deadline).await;
        if committed.is_err() {
            self.unacknowledged.add(&stored);
        } else if has_unacknowledged {
            self.unacknowledged.remove(&stored);
        }
        committed
    }

    pub(super) fn charged(&self, response: Vec<u8>) -> Result<Bytes, NoMemory> {
        struct Charged {
            response: Vec<u8>,
            _charge: Charge,
        }

        impl AsRef<[u8]> for Charged {
            fn as_ref(&self) -> &[u8] {
                &self.response
            }
        }

        if response.len() <= UNCHARGED_RESPONSE_BYTES_MAX {
            return Ok(response.into());
        }
        let mut charge = self.memory.charge();
        charge.set_slow(true)?;
        charge.grow(response.capacity())?;
        Ok(Bytes::from_owner(Charged { response, _charge: charge }))
    }

    fn not_committed(&self, error: &WriteError) -> Refusal {
        use ErrorCode::{NetworkException, RequestTimedOut, ThrottlingQuotaExceeded};
        let cannot_connect = matches!(error, WriteError::Client(error) if error.code().is_none()
            && !matches!(**error, ClientError::NoAnswer { .. } | ClientError::Disconnected { .. }));
        let may_be_load =
            !cannot_connect && matches!(error.code(), NetworkException | RequestTimedOut | ThrottlingQuotaExceeded);
        let failure = if may_be_load { &self.overload } else { &self.events.failure };
        failure.report(format!("{} cannot write to topic {}: {error}", self.principal, self.config.topic));
        Refusal::unavailable()
    }

    pub(super) fn no_memory(&self, error: NoMemory) -> Refusal {
        self.overload.report(error.to_string());
        Refusal::unavailable()
    }
}

/// The response of the v1 protocol. No message of a fault needs escaping.
fn results(events: &[Event]) -> Vec<u8> {
    let mut response = br#"{"results":{"#.to_vec();
    for (index, event) in events.iter().enumerate() {
        if index > 0 {
            response.push(b',');
        }
        response.extend_from_slice(&event.id);
        match event.fault {
            None => response.extend_from_slice(br#":{"result":"ok"}"#),
            Some(fault) => {
                let message = if fault == Fault::AI_TOO_LARGE { AI_EVENT_TOO_BIG } else { fault.message };
                response.extend_from_slice(format!(r#":{{"result":"drop","details":"{message}"}}"#).as_bytes());
            }
        }
    }
    response.extend_from_slice(b"}}");
    response
}
