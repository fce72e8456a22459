//! `store check`: tries what a broker relies on, with the broker's client.
//!
//! It writes only below a random directory that no broker or restore lists, and never reads or claims `cluster`. So it
//! can run beside a broker, and what a kill leaves behind disturbs nothing.

mod probes;

use std::time::Duration;

use serde::Serialize;
use tokio::time::{Instant, timeout};

use self::probes::Probes;
use crate::{Cause, Store, StoreError};

/// For one probe, for all, and for the deletion of their objects. Together they stay below a minute.
const PROBE_TIME_MAX: Duration = Duration::from_secs(25);
const TOTAL_TIME_MAX: Duration = Duration::from_secs(48);
const CLEANUP_TIME_MAX: Duration = Duration::from_secs(8);
/// With less time left, a probe is not begun.
const PROBE_TIME_MIN: Duration = Duration::from_secs(1);
/// Longer than a broker's: a write that is only slow must end before the next step replaces or deletes its object.
/// One that is lost is still sent again within [`PROBE_TIME_MAX`].
const RESEND_WRITES_AFTER: Duration = Duration::from_secs(10);

/// The outcome of one probe.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// It works.
    Ok,
    /// The broker has a fallback.
    Warning,
    /// The broker would fail, or the probe has not ended.
    Failed,
    /// It was not tried.
    Skipped,
}

/// One line of the report.
#[derive(Clone, Debug, Serialize)]
pub struct CheckResult {
    /// What was tried.
    pub name: &'static str,
    /// How it ended.
    pub status: Status,
    /// What was seen.
    pub detail: String,
    /// For a warning or a failure.
    pub remedy: Option<&'static str>,
}

/// The fields are those of `--output json`.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The store.
    pub url: String,
    /// No probe has failed, and each that could has been tried.
    pub usable: bool,
    /// In the order in which they ran.
    pub checks: Vec<CheckResult>,
    /// What they have measured.
    #[serde(flatten)]
    pub speed: Speed,
}

/// The first three are of one request at a time.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Speed {
    /// The median of a few small reads.
    pub latency_ms: Option<f64>,
    /// Of the largest PUT.
    pub upload_mb_per_second: Option<f64>,
    /// Of a read of 8 MiB.
    pub download_mb_per_second: Option<f64>,
    /// Of several PUTs together.
    pub parallel_upload_mb_per_second: Option<f64>,
    /// The rate of stored records that a continuous backup can keep up with at that speed.
    pub backup_mb_per_second: Option<f64>,
}

/// Why a probe has not passed.
enum Defect {
    /// A request has failed, which a broker would notice.
    Error(StoreError),
    /// The store has reported success, and done something else. No fallback helps with that.
    Wrong(String),
}

struct Run<F> {
    deadline: Instant,
    results: Vec<CheckResult>,
    /// Why the remaining probes are skipped.
    obstacle: Option<&'static str>,
    /// There was no time for a probe that a broker depends on.
    is_incomplete: bool,
    show: F,
}

