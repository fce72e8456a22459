//! The task of one leadership of a tiered partition.

use std::pin::pin;
use std::sync::Arc;

use stream_log::LogReader;
use stream_store_logic::tier::{Action, Outcome, PAGE_SEGMENTS, PartitionView, TierProblem, Uploader};

use super::perform::{Context, blocking};
use super::{LedPartition, Manifests, TierHost};
use crate::{StoreError, Task};

struct PartitionTask<H> {
    context: Arc<Context<H>>,
    led: LedPartition,
    subject: String,
    uploader: Uploader,
    /// Rebuilds a manifest that the uploader cannot load.
    manifests: Manifests,
}

/// Runs until it is dropped.
pub(super) async fn run<H: TierHost>(context: Arc<Context<H>>, led: LedPartition) {
    let uploader = Uploader::new(led.key, led.leader_epoch, PAGE_SEGMENTS).in_generation(led.generation);
    let manifests = Manifests::new(context.store.clone());
    let mut task = PartitionTask { context, subject: led.name.to_string(), led, uploader, manifests };

    let mut failed_rounds = 0u32;
    loop {
        failed_rounds = if task.round().await { 0 } else { failed_rounds.saturating_add(1) };
        if failed_rounds > 0 {
            Box::pin(task.rebuild_manifest()).await;
        }
        tokio::time::sleep(task.context.pause(failed_rounds)).await;
    }
}

impl<H: TierHost> PartitionTask<H> {
    /// Returns whether everything succeeded.
    async fn round(&mut self) -> bool {
        let mut is_healthy = true;
        loop {
            // Checked before and after, because one change can set both the hold and the retention of the view.
            let was_held = self.context.host.is_held(&self.led);
            let Some((log, mut view)) = self.observe().await else { return false };
            if was_held || self.context.host.is_held(&self.led) {
                self.apply_hold(&mut view).await;
            }

            let Some(action) = self.uploader.next(self.context.host.now(), &view) else { break };
            let is_commit = matches!(action, Action::Commit(_));
            let outcome = self.perform(log, action).await.unwrap_or_else(|error| {
                self.context.store.failed(Task::Tier, &self.subject, &error);
                Outcome::Failed
            });

            is_healthy &= !matches!(outcome, Outcome::Failed | Outcome::Refused);
            if is_commit && is_healthy {
                // The round after an outage can take long.
                self.context.store.succeeded(Task::Tier, &self.subject);
            }

            self.uploader.complete(self.context.host.now(), outcome);
            self.share_manifest();
        }

        let error = match self.uploader.problem().cloned() {
            Some(TierProblem::Damaged { key, source }) => StoreError::Damaged { key, reason: source.to_string() },
            Some(problem) => StoreError::Other(problem.to_string()),
            None => {
                if is_healthy {
                    self.context.store.succeeded(Task::Tier, &self.subject);
                }
                return is_healthy;
            }
        };
        self.context.store.failed(Task::Tier, &self.subject, &error);
        false
    }

    fn share_manifest(&self) {
        let mut shared = self.context.store.shared.led_manifests.lock();
        if let Some(manifest) = self.uploader.manifest()
            && shared.get(&self.led.key).is_none_or(|known| known.id() != manifest.id())
        {
            shared.insert(self.led.key, manifest.clone());
        }
    }

    /// The next round loads the result, or reports the damage again.
    async fn rebuild_manifest(&mut self) {
        let committed = self.context.host.partition(&self.led).and_then(|(_, policy)| policy.committed);
        if let Some(range) = committed
            && self.uploader.manifest().is_none()
            && self.manifests.get(self.led.key, range).await.is_ok()
        {
            // Its upload may have failed, and a cached manifest is not uploaded again.
            self.manifests = Manifests::new(self.context.store.clone());
        }
    }

    async fn apply_hold(&mut self, view: &mut PartitionView) {
        let context = Arc::clone(&self.context);
        let key = self.led.key;
        let expired = self.uploader.expired(context.host.now().wall, view);
        self.uploader.hold_from(view, blocking(move || context.host.held_from(key, expired)).await);
    }

    /// Keeps the backlog current while the action is slow or hangs.
    async fn perform(&mut self, log: Arc<LogReader>, action: Action) -> Result<Outcome, StoreError> {
        let context = Arc::clone(&self.context);
        let performing = Box::pin(context.perform(self.led.key, log, action));
        let observing = pin!(async {
            loop {
                tokio::time::sleep(context.interval).await;
                self.observe().await;
            }
        });

        tokio::select! {
            outcome = performing => outcome,
            never = observing => never,
        }
    }

    /// `None` if the log cannot be read. The broker reports that by itself.
    async fn observe(&mut self) -> Option<(Arc<LogReader>, PartitionView)> {
        let (log, policy) = self.context.host.partition(&self.led)?;
        let (view, log) = blocking(move || (PartitionView::of(&log, policy), log)).await;
        let view = view.ok()?;
        let backlog = self.uploader.backlog(self.context.host.now().wall, &view);
        self.context.status.0.backlogs.lock().insert(self.led.clone(), backlog);
        Some((log, view))
    }
}

impl<H> Drop for PartitionTask<H> {
    fn drop(&mut self) {
        self.context.status.0.backlogs.lock().remove(&self.led);
        self.context.store.shared.led_manifests.lock().remove(&self.led.key);
        self.context.store.succeeded(Task::Tier, &self.subject);
    }
}
