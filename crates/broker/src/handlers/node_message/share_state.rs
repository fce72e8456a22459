//! The calls of `crate::coordinators::share_state`.

use std::future::ready;
use std::sync::Arc;

use bytes::Bytes;

use super::serve;
use crate::broker::Broker;
use crate::coordinators::share_state::{ArchivingNotice, ResetNotice, StateRequest, SubscribeRequest};
use crate::handlers::request::Request;
use crate::net::Pending;

pub(super) fn operate(broker: &Broker, request: &Request, content: Bytes) -> Pending {
    serve(request, content, |operations: StateRequest| broker.share_state.serve(operations))
}

pub(super) fn subscribe(broker: Arc<Broker>, request: &Request, content: Bytes) -> Pending {
    serve(request, content, |subscribe: SubscribeRequest| async move {
        broker.share_state.serve_subscribe(&subscribe).await
    })
}

pub(super) fn reset(broker: &Broker, request: &Request, content: Bytes) -> Pending {
    serve(request, content, |notice: ResetNotice| {
        broker.share_state.serve_reset(&notice);
        ready(Ok(()))
    })
}

pub(super) fn archiving(broker: &Broker, request: &Request, content: Bytes) -> Pending {
    serve(request, content, |notice: ArchivingNotice| {
        broker.share_state.serve_archiving(&notice);
        ready(Ok(()))
    })
}
