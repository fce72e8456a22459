//! What the nodes of one cluster have logged, and what the test did to them, in one order.

use std::fmt::Display;
use std::time::Instant;

use parking_lot::Mutex;

#[derive(Debug)]
pub(crate) struct Trace {
    started: Instant,
    lines: Mutex<Vec<String>>,
    /// The first panic or exit of a node.
    failure: Mutex<Option<String>>,
}

impl Trace {
    pub(crate) fn new() -> Trace {
        Trace { started: Instant::now(), lines: Mutex::default(), failure: Mutex::default() }
    }

    pub(crate) fn add(&self, line: impl Display) {
        self.lines.lock().push(format!("{:7.3} {line}", self.started.elapsed().as_secs_f64()));
    }

    pub(crate) fn fail(&self, reason: String) {
        self.add(&reason);
        self.failure.lock().get_or_insert(reason);
    }

    pub(crate) fn failure(&self) -> Option<String> {
        self.failure.lock().clone()
    }

    pub(crate) fn lines_with(&self, text: &str) -> Vec<String> {
        self.lines.lock().iter().filter(|line| line.contains(text)).cloned().collect()
    }
}
