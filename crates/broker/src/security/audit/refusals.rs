//! The last clients that were refused, for whoever looks: what happens again is one entry with its number, and no address has more than a
//! part of the places.

use std::collections::VecDeque;
use std::net::IpAddr;

use stream_security::acl::{Operation, ResourceType};

/// Entries that are kept.
const KEPT_MAX: usize = 100;
/// Those of one address.
const PER_ADDRESS_MAX: usize = 20;

/// Somebody was refused.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Refused {
    /// The last time (milliseconds since 1970).
    pub(crate) at: i64,
    /// How often.
    pub(crate) count: u64,
    pub(crate) from: Option<IpAddr>,
    pub(crate) listener: String,
    pub(crate) why: Why,
}

/// What somebody was refused.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Why {
    /// To log in.
    Login { mechanism: String, reason: String },
    /// Something that its user may not do.
    Right { principal: String, operation: Operation, resource_type: ResourceType, name: String },
    /// To connect.
    Connection { reason: String },
}

/// The newest first.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    last: VecDeque<Refused>,
}

impl Refusals {
    pub(super) fn note(&mut self, mut new: Refused) {
        let is_same = |old: &Refused| (&old.from, &old.listener, &old.why) == (&new.from, &new.listener, &new.why);
        let same = self.last.iter().position(is_same);
        if let Some(old) = same.and_then(|index| self.last.remove(index)) {
            new.count += old.count;
        }
        let mut of_address = self.last.iter().enumerate().filter(|(_, old)| old.from == new.from);
        if let Some((oldest, _)) = of_address.nth(PER_ADDRESS_MAX - 1) {
            self.last.remove(oldest);
        }
        self.last.push_front(new);
        self.last.truncate(KEPT_MAX);
    }

    pub(super) fn all(&self) -> Vec<Refused> {
        self.last.iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(at: i64, ip: u8, reason: &str) -> Refused {
        let why = Why::Connection { reason: reason.into() };
        Refused { at, count: 1, from: Some([10, 0, 0, ip].into()), listener: "L".into(), why }
    }

    #[test]
    fn what_happens_again_is_counted_and_comes_first() {
        let mut refusals = Refusals::default();
        for (at, reason) in [(1, "a"), (2, "b"), (3, "a")] {
            refusals.note(refused(at, 1, reason));
        }
        assert_eq!(refusals.all(), [Refused { count: 2, ..refused(3, 1, "a") }, refused(2, 1, "b")]);
    }

    #[test]
    fn nobody_pushes_all_others_out() {
        let mut refusals = Refusals::default();
        refusals.note(refused(0, 1, "quiet"));
        (0..1_000).for_each(|at| refusals.note(refused(at, 2, &at.to_string())));
        let all = refusals.all();
        assert_eq!((all.len(), all[0].at), (PER_ADDRESS_MAX + 1, 999));
        assert_eq!(all[PER_ADDRESS_MAX], refused(0, 1, "quiet"));
        (0..=255).for_each(|ip| refusals.note(refused(0, ip, "many")));
        assert_eq!(refusals.all().len(), KEPT_MAX);
    }
}
