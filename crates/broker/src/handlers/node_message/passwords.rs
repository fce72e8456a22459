//! The request by which `plan` and `apply` compare passwords with the stored SCRAM credentials.

use std::sync::Arc;

use bytes::Bytes;
use stream_client::{PasswordQuery, PasswordVerdict};
use stream_metadata::MetadataImage;
use stream_rpc::{from_json, to_json};
use stream_security::same_secret;
use stream_security::sasl::scram::ScramMechanism;
use stream_types::ErrorCode;

use super::{Request, respond_blocking};
use crate::broker::Broker;
use crate::net::Pending;

pub(super) fn compare(broker: Arc<Broker>, request: &Request, content: Bytes) -> Pending {
    respond_blocking(request, broker.permits.peer_reads.clone(), move || {
        let queries: Vec<PasswordQuery> = from_json(&content).ok_or(ErrorCode::InvalidRequest)?;
        let image = broker.image();
        let verdicts: Vec<_> = queries.into_iter().map(|query| verdict(&image, query)).collect();
        Ok(to_json(&verdicts))
    })
}

/// `None` if the user has no stored credential for the mechanism.
fn verdict(image: &MetadataImage, query: PasswordQuery) -> Option<PasswordVerdict> {
    let mechanism = ScramMechanism::from_code(query.mechanism)?;
    let record = image.security().scram.get(&(query.user, query.mechanism))?;
    Some(PasswordVerdict {
        salt: record.salt.to_vec(),
        iterations: u32::try_from(record.iterations).unwrap_or(0),
        is_equal: same_secret(&mechanism.fingerprint(&record.stored_key), &query.fingerprint),
    })
}
