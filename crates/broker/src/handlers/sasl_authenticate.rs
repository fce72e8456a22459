//! SaslAuthenticate (key 36), versions 0–2.
//!
//! - Carries one message of the exchange that SaslHandshake v1 began. After v0 the messages come without a request around
//!   them, as [`raw_token`].
//! - A client that is not who it says gets SASL_AUTHENTICATION_FAILED with Kafka's sentence, late, and nothing more.
//! - Unlike in Kafka, PLAIN also admits the users that could log in on the listener with SCRAM.
//! - v1: the answer says how long the session lasts (KIP-368).

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use stream_security::sasl::Mechanism;
use stream_security::sasl::scram::ScramMechanism;
use stream_security::sasl::server::{Exchange, Step};
use stream_types::ErrorCode;
use stream_types::panics::isolated_fn;
use stream_wire::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};

use super::request::Request;
use crate::broker::Broker;
use crate::net::{Authentication, Outcome, OutputSegment, Pending, Response, ResponseAction, Service, Session};

/// What Kafka says where there is no exchange.
const AFTER_SUCCESS: &str = "SaslAuthenticate request received after successful authentication";

/// Takes a message of the exchange.
pub(crate) fn handle(
    broker: &Arc<Broker>,
    session: &mut Session,
    request: &Request,
    authentication: &mut Authentication,
) -> Pending {
    let body: SaslAuthenticateRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let succeeded = |message: Vec<u8>, lifetime_millis| SaslAuthenticateResponse {
        error_code: ErrorCode::None.code(),
        error_message: None,
        auth_bytes: message.into(),
        session_lifetime_ms: lifetime_millis,
    };
    let failed = |error: ErrorCode, text: String| SaslAuthenticateResponse {
        error_code: error.code(),
        error_message: Some(text.into()),
        ..Default::default()
    };
    let responder = request.responder;
    let ready = move |response| Pending::Ready(responder.respond(&response));
    step(broker, session, authentication, body.auth_bytes, move |broker, outcome| match outcome {
        Outcome::Continue(message) => ready(succeeded(message, 0)),
        Outcome::Complete { message, lifetime_millis } => ready(succeeded(message, lifetime_millis)),
        Outcome::Failed(text) => {
            broker.metrics.error(responder.api, ErrorCode::SaslAuthenticationFailed);
            after_delay(broker, responder.respond(&failed(ErrorCode::SaslAuthenticationFailed, text)))
        }
        Outcome::Unexpected => ready(failed(ErrorCode::IllegalSaslState, AFTER_SUCCESS.to_owned())),
    })
}

/// Takes a message that came as it is; the answer goes the same way, and a refusal has none.
pub(crate) fn raw_token(
    broker: &Arc<Broker>,
    session: &mut Session,
    authentication: &mut Authentication,
    token: &Bytes,
) -> Pending {
    step(broker, session, authentication, token.clone(), |broker, outcome| match outcome {
        Outcome::Continue(message) | Outcome::Complete { message, .. } => {
            let mut frame = BytesMut::with_capacity(4 + message.len());
            frame.put_u32(message.len() as u32);
            frame.put_slice(&message);
            let segments = vec![OutputSegment::Bytes(frame.freeze())];
            Pending::Ready(ResponseAction::Send(Response { segments: segments.into(), own_bytes: None }))
        }
        Outcome::Failed(_) | Outcome::Unexpected => after_delay(broker, ResponseAction::NoOp),
    })
}

/// Takes the next step of the exchange, on a blocking thread if it derives keys.
fn step(
    broker: &Arc<Broker>,
    session: &mut Session,
    authentication: &mut Authentication,
    message: Bytes,
    respond: impl FnOnce(&Broker, Outcome) -> Pending + Send + 'static,
) -> Pending {
    let Some(exchange) = scram_fallback(broker, session, authentication, &message) else {
        return respond(broker, authentication.step(&**broker, session, &message));
    };
    let (broker, detached) = (Arc::clone(broker), authentication.detach(session, exchange));
    Pending::beginning(async move {
        let permit = Arc::clone(&broker.credentials.derivations).acquire_owned().await;
        let task = tokio::task::spawn_blocking(isolated_fn(move || {
            let _permit = permit;
            respond(&broker, detached.step(&*broker, &message))
        }));
        task.await.unwrap_or_else(|error| {
            Pending::Ready(ResponseAction::Close(format!("verifying a password failed: {error}")))
        })
    })
}

/// The exchange for a PLAIN message that matches no configured password, if the listener has SCRAM users.
fn scram_fallback(
    broker: &Broker,
    session: &Session,
    authentication: &Authentication,
    message: &[u8],
) -> Option<Exchange> {
    let sasl = session.listener.sasl.as_ref().filter(|_| authentication.expects_password())?;
    let mut scram = ScramMechanism::ALL.to_vec();
    scram.retain(|mechanism| sasl.mechanism(Mechanism::Scram(*mechanism)).is_some());
    if scram.is_empty() || broker.image().security().scram.is_empty() {
        return None;
    }
    let configured = broker.sasl_step(sasl, &mut Exchange::begin(Mechanism::Plain), message);
    matches!(configured, Step::Refused(_)).then(|| Exchange::plain_with_scram(scram))
}

/// The last answer of a connection, after the time that makes guessing slow.
pub(super) fn after_delay(broker: &Broker, answer: ResponseAction) -> Pending {
    let deadline = broker.clock.deadline(broker.config.sasl.failure_delay);
    Pending::later(async move {
        tokio::time::sleep_until(deadline).await;
        answer
    })
}
