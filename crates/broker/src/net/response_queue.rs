//! Responses are sent in the order of their requests.

use std::collections::VecDeque;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes};
use stream_types::Monotonic;
use stream_wire::api::ApiKey;
use stream_wire::frame;

use super::memory::Reservation;
use super::output::Response;
use super::request_order::Pipeline;

/// What the connection does when a request is complete.
#[derive(Debug)]
pub(crate) enum ResponseAction {
    /// Sends this response.
    Send(Response),
    /// Sends nothing: acks=0.
    NoOp,
    /// Closes the connection, for this reason.
    Close(String),
}

/// The result of a request, now or later.
pub(crate) enum Pending {
    /// It is ready.
    Ready(ResponseAction),
    /// The future is polled only at the front of its connection's queue. So a handler does whatever must happen in request order before it
    /// returns the future.
    Later(Pin<Box<dyn Future<Output = ResponseAction> + Send>>),
    /// As `Later`, but the request's frame is dropped and its memory released, so that a long wait blocks no other request.
    Parked(Pin<Box<dyn Future<Output = ResponseAction> + Send>>),
    /// The part that must happen in request order has to wait. The connection begins no other request until this future has returned one
    /// of the other variants. A disconnect drops it, so work that must not be cancelled needs a task.
    Beginning(Pin<Box<dyn Future<Output = Pending> + Send>>),
}

impl Pending {
    /// Boxes a future.
    pub(crate) fn later(future: impl Future<Output = ResponseAction> + Send + 'static) -> Pending {
        Pending::Later(Box::pin(future))
    }

    /// Boxes a future that does not refer to its request's frame.
    pub(crate) fn parked(future: impl Future<Output = ResponseAction> + Send + 'static) -> Pending {
        Pending::Parked(Box::pin(future))
    }

    /// Boxes a first stage that has to wait.
    pub(crate) fn beginning(future: impl Future<Output = Pending> + Send + 'static) -> Pending {
        Pending::Beginning(Box::pin(future))
    }

    /// Applies `change` to the result once it is ready.
    pub(crate) fn map(self, change: impl FnOnce(ResponseAction) -> ResponseAction + Send + 'static) -> Pending {
        match self {
            Pending::Ready(action) => Pending::Ready(change(action)),
            Pending::Later(action) => Pending::later(async move { change(action.await) }),
            Pending::Parked(action) => Pending::parked(async move { change(action.await) }),
            Pending::Beginning(stage) => Pending::beginning(async move { stage.await.map(change) }),
        }
    }

    /// Holds `reservation` until the response is ready. From then on the connection is charged for its real size.
    pub(crate) fn holding(self, reservation: Reservation) -> Pending {
        self.map(move |action| {
            drop(reservation);
            action
        })
    }

    fn ready_bytes(&self) -> ReadyBytes {
        match self {
            Pending::Ready(ResponseAction::Send(response)) => {
                ReadyBytes { all: response.len(), in_memory: response.memory_bytes() }
            }
            Pending::Ready(_) | Pending::Later(_) | Pending::Parked(_) | Pending::Beginning(_) => ReadyBytes::default(),
        }
    }
}

/// The size of ready responses.
#[derive(Debug, Clone, Copy, Default)]
struct ReadyBytes {
    all: usize,
    /// Without ranges of files.
    in_memory: usize,
}

impl ReadyBytes {
    fn add(&mut self, other: ReadyBytes) {
        self.all += other.all;
        self.in_memory += other.in_memory;
    }

    fn subtract(&mut self, other: ReadyBytes) {
        self.all -= other.all;
        self.in_memory -= other.in_memory;
    }
}

impl fmt::Debug for Pending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Pending::Ready(action) => f.debug_tuple("Ready").field(action).finish(),
            Pending::Later(_) => f.write_str("Later"),
            Pending::Parked(_) => f.write_str("Parked"),
            Pending::Beginning(_) => f.write_str("Beginning"),
        }
    }
}

