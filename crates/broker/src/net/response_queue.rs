//! Answers leave in the order in which their requests came.

use std::collections::VecDeque;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use stream_types::Monotonic;
use stream_wire::api::ApiKey;
use stream_wire::frame;

use super::memory::Room;
use super::output::Response;
use super::request_order::Pipeline;

/// How one request ends.
#[derive(Debug)]
pub(crate) enum Answer {
    /// With this response.
    Respond(Response),
    /// With nothing: acks=0.
    Silence,
    /// With the end of the connection, for the reason given.
    Close(String),
}

/// An answer that is here, or that will come.
pub(crate) enum Pending {
    /// It is here.
    Ready(Answer),
    /// It will come. The future is polled once it is at the front of its connection's queue, so
    /// what must happen in request order happens before it is made.
    Later(Pin<Box<dyn Future<Output = Answer> + Send>>),
    /// As `Later`, and nothing of the request is in memory any more: whoever waits for long holds up nobody who needs room.
    Parked(Pin<Box<dyn Future<Output = Answer> + Send>>),
    /// What must happen in request order takes a while: the connection begins no other request before this future has ended,
    /// and gives one of the others. It is dropped when the client leaves; what is to be done all the same needs a task.
    Beginning(Pin<Box<dyn Future<Output = Pending> + Send>>),
}

impl Pending {
    /// Boxes a future.
    pub(crate) fn later(future: impl Future<Output = Answer> + Send + 'static) -> Pending {
        Pending::Later(Box::pin(future))
    }

    /// Boxes a future that has nothing of its request.
    pub(crate) fn parked(future: impl Future<Output = Answer> + Send + 'static) -> Pending {
        Pending::Parked(Box::pin(future))
    }

    /// Boxes a first stage that has to wait.
    pub(crate) fn beginning(future: impl Future<Output = Pending> + Send + 'static) -> Pending {
        Pending::Beginning(Box::pin(future))
    }

    /// Has `change` done to the answer once it is there.
    pub(crate) fn map(self, change: impl FnOnce(Answer) -> Answer + Send + 'static) -> Pending {
        match self {
            Pending::Ready(answer) => Pending::Ready(change(answer)),
            Pending::Later(answer) => Pending::later(async move { change(answer.await) }),
            Pending::Parked(answer) => Pending::parked(async move { change(answer.await) }),
            Pending::Beginning(stage) => Pending::beginning(async move { stage.await.map(change) }),
        }
    }

    /// Gives `room` back once the answer is there: from then on its own size counts.
    pub(crate) fn keeping(self, room: Room) -> Pending {
        self.map(move |answer| {
            drop(room);
            answer
        })
    }

    fn ready_bytes(&self) -> ReadyBytes {
        match self {
            Pending::Ready(Answer::Respond(response)) => {
                ReadyBytes { all: response.len(), in_memory: response.memory_bytes() }
            }
            Pending::Ready(_) | Pending::Later(_) | Pending::Parked(_) | Pending::Beginning(_) => ReadyBytes::default(),
        }
    }
}

/// Size of answers that are there.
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
            Pending::Ready(answer) => f.debug_tuple("Ready").field(answer).finish(),
            Pending::Later(_) => f.write_str("Later"),
            Pending::Parked(_) => f.write_str("Parked"),
            Pending::Beginning(_) => f.write_str("Beginning"),
        }
    }
}

/// What is remembered of a request until its answer leaves.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Received {
    /// Size of its frame without the prefix (bytes).
    pub(crate) bytes: usize,
    /// What it still has of the broker's memory (bytes).
    pub(crate) held_bytes: usize,
    /// When the frame was whole.
    pub(crate) at: Monotonic,
    /// Its API, if it is known.
    pub(crate) api: Option<ApiKey>,
    /// The version of its body.
    pub(crate) version: Option<i16>,
    /// The client's number for it.
    pub(crate) correlation_id: Option<i32>,
}

