//! Gives the recovery of a log, and `topics restore`, the batches that the object store has of it.

use std::ops::Range;
use std::sync::Arc;

use stream_store::backup::{Backups, JOINED_PIECES_MAX, SharedBackups};
use stream_store::read::{RemoteReader, Stored};
use stream_store::{Store, StoreError};
use stream_store_logic::backup::{PartitionId, RestorePlan};
use stream_store_logic::tier::PartitionKey;
use stream_types::{Offset, WallMillis};

use super::{StoreState, claims};

impl StoreState {
    /// While the result lives, repairs share what they have read of the backups.
    pub(crate) fn share_backups(&self) -> Arc<SharedBackups> {
        let mut known = self.shared_backups.lock();
        let shared = known.upgrade().unwrap_or_default();
        *known = Arc::downgrade(&shared);
        shared
    }

    /// Runs requests on the store's runtime.
    ///
    /// # Errors
    /// Theirs; also without a store.
    pub(crate) async fn request<T: Send + 'static, F: Future<Output = Result<T, StoreError>> + Send + 'static>(
        &self,
        requests: impl FnOnce(Store, RemoteReader) -> F,
    ) -> Result<T, StoreError> {
        let (Some(store), Some(reader)) = (&self.client, self.remote_reads.reader()) else {
            return Err(StoreError::Other("hanzo.store.url is not set".to_owned()));
        };
        let running = store.spawn(Box::pin(requests(store.clone(), reader.clone())));
        running.await.map_err(|error| StoreError::Other(error.to_string()))?
    }

    /// The backups as they are now.
    ///
    /// # Errors
    /// When the store has not answered, or is not this cluster's.
    pub(crate) async fn read_backups(&self) -> Result<Arc<Backups>, StoreError> {
        let shared = self.share_backups();
        self.request(|store, _| async move { shared.read(&store).await }).await
    }

    /// What the backups of this cluster's generation have of a partition, and up to when that is complete.
    pub(crate) fn backup_of(&self, backups: &Backups, key: PartitionKey) -> Option<(RestorePlan, WallMillis)> {
        let (image, id) = (self.context.image(), PartitionId { topic_id: key.topic_id, index: key.partition });
        let (found, entry) = *backups.entries(&claims::owner(&image), id).first()?;
        let mut plan = RestorePlan::new(found.manifest.writer, entry);
        image.tiered(id.topic_id, id.index).into_iter().for_each(|range| plan.skip_tiered(range));
        Some((plan, entry.as_of.unwrap_or(found.time)))
    }

    /// See [`RemoteReader::read_planned`].
    pub(crate) async fn read_planned(
        &self,
        key: PartitionKey,
        plan: &RestorePlan,
        from: Offset,
    ) -> Result<Stored, StoreError> {
        // A plan can have many pieces, and one read needs only the first few.
        let pieces =
            plan.pieces.iter().copied().filter(|(_, piece)| piece.end > from).take(1 + JOINED_PIECES_MAX).collect();
        let plan = RestorePlan { pieces, append_times: Vec::new(), ..*plan };
        self.request(|_, reader| async move { reader.read_planned(key, &plan, from).await }).await
    }

    /// Reads the first batches of `offsets`, which is not empty, from the tier or else from a backup. Without a store they are absent.
    ///
    /// # Errors
    /// When the store has not answered: it is unreachable, it is not this cluster's, or a manifest or an index is unreadable.
    pub(crate) async fn read_stored(&self, key: PartitionKey, offsets: Range<Offset>) -> Result<Stored, StoreError> {
        if self.client.is_none() {
            return Ok(Stored::Absent { until: offsets.end });
        }
        let (image, shared) = (self.context.image(), self.share_backups());
        let (owner, tiered) = (claims::owner(&image), image.tiered(key.topic_id, key.partition));
        let read =
            |_, reader: RemoteReader| async move { reader.read_stored(&shared, &owner, key, tiered, offsets).await };
        let stored = self.request(read).await?;
        // A backup drops what has been tiered. After a commit, both may have been read at the moment when they lacked the offsets.
        if matches!(stored, Stored::Absent { .. }) && self.context.image().tiered(key.topic_id, key.partition) != tiered
        {
            return Err(StoreError::Other("the partition's tiered segments changed during the read".to_owned()));
        }
        Ok(stored)
    }
}
