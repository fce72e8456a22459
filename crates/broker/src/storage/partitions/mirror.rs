//! A mirror's writes, on the thread that owns the log.

use std::sync::Arc;

use stream_log::{LogError, SyncWork};
use stream_partition::{MirrorAppend, Refusal};
use stream_types::Now;
use tokio::sync::oneshot;

use super::{LogDirs, Partition, WorkerEvent};

/// What a mirror has a worker do.
#[derive(Debug)]
pub(crate) enum MirrorWork {
    Append(MirrorAppend, oneshot::Sender<Result<(), Refusal>>),
    Truncate(Arc<LogDirs>, oneshot::Sender<Result<(), LogError>>),
}

impl Partition {
    /// Queues the batches at once. The future is ready when they are written, not when they are committed.
    pub(crate) fn append_mirrored(
        self: &Arc<Self>,
        append: MirrorAppend,
    ) -> impl Future<Output = Result<(), String>> + use<> {
        let ((reply, appended), partition) = (oneshot::channel(), Arc::clone(self));
        self.send_mirror_work(MirrorWork::Append(append, reply));
        async move {
            let result =
                appended.await.unwrap_or(Err(Refusal::NotLeader)).map_err(|refusal| partition.outcome_of(&refusal));
            result.map_err(|outcome| {
                format!("cannot append here: {}", outcome.message.unwrap_or_else(|| outcome.error.to_string()))
            })
        }
    }

    /// See [`stream_partition::Writer::truncate_mirror`].
    pub(crate) async fn truncate_mirror(self: &Arc<Self>, log_dirs: &Arc<LogDirs>) -> Result<(), LogError> {
        let (reply, truncated) = oneshot::channel();
        self.send_mirror_work(MirrorWork::Truncate(Arc::clone(log_dirs), reply));
        truncated.await.unwrap_or(Ok(()))
    }

    fn send_mirror_work(self: &Arc<Self>, work: MirrorWork) {
        // A stopping worker drops the reply.
        let _ = self.worker.send(WorkerEvent::Mirror { partition: Arc::clone(self), work: Box::new(work) });
    }

    /// Returns what is to be synced. The reply has no receiver when the broker stops.
    pub(super) fn run_mirror_work(self: &Arc<Self>, now: Now, work: MirrorWork) -> Option<SyncWork> {
        match work {
            MirrorWork::Append(append, reply) => {
                let (result, effects) = self.writer().append_mirrored(now, &append);
                for header in append.batches.iter().map(|batch| batch.header()).filter(|_| result.is_ok()) {
                    self.traffic.produced(u64::try_from(header.record_count).unwrap_or(0), header.size() as u64);
                }
                let _ = reply.send(result);
                self.carry_out(effects)
            }
            MirrorWork::Truncate(log_dirs, reply) => {
                let mut writer = self.writer();
                let result = writer.truncate_mirror(
                    now,
                    |end| log_dirs.write_end(self, end),
                    || log_dirs.save_log_starts([&***self]),
                );
                for set_aside in writer.log().map(|log| log.take_set_aside()).unwrap_or_default() {
                    let (offset, dir) = (set_aside.offset, set_aside.dir.display());
                    tracing::warn!(partition = %self.id, "the mirror has set aside the records from offset {offset} on in {dir}");
                }
                drop(writer);
                let _ = reply.send(result.map(|effects| self.after_assignment(effects)));
                None
            }
        }
    }
}
