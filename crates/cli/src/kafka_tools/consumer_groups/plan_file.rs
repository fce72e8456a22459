//! Offsets as CSV: what `--export` prints and `--from-file` reads.

use std::io::{self, ErrorKind};
use std::path::Path;

use stream_client::text_file;

use super::ToolError;
use crate::offsets_csv;

/// The new offsets of each group.
pub(super) type Plan = offsets_csv::Offsets;

/// Lines of `topic,partition,offset` where there is but one group, and of `group,topic,partition,offset`.
pub(super) fn read(file: &str, only: Option<&String>) -> Result<Plan, ToolError> {
    let unreadable = |error: io::Error| match error.kind() {
        ErrorKind::InvalidData => ToolError::failed(format!("{file}: {error}")),
        _ => ToolError::failed(format!("java.io.IOException: Unable to read file {file}")),
    };
    let text = text_file::read(Path::new(file)).map_err(unreadable)?;
    offsets_csv::parse(&text, only.map(String::as_str)).map_err(|reason| ToolError::failed(format!("{file}: {reason}")))
}

/// The same, to be read again.
pub(super) fn write(plan: &Plan, is_single: bool) -> String {
    let mut text = String::new();
    for (group, offsets) in plan {
        for ((topic, partition), offset) in offsets {
            if !is_single {
                text += &format!("{group},");
            }
            text += &format!("{topic},{partition},{offset}\n");
        }
    }
    text + "\n"
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::offsets_csv::parse;

    #[test]
    fn what_was_written_is_read() {
        let group = "billing".to_owned();
        let offsets = BTreeMap::from([(("orders".to_owned(), 0), 7), (("orders".to_owned(), 1), 0)]);
        let plan = Plan::from([(group.clone(), offsets.clone())]);
        assert_eq!(write(&plan, true), "orders,0,7\norders,1,0\n\n");
        assert_eq!(parse(&write(&plan, true), Some(&group)), Ok(plan.clone()));
        assert_eq!(parse(&write(&plan, false), Some(&group)), Ok(plan.clone()));
        assert_eq!(parse(&write(&plan, false), None), Ok(plan));
    }
}
