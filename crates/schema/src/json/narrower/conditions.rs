//! `if`, `then` and `else`.

use serde_json::Value;

use super::{Keywords, Narrower};
use crate::text::below;

impl<'a> Narrower<'a> {
    /// Under the same condition each branch is compared with its predecessor. Under another, any old value may take either branch.
    pub(super) fn conditions(
        &mut self,
        old: &'a Value,
        before: &'a Keywords,
        now: &'a Keywords,
        path: &str,
        depth: usize,
    ) {
        let Some(condition) = now.get("if") else { return };
        let is_same = before.get("if").is_some_and(|was| self.is_same(was, condition, 0));
        for keyword in ["then", "else"] {
            let Some(branch) = now.get(keyword) else { continue };
            let predecessor = before.get(keyword).filter(|_| before.contains_key("if"));
            if let Some(was) = predecessor {
                self.compare(was, branch, &below(path, keyword), depth + 1);
            }
            if !is_same || predecessor.is_none() {
                self.compare(old, branch, &below(path, keyword), depth + 1);
            }
        }
    }
}
