//! WriteTxnMarkers for this shard's partition: only the shard appends to it.

use stream_types::ErrorCode;

use super::Groups;
use crate::{GroupReply, Step, StepKind, TxnMarker};

impl<Token> Groups<Token> {
    pub(super) fn write_marker(&self, marker: TxnMarker, token: Token, step: &mut Step<Token>) {
        step.kind = StepKind::Marker(marker);
        step.replies.push((token, GroupReply::WriteMarker(ErrorCode::None)));
    }
}