/// What is kept of a request until it is complete.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Received {
    /// Size of its frame without the prefix (bytes).
    pub(crate) bytes: usize,
    /// The memory that it is still charged for (bytes).
    pub(crate) held_bytes: usize,
    /// When the frame was complete.
    pub(crate) at: Monotonic,
    /// Its API, if it is known.
    pub(crate) api: Option<ApiKey>,
    /// The version of its body.
    pub(crate) version: Option<i16>,
    /// From its header.
    pub(crate) correlation_id: Option<i32>,
}

impl Received {
    /// Describes a frame that has just been completed.
    pub(crate) fn of(bytes: &Bytes, at: Monotonic) -> Received {
        let mut received = Received::without_header(bytes, at);

        // Every version of the request header begins with these three fields.
        if let Some(mut header) = bytes.get(..8) {
            received.api = ApiKey::from_code(header.get_i16());
            received.version = Some(header.get_i16());
            received.correlation_id = Some(header.get_i32());
        }
        received
    }

    /// Describes a raw SASL token, whose bytes must not be logged as a header.
    pub(crate) fn without_header(bytes: &Bytes, at: Monotonic) -> Received {
        Received {
            bytes: bytes.len(),
            held_bytes: bytes.len() + frame::SIZE_BYTES,
            at,
            api: None,
            version: None,
            correlation_id: None,
        }
    }
}

#[derive(Debug)]
struct Entry {
    pending: Pending,
    received: Received,
}

/// The in-flight requests of one connection, oldest first.
#[derive(Debug, Default)]
pub(crate) struct ResponseQueue {
    entries: VecDeque<Entry>,
    /// Of the queued responses that were ready when their request began.
    ready_bytes: ReadyBytes,
    /// Of the requests that were parked since the last `take_parked_bytes`.
    parked_bytes: usize,
}

impl ResponseQueue {
    /// The number of requests in flight.
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether no request is in flight.
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The bytes of responses that only wait for earlier ones, as far as that is known without polling.
    pub(crate) fn ready_bytes(&self) -> usize {
        self.ready_bytes.all
    }

    /// The part of `ready_bytes` that is in memory.
    pub(crate) fn ready_memory_bytes(&self) -> usize {
        self.ready_bytes.in_memory
    }

    /// Adds the newest request.
    pub(crate) fn push(&mut self, pending: Pending, received: Received) {
        self.entries.push_back(Entry { pending, received });
        self.account_newest();
    }

    /// Accounts for the newest request, unless it is still beginning.
    fn account_newest(&mut self) {
        let Some(Entry { pending, received }) = self.entries.back_mut() else { return };
        self.ready_bytes.add(pending.ready_bytes());

        if matches!(pending, Pending::Parked(_)) {
            self.parked_bytes += std::mem::take(&mut received.held_bytes);
        }
    }

    /// The bytes that parked requests have released since the last call.
    pub(crate) fn take_parked_bytes(&mut self) -> usize {
        std::mem::take(&mut self.parked_bytes)
    }

    /// Whether the newest request is still beginning, so that no other may.
    pub(crate) fn is_beginning(&self) -> bool {
        matches!(self.entries.back(), Some(Entry { pending: Pending::Beginning(_), .. }))
    }

    /// The request in progress that the one in `frame` has to wait for.
    pub(crate) fn blocker_of(&self, frame: &[u8]) -> Option<&Received> {
        // A request begins only beside others of its pipeline, so the newest one in progress stands for all.
        let earlier = &self.entries.iter().rfind(|entry| !matches!(entry.pending, Pending::Ready(_)))?.received;

        let pipeline = Pipeline::of(earlier.api, earlier.version);
        let may_overlap = pipeline.is_some() && pipeline == Pipeline::of_frame(frame);
        if may_overlap { None } else { Some(earlier) }
    }

    /// Polls the newest request until it has begun.
    fn poll_beginning(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(entry) = self.entries.back_mut() else { return Poll::Ready(()) };
        while let Pending::Beginning(stage) = &mut entry.pending {
            match stage.as_mut().poll(context) {
                Poll::Ready(pending) => entry.pending = pending,
                Poll::Pending => return Poll::Pending,
            }
        }
        self.account_newest();
        Poll::Ready(())
    }

