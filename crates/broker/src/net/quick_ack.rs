//! Sends a TCP ACK at once where a client may be waiting for it.
//!
//! With Nagle's algorithm, the default of older librdkafka, a client holds a small write back until its previous one is acknowledged.
//! Linux delays that ACK by 40 ms, to send it with the response. That stalls the client if no response follows soon:
//! - the request or its TLS record is incomplete;
//! - it is a Produce with acks=0, or one that waits long for an fsync or for replicas.
//!
//! A request that arrives whole and gets a prompt response costs no system call. Nor does a waiting Fetch: the requests behind it
//! could not get their responses earlier anyway.

use std::time::Duration;

use tokio::net::TcpStream;

use super::platform::acknowledge;

/// Below this, holding the next requests back costs about as little as the extra packets would.
const SLOW_PRODUCE: Duration = Duration::from_millis(2);

#[derive(Debug, Default)]
pub(crate) struct QuickAck {
    /// Bytes have arrived since the last packet left.
    is_owed: bool,
    /// The last of them completed no TLS record.
    has_partial_record: bool,
    /// The last response was to a Produce, and late or omitted. The next is expected to be the same.
    responds_late: bool,
}

impl QuickAck {
    pub(super) fn received(&mut self) {
        (self.is_owed, self.has_partial_record) = (true, false);
    }

    pub(super) fn received_partial_record(&mut self) {
        (self.is_owed, self.has_partial_record) = (true, true);
    }

    pub(super) fn sent(&mut self, bytes: usize) {
        self.is_owed &= bytes == 0;
    }

    /// A request has ended. `produce_latency` is none for other APIs.
    pub(super) fn completed(&mut self, has_response: bool, produce_latency: Option<Duration>) {
        self.responds_late = !has_response || produce_latency.is_some_and(|latency| latency >= SLOW_PRODUCE);
    }

    /// The socket has nothing more to read.
    pub(super) fn before_waiting(&mut self, socket: &TcpStream, has_partial_frame: bool) {
        if self.is_owed && (has_partial_frame || self.has_partial_record || self.responds_late) {
            self.is_owed = false;
            acknowledge(socket);
        }
    }
}
