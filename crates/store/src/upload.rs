//! Writes an object of any size in parts of [`PART_BYTES`]. The object appears only when the upload is finished.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use object_store::{MultipartUpload, ObjectStoreExt, PutMode, PutPayload};

use crate::error::StoreError;
use crate::runtime::{RUNTIME, Scoped};
use crate::store::{PART_BYTES, Store};

const PARTS_IN_FLIGHT_MAX: usize = 2;

/// An upload in progress. Dropping it aborts it; after an error it can only be dropped.
#[derive(Debug)]
pub struct Upload {
    store: Store,
    key: String,
    /// The next part. All but the last have the same size, which some servers require.
    buffered: Vec<Bytes>,
    buffered_bytes: usize,
    multipart: Option<Multipart>,
    in_flight: VecDeque<Scoped<object_store::Result<()>>>,
    /// Set while a part is being sent. If it stays set, the part is lost.
    is_broken: bool,
}

/// Aborts the library's upload unless it was completed.
struct Multipart {
    upload: Option<Box<dyn MultipartUpload>>,
    store: Store,
}

impl Store {
    /// Starts to write or replace an object.
    pub fn upload(&self, key: &str) -> Upload {
        Upload {
            store: self.clone(),
            key: key.to_owned(),
            buffered: Vec::new(),
            buffered_bytes: 0,
            multipart: None,
            in_flight: VecDeque::new(),
            is_broken: false,
        }
    }
}

impl Upload {
    /// Appends bytes, and waits while too many parts are in flight.
    pub async fn write(&mut self, mut bytes: Bytes) -> Result<(), StoreError> {
        while !bytes.is_empty() {
            if self.buffered_bytes == PART_BYTES {
                self.send_part().await?;
            }
            let piece = bytes.split_to(bytes.len().min(PART_BYTES - self.buffered_bytes));
            self.buffered_bytes += piece.len();
            self.buffered.push(piece);
        }
        Ok(())
    }

    /// Makes the object visible and durable.
    pub async fn finish(mut self) -> Result<(), StoreError> {
        if self.multipart.is_none() && !self.is_broken {
            let payload = self.take_part();
            return self.store.write(&self.key, payload, PutMode::Overwrite).await.map(drop);
        }
        self.send_part().await?;
        self.wait_until_in_flight(0).await?;
        let (root, mut multipart) = (&self.store.root, self.multipart.take().expect("a part was sent"));
        let completed = root.run(0, async move { multipart.complete().await }).await?;
        root.check_directory().await?;
        completed.map_err(|error| root.classify(&error, None))?;
        self.store.restrict_modes(&self.key).await
    }

    fn take_part(&mut self) -> PutPayload {
        self.buffered_bytes = 0;
        self.buffered.drain(..).collect()
    }

    async fn send_part(&mut self) -> Result<(), StoreError> {
        if std::mem::replace(&mut self.is_broken, true) {
            return Err(StoreError::Other(format!("the upload of {} was interrupted", self.key)));
        }
        if self.multipart.is_none() {
            self.multipart = Some(Multipart::start(&self.store, &self.key).await?);
        }
        self.wait_until_in_flight(PARTS_IN_FLIGHT_MAX - 1).await?;
        let part = self.take_part();
        let upload = self.multipart.as_mut().and_then(|multipart| multipart.upload.as_mut()).expect("it was started");
        self.in_flight.push_back(Scoped::spawn(upload.put_part(part)));
        self.is_broken = false;
        Ok(())
    }

    async fn wait_until_in_flight(&mut self, count: usize) -> Result<(), StoreError> {
        let root = &self.store.root;
        while self.in_flight.len() > count
            && let Some(part) = self.in_flight.pop_front()
        {
            root.wait(0, part).await?.map_err(|error| root.classify(&error, None))?;
        }
        Ok(())
    }
}

impl Multipart {
    async fn start(store: &Store, key: &str) -> Result<Multipart, StoreError> {
        let (root, client, path) = (&store.root, store.root.client().await?, store.path(key)?);
        root.check_directory().await?;
        store.restrict_modes(key).await?;
        let start = async move { client.put_multipart(&path).await };
        // For a directory, the library creates the file on the calling thread.
        let task = if root.is_directory() { Scoped::spawn_blocking(start) } else { Scoped::spawn(start) };
        let upload = root.wait(0, task).await?.map_err(|error| root.classify(&error, None))?;
        Ok(Multipart { upload: Some(upload), store: store.clone() })
    }

    async fn complete(&mut self) -> object_store::Result<()> {
        if let Some(upload) = &mut self.upload {
            upload.complete().await?;
        }
        self.upload = None;
        Ok(())
    }
}

impl Drop for Multipart {
    fn drop(&mut self) {
        let Some(mut upload) = self.upload.take() else { return };
        let root = Arc::clone(&self.store.root);
        // If this fails too, the parts stay until the bucket's lifecycle rule removes them.
        RUNTIME.spawn(async move { drop(root.run(0, async move { upload.abort().await }).await) });
    }
}

impl std::fmt::Debug for Multipart {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Multipart")
    }
}
