//! The object store's side of `consume --archive` and `topics stats --archive`.

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use stream_cli::{ArchiveObject, ArchiveStore};
use stream_codec::batch::Batch;
use stream_config::ServerConfig;
use stream_store::{Store, StoreError};
use stream_store_logic::archive::{ArchiveError, ArchivedPartition, read_batch};
use stream_types::{PartitionIndex, Uuid};

use crate::offline::{NO_STORE, OfflineError};
use crate::verify_archive::listing::Listing;

/// The archive that a broker's configuration names.
#[derive(Debug)]
pub struct StoredArchive(Store);

impl StoredArchive {
    /// Sends no request.
    ///
    /// # Errors
    /// If the configuration has no object store.
    pub fn open(config: &ServerConfig) -> Result<StoredArchive, OfflineError> {
        let (Some(settings), Some(url)) = (&config.store, &config.archive_url) else {
            return Err(OfflineError::Refused(NO_STORE.to_owned()));
        };
        Ok(StoredArchive(Store::open(settings.clone()).at(url)))
    }

    pub(crate) fn into_store(self) -> Store {
        self.0
    }
}

impl ArchiveStore for StoredArchive {
    fn list<'a>(&'a self, topic: &'a str, topic_id: Uuid) -> LocalBoxFuture<'a, Result<Vec<ArchiveObject>, String>> {
        Box::pin(async move {
            let listing = Listing::read(&self.0, topic).await.map_err(|error| error.to_string())?;

            let mut objects = Vec::new();
            for (_, partition) in listing.partitions().filter(|(id, _)| *id == topic_id) {
                objects.extend(listing.of((topic_id, partition)).iter().map(|object| ArchiveObject {
                    key: object.key.clone(),
                    topic: topic.to_owned(),
                    topic_id,
                    partition,
                    first_offset: object.first_offset,
                    day: object.day,
                }));
            }
            Ok::<_, String>(objects)
        })
    }

    fn download<'a>(&'a self, object: &'a ArchiveObject) -> LocalBoxFuture<'a, Result<Option<Bytes>, String>> {
        Box::pin(async move {
            match self.0.get(&object.key).await {
                Ok(bytes) => Ok(Some(bytes)),
                Err(StoreError::NotFound { .. }) => Ok(None),
                Err(error) => Err(error.to_string()),
            }
        })
    }

    fn unpack(&self, object: &ArchiveObject, bytes: &[u8]) -> Result<Batch, String> {
        let partition = ArchivedPartition {
            topic: object.topic.clone(),
            topic_id: object.topic_id,
            partition: PartitionIndex(object.partition),
        };
        read_batch(&partition, &object.key, bytes).map_err(|error| match error {
            // The error's own advice is for the object that a broker is about to write.
            ArchiveError::Damaged { key, reason } => format!("the object {key} is damaged: {reason}"),
            error => error.to_string(),
        })
    }
}
