//! An archive with a URL of its own names the store that it belongs to. A cluster on a copy of that store does not write to it.

use std::sync::Arc;

use bytes::Bytes;

use crate::error::StoreError;
use crate::store::{Created, Store};

/// Cannot collide with a topic's directory: topic names have no `=`.
const KEY: &str = "owner=store";
const SHOWN_CHARACTERS_MAX: usize = 300;

impl Store {
    /// Succeeds if the archive at this handle's URL names this process's store. One that names none is taken, and so is one inside the store.
    pub async fn check_archive_owner(&self) -> Result<(), StoreError> {
        let named = match self.get(KEY).await {
            Err(StoreError::NotFound { .. }) => match self.create(KEY, self.store_name()).await? {
                Created::Stored => return Ok(()),
                Created::Exists(named) => named,
            },
            read => read?,
        };
        if named == self.store_name() {
            return Ok(());
        }
        if Arc::ptr_eq(&self.root, &self.shared.main) {
            return self.take_over_archive().await;
        }
        let named = String::from_utf8_lossy(&named);
        let named: String = named.trim().escape_debug().take(SHOWN_CHARACTERS_MAX).collect();
        let reason = format!(
            "it is the archive of the store {named}, not of {}. Set another hanzo.archive.url; if the store has moved, run \
             `hanzo-stream backup takeover --archive`",
            self.shared.main.url()
        );
        Err(StoreError::NotWriter { url: self.url().to_string(), reason })
    }

    /// Makes the archive at this handle's URL name this process's store.
    pub async fn take_over_archive(&self) -> Result<(), StoreError> {
        self.put(KEY, self.store_name()).await
    }

    fn store_name(&self) -> Bytes {
        format!("{}\n", self.shared.main.url()).into()
    }
}
