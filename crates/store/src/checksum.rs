//! Which checksum an upload to S3 carries.
//!
//! A process begins with SHA-256, which also signs the payload. Over HTTPS, TLS protects the payload already, and a
//! CRC64NVME takes a fraction of the CPU. But a server may ignore a header that it does not know, and then nothing
//! would notice damage on the way. So the CRC is used only after a *probe*, in which the store has accepted a right
//! one and rejected a wrong one, in a PUT and in a part.
//!
//! A refusal need not be about the checksum: the clock may be skewed, or the response to a completion may have been
//! lost, so that its retry finds no upload. So every refusal is followed by another probe.

use std::sync::Arc;
use std::time::Duration;

use object_store::{PutMode, PutPayload};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::client::{Bucket, Client};
use crate::config::StoreConfig;
use crate::error::{Cause, StoreError};
use crate::multipart::Multipart;
use crate::store::Store;

/// It is never deleted, so the probe also works with Object Lock. No topic's directory in an archive has a `=`.
pub(crate) const PROBE_KEY: &str = "check=crc64nvme";
const PROBE_CONTENT: &str = "hanzo-stream checks with this object that the store verifies CRC64NVME checksums.\n";
/// After a failure that has shown nothing about the checksum, and after the first refusal.
const PROBE_BACKOFF: Duration = Duration::from_mins(5);
/// Each further refusal doubles the backoff. A store may pass every probe and still refuse large uploads, and with
/// Object Lock each probe leaves a version of its object.
const PROBE_BACKOFF_MAX: Duration = Duration::from_hours(6);
/// A refusal that comes this long after the previous one counts as the first.
const REFUSAL_MEMORY: Duration = Duration::from_hours(24);

/// What one upload carries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Checksum {
    /// No header. S3's signature still covers the payload.
    None,
    Sha256,
    /// With an unsigned payload.
    Crc64,
    /// The same, of other bytes than are sent.
    WrongCrc64,
}

/// Whether uploads to one bucket use the CRC.
#[derive(Debug)]
pub(crate) struct CrcSwitch {
    url: String,
    state: Mutex<SwitchState>,
}

#[derive(Debug)]
struct SwitchState {
    crc: CrcState,
    last_refusal: Option<Refusal>,
}

#[derive(Clone, Copy, Debug)]
struct Refusal {
    at: Instant,
    /// The time until the next probe.
    backoff: Duration,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum CrcState {
    ProbeDue(Instant),
    Probing,
    InUse,
    /// Until the backoff of the last refusal has passed, with the reason.
    Refused(String),
    /// For the life of the process, with the reason.
    Off(String),
}

/// The two kinds of request that carry a payload.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Carrier {
    Put,
    Part,
}

impl Checksum {
    pub(crate) fn sha256_if(has_checksum: bool) -> Checksum {
        if has_checksum { Checksum::Sha256 } else { Checksum::None }
    }
}

impl CrcState {
    fn after_refusal(error: &StoreError) -> Option<CrcState> {
        Some(CrcState::Refused(format!("the store has refused an upload with CRC64NVME ({})", error.refusal()?)))
    }

    fn undecided() -> CrcState {
        CrcState::ProbeDue(Instant::now() + PROBE_BACKOFF)
    }
}

impl Refusal {
    fn after(previous: Option<Refusal>, now: Instant) -> Refusal {
        let recent = previous.filter(|previous| now < previous.at + REFUSAL_MEMORY);
        let backoff = recent.map_or(PROBE_BACKOFF, |previous| (previous.backoff * 2).min(PROBE_BACKOFF_MAX));
        Refusal { at: now, backoff }
    }
}

impl CrcSwitch {
    pub(crate) fn new(config: &StoreConfig) -> CrcSwitch {
        let crc = if config.forces_sha256 {
            CrcState::Off("hanzo.store.checksum is sha256".to_owned())
        } else if config.is_plain_http() {
            CrcState::Off("CRC64NVME needs an https:// endpoint".to_owned())
        } else {
            CrcState::ProbeDue(Instant::now())
        };
        CrcSwitch { url: config.url.to_string(), state: Mutex::new(SwitchState { crc, last_refusal: None }) }
    }

