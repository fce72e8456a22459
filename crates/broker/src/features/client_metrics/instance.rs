//! One client instance: when it may send its next request, and how long it is remembered.

use std::sync::Arc;
use std::time::Duration;

use stream_codec::compression::Compression;
use stream_types::{ErrorCode, Monotonic};
use stream_wire::push_telemetry::PushTelemetryRequest;

use super::{Pushed, Requested};
use crate::net::Charge;

/// An instance expires after this many push intervals without a request.
const MISSED_PUSHES_MAX: u32 = 3;
/// Long enough for a scrape to see the last push.
const RETENTION_MIN: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Instance {
    pub(super) pushed: Option<(Arc<Pushed>, Charge)>,
    pub(super) expires: Monotonic,
    last: Option<LastRequest>,
    /// It got an error that tells it to request its subscription again.
    must_subscribe: bool,
    is_terminated: bool,
}

/// The last request that was not throttled.
#[derive(Clone, Copy, Debug)]
struct LastRequest {
    at: Monotonic,
    subscription_id: i32,
    is_push: bool,
}

impl Instance {
    pub(super) fn check_subscribe(&mut self, now: Monotonic, requested: &Requested) -> Result<(), ErrorCode> {
        if !std::mem::take(&mut self.must_subscribe) && self.recent_request(now, requested).is_some() {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        self.last = Some(LastRequest { at: now, subscription_id: requested.id, is_push: false });
        Ok(())
    }

    pub(super) fn check_push(
        &mut self,
        now: Monotonic,
        requested: &Requested,
        push: &PushTelemetryRequest,
    ) -> Result<Compression, ErrorCode> {
        if self.is_terminated {
            return Err(ErrorCode::InvalidRequest);
        }
        self.is_terminated = push.terminating;
        // The first push may come at any time: clients add jitter to it.
        if !push.terminating && self.recent_request(now, requested).is_some_and(|last| last.is_push) {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        self.last = Some(LastRequest { at: now, subscription_id: requested.id, is_push: true });
        let checked = match push.subscription_id == requested.id {
            true => Compression::from_id(push.compression_type).ok_or(ErrorCode::UnsupportedCompressionType),
            false => Err(ErrorCode::UnknownSubscriptionId),
        };
        self.must_subscribe = checked.is_err();
        checked
    }

    pub(super) fn renew(&mut self, now: Monotonic, requested: &Requested) {
        let silence = if self.is_terminated { Duration::ZERO } else { requested.interval() * MISSED_PUSHES_MAX };
        self.expires = now.plus(silence.max(RETENTION_MIN));
    }

    /// The last request, if it is less than an interval old and the subscription has not changed since.
    fn recent_request(&self, now: Monotonic, requested: &Requested) -> Option<LastRequest> {
        // A throttled push loses its deltas, so a client's timer may be a little early.
        let interval = requested.interval() * 9 / 10;
        self.last.filter(|last| last.subscription_id == requested.id && now.since(last.at) < interval)
    }
}
