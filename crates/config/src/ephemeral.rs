//! What `--ephemeral` sets.

use super::settings::Settings;

/// What nobody gave: free ports, and no waiting for what a test does not need.
const SETTINGS: [(&str, &str); 5] = [
    ("listeners", "PLAINTEXT://127.0.0.1:0"),
    ("hanzo.http.listener", "127.0.0.1:0"),
    ("hanzo.registry.listener", "127.0.0.1:0"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("hanzo.flush.policy", "never"),
];

/// Gives what an ephemeral broker needs to the keys that no source gave.
pub(super) fn infer(settings: &mut Settings) {
    for (key, text) in SETTINGS {
        settings.infer(key, text, "--ephemeral");
    }
}
