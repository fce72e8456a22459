//! Operations on objects. Each attempt has a timeout; a write that failed may still have taken effect.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, ObjectStoreExt, PutMode, PutPayload};
use parking_lot::Mutex;
use stream_store_logic::buffers::BufferPool;
use stream_store_logic::tier::{Manifest, PartitionKey};
use stream_types::WallMillis;
use tokio::task::JoinHandle;

use crate::checksum::Checksum;
use crate::client::{Bucket, Client};
use crate::config::{StoreConfig, StoreUrl, join};
use crate::error::{Cause, StoreError};
use crate::link::{Lane, SMALL_BYTES_MAX, Slot};
use crate::owner::Ownership;
use crate::resend::RESEND_AFTER;
use crate::retry::Attempts;
use crate::root::Root;
use crate::runtime::RUNTIME;
use crate::status::Status;

/// The size of an upload's parts.
pub const PART_BYTES: usize = 8 << 20;
/// The most that one read returns.
pub const OBJECT_BYTES_MAX: u64 = 256 << 20;

/// A handle to the objects below one URL. Its methods may be awaited on any runtime.
#[derive(Debug, Clone)]
pub struct Store {
    pub(crate) shared: Arc<Shared>,
    pub(crate) root: Arc<Root>,
    url: Arc<StoreUrl>,
    /// What comes before a key in the library's paths.
    pub(crate) prefix: Arc<str>,
    /// As [`Shared::has_retries`], unless this handle is from [`Store::with_retries`].
    pub(crate) has_retries: bool,
    /// The silence after which a write is sent again.
    pub(crate) resend_writes_after: Duration,
    /// Where its large downloads and its [`Store::upload`]s wait for the link.
    pub(crate) lane: Lane,
}

/// What all handles of a process share.
#[derive(Debug)]
pub(crate) struct Shared {
    /// Of `hanzo.store.url`; it has the `cluster` object.
    pub(crate) main: Arc<Root>,
    pub(crate) ownership: Ownership,
    pub(crate) status: Status,
    buffers: BufferPool,
    /// The committed manifests that this broker's uploaders hold, from which a lost object is written again.
    pub(crate) led_manifests: Mutex<BTreeMap<PartitionKey, Manifest>>,
    pub(crate) has_retries: bool,
}

/// The outcome of [`Store::create`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Created {
    /// The object has the given content, from this attempt or from an earlier one that was reported as failed.
    Stored,
    /// The object exists with this other content.
    Exists(Bytes),
}

/// An entry of a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectInfo {
    /// As [`Store::get`] takes it.
    pub key: String,
    /// In bytes.
    pub size: u64,
    /// By the store's clock.
    pub modified: WallMillis,
}

impl Store {
    /// A store that retries each request after transient errors, for some seconds. Does no I/O and starts no thread.
    pub fn open(config: StoreConfig) -> Store {
        Store::with_main(config, true)
    }

    /// As [`Store::open`], for a broker: its tasks count and report each failure, and retry by themselves. Only
    /// reads are retried here, briefly.
    pub fn for_broker(config: StoreConfig) -> Store {
        Store::with_main(config, false)
    }

    fn with_main(config: StoreConfig, has_retries: bool) -> Store {
        let main = Root::new(config);
        let shared = Shared {
            main: Arc::clone(&main),
            ownership: Ownership::default(),
            status: Status::default(),
            buffers: BufferPool::default(),
            led_manifests: Mutex::default(),
            has_retries,
        };
        Store::new(Arc::new(shared), main, "")
    }

    /// The objects below another URL, with the same credentials, owner and status.
    #[must_use]
    pub fn at(&self, url: &StoreUrl) -> Store {
        let (shared, main) = (Arc::clone(&self.shared), &self.shared.main);
        match url.below(&main.config.url) {
            Some(directory) => Store::new(shared, Arc::clone(main), &directory),
            None => Store::new(shared, Root::new(StoreConfig { url: url.clone(), ..main.config.clone() }), ""),
        }
    }

    pub(crate) fn new(shared: Arc<Shared>, root: Arc<Root>, directory: &str) -> Store {
        let url = if directory.is_empty() { root.config.url.clone() } else { root.config.url.join(directory) };
        let prefix = match &url {
            StoreUrl::Bucket { prefix, .. } => prefix.as_str().into(),
            StoreUrl::Directory(_) => directory.into(),
        };
        let has_retries = shared.has_retries;
        Store {
            shared,
            root,
            url: Arc::new(url),
            prefix,
            has_retries,
            resend_writes_after: RESEND_AFTER,
            lane: Lane::Recovery,
        }
    }

