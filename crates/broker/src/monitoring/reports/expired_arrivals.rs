//! Notes about producers whose records have expired before they arrive.

use stream_admin::figure::duration;
use stream_admin::problems::Note;
use stream_admin::time::format_moment;
use stream_metadata::config_def::effective_topic_config;
use stream_security::acl::ResourceType;
use stream_types::ProblemKind;

use super::Reporter;
use super::refused_records::name_client;
use crate::telemetry::expired_arrivals::ExpiredArrival;

impl Reporter<'_> {
    /// For a user with Describe on the cluster, which also shows the clients.
    pub(super) fn expired_arrivals(self) -> Vec<Note> {
        let now = self.broker.clock.now();
        let image = self.broker.image();
        let mut notes = Vec::new();

        for ExpiredArrival { topic, client, batch, at } in self.broker.metrics.expired_arrivals.reported(now.monotonic)
        {
            if image.topic(&topic).is_none() || !self.sees(ResourceType::Topic, &topic) {
                continue;
            }

            // A longer retention is the remedy for a backfill, and ends the note.
            let config = effective_topic_config(&image, &self.broker.static_config, &topic);
            let age_ms = now.wall.0.saturating_sub(batch.timestamp);
            if !config.cleanup_policy.delete || !(0..age_ms).contains(&config.retention_ms) {
                continue;
            }

            let client = name_client(client.as_ref());
            let message = format!(
                "topic {topic} got records from {client} that had expired already, last {} ago, with the timestamp {}: they stay for only \
                 {}; send timestamps in milliseconds, or raise retention.ms to keep a backfill",
                duration(now.monotonic.since(at).as_secs_f64()),
                format_moment(batch.timestamp),
                duration(batch.grace_ms as f64 / 1e3),
            );
            notes.push(Note { kind: ProblemKind::ExpiredOnArrival.to_string(), topic, cause: client, message });
        }
        notes
    }
}
