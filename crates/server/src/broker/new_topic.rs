//! Topics that a broker creates without a CreateTopics request.

use stream_metadata::controller::NewTopic;
use stream_metadata::image::SCHEMAS_TOPIC;

use super::Broker;

impl Broker {
    /// A topic with this broker's defaults. For a key that is not set here the controller's value applies: it may be another node.
    pub(crate) fn default_topic(&self, name: &str) -> NewTopic {
        let image = self.image();
        let number = |key: &str| self.static_config.configured_number(&image, key).unwrap_or(-1);
        let partition_count =
            if name == SCHEMAS_TOPIC { 1 } else { i32::try_from(number("num.partitions")).unwrap_or(i32::MAX) };
        NewTopic::new(name, partition_count, i16::try_from(number("default.replication.factor")).unwrap_or(i16::MAX))
    }
}
