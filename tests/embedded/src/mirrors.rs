//! What `hanzo-stream mirror` does. The mirror coordinator is broker 1.

use bytes::Bytes;
use serde_json::{Value, json};
use stream_client::Target;
use stream_mirror::api::{Change, ChangeRequest, Changed, Refusal, StartOptions, Status};
use stream_wire::node_message::MessageKind;

use crate::{Cluster, Scratch, retry};

/// `mirror promote`, with time for a slow machine.
pub const PROMOTE: Change = Change::Promote { timeout_ms: PROMOTION_TIMEOUT_MS };
const PROMOTION_TIMEOUT_MS: u32 = 80_000;

impl Scratch {
    /// The settings of the cluster `name` for mirroring. [`Scratch::set_source`] writes the file.
    pub fn source_file(&self, name: &str) -> String {
        format!(
            "hanzo.mirror.source.file={} hanzo.mirror.sync.interval.ms=500",
            self.path(&format!("{name}.properties")).display()
        )
    }

    pub fn set_source(&self, name: &str, source: &Cluster) {
        let servers = format!("bootstrap.servers={}", source.client.config().bootstrap.join(","));
        std::fs::write(self.path(&format!("{name}.properties")), servers).expect("the temporary directory is writable");
    }
}

impl Cluster {
    /// `mirror start --all`, or another such command, until it succeeds for every topic.
    pub async fn change_mirrors(&self, change: Change) -> Changed {
        self.note(format_args!("mirrors: {change:?}"));
        let request = ChangeRequest::new(None, change);
        retry("rule 4: the mirrors are changed", async || self.try_to_change_mirrors(&request).await).await
    }

    /// One attempt. A refused topic is an error.
    pub async fn try_to_change_mirrors(&self, request: &ChangeRequest) -> Result<Changed, String> {
        let changed = self.call_mirrors(MessageKind::MirrorChange, &json!(request)).await?;
        let changed: Changed = serde_json::from_value(changed).map_err(|error| error.to_string())?;
        if changed.refused.is_empty() { Ok(changed) } else { Err(format!("{:?}", changed.refused)) }
    }

    /// `mirror start --all --rejoin`.
    pub async fn rejoin(&self) -> Changed {
        self.change_mirrors(Change::Start(StartOptions { rejoin: true, ..Default::default() })).await
    }

    /// `mirror promote --all`, with [`PROMOTE`] or [`Change::Force`].
    pub async fn promote(&self, change: Change) -> Changed {
        let changed = self.change_mirrors(change).await;
        let renewal = Change::RenewPromotion { timeout_ms: PROMOTION_TIMEOUT_MS };
        let renewal = ChangeRequest::new(Some(changed.topics.clone()), renewal);
        retry("rule 4: the standby is promoted", async || {
            let status = self.mirror_status().await?;
            let Some(topic) = status.copying().next() else { return Ok(()) };
            self.try_to_change_mirrors(&renewal).await?;
            Err(format!("{topic:?}"))
        })
        .await;
        changed
    }

    /// As of the last round.
    pub async fn mirror_status(&self) -> Result<Status, String> {
        serde_json::from_value(self.call_mirrors(MessageKind::MirrorStatus, &json!(false)).await?)
            .map_err(|error| error.to_string())
    }

    /// Waits until the status is as wanted.
    pub async fn wait_for_mirrors(&self, what: &str, wanted: impl Fn(&Status) -> bool) -> Status {
        retry(what, async || match self.mirror_status().await {
            Ok(status) if wanted(&status) => Ok(status),
            other => Err(other),
        })
        .await
    }

    /// `mirror status --wait`.
    pub async fn catch_up(&self) -> Status {
        let began = self.wait_for_mirrors("the status is reported", |_| true).await.timestamp;
        self.wait_for_mirrors("the mirrors catch up", |status| status.synced_timestamp > Some(began)).await
    }

    /// Waits for a problem of this kind, and returns its message.
    pub async fn wait_for_mirror_problem(&self, kind: &str) -> String {
        let message = |status: &Status| status.problems.iter().find(|it| it.kind == kind).map(|it| it.message.clone());
        let status =
            self.wait_for_mirrors(&format!("rule 5: the status has {kind}"), |status| message(status).is_some()).await;
        message(&status).expect("it was just found")
    }

    async fn call_mirrors(&self, kind: MessageKind, request: &Value) -> Result<Value, String> {
        let response = self.client.mirror_request(Target::Node(1), kind, Bytes::from(request.to_string())).await;
        let response = response.map_err(|error| error.to_string())?;
        let result: Result<_, Refusal> = serde_json::from_slice(&response).map_err(|error| error.to_string())?;
        result.map_err(|refusal| refusal.message)
    }
}
