//! Gives the repair of a log the batches that the object store has of it.

use std::ops::Range;

use stream_remote::tier::PartitionKey;
use stream_store::StoreError;
use stream_store::read::Stored;
use stream_types::Offset;

use super::{StoreState, claims};

impl StoreState {
    /// Reads the first batches of `offsets`, which is not empty, from the tier or else from a backup. Without a store they are absent.
    ///
    /// # Errors
    /// When the store has not answered: it is unreachable, it is not this cluster's, or a manifest or an index is unreadable.
    pub(crate) async fn read_stored(&self, key: PartitionKey, offsets: Range<Offset>) -> Result<Stored, StoreError> {
        let (Some(store), Some(reader)) = (&self.client, self.remote_reads.reader().cloned()) else {
            return Ok(Stored::Absent { until: offsets.end });
        };
        let image = self.context.image();
        let owner = claims::owner(&image);
        let tiered = image.tiered(key.topic_id, key.partition);
        let read = store.spawn(async move { reader.read_stored(&owner, key, tiered, offsets).await });
        let stored = read.await.map_err(|error| StoreError::Other(error.to_string()))??;
        // A backup drops what has been tiered. After a commit, both may have been read at the moment when they lacked the offsets.
        if matches!(stored, Stored::Absent { .. }) && self.context.image().tiered(key.topic_id, key.partition) != tiered
        {
            return Err(StoreError::Other("the partition's tiered segments changed during the read".to_owned()));
        }
        Ok(stored)
    }
}