    /// A handle that retries like that of [`Store::open`], for a step of many requests that is not repeated as a whole.
    pub(crate) fn with_retries(&self) -> Store {
        Store { has_retries: true, ..self.clone() }
    }

    /// A handle for a caller that soon replaces or deletes what it writes: once a second attempt at a write has
    /// succeeded, the store may still carry out the first.
    pub(crate) fn resending_writes_after(self, wait: Duration) -> Store {
        Store { resend_writes_after: wait, ..self }
    }

    pub(crate) fn in_lane(self, lane: Lane) -> Store {
        Store { lane, ..self }
    }

    /// Waits until the link has room for an upload. The caller keeps the slot for as long as it holds the `bytes`.
    pub(crate) async fn upload_slot(&self, lane: Lane, bytes: usize) -> Slot {
        self.root.link.up.slot(lane, bytes).await
    }

    /// The recent speed of all large uploads together, while there were any.
    pub fn upload_bytes_per_second(&self) -> Option<f64> {
        self.root.link.up.bytes_per_second()
    }

    /// Where its objects are.
    pub fn url(&self) -> &StoreUrl {
        &self.url
    }

    /// For large transfers.
    pub fn buffers(&self) -> &BufferPool {
        &self.shared.buffers
    }

    /// Runs a task on the store's runtime.
    pub fn spawn<F: Future<Output: Send + 'static> + Send + 'static>(&self, task: F) -> JoinHandle<F::Output> {
        RUNTIME.spawn(task)
    }

    /// Waits for a future, on a thread that belongs to no runtime.
    pub fn block_on<F: Future>(&self, future: F) -> F::Output {
        RUNTIME.block_on(future)
    }

    /// Writes an object unless it exists.
    pub async fn create(&self, key: &str, bytes: Bytes) -> Result<Created, StoreError> {
        self.root.retry_transient(Attempts::AFTER_CONFLICT, || self.create_once(key, bytes.clone())).await
    }

    async fn create_once(&self, key: &str, bytes: Bytes) -> Result<Created, StoreError> {
        if self.write(key, bytes.clone().into(), PutMode::Create).await? {
            return Ok(Created::Stored);
        }
        match self.get(key).await {
            Ok(existing) if existing == bytes => Ok(Created::Stored),
            Ok(existing) => Ok(Created::Exists(existing)),
            // S3 also reports a conflict with a write that is in flight.
            Err(StoreError::NotFound { .. }) => Err(StoreError::Unavailable {
                url: self.root.url(),
                reason: "two writes conflicted".to_owned(),
                cause: Cause::Conflict,
            }),
            Err(error) => Err(error),
        }
    }