impl Received {
    /// A frame that is whole now.
    pub(crate) fn of(bytes: &Bytes, at: Monotonic) -> Received {
        let header = bytes.first_chunk::<8>();
        let [api, version] = [0, 2].map(|place| header.map(|h| i16::from_be_bytes([h[place], h[place + 1]])));
        Received {
            bytes: bytes.len(),
            held_bytes: bytes.len() + frame::SIZE_BYTES,
            at,
            api: api.and_then(ApiKey::from_code),
            version,
            correlation_id: header.map(|h| i32::from_be_bytes([h[4], h[5], h[6], h[7]])),
        }
    }

    /// The same of a frame without a header: a step of a login, of which nothing may be told.
    pub(crate) fn without_header(frame: &Bytes, at: Monotonic) -> Received {
        Received { api: None, version: None, correlation_id: None, ..Received::of(frame, at) }
    }
}

#[derive(Debug)]
struct Entry {
    pending: Pending,
    received: Received,
}

/// The unanswered requests of one connection, oldest first.
#[derive(Debug, Default)]
pub(crate) struct ResponseQueue {
    entries: VecDeque<Entry>,
    /// Of the answers that were ready when they were pushed and are still here.
    ready_bytes: ReadyBytes,
    /// Of requests that are parked since somebody took this.
    parked_bytes: usize,
}

impl ResponseQueue {
    /// How many requests are unanswered.
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether every request is answered.
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Bytes of answers that only wait for those before them, as far as that is known without asking them.
    pub(crate) fn ready_bytes(&self) -> usize {
        self.ready_bytes.all
    }

    /// Those of them that are in memory.
    pub(crate) fn ready_memory_bytes(&self) -> usize {
        self.ready_bytes.in_memory
    }

    /// Adds the newest request.
    pub(crate) fn push(&mut self, pending: Pending, received: Received) {
        self.entries.push_back(Entry { pending, received });
        self.has_begun();
    }

    /// The newest request may have: its answer is there, or will come.
    fn has_begun(&mut self) {
        let Some(Entry { pending, received }) = self.entries.back_mut() else { return };
        self.ready_bytes.add(pending.ready_bytes());
        if matches!(pending, Pending::Parked(_)) {
            self.parked_bytes += std::mem::take(&mut received.held_bytes);
        }
    }

    /// What requests had that wait without being in memory any more, each once (bytes).
    pub(crate) fn take_parked_bytes(&mut self) -> usize {
        std::mem::take(&mut self.parked_bytes)
    }

    /// Whether the newest request is still beginning, so that no other may.
    pub(crate) fn is_beginning(&self) -> bool {
        matches!(self.entries.back(), Some(Entry { pending: Pending::Beginning(_), .. }))
    }

    /// The request in progress that the one in `frame` has to wait for.
    pub(crate) fn blocker_of(&self, frame: &[u8]) -> Option<&Received> {
        // All requests in progress are of one pipeline.
        let earlier = &self.entries.iter().rfind(|entry| !matches!(entry.pending, Pending::Ready(_)))?.received;
        let pipeline = Pipeline::of(earlier.api, earlier.version);
        (pipeline.is_none() || pipeline != Pipeline::of_frame(frame)).then_some(earlier)
    }

    /// Lets the newest request begin; ready once it has.
    fn poll_beginning(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(entry) = self.entries.back_mut() else { return Poll::Ready(()) };
        while let Pending::Beginning(stage) = &mut entry.pending {
            match stage.as_mut().poll(context) {
                Poll::Ready(pending) => entry.pending = pending,
                Poll::Pending => return Poll::Pending,
            }
        }
        self.has_begun();
        Poll::Ready(())
    }

