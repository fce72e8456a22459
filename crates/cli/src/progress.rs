//! A progress bar on stderr, where that is a terminal; otherwise nothing.

use std::io::IsTerminal;

use indicatif::{ProgressBar, ProgressStyle};

/// A bar towards `total` records, or a count of them if nobody knows how many will come.
pub(crate) fn records(total: Option<u64>) -> ProgressBar {
    match total {
        Some(total) => towards(total, "{bar:30} {human_pos}/{human_len} records, {per_sec}, {eta} left"),
        None => shown(ProgressBar::new_spinner, "{spinner} {human_pos} records, {per_sec}"),
    }
}

/// A bar towards `total` partitions.
pub(crate) fn partitions(total: u64) -> ProgressBar {
    towards(total, "{bar:30} {human_pos}/{human_len} partitions")
}

/// A bar towards `total` objects of the object store.
pub fn objects(total: u64) -> ProgressBar {
    towards(total, "{bar:30} {human_pos}/{human_len} objects, {eta} left")
}

fn towards(total: u64, template: &str) -> ProgressBar {
    shown(|| ProgressBar::new(total), template)
}

fn shown(bar: impl FnOnce() -> ProgressBar, template: &str) -> ProgressBar {
    if !std::io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    match ProgressStyle::with_template(template) {
        Ok(style) => bar().with_style(style),
        Err(_) => bar(),
    }
}
