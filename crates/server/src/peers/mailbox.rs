//! Messages for a node that nobody can connect to, because it is only a broker and has no listener for controllers. It asks for them, and
//! gets them as one answer: each with its size in front.

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use parking_lot::Mutex;
use stream_types::NodeId;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::MessageKind;
use super::link::{Link, Waiting};

/// How long an answer waits for something to say.
const WAIT: Duration = Duration::from_secs(1);
/// How much longer it may take.
const LATE: Duration = Duration::from_secs(5);
/// Before a node is asked again that did not answer.
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct Mailbox {
    waiting: Mutex<Waiting>,
    arrived: Notify,
    /// When the node's latest request for its messages arrived.
    requested_at: Mutex<Option<Instant>>,
}

impl Mailbox {
    /// Keeps a message. Too many are those of a node that is away; the quorum says again what matters.
    pub(super) fn put(&self, message: Bytes) {
        let mut waiting = self.waiting.lock();
        if !waiting.has_room(&message) {
            *waiting = Waiting::default();
        }
        waiting.push(message);
        self.arrived.notify_one();
    }

    /// Whether the node's next request is overdue. A running node sends it as soon as it has a response.
    pub(super) fn is_overdue(&self) -> bool {
        self.requested_at.lock().is_some_and(|at| at.elapsed() > 2 * WAIT)
    }

    /// All messages as one answer; waits a while for some.
    pub(super) async fn take(&self) -> Bytes {
        *self.requested_at.lock() = Some(Instant::now());
        if self.waiting.lock().messages.is_empty() {
            // Without news the answer is empty, and the node asks again.
            let _ = tokio::time::timeout(WAIT, self.arrived.notified()).await;
        }
        let waiting = std::mem::take(&mut *self.waiting.lock());
        pack(waiting.messages)
    }
}

/// Has a node say again and again what it has to say.
pub(super) async fn empty(link: Link, from: NodeId, receive: impl Fn(NodeId, Bytes)) {
    loop {
        match link.ask(MessageKind::Collect, Bytes::new(), WAIT + LATE).await {
            Ok(answer) => unpack(answer).into_iter().for_each(|message| receive(from, message)),
            Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
}

pub(crate) fn pack(messages: impl IntoIterator<Item = Bytes>) -> Bytes {
    let mut packed = BytesMut::new();
    for message in messages {
        packed.put_u32(message.len() as u32);
        packed.extend_from_slice(&message);
    }
    packed.freeze()
}

pub(crate) fn unpack(mut packed: Bytes) -> Vec<Bytes> {
    let mut messages = Vec::new();
    while packed.remaining() >= size_of::<u32>() {
        let len = packed.get_u32() as usize;
        if len > packed.len() {
            break;
        }
        messages.push(packed.split_to(len));
    }
    messages
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_apart_again() {
        let messages = [Bytes::from_static(b"one"), Bytes::new(), Bytes::from_static(b"three")];
        let packed = pack(messages.clone());
        assert_eq!(unpack(packed.clone()), messages);
        assert_eq!(unpack(packed.slice(..packed.len() - 1)), messages[..2]);
    }
}