/// Calls `show` with each result as soon as it is known. `random` should differ between runs.
pub async fn run(store: &Store, random: u64, show: impl FnMut(&CheckResult)) -> Report {
    use Status::{Failed, Warning};

    // Like `check=create-if-absent`, it cannot be the directory of a topic in an archive.
    let directory = store.url().join(&format!("check={random:016x}"));
    let probes = Probes::new(store.at(&directory).resending_writes_after(RESEND_WRITES_AFTER));
    let mut run = Run {
        deadline: Instant::now() + TOTAL_TIME_MAX,
        results: Vec::new(),
        obstacle: None,
        is_incomplete: false,
        show,
    };

    let remedy = "check the URL, the endpoint and the credentials, which must also allow listing the bucket";
    if !run.probe("access", Failed, remedy, Box::pin(probes.access())).await {
        run.obstacle = Some("the store cannot be read");
    }
    let remedy = "allow writing and deleting objects below the URL, and use a bucket without a retention lock";
    if !run.probe("delete", Failed, remedy, Box::pin(probes.delete())).await {
        run.obstacle.get_or_insert("its objects could not be deleted afterwards");
    }

    let remedy = "allow replacing objects, and put no cache between the brokers and the store";
    run.probe("overwrite", Failed, remedy, Box::pin(probes.overwrite())).await;
    let remedy =
        "use a server whose conditional writes are atomic, or two clusters could overwrite each other's backups";
    run.probe("conditional-create", Failed, remedy, Box::pin(probes.conditional_create())).await;
    let remedy = "let the server, and any proxy in front of it, honour the Range header";
    run.probe("ranges", Failed, remedy, Box::pin(probes.ranges())).await;
    let remedy = "allow listing the bucket, and use a server whose listings are complete at once, also across pages";
    run.probe("listing", Failed, remedy, Box::pin(probes.listing())).await;
    let remedy = "let the server, and any proxy in front of it, accept bodies of 32 MiB; check the link's speed";
    run.probe("large-put", Failed, remedy, Box::pin(probes.large_put())).await;
    let remedy = "allow multipart uploads with parts of 8 MiB, which tiered segments need";
    run.probe("multipart", Failed, remedy, Box::pin(probes.multipart())).await;
    let remedy = "allow aborting multipart uploads, or let a lifecycle rule remove the incomplete ones";
    run.probe("abort", Warning, remedy, Box::pin(probes.abort())).await;
    let remedy = "let the server either copy objects or refuse to; brokers then upload them again after an election";
    run.probe("copy", Warning, remedy, Box::pin(probes.copy())).await;
    let remedy = "none is needed with https: brokers upload without the header, and verify what they read";
    run.probe("checksums", Warning, remedy, Box::pin(probes.checksums())).await;

    if probes.speed().upload_mb_per_second.is_none() {
        run.obstacle.get_or_insert("the large PUT has not succeeded");
    }
    let remedy = "let the server, and any proxy in front of it, accept several uploads at once";
    run.probe("parallel-puts", Warning, remedy, Box::pin(probes.parallel_puts())).await;

    run.deadline = Instant::now() + CLEANUP_TIME_MAX;
    run.obstacle = (!probes.has_written()).then_some("nothing was written");
    let remedy = "delete the directory check=... below the URL; no broker uses it";
    run.probe("cleanup", Failed, remedy, Box::pin(probes.clean_up())).await;

    let usable = !run.is_incomplete && run.results.iter().all(|result| result.status != Failed);
    Report { url: store.url().to_string(), usable, checks: run.results, speed: probes.speed() }
}

impl<F: FnMut(&CheckResult)> Run<F> {
    /// Returns whether it has passed. A failed request has the status `of_error`.
    async fn probe(
        &mut self,
        name: &'static str,
        of_error: Status,
        remedy: &'static str,
        probe: impl Future<Output = Result<String, Defect>>,
    ) -> bool {
        let limit = self.deadline.saturating_duration_since(Instant::now()).min(PROBE_TIME_MAX);
        let mut remedy = Some(remedy);
        let (status, detail) = match self.obstacle {
            Some(obstacle) => (Status::Skipped, obstacle.to_owned()),
            None if limit < PROBE_TIME_MIN => {
                self.is_incomplete |= of_error == Status::Failed;
                (Status::Skipped, "not tried: the earlier probes have used up the time".to_owned())
            }
            None => match timeout(limit, probe).await {
                Ok(Ok(detail)) => (Status::Ok, detail),
                Ok(Err(Defect::Error(
                    StoreError::IdentityRefused { reason, .. }
                    | StoreError::Unavailable { reason, cause: Cause::NoToken, .. },
                ))) => {
                    remedy = Some(
                        "check the identity of this workload or machine, what the role trusts, and the way to that service",
                    );
                    (of_error, reason)
                }
                Ok(Err(Defect::Error(StoreError::Unavailable { reason, .. }))) => (of_error, reason),
                Ok(Err(Defect::Error(error))) => (of_error, error.to_string()),
                Ok(Err(Defect::Wrong(detail))) => (Status::Failed, detail),
                Err(_) => {
                    remedy = Some("the store, or the link to it, is too slow: run the check where the brokers run");
                    (of_error, format!("it did not end within {} s", limit.as_secs()))
                }
            },
        };

        if matches!(status, Status::Ok | Status::Skipped) {
            remedy = None;
        }
        let result = CheckResult { name, status, detail, remedy };
        (self.show)(&result);
        self.results.push(result);
        status == Status::Ok
    }
}

impl From<StoreError> for Defect {
    fn from(error: StoreError) -> Defect {
        Defect::Error(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::link::Progress;

    #[test]
    fn a_lost_write_of_any_size_is_sent_again_before_its_probe_ends() {
        for bytes in [0, probes::LARGEST_PUT_BYTES] {
            let wait = Progress::first_drain_time(bytes) + RESEND_WRITES_AFTER;
            assert!((RESEND_WRITES_AFTER..PROBE_TIME_MAX).contains(&wait), "{bytes} bytes wait for {wait:?}");
        }
    }
}
