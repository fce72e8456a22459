//! The requests of a multipart upload. In a bucket each is retried by itself, so that one failure does not cost the
//! other parts.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use object_store::multipart::PartId;
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectStoreExt, PutPayload};

use crate::checksum::Checksum;
use crate::client::{Bucket, Client, Objects};
use crate::error::StoreError;
use crate::link::Slot;
use crate::retry::Attempts;
use crate::root::Root;
use crate::runtime::{RUNTIME, Scoped};
use crate::store::Store;

/// Dropping it aborts the upload, unless that was completed.
pub(crate) struct Multipart {
    root: Arc<Root>,
    target: Option<Target>,
    parts: usize,
}

/// A part in flight. Only a part in a bucket gets an id.
pub(crate) type Part = Scoped<Result<Option<PartId>, StoreError>>;

enum Target {
    File(Box<dyn MultipartUpload>),
    /// With the upload's id.
    Object(Object, String),
}

#[derive(Clone)]
struct Object {
    root: Arc<Root>,
    bucket: Arc<Bucket>,
    path: Path,
    checksum: Checksum,
    resend_parts_after: Duration,
}

impl Multipart {
    pub(crate) async fn start(store: &Store, key: &str) -> Result<Multipart, StoreError> {
        let root = Arc::clone(&store.root);
        let path = store.path(key)?;
        root.check_directory().await?;
        store.restrict_modes(key).await?;

        match root.client().await? {
            Client::Directory(files) => {
                // The library creates the file on the calling thread.
                let task = Scoped::spawn_blocking(async move { files.put_multipart(&path).await });
                let upload = root.wait(0, task).await?.map_err(|error| root.classify(&error, None))?;
                Ok(Multipart { root, target: Some(Target::File(upload)), parts: 0 })
            }
            Client::Bucket(bucket) => {
                let checksum = bucket.checksum_of_parts();
                Multipart::start_with(store, bucket, key, checksum).await
            }
        }
    }

    /// In a bucket, with this checksum.
    pub(crate) async fn start_with(
        store: &Store,
        bucket: Arc<Bucket>,
        key: &str,
        checksum: Checksum,
    ) -> Result<Multipart, StoreError> {
        let root = Arc::clone(&store.root);
        let path = store.path(key)?;
        let resend_parts_after = store.resend_writes_after;
        let object = Object { root: Arc::clone(&root), bucket, path, checksum, resend_parts_after };

        let id = object.request((), |client, path, ()| async move { client.create_multipart(&path).await }).await?;
        Ok(Multipart { root, target: Some(Target::Object(object, id)), parts: 0 })
    }

    /// Sends a part of a probe, and waits for it.
    pub(crate) async fn put_small_part(
        &mut self,
        store: &Store,
        payload: PutPayload,
    ) -> Result<Option<PartId>, StoreError> {
        let slot = store.upload_slot(store.lane, payload.content_length()).await;
        self.put_part(payload, slot).join().await.map_err(|error| StoreError::Other(error.to_string()))?
    }

    pub(crate) fn put_part(&mut self, payload: PutPayload, slot: Slot) -> Part {
        let root = Arc::clone(&self.root);
        let bytes = payload.content_length();
        let index = self.parts;
        self.parts += 1;

        match self.target.as_mut().expect("the upload is open") {
            Target::File(upload) => {
                let part = upload.put_part(payload);
                Scoped::spawn(async move {
                    let _slot = slot;
                    let write = async { root.run(0, part).await?.map_err(|error| root.classify(&error, None)) };
                    root.link.up.measure(Box::pin(write), |()| bytes).await.map(|()| None)
                })
            }
            Target::Object(object, id) => {
                let object = object.clone();
                let id = id.clone();
                Scoped::spawn(async move {
                    let _slot = slot;
                    object.put_part(id, index, payload).await.map(Some)
                })
            }
        }
    }