    /// Removes the oldest request once it is complete.
    pub(crate) fn poll_front(&mut self, context: &mut Context<'_>) -> Poll<(ResponseAction, Received)> {
        let Some(entry) = self.entries.front_mut() else { return Poll::Pending };
        let ready_bytes = entry.pending.ready_bytes();

        let action = match &mut entry.pending {
            Pending::Ready(action) => std::mem::replace(action, ResponseAction::NoOp),
            Pending::Later(future) | Pending::Parked(future) => match future.as_mut().poll(context) {
                Poll::Ready(action) => action,
                Poll::Pending => return Poll::Pending,
            },
            Pending::Beginning(_) => return Poll::Pending,
        };

        let received = entry.received;
        self.ready_bytes.subtract(ready_bytes);
        self.entries.pop_front();
        Poll::Ready((action, received))
    }

    /// Waits until the newest request has begun (`None`) or, with `takes_responses`, until the oldest is complete. Never ends if there is
    /// nothing to wait for. Cancel-safe, because the futures stay in the queue.
    pub(crate) async fn next(&mut self, takes_responses: bool) -> Option<(ResponseAction, Received)> {
        std::future::poll_fn(|context| {
            if self.is_beginning() && self.poll_beginning(context).is_ready() {
                return Poll::Ready(None);
            }
            if takes_responses { self.poll_front(context).map(Some) } else { Poll::Pending }
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::Waker;

    fn received(bytes: usize) -> Received {
        Received { bytes, ..Received::without_header(&Bytes::new(), Monotonic::default()) }
    }

    #[test]
    fn a_late_response_delays_those_behind_it() {
        let (sender, receiver) = tokio::sync::oneshot::channel::<()>();
        let mut queue = ResponseQueue::default();
        queue.push(
            Pending::later(async {
                let _ = receiver.await;
                ResponseAction::Close("first".into())
            }),
            received(10),
        );
        queue.push(Pending::Ready(ResponseAction::Close("second".into())), received(20));
        let mut context = Context::from_waker(Waker::noop());
        assert!(queue.poll_front(&mut context).is_pending());
        sender.send(()).unwrap();
        let Poll::Ready((ResponseAction::Close(reason), Received { bytes: 10, .. })) = queue.poll_front(&mut context)
        else {
            panic!("the first response must come first");
        };
        assert_eq!(reason, "first");
        assert!(matches!(
            queue.poll_front(&mut context),
            Poll::Ready((ResponseAction::Close(_), Received { bytes: 20, .. }))
        ));
        assert!(queue.is_empty());
    }

    #[test]
    fn a_parked_request_releases_its_memory_once() {
        let mut queue = ResponseQueue::default();
        let request = Received { held_bytes: 10, ..received(6) };
        queue.push(Pending::later(std::future::pending()), request);
        assert_eq!(queue.take_parked_bytes(), 0);
        queue.push(Pending::parked(std::future::pending()).map(|action| action), request);
        queue.push(Pending::beginning(async { Pending::parked(std::future::pending()) }), request);
        assert_eq!(queue.take_parked_bytes(), 10);
        assert!(queue.poll_beginning(&mut Context::from_waker(Waker::noop())).is_ready());
        assert_eq!((queue.take_parked_bytes(), queue.take_parked_bytes()), (10, 0));
    }

    #[tokio::test]
    async fn a_request_that_is_beginning_delays_the_next_request_and_no_response() {
        let (begin, may_begin) = tokio::sync::oneshot::channel::<()>();
        let mut queue = ResponseQueue::default();
        queue.push(Pending::Ready(ResponseAction::Close("first".into())), received(10));
        let stage = async move {
            let _ = may_begin.await;
            Pending::later(async { ResponseAction::Close("second".into()) })
        };
        queue.push(Pending::beginning(stage).map(|action| action), received(20));
        assert!(queue.is_beginning());
        assert!(matches!(queue.next(true).await, Some((ResponseAction::Close(_), Received { bytes: 10, .. }))));
        assert!(queue.poll_front(&mut Context::from_waker(Waker::noop())).is_pending());
        begin.send(()).unwrap();
        assert!(queue.next(false).await.is_none());
        assert!(!queue.is_beginning());
        assert!(matches!(queue.next(true).await, Some((ResponseAction::Close(_), Received { bytes: 20, .. }))));
    }
}
