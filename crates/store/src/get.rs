//! Reads objects. A request is sent again while the bucket sends nothing, before its response or within it.

use std::ops::Range;

use bytes::Bytes;
use futures_util::TryStreamExt;
use object_store::{GetOptions, GetRange, GetResult, GetResultPayload};
use stream_store_logic::backup::Key;

use crate::error::StoreError;
use crate::link::SMALL_BYTES_MAX;
use crate::resend::{BULK_RESEND_AFTER, RESEND_AFTER};
use crate::store::{OBJECT_BYTES_MAX, PART_BYTES, Store};

impl Store {
    /// Reads a whole object of at most [`OBJECT_BYTES_MAX`].
    pub async fn get(&self, key: &str) -> Result<Bytes, StoreError> {
        self.read(key, None, 0).await
    }

    /// The same for one that is probably large.
    pub(crate) async fn get_large(&self, key: &str) -> Result<Bytes, StoreError> {
        self.read(key, None, PART_BYTES).await
    }

    /// Reads exactly these bytes of an object.
    pub async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }

        let size = range.end - range.start;
        let bytes = self.read(key, Some(range.into()), size as usize).await?;
        if bytes.len() as u64 == size { Ok(bytes) } else { Err(StoreError::too_short(key)) }
    }

    /// Reads so many bytes at the end of an object, or all of a smaller one.
    pub(crate) async fn get_suffix(&self, key: &str, bytes: usize) -> Result<Bytes, StoreError> {
        if !self.root.client().await?.has_suffix_ranges() {
            let size = self.size(key).await?;
            return self.get_range(key, size.saturating_sub(bytes as u64)..size).await;
        }

        self.read(key, Some(GetRange::Suffix(bytes as u64)), bytes).await
    }

    /// `size` is what the caller expects.
    async fn read(&self, key: &str, range: Option<GetRange>, size: usize) -> Result<Bytes, StoreError> {
        let downlink = &self.root.link.down;
        let is_large = size > SMALL_BYTES_MAX;
        let wait = if is_large && self.has_retries { BULK_RESEND_AFTER } else { RESEND_AFTER };

        let once = || async {
            let read = Box::pin(self.read_once(key, range.clone()));
            if is_large { downlink.measure(read, Bytes::len).await } else { read.await }
        };
        let attempt = || async {
            let _slot = if is_large { Some(downlink.slot(self.lane, size).await) } else { None };
            self.root.resend_if_silent(wait, once).await
        };

        // One unreadable object of a backup can hold up all later backups, in a store that works otherwise.
        let read = self.read_request(attempt).await;
        read.map_err(|error| if Key::parse(key).is_some() { error.in_read_of(key) } else { error })
    }

    async fn read_once(&self, key: &str, range: Option<GetRange>) -> Result<Bytes, StoreError> {
        let client = self.root.client().await?;
        let path = self.path(key)?;
        let options = GetOptions::new().with_range(range);
        let response = self.root.run(0, async move { client.objects().get_opts(&path, options).await }).await?;
        let response = self.found(key, response).await?;

        // Checked before the body is read, because its buffer is allocated with this size.
        let size = response.range.end.saturating_sub(response.range.start);
        if size > OBJECT_BYTES_MAX {
            let reason = format!("it has {size} bytes, more than the limit of {OBJECT_BYTES_MAX}");
            return Err(StoreError::damaged(key, reason));
        }

        let body = self.root.run(size, read_body(response, size as usize)).await?;
        body.map_err(|error| self.root.classify(&error, None))
    }
}

async fn read_body(response: GetResult, size: usize) -> object_store::Result<Bytes> {
    let GetResultPayload::Stream(mut body) = response.payload else { return response.bytes().await };

    let mut bytes = Vec::with_capacity(size);
    while let Some(part) = body.try_next().await? {
        bytes.extend_from_slice(&part);
    }
    Ok(bytes.into())
}
