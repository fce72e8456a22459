//! Requests to the mirror coordinator, which is the active broker with the lowest id.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use stream_client::clock::Clock;
use stream_client::{Client, ClientConfig, Target};
use stream_mirror::api::{ChangeRequest, Changed, Refusal, Status};
use stream_types::ErrorCode;
use stream_wire::node_message::MessageKind;

use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};

/// Without `--timeout`.
const TIMEOUT: Duration = Duration::from_secs(60);
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// How many reasons, and how many topics for each, an error names.
const NAMED_MAX: usize = 5;

/// One command's connection and its timeout.
pub(super) struct Session {
    pub(super) client: Client,
    pub(super) tried: &'static str,
    pub(super) timeout: Duration,
    clock: Clock,
    is_interrupted: AtomicBool,
}

impl Session {
    pub(super) fn new(connection: &ConnectionArguments, tried: &'static str) -> Result<Session, CliError> {
        let timeout = connection.timeout.unwrap_or(TIMEOUT);
        // A short timeout ends the waiting. The last status, and the cancellation of a promotion, still need their responses.
        let config = ClientConfig {
            request_timeout: timeout.max(Duration::from_secs(15)),
            ..connection.client()?.config().clone()
        };
        Ok(Session {
            client: Client::new(config),
            tried,
            timeout,
            clock: Clock::start(),
            is_interrupted: AtomicBool::new(false),
        })
    }

    /// A session for the next step of the command, whose timeout begins now.
    pub(super) fn next_step(&self, tried: &'static str) -> Session {
        Session {
            client: Client::new(self.client.config().clone()),
            tried,
            timeout: self.timeout,
            clock: Clock::start(),
            is_interrupted: AtomicBool::new(false),
        }
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.clock.monotonic().0
    }

    pub(super) fn time_left(&self) -> Duration {
        if self.is_interrupted() { Duration::ZERO } else { self.timeout.saturating_sub(self.elapsed()) }
    }

    /// Ends all waiting, as the timeout would.
    pub(super) fn interrupt(&self) {
        self.is_interrupted.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_interrupted(&self) -> bool {
        self.is_interrupted.load(Ordering::Relaxed)
    }

    /// With `is_fresh`, the coordinator reads the source first.
    pub(super) async fn status(&self, is_fresh: bool) -> Result<Status, CliError> {
        Ok(self.call(MessageKind::MirrorStatus, &is_fresh).await?.0)
    }

    pub(super) async fn change(&self, request: &ChangeRequest) -> Result<Changed, CliError> {
        Ok(self.call(MessageKind::MirrorChange, request).await?.0)
    }

    /// Returns the response, and the bytes after its line. Every request can be repeated.
    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        kind: MessageKind,
        request: &impl Serialize,
    ) -> Result<(T, Bytes), CliError> {
        let (content, tried, mut disconnects) = (Bytes::from(json!(request).to_string()), || self.tried.to_owned(), 0);
        loop {
            self.client.topics(&[]).await.tried(tried)?;
            let coordinator = self.client.brokers().first().map_or(Target::Any, |broker| Target::Node(broker.id));
            let response = self.client.mirror_request(coordinator, kind, content.clone()).await;
            // Apache Kafka closes the connection every time, and a broker that stops does so once.
            disconnects += usize::from(matches!(response, Err(stream_client::ClientError::Disconnected { .. })));
            match response {
                Err(error) if error.code() == Some(ErrorCode::InvalidRequest) || disconnects > 5 => {
                    return Err(self.refused(
                        "the broker is Apache Kafka, or runs a release without mirrors or without this command",
                    ));
                }
                Err(error) if error.is_retriable() && !self.time_left().is_zero() => {}
                response => {
                    let mut rest = response.tried(tried)?;
                    let line =
                        rest.split_to(rest.iter().position(|byte| *byte == b'\n').map_or(rest.len(), |end| end + 1));
                    match serde_json::from_slice(&line)
                        .map_err(|_| self.refused("the broker's response is malformed"))?
                    {
                        Ok(response) => return Ok((response, rest)),
                        Err(Refusal { is_retriable: true, .. }) if !self.time_left().is_zero() => {}
                        Err(refusal) => return Err(self.refused(refusal.message)),
                    }
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    pub(super) fn refused(&self, reason: impl Into<String>) -> CliError {
        CliError::refused(self.tried, reason)
    }

    /// One error for all these topics and their reasons, if there are any.
    pub(super) fn check<'a>(
        &self,
        refused: impl IntoIterator<Item = (&'a String, &'a String)>,
    ) -> Result<(), CliError> {
        Some(summary(refused)).filter(|text| !text.is_empty()).map_or(Ok(()), |text| Err(self.refused(text)))
    }
}

/// Topics with the same reason share it.
pub(super) fn summary<'a>(reasons: impl IntoIterator<Item = (&'a String, &'a String)>) -> String {
    let mut topics = BTreeMap::<&String, Vec<String>>::new();
    reasons.into_iter().for_each(|(topic, reason)| topics.entry(reason).or_default().push(topic.clone()));
    first_of(topics.into_iter().map(|(reason, topics)| format!("{}: {reason}", first_of(topics, ", "))).collect(), "; ")
}

fn first_of(mut items: Vec<String>, separator: &str) -> String {
    if items.len() > NAMED_MAX {
        let more = items.split_off(NAMED_MAX).len();
        items.push(format!("and {more} more"));
    }
    items.join(separator)
}
