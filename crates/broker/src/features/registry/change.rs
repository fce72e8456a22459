//! Decides and stores changes, one at a time, on the leader of `_schemas`.

use stream_codec::batch::BatchBuilder;
use stream_metadata::image::SCHEMAS_TOPIC;
use stream_schema::registry::{RegistryError, Request};
use stream_types::panics::isolated_fn;
use stream_types::{ErrorCode, Offset, PartitionIndex, Uuid};
use tokio::task::spawn_blocking;

use super::forward::STORE_ERROR;
use super::{REPLAY_WAIT_MAX, Schemas, SchemasPartition, Served, check_failed, restores, timed_out};
use crate::coordinators::internal_topics;

impl Schemas {
    /// The topic and the end of all acknowledged changes; none unless this broker leads and knows what is committed.
    fn high_watermark(&self) -> Option<(Uuid, Offset)> {
        let topic = SchemasPartition::find(&self.context)?.topic;
        let partition = self.context.partitions.get(topic, PartitionIndex(0))?;
        let reader = partition.reader().filter(|_| partition.is_leading() && partition.is_settled())?;
        Some((topic, reader.high_watermark()))
    }

    /// Decides and stores a change, or serves a read with everything that is stored. `None` if another broker leads.
    pub(super) async fn serve_as_leader(&self, request: Request) -> Result<Option<Served>, RegistryError> {
        if request == Request::Contexts {
            // Another broker is catching up, and need not wait for a change in progress.
            let response = self.registry().read(&request)?;
            return Ok(self.high_watermark().map(|(topic, end)| Served { response, is_changed: false, topic, end }));
        }
        let _turn = self.changing.lock().await;
        let Some(SchemasPartition { topic, leader, .. }) = SchemasPartition::find(&self.context) else {
            return Ok(None);
        };
        if leader != Some(self.context.node_id()) {
            return Ok(None);
        }
        let partition = self.context.partitions.get(topic, PartitionIndex(0));
        let Some((partition, reader)) = partition.as_ref().and_then(|partition| Some((partition, partition.reader()?)))
        else {
            return Ok(None);
        };
        let end = reader.log_end();
        if !self.wait_for(topic, end, REPLAY_WAIT_MAX).await {
            return Err(timed_out("_schemas is not fully replicated yet"));
        }

        let registry = self.registry();
        let grows = registry.grows_by(&request);
        let restores = restores::since_last_record(&self.context.image(), reader);
        let now = self.context.clock.wall();
        let decide = move || registry.decide_after_restores(&request, restores, now);
        let decided = spawn_blocking(isolated_fn(decide)).await;
        let decision = decided.unwrap_or_else(|_| Err(check_failed()))?;
        if decision.records.is_empty() {
            return Ok(Some(Served { response: decision.answer, is_changed: false, topic, end }));
        }
        // Checked only now: registering an existing schema needs no record, and returns its id.
        if self.context.image().is_read_only(SCHEMAS_TOPIC) {
            return Err(RegistryError::new(
                42205,
                "the registry is read-only while _schemas is a mirror or is demoted",
            ));
        }
        if grows {
            self.check_room_for_change().map_err(|message| RegistryError::new(42205, message))?;
        }

        let mut builder = BatchBuilder::new();
        for record in &decision.records {
            builder.push(now.0, Some(&record.key), record.value.as_deref(), &[]);
        }
        let count = i64::from(builder.record_count());
        let end = match internal_topics::append(partition, builder).await {
            Ok(base) => base.plus(count),
            Err(ErrorCode::NotLeaderOrFollower) => return Ok(None),
            Err(error) => return Err(append_failed(error)),
        };
        if restores > 0 {
            tracing::info!("schema ids skip ahead, because {SCHEMAS_TOPIC} was restored or may have lost records");
        }

        self.wait_for(topic, end, REPLAY_WAIT_MAX).await;
        Ok(Some(Served { response: decision.answer, is_changed: true, topic, end }))
    }
}

fn append_failed(error: ErrorCode) -> RegistryError {
    match error {
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => RegistryError::new(
            42201,
            "Invalid schema: it is larger than a record of _schemas may be (max.message.bytes)",
        ),
        _ => RegistryError::new(STORE_ERROR, format!("the change could not be stored: {error}")),
    }
}
