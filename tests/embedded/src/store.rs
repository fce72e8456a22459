//! An object store in a real directory, and the operator's commands that read it.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use stream_client::{BackupRequest, RestoreReport, RestoreTopic};
use stream_codec::batch::{Batch, BatchIter, check_checksum};
use stream_disk::file::FileDisk;
use stream_server::offline::{RestoreOptions, RollbackPolicy, restore_from_store, restore_in_place};
use stream_types::WallMillis;

use crate::{Cluster, Files, retry, values_of};

/// The status rounds the lag to a tenth of a second.
const LAG_ROUNDING: Duration = Duration::from_millis(50);
const RESTORE: RestoreOptions = RestoreOptions {
    dry_run: false,
    skip_damaged: false,
    at: None,
    clone: false,
    force: false,
    if_empty: false,
    rollback: RollbackPolicy::Recent,
};

/// A real directory that is removed at the end. Create it before the clusters that use it.
#[derive(Debug)]
pub struct Scratch(PathBuf);

impl Scratch {
    pub fn create() -> Scratch {
        let scratch = Scratch(std::env::temp_dir().join(format!("hanzo-{:016x}", stream_client::clock::random_u64())));
        std::fs::create_dir(&scratch.0).expect("the temporary directory is writable");
        scratch
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// Creates an empty store unless it exists, and returns the setting that names it.
    pub fn store(&self, name: &str) -> String {
        std::fs::create_dir_all(self.path(name)).expect("the temporary directory is writable");
        format!("hanzo.store.url=file://{}", self.path(name).display())
    }

    /// Every file below this directory.
    pub fn files(&self, name: &str) -> Vec<PathBuf> {
        let (mut files, mut dirs) = (Vec::new(), vec![self.path(name)]);
        while let Some(dir) = dirs.pop() {
            for path in std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()) {
                if path.is_dir() { dirs.push(path) } else { files.push(path) }
            }
        }
        files.sort();
        files
    }

    /// The offsets and values in the tiered segments of a store.
    pub fn tiered_records(&self, name: &str) -> Vec<(i64, String)> {
        let segments = self.files(name).into_iter().filter(|path| path.extension().is_some_and(|it| it == "log"));
        let batches = segments
            .filter_map(|path| std::fs::read(path).ok())
            .flat_map(|bytes| BatchIter::new(bytes.into()).map_while(Result::ok));
        batches.flat_map(|batch| values_of(&batch)).collect()
    }

