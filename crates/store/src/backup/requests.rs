//! Sends the requests of a backup checkpoint.
//!
//! The machine makes one request at a time. Uploads and deletions of data objects are reported to it as done when they
//! begin, so that several are in flight. Any other request first waits for the uploads, which keeps a manifest behind
//! the objects that it names.

use std::sync::Arc;

use bytes::Bytes;
use stream_store_logic::backup::{Key, KeySet, Request, Response, Writer};
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep};

use super::{BackupStatus, Host};
use crate::error::unless_damaged;
use crate::link::{Lane, Slot};
use crate::{ObjectInfo, Store, StoreError, Task, backoff};

/// The subject of failures to delete, which must stay visible while uploads succeed.
const OLD_OBJECTS: &str = "old objects";
/// An hour of the tail expires at once, and the next backup waits for its deletion.
const DELETIONS_MAX: usize = 16;
/// A deletion that fails so often ends those of its round. Fewer would end them early in a store that fails now and then.
const DELETE_ATTEMPTS_MAX: u32 = 5;

/// Dropping it cancels what is in flight.
pub(super) struct Requests<H> {
    sender: Arc<Sender<H>>,
    /// Each ends when its object is stored, or after a takeover.
    uploads: JoinSet<()>,
    /// Each says whether it has succeeded.
    deletions: JoinSet<bool>,
}

struct Sender<H> {
    store: Store,
    status: BackupStatus,
    host: Arc<H>,
    writer: Writer,
    is_continuous: bool,
}

/// The size of the data object that the request writes, if it does.
pub(super) fn data_bytes(request: &Request) -> Option<usize> {
    match request {
        Request::Put(key, bytes) | Request::Copy { key, bytes, .. } if is_data(key) => Some(bytes.len()),
        _ => None,
    }
}

impl<H: Host> Requests<H> {
    pub(super) fn new(
        store: &Store,
        status: &BackupStatus,
        host: &Arc<H>,
        writer: Writer,
        is_continuous: bool,
    ) -> Self {
        let sender =
            Sender { store: store.clone(), status: status.clone(), host: Arc::clone(host), writer, is_continuous };
        Requests { sender: Arc::new(sender), uploads: JoinSet::new(), deletions: JoinSet::new() }
    }

    pub(super) async fn send(&mut self, request: Request) -> Response {
        if let Some(bytes) = data_bytes(&request) {
            let slot = self.sender.store.upload_slot(Lane::Checkpoint, bytes).await;
            while let Some(ended) = self.uploads.try_join_next() {
                assert_stored(ended);
            }
            self.uploads.spawn(Arc::clone(&self.sender).upload(request, slot));
            return Response::Done;
        }

        while let Some(ended) = self.uploads.join_next().await {
            assert_stored(ended);
        }
        match request {
            Request::Delete(key) if is_data(&key) => self.delete_data(key).await,
            Request::Delete(_) => self.sender.send(request, OLD_OBJECTS).await,
            _ => self.sender.send(request, "").await,
        }
    }

    /// Returns whether all have succeeded.
    pub(super) async fn finish_deletions(&mut self) -> bool {
        let mut have_succeeded = true;
        while let Some(deleted) = self.deletions.join_next().await {
            have_succeeded &= matches!(deleted, Ok(true));
        }
        have_succeeded
    }

    /// Data objects are deleted a few at a time, in any order: the manifests that named them are gone.
    async fn delete_data(&mut self, key: String) -> Response {
        let store = self.sender.store.clone();
        if self.deletions.len() >= DELETIONS_MAX && !matches!(self.deletions.join_next().await, Some(Ok(true))) {
            return Response::Failed;
        }
        if let Err(error) = store.check_owner().await {
            store.failed(Task::Backup, OLD_OBJECTS, &error);
            return Response::Failed;
        }

        if self.sender.is_current() && !self.sender.host.is_deletion_suspended() {
            self.deletions.spawn(async move {
                let deleted = delete(&store, &key).await;
                match &deleted {
                    Ok(()) => store.succeeded(Task::Backup, OLD_OBJECTS),
                    Err(error) => store.failed(Task::Backup, OLD_OBJECTS, error),
                }
                deleted.is_ok()
            });
        }
        Response::Done
    }
}

