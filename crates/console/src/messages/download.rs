//! Downloads of a search's result, streamed piece by piece. Each piece takes a scan permit of its own, and the next begins when the client
//! has taken the previous one: a slow client holds no permit, and a disconnect ends the search.
//!
//! An incomplete download never looks complete. What is known to be missing at the start is an error status, unless the user accepts it
//! with `partial=true`. What goes missing later ends the file with an error line, and the connection is closed without the last chunk.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use http_body_util::channel::{Channel, Sender};
use maud::html;
use serde_json::json;
use stream_http::Ticket;
use stream_types::panics::{isolated, isolated_fn};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::frame::note;
use crate::parts::text::inert;
use crate::record::{FileFormat, MessageQuery, Messages};
use crate::{Asked, Console, Right, json_answer};

/// Concurrent downloads: each keeps some pieces in memory until its client takes them.
pub(crate) const FILES_MAX: usize = 4;
/// Records of one piece.
pub(super) const PIECE_RECORDS_MAX: usize = 10_000;
/// A piece that loses a partition is read again this often, so that a download survives a leader change.
const RETRIES_MAX: usize = 2;
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// The HTTP server drops its write buffer when a body fails, so it gets this long to flush the error line.
const FLUSH_WAIT: Duration = Duration::from_millis(500);
/// Lists the partitions that a partial download lacks.
const MISSING_HEADER: &str = "hanzo-missing-partitions";
/// Lists the partitions that end at an open transaction.
const OPEN_TRANSACTIONS_HEADER: &str = "hanzo-open-transactions";

/// The download that begins with the piece `first`.
pub(super) fn respond(asked: &Asked, query: MessageQuery, format: FileFormat, first: Messages) -> Response {
    if !first.missing.is_empty() && !query.allows_partial {
        return refuse_partial(asked, &first);
    }
    let Ok(permit) = Arc::clone(&asked.site.files).try_acquire_owned() else {
        let why = format!("{FILES_MAX} downloads are in progress. Retry when one of them has finished.");
        return asked.told(StatusCode::SERVICE_UNAVAILABLE, &why);
    };
    let kind = match format {
        FileFormat::JsonLines => "application/x-ndjson",
        FileFormat::Csv => "text/csv; charset=utf-8",
    };
    let partial = if query.allows_partial { ".partial" } else { "" };
    let disposition = format!("attachment; filename=\"{}{partial}.{}\"", safe(&first.topic), format.extension());
    let (sender, body) = Channel::new(1);
    let headers = [(header::CONTENT_TYPE, kind.to_owned()), (header::CONTENT_DISPOSITION, disposition)];
    let mut response = (headers, Body::new(body)).into_response();

    let blocked = first.open_transactions.iter().map(|end| end.partition).collect();
    for (name, partitions) in [(MISSING_HEADER, &first.missing_partitions), (OPEN_TRANSACTIONS_HEADER, &blocked)] {
        let numbers: Vec<String> = partitions.iter().map(i32::to_string).collect();
        if let Some(list) = HeaderValue::try_from(numbers.join(",")).ok().filter(|list| !list.is_empty()) {
            response.headers_mut().insert(name, list);
        }
    }

    let download = Download {
        console: Arc::clone(&asked.visit.console),
        scans: Arc::clone(&asked.site.scans),
        topic: first.topic.clone(),
        query,
        format,
        limit: asked.address.number("limit").unwrap_or(u64::MAX).max(1),
        ticket: asked.ticket.clone(),
        _permit: permit,
    };
    Handle::current().spawn(isolated(download.send(first, sender)));
    response
}

fn refuse_partial(asked: &Asked, first: &Messages) -> Response {
    let status = StatusCode::SERVICE_UNAVAILABLE;
    let why = format!("The download would be incomplete. {}", gaps(first));
    if asked.is_json() {
        return json_answer(status, &json!({"error": format!("{why} Add partial=true to download the rest.")}));
    }
    let link = asked.address.with(&[("partial", "true")]);
    let text = html! { p { (inert(&why)) } p { a href=(link) { "Download the rest" } } };
    asked.page(status, &note("Incomplete download", &text))
}

