//! Producer state starts empty at a mirror's promotion offset.

use stream_types::Offset;

use super::Producers;

impl Producers {
    /// For state that stands for the batches below `end`.
    pub(crate) fn expect_promotion(&mut self, promotion: Option<Offset>, end: Offset) {
        self.promotion_ahead = promotion.filter(|promotion| end <= *promotion);
        self.forget_if_promoted(end);

        // A broker opens its logs before its metadata has caught up, so it may learn of a promotion that it has passed.
        if let Some(passed) = promotion.filter(|promotion| *promotion < end) {
            self.forget_before(passed);
        }
    }

    /// The log has reached `offset`. No transaction is open at a promotion, unless an election has lost its marker since.
    pub(crate) fn forget_if_promoted(&mut self, offset: Offset) {
        if self.promotion_ahead.take_if(|promotion| offset >= *promotion).is_some() {
            self.forget_all_but_open();
        }
    }

    fn forget_before(&mut self, offset: Offset) {
        let ids: Vec<_> =
            self.entries.iter().filter(|(_, entry)| entry.is_idle_since(offset)).map(|(id, _)| id).collect();
        for id in ids {
            self.entries.set(id, None);
        }
    }
}
