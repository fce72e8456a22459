//! Controlled shutdown: nothing new is read, what was read is answered, logs are closed cleanly.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use stream_log::LogError;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::JoinHandle;

use super::membership;
use super::publish::Publisher;
use crate::broker::Broker;
use crate::maintenance::Maintenance;
use crate::tasks;

/// How long connections may take to get their last answers.
const DRAIN_MAX: Duration = Duration::from_secs(10);
/// How long the last backup may delay the stop.
const LAST_BACKUP_MAX: Duration = Duration::from_secs(5);

/// Goes on after SIGQUIT, from now on: a JVM writes its threads' stacks then, and runbooks ask for them so.
///
/// # Errors
/// When the operating system refuses.
pub(super) fn survive_quit() -> io::Result<()> {
    let mut quit = signal(SignalKind::quit())?;
    tasks::spawn_draining("SIGQUIT", async move {
        while quit.recv().await.is_some() {
            tracing::info!("SIGQUIT ignored: there is no JVM to dump threads from");
        }
    });
    Ok(())
}

/// Whether whoever started the process has it ignore SIGHUP, as `nohup` does.
fn ignores_hang_up() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    // One bit for each signal; SIGHUP is the first.
    ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).is_some_and(|mask| mask & 1 != 0)
}

/// SIGTERM, Ctrl-C and SIGHUP, caught from the moment this exists: whoever sees the broker serve may stop it.
#[derive(Debug)]
pub(super) struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
    hang_up: Option<Signal>,
}

impl StopSignals {
    /// Takes the signals over.
    ///
    /// # Errors
    /// When the operating system refuses.
    pub(super) fn catch() -> io::Result<StopSignals> {
        let hang_up = if ignores_hang_up() { None } else { Some(signal(SignalKind::hangup())?) };
        Ok(StopSignals {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hang_up,
        })
    }

    /// Waits for one of them, and for the end of the process that started this one where the broker is ephemeral.
    pub(super) async fn wait(mut self, parent_ended: impl Future<Output = ()>, is_ephemeral: bool) {
        let hang_up = async {
            match &mut self.hang_up {
                Some(signal) => drop(signal.recv().await),
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = hang_up => tracing::info!("SIGHUP: stopping"),
            _ = self.terminate.recv() => tracing::info!("SIGTERM: stopping"),
            _ = self.interrupt.recv() => tracing::info!("interrupted: stopping"),
            () = parent_ended, if is_ephemeral => tracing::info!("the process that started this broker has ended: stopping"),
        }
    }
}

/// Waits for a signal to a node that still waits for the others of its cluster.
pub(super) async fn signal_while_waiting(broker: &Arc<Broker>) {
    if broker.controller.started_alone() {
        return std::future::pending().await;
    }
    match StopSignals::catch() {
        Ok(signals) => signals.wait(std::future::pending(), false).await,
        Err(_) => std::future::pending().await,
    }
}

/// Ends such a node. Its registration must be abandoned first, or it would fail with the controller.
pub(super) async fn before_joining(broker: &Broker) {
    let controller = broker.controller.clone();
    // A panic in the controller has aborted the process already.
    let _ = tokio::task::spawn_blocking(move || controller.stop()).await;
    tracing::info!("stopped before joining the cluster");
}

/// Stops the broker in order.
///
/// # Errors
/// When a log or a checkpoint could not be written; the next start then recovers.
pub(super) async fn stop(
    broker: &Arc<Broker>,
    publishing: JoinHandle<Publisher>,
    maintenance: Maintenance,
) -> Result<(), LogError> {
    tokio::join!(crate::http::capture::stop(broker), crate::http::rest::stop(broker));
    // While this broker still leads, and can renew the claim.
    let backup_wait = broker.store.back_up_last(LAST_BACKUP_MAX).await.filter(|_| broker.controller.is_alone());
    if backup_wait.is_none() {
        broker.store.backups_end.request();
    }
    membership::hand_over(broker).await;
    broker.stopping.request();
    broker.replication.stop();
    broker.groups.stop();
    broker.transactions.coordinator.stop();
    broker.share_state.coordinator.stop();
    let deadline = broker.clock.deadline(DRAIN_MAX);
    while broker.metrics.connections.load(Ordering::Relaxed) > 0 && !broker.clock.has_passed(deadline) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    broker.audit.finish().await;
    if let Some(wait) = backup_wait {
        // No other broker backs up what a single node has acknowledged meanwhile.
        broker.store.back_up_last(wait).await;
        broker.store.backups_end.request();
    }
    let broker = Arc::clone(broker);
    let publisher = publishing.await;
    let stopped = tokio::task::spawn_blocking(move || {
        maintenance.stop();
        broker.controller.stop();
        broker.workers.stop();
        match publisher {
            Ok(publisher) => publisher.close_logs(),
            Err(_) => Ok(()),
        }
    });
    let result = stopped.await.unwrap_or(Ok(()));
    crate::telemetry::logging::say_what_was_left_out();
    if result.is_ok() {
        tracing::info!("stopped");
    }
    result
}