    /// Takes the oldest answer and what is known of its request, when it is there.
    pub(crate) fn poll_front(&mut self, context: &mut Context<'_>) -> Poll<(Answer, Received)> {
        let Some(entry) = self.entries.front_mut() else { return Poll::Pending };
        let ready_bytes = entry.pending.ready_bytes();
        let answer = match &mut entry.pending {
            Pending::Ready(answer) => std::mem::replace(answer, Answer::Silence),
            Pending::Later(future) | Pending::Parked(future) => match future.as_mut().poll(context) {
                Poll::Ready(answer) => answer,
                Poll::Pending => return Poll::Pending,
            },
            Pending::Beginning(_) => return Poll::Pending,
        };
        let received = entry.received;
        self.ready_bytes.subtract(ready_bytes);
        self.entries.pop_front();
        Poll::Ready((answer, received))
    }

    /// Waits until the newest request has begun (`None`) or, if answers are wanted, for the oldest one; for ever while there is
    /// nothing to wait for.
    pub(crate) async fn next(&mut self, wants_answer: bool) -> Option<(Answer, Received)> {
        std::future::poll_fn(|context| {
            if self.is_beginning() && self.poll_beginning(context).is_ready() {
                return Poll::Ready(None);
            }
            if wants_answer { self.poll_front(context).map(Some) } else { Poll::Pending }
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
    fn a_late_answer_holds_back_those_behind_it() {
        let (sender, receiver) = tokio::sync::oneshot::channel::<()>();
        let mut queue = ResponseQueue::default();
        queue.push(
            Pending::later(async {
                let _ = receiver.await;
                Answer::Close("first".into())
            }),
            received(10),
        );
        queue.push(Pending::Ready(Answer::Close("second".into())), received(20));
        let mut context = Context::from_waker(Waker::noop());
        assert!(queue.poll_front(&mut context).is_pending());
        sender.send(()).unwrap();
        let Poll::Ready((Answer::Close(reason), Received { bytes: 10, .. })) = queue.poll_front(&mut context) else {
            panic!("the first answer must come first");
        };
        assert_eq!(reason, "first");
        assert!(matches!(queue.poll_front(&mut context), Poll::Ready((Answer::Close(_), Received { bytes: 20, .. }))));
        assert!(queue.is_empty());
    }

    #[test]
    fn who_is_parked_gives_his_memory_back_once() {
        let mut queue = ResponseQueue::default();
        let request = Received { held_bytes: 10, ..received(6) };
        queue.push(Pending::later(std::future::pending()), request);
        assert_eq!(queue.take_parked_bytes(), 0);
        queue.push(Pending::parked(std::future::pending()).map(|answer| answer), request);
        queue.push(Pending::beginning(async { Pending::parked(std::future::pending()) }), request);
        assert_eq!(queue.take_parked_bytes(), 10);
        assert!(queue.poll_beginning(&mut Context::from_waker(Waker::noop())).is_ready());
        assert_eq!((queue.take_parked_bytes(), queue.take_parked_bytes()), (10, 0));
    }

    #[tokio::test]
    async fn a_request_that_is_beginning_holds_back_the_next_and_no_answer() {
        let (begin, may_begin) = tokio::sync::oneshot::channel::<()>();
        let mut queue = ResponseQueue::default();
        queue.push(Pending::Ready(Answer::Close("first".into())), received(10));
        let stage = async move {
            let _ = may_begin.await;
            Pending::later(async { Answer::Close("second".into()) })
        };
        queue.push(Pending::beginning(stage).map(|answer| answer), received(20));
        assert!(queue.is_beginning());
        assert!(matches!(queue.next(true).await, Some((Answer::Close(_), Received { bytes: 10, .. }))));
        assert!(queue.poll_front(&mut Context::from_waker(Waker::noop())).is_pending());
        begin.send(()).unwrap();
        assert!(queue.next(false).await.is_none());
        assert!(!queue.is_beginning());
        assert!(matches!(queue.next(true).await, Some((Answer::Close(_), Received { bytes: 20, .. }))));
    }
}