    /// As dropping it, with the outcome.
    pub(crate) async fn abort(mut self) -> Result<(), StoreError> {
        self.target.take().expect("the upload is open").abort(Arc::clone(&self.root)).await
    }

    pub(crate) async fn complete(mut self, parts: Vec<PartId>) -> Result<(), StoreError> {
        // The target stays in place during the request, so that a failure aborts the upload on drop.
        if let Some(Target::Object(object, id)) = &self.target {
            let object = object.clone();
            let upload = (id.clone(), parts);
            object
                .request(upload, |client, path, (id, parts)| async move {
                    client.complete_multipart(&path, &id, parts).await
                })
                .await?;
        }

        let Some(Target::File(mut upload)) = self.target.take() else { return Ok(()) };
        let completed = self.root.run(0, async move { upload.complete().await }).await?;
        self.root.check_directory().await?;
        completed.map(drop).map_err(|error| self.root.classify(&error, None))
    }
}

impl Object {
    async fn put_part(&self, id: String, index: usize, payload: PutPayload) -> Result<PartId, StoreError> {
        let bytes = payload.content_length();
        let send = |client: Arc<dyn Objects>, path, (id, payload)| async move {
            client.put_part(&path, &id, index, payload).await
        };
        let once =
            || self.root.link.up.measure(Box::pin(self.attempt((id.clone(), payload.clone()), send)), move |_| bytes);
        self.retry(|| self.root.resend_if_silent(self.resend_parts_after, once)).await
    }

    /// Each attempt gets a copy of `arguments`.
    async fn request<A: Clone, T: Send + 'static, F: Future<Output = object_store::Result<T>> + Send + 'static>(
        &self,
        arguments: A,
        send: impl Fn(Arc<dyn Objects>, Path, A) -> F,
    ) -> Result<T, StoreError> {
        self.retry(|| self.attempt(arguments.clone(), &send)).await
    }

    async fn attempt<A, T: Send + 'static, F: Future<Output = object_store::Result<T>> + Send + 'static>(
        &self,
        arguments: A,
        send: impl Fn(Arc<dyn Objects>, Path, A) -> F,
    ) -> Result<T, StoreError> {
        let request = send(self.bucket.objects(self.checksum), self.path.clone(), arguments);
        self.root.run(0, request).await?.map_err(|error| self.root.classify(&error, None))
    }

    /// After a refusal that may be about the checksum, the next upload has another.
    async fn retry<T, F: Future<Output = Result<T, StoreError>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T, StoreError> {
        let result = Box::pin(self.root.retry_transient(Attempts::MANY, attempt)).await;
        match (&result, self.checksum) {
            (Err(error), Checksum::Crc64) => _ = self.bucket.crc.note_failure(error),
            (Err(error), Checksum::None | Checksum::Sha256) if error.is_bad_request() => {
                self.bucket.parts_have_checksum.store(self.checksum == Checksum::None, Ordering::Relaxed);
            }
            _ => {}
        }
        result
    }
}

impl Drop for Multipart {
    fn drop(&mut self) {
        let Some(target) = self.target.take() else { return };

        // If this fails too, the parts stay until the bucket's lifecycle rule removes them.
        RUNTIME.spawn(target.abort(Arc::clone(&self.root)));
    }
}

impl Target {
    async fn abort(self, root: Arc<Root>) -> Result<(), StoreError> {
        match self {
            Target::File(mut upload) => {
                root.run(0, async move { upload.abort().await }).await?.map_err(|error| root.classify(&error, None))
            }
            Target::Object(object, id) => {
                // It is signed, because a policy against unsigned payloads may have ended the upload. Its failure
                // says nothing about checksums.
                let object = Object { checksum: Checksum::None, ..object };
                let abort =
                    |client: Arc<dyn Objects>, path, id| async move { client.abort_multipart(&path, &id).await };
                Box::pin(root.retry_transient(Attempts::MANY, || object.attempt(id.clone(), abort))).await
            }
        }
    }
}

impl std::fmt::Debug for Multipart {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Multipart")
    }
}
