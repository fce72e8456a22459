//! How many members of a group have which protocol.

use std::collections::BTreeMap;

use stream_codec::Str;

use crate::JoinProtocol;

/// Counted as members come, change and go, so that nobody searches through what all of them said.
#[derive(PartialEq, Debug, Default)]
pub(in crate::group) struct ProtocolCounts(BTreeMap<Str, usize>);

impl ProtocolCounts {
    /// A member has these, each once.
    pub(in crate::group) fn add(&mut self, protocols: &[JoinProtocol]) {
        for protocol in protocols {
            match self.0.get_mut(&protocol.name) {
                Some(count) => *count += 1,
                None => {
                    // A copy: the member's own text shares its memory with all that the member said.
                    self.0.insert(protocol.name.detached(), 1);
                }
            }
        }
    }

    /// A member that was added has them no longer.
    pub(in crate::group) fn remove(&mut self, protocols: &[JoinProtocol]) {
        for protocol in protocols {
            let count = self.0.get_mut(&protocol.name).expect("what is removed was added");
            *count -= 1;
            if *count == 0 {
                self.0.remove(&protocol.name);
            }
        }
    }

    /// How many members have this one.
    pub(in crate::group) fn of(&self, protocol: &str) -> usize {
        self.0.get(protocol).copied().unwrap_or(0)
    }

    #[cfg(test)]
    pub(in crate::group) fn total(&self) -> usize {
        self.0.values().sum()
    }
}
