//! Restarts followers that are below their leader's local start, at the end of the newest remote segment.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use stream_log::{LogError, LogState};
use stream_partition::{FollowError, RemoteStart};
use stream_store::tier::Manifests;
use stream_store::{Store, StoreError, Task};
use stream_store_logic::tier::PartitionKey;

use crate::context::Context;
use crate::replication::{RemoteStarts, StartRequest};

/// After a failure, the partition's next request waits this long.
const BACKOFF: Duration = Duration::from_secs(1);

/// Serves the fetchers' requests, each in a task of its own.
pub(super) fn start(context: &Arc<Context>, store: &Store, remote_starts: &RemoteStarts) {
    let mut requests = remote_starts.subscribe();
    let (shared, own_store) = (Arc::clone(context), store.clone());
    super::spawn(context, store, async move {
        while let Some(request) = requests.recv().await {
            super::spawn(&shared, &own_store, serve(Arc::clone(&shared), own_store.clone(), request));
        }
    });
}

async fn serve(context: Arc<Context>, store: Store, request: StartRequest) {
    let subject = request.partition.id.to_string();
    match load(&context, &store, &request).await {
        Ok(state) => {
            store.succeeded(Task::Read, &subject);
            if let Some(state) = state
                && restart(&context, &request, state).await.is_ok()
            {
                return;
            }
        }
        Err(error) => store.failed(Task::Read, &subject, &error),
    }
    tokio::time::sleep(BACKOFF).await;
}

/// `None` while this broker knows of no remote segment that ends beyond the follower's log.
async fn load(context: &Context, store: &Store, request: &StartRequest) -> Result<Option<LogState>, StoreError> {
    let key = PartitionKey { topic_id: request.partition.topic_id, partition: request.partition.id.partition };
    let reached = request.position.fetch_offset.max(request.log_start);
    let range = context.image().tiered(key.topic_id, key.partition);
    let Some(range) = range.filter(|range| range.end > reached) else { return Ok(None) };
    // A follower needs its manifest once, so it is not kept.
    let manifests = Manifests::new(store.clone());
    let manifest = manifests.get(key, range).await?;
    // The state of a segment that an unclean election has cut describes records that are gone.
    let usable = || manifest.segments().filter(|segment| segment.end == segment.id.end && segment.end > reached);
    // Event ids are read from the local log, so the follower copies as much of the window as its leader still has.
    let before_window = usable().rfind(|segment| request.window_start.is_none_or(|start| segment.end <= start));
    let Some(id) = before_window.or_else(|| usable().next()).map(|segment| segment.id) else { return Ok(None) };
    let state = manifests.state(key, &id).await?;
    Ok(Some(LogState { offset: id.end, epochs: state.epochs, producers: state.producers }))
}

/// Logs the outcome.
async fn restart(context: &Arc<Context>, request: &StartRequest, state: LogState) -> Result<(), LogError> {
    let start = RemoteStart { position: request.position, log_start: request.log_start, state };
    let (context, partition) = (Arc::clone(context), Arc::clone(&request.partition));
    let work = move || {
        partition.last_remote_start.store(start.state.offset.get(), Ordering::Relaxed);
        let restarted = partition.restart_tiered(context.clock.now(), &start, &context.log_dirs);
        match &restarted {
            Ok(true) => tracing::info!(
                partition = %partition.id,
                "replication continues at offset {}; earlier records are in tiered storage",
                start.state.offset
            ),
            Ok(false) => {}
            Err(error) => {
                partition.report_replication_error(context.clock.monotonic(), &FollowError::Truncate(error.clone()))
            }
        }
        restarted.map(drop)
    };
    // It ends early only with the runtime.
    tokio::task::spawn_blocking(work).await.unwrap_or(Ok(()))
}
