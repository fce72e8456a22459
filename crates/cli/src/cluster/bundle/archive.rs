//! The files of a bundle, and what is missing from it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::error::Error;
use std::io;

use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::future::LocalBoxFuture;
use serde_json::{Value, json};
use stream_client::Client;

use super::redact::Redactor;
use crate::time::format_second;

/// A file's content: JSON, or a string for a text file.
pub(super) type Content = Result<Value, Box<dyn Error>>;

pub(super) struct Bundle {
    client: Client,
    redactor: Redactor,
    files: RefCell<BTreeMap<String, String>>,
    /// The first reason for each file that is absent or incomplete.
    missing: RefCell<BTreeMap<String, String>>,
}

impl Bundle {
    pub(super) fn new(client: Client) -> Bundle {
        Bundle { client, redactor: Redactor::new(), files: RefCell::default(), missing: RefCell::default() }
    }

    /// Adds a file, or the reason why it is missing.
    pub(super) fn add<'a>(
        &'a self,
        file: &str,
        read: impl AsyncFnOnce(&Client) -> Content + 'a,
    ) -> LocalBoxFuture<'a, ()> {
        let (file, timeout) = (file.to_owned(), self.client.config().timeout);
        Box::pin(async move {
            // With connections of its own, a request that waits for a missing controller delays no other file.
            let client = self.client.within(timeout);
            // Twice as long, so that a reader can return what it has after one of its requests has timed out.
            let content = tokio::time::timeout(timeout.saturating_mul(2), read(&client)).await;
            self.store(file, content.unwrap_or_else(|_| Err("it took too long; --timeout allows more".into())));
        })
    }

    fn store(&self, file: String, content: Content) {
        let text = match content.map(|value| self.redactor.json(value)) {
            Ok(Value::String(text)) => text,
            Ok(json) => format!("{json:#}\n"),
            Err(error) => return self.note_missing(&file, &error.to_string()),
        };
        self.files.borrow_mut().insert(file, text);
    }

    pub(super) fn note_missing(&self, file: &str, reason: &str) {
        self.missing.borrow_mut().entry(file.to_owned()).or_insert_with(|| self.redactor.text(reason));
    }

    pub(super) fn missing(&self) -> BTreeMap<String, String> {
        self.missing.borrow().clone()
    }

    pub(super) fn missing_as_json(&self) -> Value {
        self.missing().iter().map(|(file, reason)| json!({"file": file, "reason": reason})).collect()
    }

    /// A gzipped tar archive with the files and their manifest in `directory`.
    pub(super) fn pack(&self, directory: &str, now_ms: i64) -> io::Result<Vec<u8>> {
        let manifest = json!({
            "time": format_second(now_ms),
            "client_version": env!("CARGO_PKG_VERSION"),
            "missing": self.missing_as_json(),
        });
        self.store("manifest.json".to_owned(), Ok(manifest));
        let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
        for (file, text) in self.files.borrow().iter() {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            header.set_mode(0o600);
            header.set_mtime(now_ms.unsigned_abs() / 1000);
            archive.append_data(&mut header, format!("{directory}/{file}"), text.as_bytes())?;
        }
        archive.into_inner()?.finish()
    }
}
