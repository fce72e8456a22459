//! The signals that stop the process, and the one that does not.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::platform::ignores_hang_up;

/// Goes on after SIGQUIT, from now on: a JVM writes its threads' stacks then, and runbooks ask for them so.
///
/// # Errors
/// When the operating system refuses.
pub(super) fn survive_quit() -> io::Result<()> {
    let mut quit = signal(SignalKind::quit())?;
    tokio::spawn(async move {
        while quit.recv().await.is_some() {
            tracing::info!("SIGQUIT ignored: there is no JVM to dump threads from");
        }
    });
    Ok(())
}

/// Lets SIGTERM and Ctrl-C end process 1, as they end any other. Linux sends a container's first process only the signals that it catches.
///
/// # Errors
/// When the operating system refuses.
pub fn exit_at_stop_signals() -> io::Result<()> {
    if std::process::id() != 1 {
        return Ok(());
    }

    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let mut terminate = runtime.block_on(async { signal(SignalKind::terminate()) })?;
    let mut interrupt = runtime.block_on(async { signal(SignalKind::interrupt()) })?;
    let received = async move {
        tokio::select! {
            _ = terminate.recv() => SignalKind::terminate(),
            _ = interrupt.recv() => SignalKind::interrupt(),
        }
    };

    // The status is what a shell reports for a process that the signal has ended.
    let exit = move || std::process::exit(128 + runtime.block_on(received).as_raw_value());
    std::thread::Builder::new().name("signals".to_owned()).spawn::<_, ()>(exit)?;
    Ok(())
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