    /// The intact batches in the backup objects of a store, whether a manifest names them or not.
    pub fn backed_up_batches(&self, name: &str) -> Vec<(PathBuf, Batch)> {
        let mut batches = Vec::new();
        // An unfinished upload has a number sign.
        for path in self.files(&format!("{name}/backup/data")).iter().filter(|it| !it.to_string_lossy().contains('#')) {
            let parsed = BatchIter::new(std::fs::read(path).unwrap_or_default().into()).map_while(Result::ok);
            let intact = parsed.filter(|batch| check_checksum(batch.bytes(), batch.header()).is_ok());
            batches.extend(intact.map(|batch| (path.clone(), batch)));
        }
        batches
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

impl Cluster {
    /// `backup now`, on these brokers.
    pub async fn back_up(&self, brokers: &[i32]) {
        for broker in self.client.brokers().iter().filter(|broker| brokers.contains(&broker.id)) {
            let back_up =
                async || self.client.backup_request(broker, BackupRequest::Now, Duration::from_secs(30)).await;
            retry("a backup is taken", async || back_up().await.map_err(|error| error.to_string())?).await;
        }
    }

    /// By the brokers' own status, the store has every record that was committed before this time.
    pub async fn backed_up_until(&self, brokers: &[i32]) -> Instant {
        let mut until = Instant::now();
        for broker in self.client.brokers().iter().filter(|broker| brokers.contains(&broker.id)) {
            let covered = retry("rule 5: the status has the lag of the backup", async || {
                let asked = Instant::now();
                let findings = self.client.findings(broker, Duration::ZERO).await.unwrap_or_default();
                let lag = findings.iter().find_map(|it| it.message.split_once("every record that is older than "));
                let seconds = lag.and_then(|(_, lag)| lag.strip_suffix(" s")?.parse().ok());
                seconds.map(|seconds| asked - Duration::from_secs_f64(seconds) - LAG_ROUNDING).ok_or(findings.clone())
            });
            until = until.min(covered.await);
        }
        until
    }

    /// Waits until these brokers report that their continuous backup has everything so far.
    pub async fn wait_for_tail(&self, brokers: &[i32]) {
        let now = Instant::now();
        crate::eventually("the tail is uploaded", async || self.backed_up_until(brokers).await > now).await;
    }

    /// Fills the disk of node 1, which is the whole cluster, by `restore`, and starts it.
    pub async fn start_from_store(&self, scratch: &Scratch) {
        self.restore_and_start(scratch, false, None).await;
    }

    /// The same with `--force`, which does not watch the store for two of its periods.
    pub async fn start_from_store_at_once(&self, scratch: &Scratch) {
        self.restore_and_start(scratch, true, None).await;
    }

    /// The same with `--force --no-rollback`.
    pub async fn start_from_store_without_rollback(&self, scratch: &Scratch) {
        self.restore_with(scratch, RestoreOptions { force: true, rollback: RollbackPolicy::Declined, ..RESTORE }).await;
    }

    /// The same with `--if-empty`, which fails for any damage.
    pub async fn start_from_store_if_empty(&self, scratch: &Scratch) {
        self.restore_with(scratch, RestoreOptions { if_empty: true, ..RESTORE }).await;
    }

    /// The same with `--force --skip-damaged`.
    pub async fn start_from_store_skipping_damage(&self, scratch: &Scratch) {
        self.restore_with(scratch, RestoreOptions { skip_damaged: true, force: true, ..RESTORE }).await;
    }

    /// `restore --in-place` on the disk of node 1, which is stopped and the whole cluster.
    pub async fn restore_in_place(&self, scratch: &Scratch) {
        let dir = scratch.path("restored");
        let _ = std::fs::remove_dir_all(&dir);
        self.copy_files(1).write(&FileDisk, &dir);
        let config = self.config_in(1, &dir);
        let restored = tokio::task::spawn_blocking(move || restore_in_place(&config, false)).await;
        restored.expect("it does not panic").expect("rule 4: the snapshot is restored");
        self.restore_files(1, &Files::read(&FileDisk, &dir));
    }

    /// `backup takeover`.
    pub async fn take_over_store(&self) {
        let broker = &self.client.brokers()[0];
        let take_over =
            async || self.client.backup_request(broker, BackupRequest::TakeOverStore, Duration::from_secs(30)).await;
        retry("rule 4: the store is taken over", async || take_over().await.map_err(|error| error.to_string())?).await;
    }

    /// `restore` alone, with `--force` or `--at`.
    pub async fn restore_disk(&self, scratch: &Scratch, force: bool, at: Option<WallMillis>) {
        self.fill_disk(scratch, RestoreOptions { at, force, ..RESTORE }).await;
    }

    /// `restore --accept-rollback`, and the start.
    pub(crate) async fn start_from_any_backups(&self, scratch: &Scratch, at: Option<WallMillis>) {
        self.restore_with(scratch, RestoreOptions { at, rollback: RollbackPolicy::Accepted, ..RESTORE }).await;
    }

    async fn restore_and_start(&self, scratch: &Scratch, force: bool, at: Option<WallMillis>) {
        self.restore_with(scratch, RestoreOptions { at, force, ..RESTORE }).await;
    }

    async fn restore_with(&self, scratch: &Scratch, options: RestoreOptions) {
        self.fill_disk(scratch, options).await;
        self.start_all().await;
    }

    async fn fill_disk(&self, scratch: &Scratch, options: RestoreOptions) {
        let dir = scratch.path("restored");
        let _ = std::fs::remove_dir_all(&dir);
        let config = self.config_in(1, &dir);
        let restored = tokio::task::spawn_blocking(move || restore_from_store(&config, options)).await;
        restored.expect("it does not panic").expect("rule 4: the backup is restored");
        self.restore_files(1, &Files::read(&FileDisk, &dir));
    }

    /// Begins `topics restore TOPIC --as NAME`. The error is a refusal that waiting does not end.
    pub async fn begin_restore(&self, topic: &str, name: &str) -> Result<RestoreReport, String> {
        let request = RestoreTopic { topic: topic.to_owned(), name: name.to_owned(), at: None, dry_run: false };
        retry("rule 4: the restore begins", async || match self.new_client().restore_topic(&request).await {
            Ok(Ok(report)) => Ok(Ok(report)),
            Ok(Err(refusal)) if !refusal.is_retriable => Ok(Err(refusal.message)),
            other => Err(other),
        })
        .await
    }

    /// Waits as that command does.
    pub async fn wait_for_restore(&self, name: &str) {
        retry("rule 4: the restore ends", async || match self.new_client().restore_progress(name).await {
            Ok(progress) if progress.is_complete => Ok(()),
            other => Err(other),
        })
        .await;
    }

    /// Both steps.
    pub async fn restore_topic(&self, topic: &str, name: &str) -> RestoreReport {
        let report = self.begin_restore(topic, name).await.expect("the topic can be restored");
        self.wait_for_restore(name).await;
        report
    }
}
