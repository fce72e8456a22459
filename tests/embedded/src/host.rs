//! The host of one run of one node. Its threads know it, so that their log lines and panics reach their own test.

use std::cell::RefCell;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};

use stream_disk::Disk;
use stream_disk::memory::MemoryDisk;
use stream_host::{DirIdentity, Exit, Host, Space};
use stream_types::planted;

use crate::disk::{Gate, Gated};
use crate::trace::Trace;

/// The size of a disk whose free space a test has set.
pub(crate) const VOLUME_BYTES: u64 = 1 << 30;

thread_local! {
    static CURRENT: RefCell<Option<EmbeddedHost>> = const { RefCell::new(None) };
}

#[derive(Clone, Debug)]
pub(crate) struct EmbeddedHost {
    pub(crate) node: i32,
    /// Unique among the clusters of a test.
    pub(crate) machine: stream_scheduler::Machine,
    pub(crate) disk: MemoryDisk,
    /// How often the machine has lost power.
    pub(crate) boots: u64,
    pub(crate) gate: Arc<Gate>,
    pub(crate) trace: Arc<Trace>,
    /// Planted bugs, separated by commas.
    pub(crate) bugs: &'static str,
}

impl EmbeddedHost {
    /// Fails the test, unless the process is dead: its threads then meet a failed disk and a runtime that shuts down.
    pub(crate) fn fail(&self, reason: impl std::fmt::Display) {
        if !self.gate.is_closed() {
            self.trace.fail(format!("node {} {reason}", self.node));
        }
    }
}

impl Host for EmbeddedHost {
    fn disk(&self) -> Arc<dyn Disk> {
        let inner: Arc<dyn Disk> = Arc::new(self.disk.clone());
        Arc::new(Gated { gate: Arc::clone(&self.gate), path: PathBuf::new(), inner })
    }

    fn space(&self, _: &Path) -> io::Result<Option<Space>> {
        Ok(self.gate.free_bytes().map(|free_bytes| Space { total_bytes: VOLUME_BYTES, free_bytes }))
    }

    fn create_private_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk().create_dir(dir)
    }

    fn boot_id(&self) -> Option<Vec<u8>> {
        Some(format!("boot {}", self.boots).into_bytes())
    }

    fn dir_identity(&self, _: &Path, _: &Path) -> DirIdentity {
        DirIdentity { file_id: 1, mount_id: 1 + self.boots }
    }

    fn cpus(&self) -> usize {
        2
    }

    fn enter_thread(&self) {
        static CAPTURE: Once = Once::new();
        CAPTURE.call_once(capture_logs_and_panics);
        CURRENT.set(Some(self.clone()));
        planted::on_this_thread(self.bugs);
        stream_scheduler::set_machine(self.machine);
    }

    fn exit(&self, exit: Exit, message: &str) -> ! {
        if exit == Exit::Storage && self.gate.has_failed_sync() {
            self.trace.add(format_args!("node {} exits after its failed fsync: {message}", self.node));
        } else {
            self.fail(format_args!("exited ({exit:?}): {message}"));
        }
        self.gate.close();
        std::panic::resume_unwind(Box::new(exit))
    }
}

fn capture_logs_and_panics() {
    let subscriber = tracing_subscriber::fmt().without_time().with_target(false).with_writer(|| TraceWriter).finish();
    tracing::subscriber::set_global_default(subscriber).expect("nothing else logs in this process");
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| match current() {
        Some(host) => host.fail(panic),
        None => report(panic),
    }));
}

fn current() -> Option<EmbeddedHost> {
    CURRENT.try_with(|host| host.borrow().clone()).ok().flatten()
}

/// Gets one line with each write.
struct TraceWriter;

impl Write for TraceWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if let Some(host) = current().filter(|host| !host.gate.is_closed()) {
            host.trace.add(format_args!("node {} {}", host.node, String::from_utf8_lossy(line).trim()));
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
