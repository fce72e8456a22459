//! The client instances that push metrics to this broker.

use stream_console::{ClientInstance, ClientMetric};
use stream_security::acl::ResourceType;

use super::Reporter;
use crate::features::client_metrics::Pushed;

impl Reporter<'_> {
    /// Only the instance `selected` comes with its values.
    pub(super) fn client_instances(self, selected: Option<&str>) -> Vec<ClientInstance> {
        let snapshot = self.broker.client_metrics.snapshot(self.broker.clock.monotonic());
        let instances = snapshot.instances.iter().map(|pushed| ClientInstance {
            instance_id: pushed.instance_id.clone(),
            client_id: pushed.client_id.clone(),
            user: pushed.user.clone(),
            broker: self.broker.node_id().get(),
            pushed_at: pushed.at.0,
            series: pushed.series.len(),
            metrics: (selected == Some(pushed.instance_id.as_str())).then(|| self.visible_metrics(pushed)),
        });
        instances.collect()
    }

    fn visible_metrics(self, pushed: &Pushed) -> Vec<ClientMetric> {
        let is_hidden = |(name, value): &(String, String)| name == "topic" && !self.sees(ResourceType::Topic, value);
        let visible = pushed.series.iter().filter(|(key, _)| !key.labels.iter().any(is_hidden));
        let metrics = visible.map(|(key, sample)| ClientMetric {
            name: key.name.clone(),
            labels: key.labels.iter().cloned().collect(),
            value: sample.value,
        });
        metrics.collect()
    }
}
