//! Whether this broker could restart: it loads its configuration again as a start would, with the certificates,
//! the catalog and the password files that it names.
//!
//! Under systemd the configuration is the service's private copy from its start, so edits of that file are not seen.

use std::fs;

use stream_admin::checklist::Verdict;
use stream_config::{ConfigError, Loaded, ServerConfig, Warning};

use super::or_ok;
use crate::broker::Broker;
use crate::load_config;

const REMEDY: &str = "correct the broker's files, and do not restart it before that";

/// The error of a catalog can name any of its topics and groups, so it is quoted only if the user `sees_everything`.
pub(super) fn check(broker: &Broker, sees_everything: bool) -> Vec<Verdict> {
    let running = &broker.config;
    let Some(arguments) = running.arguments.as_ref().filter(|_| !running.is_ephemeral) else {
        return vec![Verdict::ok("this broker does not restart")];
    };

    // A pipe has been read to its end, or would block.
    if arguments.config_file.iter().any(|path| fs::metadata(path).is_ok_and(|file| !file.is_file())) {
        return vec![Verdict::ok("the configuration is not a file, so it was not read again")];
    }

    let Loaded { config, warnings } = match load_config(arguments) {
        Ok(loaded) => loaded,
        Err(ConfigError::Catalog { path, error }) if !sees_everything => {
            let (path, position) = (path.display(), error.at);
            let message =
                format!("a start would fail: {path} {position}: the details need Describe on all topics and groups");
            return vec![Verdict::warning(message, REMEDY)];
        }
        Err(error) => return vec![Verdict::warning(format!("a start would fail: {error}"), REMEDY)],
    };

    // Its listeners usually share one certificate.
    let other_name = warnings.iter().find(|warning| matches!(warning, Warning::OtherName { .. }));
    let reasons = other_name.map(ToString::to_string).into_iter().chain(identity_changes(running, &config));
    let found = reasons.map(|reason| Verdict::warning(format!("with the files as they are, {reason}"), REMEDY));
    or_ok(found.collect(), "the files that a start reads are valid")
}

/// Edits with which the broker would be refused its data, or start without it.
fn identity_changes(running: &ServerConfig, edited: &ServerConfig) -> Vec<String> {
    let mut changes = Vec::new();
    if edited.node_id != running.node_id {
        changes.push(format!("node.id would be {} instead of {}", edited.node_id, running.node_id));
    }
    if let (Some(old), Some(new)) = (&running.cluster_id, &edited.cluster_id)
        && old != new
    {
        changes.push(format!("hanzo.cluster.id would be {new} instead of {old}"));
    }

    let dropped = running.log_dirs.iter().filter(|dir| !edited.log_dirs.contains(dir));
    changes.extend(dropped.map(|dir| format!("log.dirs would lack {}", dir.display())));
    changes
}
