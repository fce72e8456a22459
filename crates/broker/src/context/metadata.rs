//! The metadata that this broker has applied, and the ways to wait for more.

use std::sync::Arc;

use arc_swap::ArcSwap;
use stream_metadata::MetadataImage;
use stream_types::ErrorCode;
use tokio::sync::watch;

use crate::quorum_driver::ControllerHandle;

/// Only the metadata publisher changes it.
#[derive(Debug)]
pub(crate) struct Metadata {
    /// For requests, which read it without a lock.
    image: ArcSwap<MetadataImage>,
    /// The same, for tasks that wait for a change.
    images: watch::Sender<Arc<MetadataImage>>,
    controller: ControllerHandle,
}

impl Metadata {
    pub(crate) fn new(cluster_id: &str, controller: ControllerHandle) -> Metadata {
        let image = Arc::new(MetadataImage::empty(cluster_id));
        Metadata { images: watch::Sender::new(Arc::clone(&image)), image: ArcSwap::new(image), controller }
    }

    pub(crate) fn image(&self) -> Arc<MetadataImage> {
        self.image.load_full()
    }

    /// The offset of a metadata entry that [`Metadata::image`] includes: the newest, unless the publisher is at work.
    pub(crate) fn offset(&self) -> i64 {
        (*self.controller.follow_applied().borrow()).max(0)
    }

    /// The image, now and after each change.
    pub(crate) fn changes(&self) -> watch::Receiver<Arc<MetadataImage>> {
        self.images.subscribe()
    }

    /// Waits until the entry at `offset` is applied. It has no timeout.
    pub(crate) async fn wait_for(&self, offset: i64) {
        // The sender lives as long as `self`.
        let _ = self.controller.follow_applied().wait_for(|applied| (*applied).max(0) >= offset).await;
    }

    /// Waits until every change that any broker has acknowledged is applied here. It has no timeout.
    ///
    /// # Errors
    /// If no active controller responds.
    pub(crate) async fn catch_up(&self) -> Result<(), ErrorCode> {
        self.controller.catch_up().await
    }

    /// Shows `image` to requests and tasks. Its partitions are open.
    pub(crate) fn publish(&self, image: &Arc<MetadataImage>) {
        self.image.store(Arc::clone(image));
        self.images.send_replace(Arc::clone(image));
    }
}
