//! Raft messages for a broker-only node, which has no controller listener. It polls for them, and gets them in one response, each
//! after its size.

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use parking_lot::Mutex;
use stream_types::NodeId;
use stream_wire::node_message::MessageKind;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::link::{Link, Queue};

/// How long a poll waits for a message.
const WAIT: Duration = Duration::from_secs(1);
/// How much longer its response may take.
const LATE: Duration = Duration::from_secs(5);
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct Mailbox {
    queue: Mutex<Queue>,
    arrived: Notify,
    /// When the node's latest request for its messages arrived.
    requested_at: Mutex<Option<Instant>>,
}

impl Mailbox {
    /// Queues a message. A full queue is dropped: the node is down, and Raft resends what matters.
    pub(super) fn put(&self, message: Bytes) {
        let mut queue = self.queue.lock();
        if !queue.has_room(&message) {
            *queue = Queue::default();
        }
        queue.push(message);
        self.arrived.notify_one();
    }

    /// Whether the node's next request is overdue. A running node sends it as soon as it has a response.
    pub(super) fn is_overdue(&self) -> bool {
        self.requested_at.lock().is_some_and(|at| at.elapsed() > 2 * WAIT)
    }

    /// All messages as one response. Waits briefly if there are none.
    pub(super) async fn take(&self) -> Bytes {
        *self.requested_at.lock() = Some(Instant::now());
        if self.queue.lock().messages.is_empty() {
            // After an empty response the node polls again.
            let _ = tokio::time::timeout(WAIT, self.arrived.notified()).await;
        }
        let queue = std::mem::take(&mut *self.queue.lock());
        pack(queue.messages)
    }
}

/// Polls one controller until the task is aborted.
pub(super) async fn poll(link: Link, from: NodeId, receive: impl Fn(NodeId, Bytes)) {
    loop {
        match link.call(MessageKind::PollQuorum, Bytes::new(), WAIT + LATE).await {
            Ok(response) => unpack(response).into_iter().for_each(|message| receive(from, message)),
            Err(_) => tokio::time::sleep(RETRY_BACKOFF).await,
        }
    }
}

/// The response to a poll.
pub fn pack(messages: impl IntoIterator<Item = Bytes>) -> Bytes {
    let mut packed = BytesMut::new();
    for message in messages {
        packed.put_u32(message.len() as u32);
        packed.extend_from_slice(&message);
    }
    packed.freeze()
}

/// The complete messages in such a response.
pub fn unpack(mut packed: Bytes) -> Vec<Bytes> {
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
