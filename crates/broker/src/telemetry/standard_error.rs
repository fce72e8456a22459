//! Standard error, which holds up nobody.
//!
//! - Lines for a file or a terminal are written at once, and all of them.
//! - Behind a pipe or a socket is a program, and programs stop reading. Lines for it wait in a queue that a thread writes; those that do
//!   not fit are dropped, and counted in a line of their own once there is room again.

use std::fmt;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use rustix::fs::{FileType, fstat};
use tracing_subscriber::fmt::writer::BoxMakeWriter;

/// Lines that wait for a reader (bytes).
const QUEUE_BYTES_MAX: usize = 1024 * 1024;
/// How long the end of the process waits for a reader.
const FINISH_MAX: Duration = Duration::from_secs(1);

static QUEUE: OnceLock<Arc<Queue>> = OnceLock::new();

/// Where log lines go.
pub(super) fn writer() -> BoxMakeWriter {
    if is_read_by_a_program()
        && let Ok(queue) = start_queue()
    {
        return BoxMakeWriter::new(move || Lines(Arc::clone(&queue)));
    }
    BoxMakeWriter::new(std::sync::Mutex::new(io::stderr()))
}

fn start_queue() -> io::Result<Arc<Queue>> {
    // A descriptor of its own: whoever writes to `io::stderr` has its lock until the reader has read.
    let output = File::from(io::stderr().as_fd().try_clone_to_owned()?);
    let queue = Arc::new(Queue::default());
    let lines = Arc::clone(&queue);
    std::thread::Builder::new().name("log".to_owned()).spawn(move || lines.write(output))?;
    Ok(Arc::clone(QUEUE.get_or_init(|| queue)))
}

/// Waits until all lines are written, and no longer than a second; whether they are, so that more can be written without waiting for ever.
pub fn finish() -> bool {
    QUEUE.get().is_none_or(|queue| queue.finish(FINISH_MAX))
}

/// As [`finish`], for a task.
pub(crate) async fn flush() -> bool {
    QUEUE.get().is_none() || tokio::task::spawn_blocking(finish).await.unwrap_or(false)
}

/// Says why the process ends, behind all log lines. Nobody is told where nobody reads: the end does not wait for a reader.
pub fn last_words(text: impl fmt::Display) {
    if finish() {
        eprintln!("hanzo-stream: {text}");
    }
}

fn is_read_by_a_program() -> bool {
    let kind = fstat(io::stderr()).map(|stat| FileType::from_raw_mode(stat.st_mode));
    matches!(kind, Ok(FileType::Fifo | FileType::Socket))
}

/// Lines on their way to whoever reads them.
#[derive(Debug, Default)]
struct Queue {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    lines: Vec<u8>,
    dropped: u64,
    /// The thread is writing what it took.
    is_writing: bool,
}

impl Queue {
    fn push(&self, line: &[u8]) {
        let mut state = self.state.lock();
        if state.lines.len() + line.len() > QUEUE_BYTES_MAX {
            state.dropped += 1;
            return;
        }
        state.lines.extend_from_slice(line);
        drop(state);
        self.changed.notify_all();
    }

    /// Writes lines as they come, for as long as the process lives.
    fn write(&self, mut output: impl Write) {
        loop {
            let (lines, dropped) = self.take();
            // Whoever read them may be gone, and then nobody misses them.
            let _ = output.write_all(&lines);
            if dropped > 0 {
                tracing::warn!("{dropped} log lines were dropped, because standard error was not read in time");
            }
        }
    }

    /// Waits for lines; takes them, and the number of those that did not fit behind them.
    fn take(&self) -> (Vec<u8>, u64) {
        let mut state = self.state.lock();
        state.is_writing = false;
        self.changed.notify_all();
        while state.lines.is_empty() {
            self.changed.wait(&mut state);
        }
        state.is_writing = true;
        (std::mem::take(&mut state.lines), std::mem::take(&mut state.dropped))
    }

    fn finish(&self, max: Duration) -> bool {
        let mut state = self.state.lock();
        let is_busy = |state: &mut State| !state.lines.is_empty() || state.is_writing;
        !self.changed.wait_while_for(&mut state, is_busy, max).timed_out()
    }
}

/// One event's way into the queue: whole, or not at all.
struct Lines(Arc<Queue>);

impl Write for Lines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.push(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
