//! The errors of commands, and their warnings.

pub use stream_admin::AdminError as CliError;
pub(crate) use stream_admin::error::{Tried, short_reason};

use crate::output::escaped;

/// Names a partition that a command leaves out, on stderr.
pub(crate) fn warn_offline(topic: &str, partition: i32, reason: &str) {
    let topic = escaped(topic);
    eprintln!(
        "hanzo-stream: warning: partition {topic}-{partition} is offline: {reason}; 'hanzo-stream cluster status' shows what is wrong"
    );
}