/// What a result lacks, in sentences.
fn gaps(piece: &Messages) -> String {
    let sentences = piece.missing.iter().map(|missing| &missing.what).chain(&piece.notes);
    sentences.map(String::as_str).collect::<Vec<_>>().join(" ")
}

/// A name that means nothing to a header, a shell or a file system.
fn safe(topic: &str) -> String {
    let safe: String =
        topic.chars().map(|c| if c.is_ascii_alphanumeric() || "-_.".contains(c) { c } else { '_' }).take(100).collect();
    if safe.starts_with(['.', '-']) { format!("_{safe}") } else { safe }
}

struct Download {
    /// With the user's permissions.
    console: Arc<dyn Console>,
    scans: Arc<Semaphore>,
    topic: String,
    query: MessageQuery,
    format: FileFormat,
    /// The most records.
    limit: u64,
    /// Of the client's connection.
    ticket: Ticket,
    /// One of [`FILES_MAX`].
    _permit: OwnedSemaphorePermit,
}

impl Download {
    async fn send(mut self, first: Messages, mut sender: Sender<Bytes, io::Error>) {
        let Err(why) = self.send_pieces(first, &mut sender).await else { return };
        // For clients that cannot see a missing last chunk, such as those behind an HTTP/1.0 proxy.
        let why = format!("The download is incomplete. {why}");
        let line = match self.format {
            FileFormat::JsonLines => format!("{}\n", json!({"error": why})),
            FileFormat::Csv => format!("\"ERROR: {}\"\r\n", why.replace('"', "\"\"")),
        };
        // The channel holds one frame: the second is accepted once the server has taken the first.
        if sender.send_data(line.into()).await.is_ok() && sender.send_data(Bytes::new()).await.is_ok() {
            sleep(FLUSH_WAIT).await;
        }
        sender.abort(io::Error::other(why));
    }

    /// Sends all that can be read. An error says what is missing beyond what the response's headers announced.
    async fn send_pieces(&mut self, mut piece: Messages, sender: &mut Sender<Bytes, io::Error>) -> Result<(), String> {
        let (mut missing, mut outcome) = (piece.missing_partitions.len(), Ok(()));
        loop {
            self.ticket.works();
            // An empty piece is sent too: that detects a disconnect.
            if sender.send_data(Bytes::from(std::mem::take(&mut piece.file))).await.is_err() {
                return Ok(());
            }
            if piece.missing_partitions.len() > missing {
                (missing, outcome) = (piece.missing_partitions.len(), Err(gaps(&piece)));
            }
            let Some(cursor) = piece.cursor.filter(|cursor| cursor.found < self.limit) else { return outcome };
            let left = usize::try_from(self.limit - cursor.found).unwrap_or(PIECE_RECORDS_MAX);
            self.query.limit = left.min(PIECE_RECORDS_MAX);
            self.query.cursor = Some(cursor);
            piece = self.next_piece().await?;
            for _ in 0..RETRIES_MAX {
                if piece.missing_partitions.len() > missing {
                    self.ticket.works();
                    sleep(RETRY_BACKOFF).await;
                    piece = self.next_piece().await?;
                }
            }
        }
    }

    async fn next_piece(&self) -> Result<Messages, String> {
        let permit = Arc::clone(&self.scans).acquire_owned().await;
        let (console, topic, query) = (Arc::clone(&self.console), self.topic.clone(), self.query.clone());
        let scan = spawn_blocking(isolated_fn(move || {
            let _permit = permit;
            // An ACL or the password may have changed since the previous piece.
            if let Some(why) = console.denied(Right::Messages(&topic)) {
                return Err(why);
            }
            let piece = console.messages(&topic, &query).filter(|piece| piece.faults.is_empty());
            piece.ok_or_else(|| "The topic was deleted.".to_owned())
        }));
        scan.await.unwrap_or_else(|_| Err("The broker is shutting down.".to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_are_safe() {
        assert_eq!(safe("orders.v1-eu"), "orders.v1-eu");
        assert_eq!(safe("../a\"; b\n"), "_.._a___b_");
        assert_eq!(safe(&"x".repeat(300)).len(), 100);
    }
}
