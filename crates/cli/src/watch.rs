//! `--watch`: shows something again and again, until somebody presses Ctrl-C.

use std::io::{self, IsTerminal};
use std::time::Duration;

use clap::Args;

use crate::error::CliError;
use crate::output::{print, print_raw};
use crate::time::parse_duration;

const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J\x1b[3J";

/// Whether to watch, and how often to look.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct WatchArguments {
    /// Refresh every 2 seconds (or as in --watch=10s) until Ctrl-C; JSON is one line per refresh
    #[arg(long, value_name = "TIME", value_parser = parse_duration, num_args = 0..=1, require_equals = true, default_missing_value = "2s")]
    pub(crate) watch: Option<Duration>,
}

/// Prints what `look` gives, every `pause`. What fails the first time ends it; later the failure is shown, and it goes on.
pub(crate) async fn watch(
    pause: Duration,
    is_json: bool,
    mut look: impl AsyncFnMut() -> Result<String, CliError>,
) -> Result<(), CliError> {
    let clears = !is_json && io::stdout().is_terminal();
    let mut was_shown = false;
    loop {
        match look().await {
            Ok(text) if clears => print_raw(CLEAR_SCREEN).and_then(|()| print(&text))?,
            Ok(text) if was_shown && !is_json => print(&format!("\n{text}"))?,
            Ok(text) => print(&text)?,
            Err(error) if was_shown => eprintln!("hanzo-stream: {error}"),
            Err(error) => return Err(error),
        }
        was_shown = true;
        tokio::time::sleep(pause).await;
    }
}
