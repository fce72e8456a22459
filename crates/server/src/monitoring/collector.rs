//! The broker's metrics for the `prometheus` crate: read from today's counters and states when somebody scrapes.

use std::fmt;
use std::sync::Arc;

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;

use super::families::Families;
use super::{scrape, state};
use crate::broker::Broker;

/// Collects every family of one broker.
pub(super) struct BrokerCollector {
    broker: Arc<Broker>,
}

impl BrokerCollector {
    /// Counts nothing by itself.
    pub(super) fn new(broker: Arc<Broker>) -> BrokerCollector {
        BrokerCollector { broker }
    }
}

impl Collector for BrokerCollector {
    /// Only a registry asks, which refuses two collectors of one name. Here is one collector.
    fn desc(&self) -> Vec<&Desc> {
        Vec::new()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let state = state::take(&self.broker);
        let mut families = Families::default();
        scrape::write(&mut families, &self.broker.metrics, &state, self.broker.config.metrics);
        families.into_vec()
    }
}

impl fmt::Debug for BrokerCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("BrokerCollector")
    }
}
