//! The items of `cluster check` on which the brokers give their verdicts.

use stream_admin::checklist::{Item, Verdict};
use stream_console::{Checklist, ChecklistFinding};

use super::Pages;
use crate::monitoring::reports::symptoms::collect_checklists;

pub(super) fn describe(pages: &Pages) -> Checklist {
    let checklists = collect_checklists(pages).checklists;

    let mut findings = Vec::new();
    for item in Item::of_brokers() {
        findings.extend(item.combine(&checklists).into_iter().map(|Verdict { state, message, remedy }| {
            let (item, passes) = (item.name().to_owned(), state.passes());
            ChecklistFinding { item, state: state.name().to_owned(), passes, message, remedy }
        }));
    }
    Checklist { findings }
}