    pub(crate) fn is_on(&self) -> bool {
        self.state.lock().crc == CrcState::InUse
    }

    /// `None` while the CRC is in use, or no probe has decided yet.
    pub(crate) fn why_off(&self) -> Option<String> {
        match &self.state.lock().crc {
            CrcState::Refused(reason) | CrcState::Off(reason) => Some(reason.clone()),
            CrcState::ProbeDue(_) | CrcState::Probing | CrcState::InUse => None,
        }
    }

    /// Takes the failure of a request of an upload with the CRC, and returns whether to repeat the upload without it.
    pub(crate) fn note_failure(&self, error: &StoreError) -> bool {
        if let Some(refused) = CrcState::after_refusal(error) {
            self.change(&CrcState::InUse, refused);
            return true;
        }

        // A server that refuses a large upload may close the connection before its response is read.
        if error.cause() == Some(Cause::NoResponse) {
            self.change(&CrcState::InUse, CrcState::undecided());
        }
        false
    }

    /// Returns whether the caller is to run the probe.
    fn begin_probe(&self, now: Instant) -> bool {
        let mut state = self.state.lock();
        let is_due = match state.crc {
            CrcState::ProbeDue(due) => due <= now,
            CrcState::Refused(_) => state.last_refusal.is_none_or(|refusal| refusal.at + refusal.backoff <= now),
            CrcState::Probing | CrcState::InUse | CrcState::Off(_) => false,
        };
        if is_due {
            state.crc = CrcState::Probing;
        }
        is_due
    }

    /// Does nothing if another request has left the state `from` first.
    fn change(&self, from: &CrcState, next: CrcState) {
        let mut state = self.state.lock();
        if state.crc != *from {
            return;
        }

        let url = &self.url;
        match &next {
            CrcState::InUse => tracing::info!("uploads to {url} use CRC64NVME, because the store verifies it"),
            CrcState::Refused(reason) => {
                let refusal = Refusal::after(state.last_refusal, Instant::now());
                state.last_refusal = Some(refusal);
                let minutes = refusal.backoff.as_secs() / 60;
                tracing::info!("uploads to {url} use SHA-256, because {reason}; it is probed again in {minutes} min");
            }
            CrcState::Off(reason) => tracing::info!("uploads to {url} use SHA-256, because {reason}"),
            CrcState::ProbeDue(_) | CrcState::Probing => {
                tracing::info!("uploads to {url} use SHA-256 for now, because one with CRC64NVME has failed");
            }
        }
        state.crc = next;
    }
}

impl Store {
    /// Starts the probe if it is due. No upload waits for it. The caller has just checked that this cluster may write.
    pub(crate) async fn start_crc_probe(&self) {
        if self.root.is_directory() {
            return;
        }

        if let Ok(Client::Bucket(bucket)) = self.root.client().await
            && bucket.can_send_checksums()
            && bucket.crc.begin_probe(Instant::now())
        {
            let top = Store::new(Arc::clone(&self.shared), Arc::clone(&self.root), "").with_retries();
            // The switch has logged a failure, and another probe is due later.
            self.spawn(async move { drop(top.probe_crc(&bucket).await) });
        }
    }

    /// Runs the probe below this handle's URL if it is due, and waits for it.
    pub(crate) async fn run_crc_probe(&self, bucket: &Arc<Bucket>) -> Result<(), StoreError> {
        if bucket.crc.begin_probe(Instant::now()) { self.probe_crc(bucket).await } else { Ok(()) }
    }

    async fn probe_crc(&self, bucket: &Arc<Bucket>) -> Result<(), StoreError> {
        let verdict = Box::pin(self.crc_verdict(bucket)).await;
        let next = verdict.clone().unwrap_or_else(|_| CrcState::undecided());
        bucket.crc.change(&CrcState::Probing, next);
        verdict.map(drop)
    }

