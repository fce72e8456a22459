//! What a process is to the binary: one run of one node, with its own runtime.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use stream_broker::{Node, NodeError};
use stream_config::ServerConfig;
use stream_host::Host;
use tokio::sync::Notify;

use crate::host::EmbeddedHost;
use crate::virtual_host::is_virtual;

#[derive(Debug)]
pub(crate) struct Process {
    signals: Arc<Signals>,
    host: EmbeddedHost,
    thread: JoinHandle<()>,
}

#[derive(Debug, Default)]
struct Signals {
    is_ready: AtomicBool,
    stop: Notify,
}

impl Process {
    pub(crate) fn launch(config: ServerConfig, host: EmbeddedHost) -> Process {
        let signals = Arc::<Signals>::default();
        let thread = std::thread::spawn({
            let signals = Arc::clone(&signals);
            let host = host.clone();
            move || main(config, &host, &signals)
        });
        Process { signals, host, thread }
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.signals.is_ready.load(Ordering::Acquire)
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.thread.is_finished()
    }

    /// SIGTERM.
    pub(crate) fn stop(&self) {
        self.signals.stop.notify_one();
    }

    /// SIGKILL. The disk goes first, so that nothing is written on the way out.
    pub(crate) fn kill(&self) {
        self.host.gate.close();
        if is_virtual() {
            stream_scheduler::set_frozen(self.host.machine, false);
        }
    }
}

fn main(config: ServerConfig, host: &EmbeddedHost, signals: &Signals) {
    host.enter_thread();
    let of_threads = host.clone();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(host.cpus() + 1)
        .on_thread_start(move || of_threads.enter_thread())
        .enable_all()
        .build()
        .expect("the machine has threads");
    let mut node = None;
    let result = runtime.block_on(async {
        tokio::select! {
            result = Box::pin(run(config, host, signals, &mut node)) => result,
            () = host.gate.closed() => Ok(()),
        }
    });
    match result {
        // The disk refused a start or a clean stop, which then has to say so.
        Err(error) if host.gate.has_failed_open() || host.gate.has_failed_sync() => {
            host.trace.add(format_args!("node {} exits after an error of its disk: {error}", host.node));
        }
        Err(error) => host.fail(format_args!("exited: {error}")),
        Ok(()) => {}
    }
    host.gate.close();
    // As in the binary, this waits for blocking work. A node that would not exit therefore fails its test.
    drop(runtime);
    if let Some(node) = node {
        node.abort();
    }
}

async fn run(
    config: ServerConfig,
    host: &EmbeddedHost,
    signals: &Signals,
    node: &mut Option<Node>,
) -> Result<(), NodeError> {
    let node = node.insert(Node::start(config, Arc::new(host.clone())).await?);
    node.register().await?;
    node.serve().await?;
    signals.is_ready.store(true, Ordering::Release);
    signals.stop.notified().await;
    node.stop().await
}
