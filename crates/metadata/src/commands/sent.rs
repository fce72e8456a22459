//! Records in replies, which one broker sends to another: as they are written to the metadata log.

use bytes::Bytes;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use stream_codec::stored::metadata::{AccessControlEntryRecord, DelegationTokenRecord};

use super::ApiError;
use crate::record::MetadataRecord;

fn bytes<E: serde::ser::Error>(record: MetadataRecord) -> Result<Vec<u8>, E> {
    record.encode().map(|bytes| bytes.to_vec()).map_err(E::custom)
}

fn record<E: serde::de::Error>(bytes: Vec<u8>) -> Result<MetadataRecord, E> {
    MetadataRecord::decode(Bytes::from(bytes)).map_err(E::custom)
}

/// For the answer about a delegation token.
pub(super) mod token {
    use super::*;

    type Answer = Result<DelegationTokenRecord, ApiError>;

    pub(in super::super) fn serialize<S: Serializer>(answer: &Answer, serializer: S) -> Result<S::Ok, S::Error> {
        let sent: Result<Vec<u8>, &ApiError> = match answer {
            Ok(token) => Ok(bytes::<S::Error>(token.clone().into())?),
            Err(error) => Err(error),
        };
        sent.serialize(serializer)
    }

    pub(in super::super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Answer, D::Error> {
        let sent: Result<Vec<u8>, ApiError> = Deserialize::deserialize(deserializer)?;
        match sent.map(record::<D::Error>) {
            Ok(Ok(MetadataRecord::DelegationToken(token))) => Ok(Ok(token)),
            Ok(Ok(_)) => Err(D::Error::custom("a record that is no delegation token")),
            Ok(Err(error)) => Err(error),
            Err(refusal) => Ok(Err(refusal)),
        }
    }
}

/// For the answers to filters of ACLs.
pub(super) mod acls {
    use super::*;

    type Answers = Vec<Result<Vec<AccessControlEntryRecord>, ApiError>>;

    pub(in super::super) fn serialize<S: Serializer>(answers: &Answers, serializer: S) -> Result<S::Ok, S::Error> {
        let encode = |acls: &Vec<AccessControlEntryRecord>| {
            acls.iter().map(|acl| bytes::<S::Error>(acl.clone().into())).collect::<Result<Vec<_>, _>>()
        };
        let mut sent: Vec<Result<Vec<Vec<u8>>, &ApiError>> = Vec::with_capacity(answers.len());
        for answer in answers {
            sent.push(match answer {
                Ok(acls) => Ok(encode(acls)?),
                Err(error) => Err(error),
            });
        }
        sent.serialize(serializer)
    }

    pub(in super::super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Answers, D::Error> {
        let sent: Vec<Result<Vec<Vec<u8>>, ApiError>> = Deserialize::deserialize(deserializer)?;
        let decode = |bytes: Vec<u8>| match record::<D::Error>(bytes)? {
            MetadataRecord::AccessControlEntry(acl) => Ok(acl),
            _ => Err(D::Error::custom("a record that is no ACL")),
        };
        let mut answers = Answers::with_capacity(sent.len());
        for answer in sent {
            answers.push(match answer {
                Ok(acls) => Ok(acls.into_iter().map(decode).collect::<Result<_, _>>()?),
                Err(refusal) => Err(refusal),
            });
        }
        Ok(answers)
    }
}
