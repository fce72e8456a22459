//! What the nodes of one cluster have logged, and what the test did to them, in one order.

use std::fmt::Display;
use std::time::Instant;

use parking_lot::Mutex;

use crate::virtual_host::is_virtual;

#[derive(Debug)]
pub(crate) struct Trace {
    cluster: u8,
    started: Instant,
    lines: Mutex<Vec<String>>,
    /// The first panic or exit of a node.
    failure: Mutex<Option<String>>,
}

impl Trace {
    pub(crate) fn new(cluster: u8) -> Trace {
        Trace { cluster, started: Instant::now(), lines: Mutex::default(), failure: Mutex::default() }
    }

    pub(crate) fn add(&self, line: impl Display) {
        let line = format!("{:7.3} {line}", self.started.elapsed().as_secs_f64());
        // At once, so that the lines of two clusters are in one order, and a run that hangs has shown them.
        if is_virtual() {
            println!("cluster {} {line}", self.cluster);
        }
        self.lines.lock().push(line);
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