impl<H: Host> Sender<H> {
    /// False for good after a takeover. Every request fails then, so no manifest follows an upload that was given up.
    fn is_current(&self) -> bool {
        self.host.writer() == self.writer
    }

    async fn upload(self: Arc<Self>, request: Request, _slot: Slot) {
        let mut failures = 0u32;
        while self.send(request.clone(), "").await == Response::Failed && self.is_current() {
            failures = failures.saturating_add(1);
            sleep(backoff(failures)).await;
        }
    }

    async fn send(&self, request: Request, subject: &str) -> Response {
        match Box::pin(self.attempt(request)).await {
            Ok(response) => {
                self.store.succeeded(Task::Backup, subject);
                response
            }
            Err(error) => {
                self.store.failed(Task::Backup, subject, &error);
                Response::Failed
            }
        }
    }

    /// The owner is checked before every write, because a round can outlast a restore or a takeover.
    async fn attempt(&self, request: Request) -> Result<Response, StoreError> {
        let store = &self.store;
        match &request {
            // As for the tail: a data object publishes nothing, and the manifest that names it renews the claim first.
            Request::Put(key, _) if self.is_continuous && is_data(key) => {
                store.check_owner_recently().await?;
            }
            Request::Put(key, _) | Request::Copy { key, .. } => match store.check_write(key).await {
                // A cluster that has lost its quorum needs its backups most.
                Err(StoreError::NoController) => store.check_owner().await?,
                checked => checked?,
            },
            Request::Delete(_) => store.check_owner().await?,
            Request::Get(_) | Request::Size(_) | Request::List(_) => {}
        }
        match request {
            _ if !self.is_current() => Ok(Response::Failed),
            Request::Get(key) if is_data(&key) => {
                unless_damaged(store.clone().in_lane(Lane::Checkpoint).get_large(&key).await).map(Response::Object)
            }
            Request::Get(key) => unless_damaged(store.get(&key).await).map(Response::Object),
            Request::Size(key) => unless_damaged(store.size(&key).await).map(Response::Size),
            Request::List(directory) => list(store, &directory).await.map(Response::Keys),
            Request::Put(key, bytes) => self.put(&key, bytes).await,
            Request::Copy { original, key, bytes } => match store.copy(&original, &key).await {
                Ok(()) => {
                    let mut state = self.status.0.lock();
                    state.checkpoint_bytes += bytes.len() as u64;
                    state.uploaded_at = Some(Instant::now());
                    Ok(Response::Done)
                }
                // The original may have expired, and not every server copies.
                Err(_) => self.put(&key, bytes).await,
            },
            // A later sweep finds the object again.
            Request::Delete(_) if self.host.is_deletion_suspended() => Ok(Response::Done),
            Request::Delete(key) => delete(store, &key).await.map(|()| Response::Done),
        }
    }

    async fn put(&self, key: &str, bytes: Bytes) -> Result<Response, StoreError> {
        let size = bytes.len() as u64;
        self.store.put(key, bytes).await?;
        let mut state = self.status.0.lock();
        state.checkpoint_bytes += size;
        (state.uploaded_bytes, state.uploaded_at) = (state.uploaded_bytes + size, Some(Instant::now()));
        Ok(Response::Done)
    }
}

fn assert_stored(upload: Result<(), JoinError>) {
    assert!(upload.is_ok(), "no manifest follows an upload that has panicked");
}

fn is_data(key: &str) -> bool {
    matches!(Key::parse(key), Some(Key::Data(..)))
}

async fn list(store: &Store, directory: &str) -> Result<KeySet, StoreError> {
    let mut keys = KeySet::default();
    let mut add = |object: ObjectInfo| {
        Key::parse(&object.key).into_iter().for_each(|key| keys.insert(key));
        Ok(())
    };
    store.visit(directory, &mut add).await?;
    Ok(keys)
}

async fn delete(store: &Store, key: &str) -> Result<(), StoreError> {
    for failures in 1..DELETE_ATTEMPTS_MAX {
        match store.delete(key).await {
            // After a timeout, the next backup has waited long enough.
            Err(error @ StoreError::Unavailable { .. }) if error.is_transient() => sleep(backoff(failures)).await,
            deleted => return deleted,
        }
    }
    store.delete(key).await
}