    /// Writes or replaces an object.
    pub async fn put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.write(key, bytes.into(), PutMode::Overwrite).await.map(drop)
    }

    /// Has the store copy an object of at most [`OBJECT_BYTES_MAX`].
    pub(crate) async fn copy(&self, original: &str, key: &str) -> Result<(), StoreError> {
        let (client, from, to) = (self.root.client().await?, self.path(original)?, self.path(key)?);
        if !client.can_copy() {
            return Err(StoreError::Other("this kind of store is not asked to copy".to_owned()));
        }

        self.root.check_directory().await?;
        self.restrict_modes(key).await?;
        let copied = self.root.run(PART_BYTES as u64, async move { client.objects().copy(&from, &to).await }).await?;
        self.found(original, copied).await
    }

    /// The size of an object in bytes.
    pub async fn size(&self, key: &str) -> Result<u64, StoreError> {
        self.small_request(|| self.size_once(key)).await
    }

    async fn size_once(&self, key: &str) -> Result<u64, StoreError> {
        let (client, path) = (self.root.client().await?, self.path(key)?);
        let meta = self.root.run(0, async move { client.objects().head(&path).await }).await?;
        match self.found(key, meta).await {
            Err(StoreError::NotFound { .. }) if !self.root.is_directory() => Box::pin(self.size_by_get(key)).await,
            meta => Ok(meta?.size),
        }
    }

    /// The response to a HEAD has no body, so only a GET tells a missing object from a missing bucket.
    async fn size_by_get(&self, key: &str) -> Result<u64, StoreError> {
        let client = self.root.client().await?;
        let path = self.path(key)?;
        let response =
            self.root.run(0, async move { client.objects().get_opts(&path, GetOptions::new()).await }).await?;
        Ok(self.found(key, response).await?.meta.size)
    }

    /// Deletes an object, if it exists.
    pub async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.request(|| self.delete_once(key)).await
    }

    pub(crate) async fn delete_once(&self, key: &str) -> Result<(), StoreError> {
        let (client, path) = (self.root.client().await?, self.path(key)?);
        self.root.check_directory().await?;
        let deleted = self.root.run(0, async move { client.delete(&path).await }).await?;
        match self.found(key, deleted).await {
            Err(StoreError::NotFound { .. }) => Ok(()),
            other => other,
        }
    }

    pub(crate) fn path(&self, key: &str) -> Result<Path, StoreError> {
        Path::parse(join(&self.prefix, key))
            .map_err(|_| StoreError::Other(format!("{key:?} is not a valid object key")))
    }

    /// Returns false if the mode is `Create` and the object exists.
    pub(crate) async fn write(&self, key: &str, payload: PutPayload, mode: PutMode) -> Result<bool, StoreError> {
        let bucket = match self.root.client().await? {
            Client::Directory(files) => return Box::pin(self.write_once(files, key, payload, mode)).await,
            Client::Bucket(bucket) => bucket,
        };
        let write = |checksum| Box::pin(self.write_with(&bucket, checksum, key, &payload, &mode));

        if bucket.crc.is_on() {
            match write(Checksum::Crc64).await {
                Err(error) if bucket.crc.note_failure(&error) => {}
                written => return written,
            }
        }

        let has_checksum = bucket.puts_have_checksum.load(Ordering::Relaxed);
        match write(Checksum::sha256_if(has_checksum)).await {
            Err(error) if error.is_bad_request() && bucket.can_send_checksums() => {}
            written => return written,
        }

        let is_written = write(Checksum::sha256_if(!has_checksum)).await?;
        bucket.parts_have_checksum.store(!has_checksum, Ordering::Relaxed);
        if bucket.puts_have_checksum.swap(!has_checksum, Ordering::Relaxed) && has_checksum {
            tracing::info!("the object store {} rejects checksum headers, so writes have none", self.root.url());
        }
        Ok(is_written)
    }

    /// As [`Store::write`], with this checksum and no other.
    pub(crate) async fn write_with(
        &self,
        bucket: &Bucket,
        checksum: Checksum,
        key: &str,
        payload: &PutPayload,
        mode: &PutMode,
    ) -> Result<bool, StoreError> {
        let once = || self.write_once(bucket.objects(checksum), key, payload.clone(), mode.clone());
        self.request(|| self.root.resend_if_silent(self.resend_writes_after, once)).await
    }

    async fn write_once(
        &self,
        client: Arc<dyn ObjectStore>,
        key: &str,
        payload: PutPayload,
        mode: PutMode,
    ) -> Result<bool, StoreError> {
        let path = self.path(key)?;
        let bytes = payload.content_length();
        let is_create = mode == PutMode::Create;
        self.root.check_directory().await?;
        self.restrict_modes(key).await?;

        let put = Box::pin(async {
            let request = async move { client.put_opts(&path, payload, mode.into()).await };
            let written = self.root.run(bytes as u64, request).await?;
            self.root.check_directory().await?;
            match written {
                Ok(_) => Ok(true),
                Err(object_store::Error::AlreadyExists { .. }) if is_create => Ok(false),
                Err(error) => Err(self.root.classify(&error, None)),
            }
        });
        if bytes <= SMALL_BYTES_MAX {
            return put.await;
        }

        // A server may refuse a create before it has read the body.
        self.root.link.up.measure(put, |is_written| if *is_written { bytes } else { 0 }).await
    }

    /// An object is reported as missing only from a store that is there.
    pub(crate) async fn found<T>(&self, key: &str, result: object_store::Result<T>) -> Result<T, StoreError> {
        let error = match result {
            Ok(value) => return Ok(value),
            Err(error) => self.root.classify(&error, Some(key)),
        };
        self.root.check_directory().await?;
        Err(error)
    }
}
