//! Performs the steps of one upload.

use stream_store_logic::archive::{ArchiveError, ObjectLimits, Step, Upload, Uploaded};
use stream_types::Offset;
use stream_types::panics::isolated_fn;
use tokio::sync::Semaphore;

use super::{ArchiveHost, Led};
use crate::link::Lane;
use crate::{Created, Store, StoreError};

/// Uploads the next object, with records below `end`. `None` if the metadata has changed or could not be changed: neither is a
/// fault of the archive.
pub(super) async fn upload(
    host: &impl ArchiveHost,
    store: &Store,
    preparing: &Semaphore,
    led: &Led,
    end: Offset,
) -> Result<Option<Uploaded>, StoreError> {
    let mut permit = Some(preparing.acquire().await);

    // First, so that an outage costs no compression.
    store.check_owner().await?;
    let (mut upload, mut step) = Upload::begin(led.partition.clone(), ObjectLimits::BROKER, led.progress, end);
    let mut progress = led.progress;
    loop {
        (upload, step) = match step {
            Step::Read(offset) => {
                let Some(batches) = host.read(led, offset, end).await.map_err(StoreError::Other)? else {
                    return Ok(None);
                };
                compute(upload, move |upload| upload.on_read(&batches)).await?
            }
            Step::Commit { from, to } => {
                if !host.commit(led, from, to).await {
                    return Ok(None);
                }
                progress = to;
                let step = upload.on_committed();
                (upload, step)
            }
            Step::Create { key, bytes } => {
                // The slot bounds the object's memory from here on. The claim is checked after the wait for it.
                let _slot = store.upload_slot(Lane::Archive, bytes.len()).await;
                drop(permit.take());

                store.check_write(&key).await?;
                let existing = match store.create(&key, bytes).await? {
                    Created::Stored => None,
                    Created::Exists(existing) => Some(existing),
                };
                let log_end = led.log_end;
                let checked = compute(upload, move |upload| upload.on_created(existing.as_deref(), log_end)).await;
                // A replaced leader may find its successor's object ahead of its own log. The controller knows.
                if checked.is_err() && !host.commit(led, progress, progress).await {
                    return Ok(None);
                }
                checked?
            }
            Step::Done(uploaded) => return Ok(Some(uploaded)),
        };
    }
}

/// Runs a step that compresses or decompresses on a thread that may block.
async fn compute(
    mut upload: Upload,
    work: impl FnOnce(&mut Upload) -> Result<Step, ArchiveError> + Send + 'static,
) -> Result<(Upload, Step), StoreError> {
    let done = tokio::task::spawn_blocking(isolated_fn(move || work(&mut upload).map(|step| (upload, step)))).await;
    done.map_err(other)?.map_err(other)
}

pub(super) fn other(error: impl ToString) -> StoreError {
    StoreError::Other(error.to_string())
}
