//! The defence against a delayed EndTxn of the protocol before KIP-890 (KAFKA-17754).
//!
//! All transactions of an epoch look alike there. A client gives up on a connection, ends its transaction over another and begins
//! the next; then the first EndTxn arrives and ends half of that one. The client has left the first connection, so it never sees
//! the response there. An EndTxn that could be such a request therefore gets a retriable error once, and counts when it is repeated
//! on the same connection. No transaction is bound to a connection: pools and new processes can end it.
//!
//! A new coordinator suspects every open connection. It exempts a client that never repeats an EndTxn: that one cannot begin another
//! transaction in its epoch without the response, so it has no delayed request.

use stream_types::{Monotonic, limits};

use super::{ClientConnection, EndTxn};

/// Which connections may end the open transaction at once.
#[derive(Debug, Default)]
pub(super) struct EndGuard {
    /// Whether an earlier transaction may have had this epoch.
    is_armed: bool,
    /// When the open transaction began, or later. Newer connections cannot carry requests of earlier transactions.
    began: Monotonic,
    /// Whether the open transaction began under another coordinator.
    is_inherited: bool,
    /// Connections that ended the last transaction, added to this one, or were asked to repeat their EndTxn.
    trusted: Vec<u64>,
}

impl EndGuard {
    /// What happened under the previous coordinator is unknown.
    pub(super) fn loaded(&mut self, now: Monotonic) {
        *self = EndGuard { is_armed: true, began: now, is_inherited: true, trusted: Vec::new() };
    }

    /// Partitions were added; `began` is set for the first.
    pub(super) fn added(&mut self, connection: Option<ClientConnection>, began: Option<Monotonic>) {
        self.began = began.unwrap_or(self.began);
        self.is_inherited &= began.is_none();
        // Half of the room is kept for the connections that repeat an EndTxn.
        if let Some(ClientConnection { id, .. }) = connection
            && self.is_armed
            && self.trusted.len() < limits::TRANSACTION_CONNECTIONS_MAX / 2
            && !self.trusted.contains(&id)
        {
            self.trusted.push(id);
        }
    }

    /// Whether the request ends the transaction now.
    pub(super) fn admit(&mut self, &EndTxn { connection, is_sent_once, .. }: &EndTxn) -> bool {
        // A large pool may never come back to the same connection.
        let is_admitted = !self.is_armed
            || (self.is_inherited && is_sent_once)
            || connection.opened > self.began
            || self.trusted.contains(&connection.id)
            || self.trusted.len() >= limits::TRANSACTION_CONNECTIONS_MAX;
        if is_admitted {
            self.is_armed = true;
            self.trusted.clear();
        }
        self.trusted.push(connection.id);
        is_admitted
    }
}
