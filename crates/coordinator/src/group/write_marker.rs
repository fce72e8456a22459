//! WriteTxnMarkers for this shard's partition: only the shard appends to it.
//!
//! - A marker with a stale producer epoch or coordinator epoch is rejected.

use super::Groups;
use crate::{GroupReply, Step, StepKind, TxnMarker};

impl<Token> Groups<Token> {
    pub(super) fn write_marker(&self, marker: TxnMarker, token: Token, step: &mut Step<Token>) {
        let checked = self.producers.check_marker(&marker);
        if checked.is_ok() {
            step.kind = StepKind::Marker(marker);
        }
        step.replies.push((token, GroupReply::WriteMarker(checked.err().unwrap_or_default())));
    }
}
