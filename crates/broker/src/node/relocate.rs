//! Partitions move to other log directories of this broker, one after another.

use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use stream_partition::Relocation;
use stream_types::Uuid;

use crate::broker::Broker;
use crate::clock;
use crate::storage::partitions::Moving;

/// Appends can wait for the copy of this many remaining bytes.
const LAST_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// The wait for the throttle, or for a compaction to end.
const PAUSE: Duration = Duration::from_millis(50);

/// Runs the requested moves until the broker stops.
pub(super) async fn watch(broker: Arc<Broker>) {
    loop {
        let moving = tokio::select! {
            moving = broker.log_dirs.relocations.next() => moving,
            () = broker.stopping.requested() => return,
        };
        // No other move runs now, so the partition's directory cannot change after this check.
        if !moving.is_needed() {
            broker.log_dirs.relocations.ended(&moving);
            continue;
        }

        let (in_thread, to_move) = (Arc::clone(&broker), Arc::clone(&moving));
        let (partition, to) = (&moving.partition.id, moving.to.display());
        // It ends early only with the runtime.
        match tokio::task::spawn_blocking(move || relocate(&in_thread, &to_move)).await {
            Ok(Ok(true)) => tracing::info!(%partition, "the partition has moved to log directory {to}"),
            Ok(Err(error)) => {
                tracing::error!(%partition, "cannot move the partition to log directory {to}, it stays where it is: {error}");
            }
            Ok(Ok(false)) if broker.stopping.is_requested() => {
                tracing::info!(%partition, "the partition has not moved to log directory {to} before the stop, and will not after it");
            }
            Ok(Ok(false)) | Err(_) => {}
        }
        broker.log_dirs.relocations.ended(&moving);
    }
}

/// Moves a partition. Returns false if the move has failed or was cancelled.
fn relocate(broker: &Broker, moving: &Moving) -> Result<bool, String> {
    let mut id = [0; 16];
    clock::fill_random(&mut id);
    let (partition, progress) = (&moving.partition.id, Arc::clone(&moving.progress));
    let relocation = broker.log_dirs.begin_relocation(partition, &moving.to, Uuid(id), progress);
    let mut relocation = relocation.map_err(|error| error.to_string())?;
    let moved = copy(broker, moving, &mut relocation);
    if !matches!(moved, Ok(true)) {
        broker.log_dirs.give_up_relocation(&relocation);
    }
    moved
}

fn copy(broker: &Broker, moving: &Moving, relocation: &mut Relocation) -> Result<bool, String> {
    let Some(reader) = moving.partition.reader() else { return Ok(false) };
    let goes_on = || !(moving.is_cancelled() || broker.stopping.is_requested() || moving.partition.is_deleted());
    let throttle = &broker.replication.relocation_throttle;
    let dir = relocation.copy.dir().to_owned();
    while goes_on() {
        let copied = relocation.copy.catch_up(reader, |bytes| {
            throttle.copied(broker.clock.monotonic(), usize::try_from(bytes).unwrap_or(usize::MAX));
            while goes_on() && !throttle.has_room(broker.clock.monotonic()) {
                sleep(PAUSE);
            }
            goes_on() && !broker.disk_space.is_full_at(&dir)
        });
        let Some(copied) = copied.map_err(|error| error.to_string())? else {
            let reason = "no more than hanzo.disk.reserve.bytes is free there";
            return if goes_on() { Err(reason.to_owned()) } else { Ok(false) };
        };
        if copied > LAST_BYTES_MAX {
            continue;
        }
        let finished = moving.partition.finish_relocation(&broker.log_dirs, relocation);
        if finished.map_err(|error| error.to_string())? {
            return Ok(true);
        }
        sleep(PAUSE);
    }
    Ok(false)
}
