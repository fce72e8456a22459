//! Writes an object of any size in parts of [`PART_BYTES`]. The object appears only when the upload is finished.

use std::collections::VecDeque;

use bytes::Bytes;
use object_store::multipart::PartId;
use object_store::{PutMode, PutPayload};

use crate::error::StoreError;
use crate::multipart::{Multipart, Part};
use crate::store::{PART_BYTES, Store};

/// An upload in progress. Dropping it aborts it; after an error it can only be dropped.
#[derive(Debug)]
pub struct Upload {
    store: Store,
    key: String,
    /// The next part. All but the last have the same size, which some servers require.
    buffered: Vec<Bytes>,
    buffered_bytes: usize,
    multipart: Option<Multipart>,
    in_flight: VecDeque<Part>,
    /// Those that are stored, in order.
    parts: Vec<PartId>,
    /// Set while a part is being sent. If it stays set, the part is lost.
    is_broken: bool,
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
            parts: Vec::new(),
            is_broken: false,
        }
    }
}

impl Upload {
    /// Appends bytes, and waits while the link has no room for them.
    pub async fn write(&mut self, mut bytes: Bytes) -> Result<(), StoreError> {
        while !bytes.is_empty() {
            let piece = bytes.split_to(bytes.len().min(PART_BYTES - self.buffered_bytes));
            self.buffered_bytes += piece.len();
            self.buffered.push(piece);

            if self.buffered_bytes == PART_BYTES {
                self.send_part().await?;
            }
        }
        Ok(())
    }

    /// Makes the object visible and durable.
    pub async fn finish(mut self) -> Result<(), StoreError> {
        // An object that is smaller than one part needs only one request.
        if self.multipart.is_none() && !self.is_broken {
            let _slot = self.store.upload_slot(self.store.lane, self.buffered_bytes).await;
            let payload = self.take_part();
            return self.store.write(&self.key, payload, PutMode::Overwrite).await.map(drop);
        }

        // `send_part` fails for a broken upload, so an object never appears without one of its parts.
        if self.buffered_bytes > 0 || self.is_broken {
            self.send_part().await?;
        }
        assert!(!self.is_broken, "an upload that has lost a part is never completed");
        assert_eq!(self.buffered_bytes, 0, "every byte is in a part");

        self.join_parts(|_| true).await?;
        self.multipart.take().expect("a part was sent").complete(self.parts).await
    }

    fn take_part(&mut self) -> PutPayload {
        self.buffered_bytes = 0;
        self.buffered.drain(..).collect()
    }

    async fn send_part(&mut self) -> Result<(), StoreError> {
        // Set before the first await, so that it stays set after an error and after a cancellation.
        if std::mem::replace(&mut self.is_broken, true) {
            return Err(StoreError::Other(format!("the upload of {} was interrupted", self.key)));
        }

        if self.multipart.is_none() {
            self.multipart = Some(Multipart::start(&self.store, &self.key).await?);
        }

        let slot = self.store.upload_slot(self.store.lane, self.buffered_bytes).await;
        // A part that has failed ends the upload before more are sent.
        self.join_parts(Part::is_finished).await?;
        let part = self.take_part();
        self.in_flight.push_back(self.multipart.as_mut().expect("it was started").put_part(part, slot));
        self.is_broken = false;
        Ok(())
    }

    /// Takes the outcomes of the oldest parts, as long as they are `wanted`.
    async fn join_parts(&mut self, wanted: fn(&Part) -> bool) -> Result<(), StoreError> {
        while self.in_flight.front().is_some_and(wanted)
            && let Some(part) = self.in_flight.pop_front()
        {
            self.parts.extend(part.join().await.map_err(|error| StoreError::Other(error.to_string()))??);
        }
        Ok(())
    }
}