    /// An error is a failure that says nothing about the checksum, such as an outage.
    async fn crc_verdict(&self, bucket: &Arc<Bucket>) -> Result<CrcState, StoreError> {
        for (carrier, name) in [(Carrier::Put, "a PUT"), (Carrier::Part, "a part")] {
            if let Err(error) = self.send_probe(bucket, carrier, Checksum::Crc64).await {
                return CrcState::after_refusal(&error).ok_or(error);
            }

            // The requests differ in their bytes alone, so a bad request can only be about the checksum.
            return match self.send_probe(bucket, carrier, Checksum::WrongCrc64).await {
                Err(error) if error.cause() == Some(Cause::BadRequest) => continue,
                Err(error) => CrcState::after_refusal(&error).ok_or(error),
                Ok(()) => Ok(CrcState::Off(format!("the store has accepted {name} with a wrong CRC64NVME"))),
            };
        }
        Ok(CrcState::InUse)
    }

    async fn send_probe(&self, bucket: &Arc<Bucket>, carrier: Carrier, checksum: Checksum) -> Result<(), StoreError> {
        let payload = PutPayload::from(PROBE_CONTENT);
        if carrier == Carrier::Put {
            return self.write_with(bucket, checksum, PROBE_KEY, &payload, &PutMode::Overwrite).await.map(drop);
        }

        let mut upload = Multipart::start_with(self, Arc::clone(bucket), PROBE_KEY, checksum).await?;
        let part = upload.put_small_part(self, payload).await;
        match part {
            // A server may take the parts, and fail at the completion.
            Ok(id) if checksum == Checksum::Crc64 => upload.complete(id.into_iter().collect()).await,
            _ => {
                // If this is denied, the bucket's lifecycle rule removes the upload.
                let _ = upload.abort().await;
                part.map(drop)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn switch_in(crc: CrcState) -> CrcSwitch {
        CrcSwitch { url: "s3://b".to_owned(), state: Mutex::new(SwitchState { crc, last_refusal: None }) }
    }

    fn skewed_clock() -> StoreError {
        StoreError::Denied { url: "s3://b".to_owned(), reason: "HTTP 403 RequestTimeTooSkewed".to_owned() }
    }

    #[test]
    fn a_refused_upload_is_followed_by_another_probe() {
        let reason = "HTTP 404 NoSuchUpload".to_owned();
        let lost_completion = StoreError::Unavailable { url: "s3://b".to_owned(), reason, cause: Cause::Refused };

        for error in [skewed_clock(), lost_completion] {
            let switch = switch_in(CrcState::InUse);
            let before = Instant::now();
            // The uploads that were in flight together count as one refusal.
            assert!(switch.note_failure(&error));
            assert!(switch.note_failure(&error));
            assert!(!switch.is_on());
            assert!(switch.why_off().is_some());

            assert!(!switch.begin_probe(before + PROBE_BACKOFF / 2));
            assert!(switch.begin_probe(Instant::now() + PROBE_BACKOFF));
            switch.change(&CrcState::Probing, CrcState::InUse);
            assert!(switch.is_on());
        }
    }

    #[test]
    fn a_refused_probe_is_repeated_and_an_ignored_checksum_is_final() {
        let refused = CrcState::after_refusal(&skewed_clock()).unwrap();
        let ignored = CrcState::Off("the store has accepted a PUT with a wrong CRC64NVME".to_owned());

        for (verdict, is_repeated) in [(refused, true), (ignored, false)] {
            let switch = switch_in(CrcState::Probing);
            switch.change(&CrcState::Probing, verdict);
            assert_eq!(switch.begin_probe(Instant::now() + PROBE_BACKOFF_MAX), is_repeated);
        }
    }

    #[test]
    fn the_backoff_doubles_while_the_refusals_go_on() {
        let mut refusal = Refusal::after(None, Instant::now());
        for minutes in [5, 10, 20, 40, 80, 160, 320, 360, 360] {
            assert_eq!(refusal.backoff, Duration::from_mins(minutes));
            refusal = Refusal::after(Some(refusal), refusal.at + refusal.backoff);
        }

        assert_eq!(Refusal::after(Some(refusal), refusal.at + REFUSAL_MEMORY).backoff, PROBE_BACKOFF);
    }
}
