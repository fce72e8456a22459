//! Receipts, and the owners that they name.

use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use stream_types::{Offset, PartitionIndex};

use crate::clock;

const OWNER_PREFIX: &str = "http@";
const RECEIPT_BYTES_MAX: usize = 128;

/// One delivery of one record. Its text is opaque to workers.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Receipt {
    pub(super) partition: PartitionIndex,
    pub(super) offset: Offset,
    pub(super) owner: String,
}

impl Receipt {
    pub(crate) fn parse(text: &str) -> Option<Receipt> {
        let (partition, rest) = text.split_once('/').filter(|_| text.len() <= RECEIPT_BYTES_MAX)?;
        let (offset, owner) = rest.split_once('/').filter(|(_, owner)| is_worker(owner))?;
        let offset = Offset(offset.parse().ok().filter(|offset| (0..i64::MAX).contains(offset))?);
        Some(Receipt { partition: PartitionIndex(partition.parse().ok()?), offset, owner: owner.to_owned() })
    }
}

impl fmt::Display for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.partition, self.offset, self.owner)
    }
}

/// The owner of one acquisition: the worker's address and a random token.
pub(crate) fn new_owner(address: IpAddr) -> String {
    format!("{OWNER_PREFIX}{address}/{:016x}", clock::random_u64())
}

/// Whether the owner is an HTTP worker.
pub(crate) fn is_worker(owner: &str) -> bool {
    owner.starts_with(OWNER_PREFIX)
}

/// An owner without its token.
pub(crate) fn public_name(owner: &str) -> &str {
    owner.split_once('/').filter(|_| is_worker(owner)).map_or(owner, |(name, _)| name)
}
