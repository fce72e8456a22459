//! Which checksum an upload to S3 carries.
//!
//! A process begins with SHA-256, which also signs the payload. Over HTTPS, TLS protects the payload already, and a
//! CRC64NVME takes a fraction of the CPU. But a server may ignore a header that it does not know, and then nothing
//! would notice damage on the way. So the CRC is used only after a *probe*, in which the store has accepted a right
//! one and rejected a wrong one, in a PUT and in a part.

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
/// After a failure that has shown nothing about the checksum.
const PROBE_BACKOFF: Duration = Duration::from_secs(300);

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
    state: Mutex<CrcState>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum CrcState {
    ProbeDue(Instant),
    Probing,
    InUse,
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
        Some(CrcState::Off(format!("the store has refused an upload with CRC64NVME ({})", error.refusal()?)))
    }

    fn undecided() -> CrcState {
        CrcState::ProbeDue(Instant::now() + PROBE_BACKOFF)
    }
}

impl CrcSwitch {
    pub(crate) fn new(config: &StoreConfig) -> CrcSwitch {
        let state = if config.forces_sha256 {
            CrcState::Off("hanzo.store.checksum is sha256".to_owned())
        } else if config.is_plain_http() {
            CrcState::Off("CRC64NVME needs an https:// endpoint".to_owned())
        } else {
            CrcState::ProbeDue(Instant::now())
        };
        CrcSwitch { url: config.url.to_string(), state: Mutex::new(state) }
    }

    pub(crate) fn is_on(&self) -> bool {
        *self.state.lock() == CrcState::InUse
    }

    /// `None` while the CRC is in use, or may still be.
    pub(crate) fn why_off(&self) -> Option<String> {
        if let CrcState::Off(reason) = &*self.state.lock() { Some(reason.clone()) } else { None }
    }

    /// Takes the failure of a request of an upload with the CRC, and returns whether to repeat the upload without it.
    pub(crate) fn note_failure(&self, error: &StoreError) -> bool {
        if let Some(off) = CrcState::after_refusal(error) {
            self.change(&CrcState::InUse, off);
            return true;
        }

        // A server that refuses a large upload may close the connection before its response is read.
        if error.cause() == Some(Cause::NoResponse) {
            self.change(&CrcState::InUse, CrcState::undecided());
        }
        false
    }

    /// Returns whether the caller is to run the probe.
    fn begin_probe(&self) -> bool {
        let mut state = self.state.lock();
        let is_due = matches!(*state, CrcState::ProbeDue(due) if due <= Instant::now());
        if is_due {
            *state = CrcState::Probing;
        }
        is_due
    }

    /// Does nothing if another request has left the state `from` first.
    fn change(&self, from: &CrcState, next: CrcState) {
        let mut state = self.state.lock();
        if *state != *from {
            return;
        }

        let url = &self.url;
        match &next {
            CrcState::InUse => tracing::info!("uploads to {url} use CRC64NVME, because the store verifies it"),
            CrcState::Off(reason) => tracing::info!("uploads to {url} use SHA-256, because {reason}"),
            CrcState::ProbeDue(_) | CrcState::Probing => {
                tracing::info!("uploads to {url} use SHA-256 for now, because one with CRC64NVME has failed");
            }
        }
        *state = next;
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
            && bucket.crc.begin_probe()
        {
            let top = Store::new(Arc::clone(&self.shared), Arc::clone(&self.root), "").with_retries();
            // The switch has logged a failure, and another probe is due later.
            self.spawn(async move { drop(top.probe_crc(&bucket).await) });
        }
    }

    /// Runs the probe below this handle's URL if it is due, and waits for it.
    pub(crate) async fn run_crc_probe(&self, bucket: &Arc<Bucket>) -> Result<(), StoreError> {
        if bucket.crc.begin_probe() { self.probe_crc(bucket).await } else { Ok(()) }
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
