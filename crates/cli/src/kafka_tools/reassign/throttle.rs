//! `--throttle`: configurations that bound how fast replicas are copied, as Kafka's tool sets them.

use stream_admin::reassign::throttle::ThrottledReplicas;
use stream_client::Client;

use super::plan::Replicas;
use crate::kafka_tools::error::ToolError;
use crate::output::print_raw;

pub(super) const WARNING: &str = "Warning: You must run --verify periodically, until the reassignment completes, to ensure the throttle is removed.\n";

/// Bounds what these moves copy to so many bytes per second and broker.
pub(super) async fn set(
    client: &Client,
    rate: i64,
    current: &[Replicas],
    wanted: &[Replicas],
) -> Result<(), ToolError> {
    print_raw(WARNING)?;
    let mut replicas = ThrottledReplicas::default();
    for one in wanted {
        let now = current.iter().find(|now| (&now.topic, now.partition) == (&one.topic, one.partition));
        replicas.add(&one.topic, one.partition, now.map_or(&[], |now| &now.replicas), &one.replicas);
    }
    for (resource, changes) in replicas.changes(rate) {
        client.alter_configs(&resource, &changes, false).await?;
    }
    Ok(print_raw(&format!("The inter-broker throttle limit was set to {rate} B/s\n"))?)
}
