//! The manifest of a backup, and the object `latest`. Both are JSON in gzip, whose checksum reveals damage.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::ops::Range;

use bytes::Bytes;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use stream_types::{LeaderEpoch, Offset, PartitionIndex, Uuid, WallMillis};

use super::keys::{BackupId, Key, Writer};
use super::tail_object::{TailRange, TailStart};
use super::undo::Undo;

pub(super) const VERSION: u32 = 1;
/// The largest manifest or metadata image after decompression, and the largest blob.
const BYTES_MAX: u32 = 512 << 20;
/// No log gets this far, so sums of offsets do not overflow.
const OFFSET_MAX: Offset = Offset(i64::MAX / 2);

/// Why an object cannot be used.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct FormatError(String);

/// What one broker has backed up.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Manifest {
    pub(super) version: u32,
    /// The cluster.
    pub cluster_id: String,
    /// The broker.
    pub writer: Writer,
    /// Its place among that broker's backups.
    pub id: BackupId,
    /// The time of its cut.
    pub time: WallMillis,
    /// The time of the broker's first backup in this generation. Release 0.3.0 does not write it.
    #[serde(default)]
    pub first_time: Option<WallMillis>,
    /// No transaction changed its state while the broker noted the ends of its logs.
    pub is_consistent: bool,
    /// The newest metadata entry in the image.
    pub metadata_offset: i64,
    /// The image, for [`decompress_image`].
    pub image: Blob,
    /// Sorted by partition.
    pub partitions: Vec<Entry>,
    /// With a continuous backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tail: Option<TailStart>,
    /// The changes since the previous backup that have deleted records.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub undo: Vec<Undo>,
    /// The previous backup has records of a topic that is deleted now. A crash may have kept the deletion out of `undo`. In an anchor,
    /// any change of the metadata counts as that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub drops_topic: bool,
}

/// The last round of a broker. It is all that an idle broker writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Latest {
    /// The newest manifest.
    pub id: BackupId,
    /// That manifest was still current at this time.
    pub time: WallMillis,
    /// A running broker writes this object or a heartbeat so often (milliseconds). Release 0.4.0 does not say.
    #[serde(default)]
    pub period_ms: Option<u64>,
}

/// A partition, by topic id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct PartitionId {
    /// The topic.
    #[serde(serialize_with = "write_uuid", deserialize_with = "read_uuid")]
    pub topic_id: Uuid,
    /// The partition's number.
    pub index: PartitionIndex,
}

/// The backup of one partition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Entry {
    /// The partition.
    pub id: PartitionId,
    /// The epoch in which the broker led it.
    pub leader_epoch: LeaderEpoch,
    /// Its log start.
    pub log_start: Offset,
    /// Its high watermark.
    pub end: Offset,
    /// The log's tombstone horizon when the first piece was read.
    pub tombstone_horizon: Offset,
    /// The time of this state, if it is older than the manifest: the broker no longer leads the partition, or could not read it.
    pub as_of: Option<WallMillis>,
    /// Its records, without gaps between the pieces. The first may begin below the log start, or in the tiered part.
    pub pieces: Vec<Piece>,
    /// If this state is older than the manifest: the objects that continue it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tail: Option<TailRange>,
    /// With deduplication.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub append_times: AppendTimes,
}

/// When the records within the deduplication window were appended: those from each offset on, at about its time.
pub type AppendTimes = Vec<(Offset, WallMillis)>;

/// Whole batches of one log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Piece {
    /// No batch begins below this offset.
    pub from: Offset,
    /// No batch reaches this offset. After a replay of the tail, those from here on are to be ignored.
    pub end: Offset,
    /// The epoch that wrote the offset before `end`. A log with the same epoch there has the same records up to it.
    pub last_epoch: Option<LeaderEpoch>,
    /// The batches.
    pub blob: Blob,
}

/// A range of a data object.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Blob {
    pub(super) backup: BackupId,
    pub(super) number: u32,
    pub(super) position: u32,
    /// Its size in bytes.
    pub size: u32,
    pub(super) checksum: u32,
    /// Who wrote an object that a restored node has inherited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) inherited_from: Option<Writer>,
    /// It is in the chain of an earlier process, so the next checkpoint uploads its batches.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_in_tail: bool,
}

impl Manifest {
    /// Reads and validates the object that has the key `Key::Manifest(writer, id)`.
    pub fn decode(bytes: &[u8], writer: Writer, id: BackupId) -> Result<Manifest, FormatError> {
        #[derive(Deserialize)]
        struct Versioned {
            version: u32,
        }
        let text = decompress(bytes)?;
        let Versioned { version } = parse(&text)?;
        if version != VERSION {
            return Err(FormatError(format!("it has version {version}, and this release reads version {VERSION}")));
        }
        let manifest: Manifest = parse(&text)?;
        if (manifest.writer, manifest.id) != (writer, id) {
            return Err(FormatError("it is the manifest of another backup".to_owned()));
        }
        let is_valid = manifest.partitions.is_sorted_by(|one, next| one.id < next.id)
            && manifest.entries().all(Entry::is_valid)
            && manifest.blobs().all(|blob| (1..=BYTES_MAX).contains(&blob.size));
        if is_valid { Ok(manifest) } else { Err(FormatError("its offsets or sizes are invalid".to_owned())) }
    }

    /// The backup of a partition.
    pub fn entry(&self, id: PartitionId) -> Option<&Entry> {
        self.partitions.get(self.partitions.binary_search_by_key(&id, |entry| entry.id).ok()?)
    }

    /// Its own key, and those of the objects that it names.
    pub fn keys(&self) -> BTreeSet<Key> {
        self.blobs().map(|blob| blob.key(self.writer)).chain([Key::Manifest(self.writer, self.id)]).collect()
    }

    /// The pieces of all partitions, and the image.
    pub fn blobs(&self) -> impl Iterator<Item = Blob> {
        self.entries().flat_map(|entry| &entry.pieces).map(|piece| piece.blob).chain([self.image])
    }

    fn entries(&self) -> impl Iterator<Item = &Entry> {
        let undone = self.undo.iter().flat_map(|undo| &undo.partitions).map(|partition| &partition.entry);
        self.partitions.iter().chain(undone)
    }

    pub(super) fn encode(&self) -> Bytes {
        encode(self)
    }
}

impl Latest {
    /// Reads the object.
    pub fn decode(bytes: &[u8]) -> Result<Latest, FormatError> {
        decode(bytes)
    }

    pub(super) fn encode(&self) -> Bytes {
        encode(self)
    }
}

impl FormatError {
    pub(super) fn new(reason: &str) -> FormatError {
        FormatError(reason.to_owned())
    }
}

impl Entry {
    /// A log of which the backup has no records.
    pub fn empty(id: PartitionId, leader_epoch: LeaderEpoch, log_start: Offset, end: Offset) -> Entry {
        Entry {
            id,
            leader_epoch,
            log_start,
            end,
            tombstone_horizon: Offset::ZERO,
            as_of: None,
            pieces: Vec::new(),
            tail: None,
            append_times: Vec::new(),
        }
    }

    /// An entry that every section of the tail supersedes.
    pub(super) fn placeholder(id: PartitionId) -> Entry {
        Entry::empty(id, LeaderEpoch::NONE, Offset::ZERO, Offset::ZERO)
    }

    /// Whether it only names objects of the tail, and none of them has been applied. It then says nothing about the partition.
    pub fn is_placeholder(&self) -> bool {
        self.leader_epoch == LeaderEpoch::NONE && self.end == Offset::ZERO && self.tail.is_some()
    }

    pub(super) fn is_valid(&self) -> bool {
        let fits = |piece: &Piece| Offset::ZERO <= piece.from && piece.from < piece.end && piece.end <= self.end;
        Offset::ZERO <= self.log_start
            && self.log_start <= self.end
            && self.end <= OFFSET_MAX
            && self.pieces.iter().all(fits)
            && self.pieces.is_sorted_by(|one, next| one.end == next.from)
    }
}

impl Blob {
    pub(super) fn of(bytes: &[u8], backup: BackupId, number: u32, position: usize) -> Blob {
        Blob {
            backup,
            number,
            position: position as u32,
            size: bytes.len() as u32,
            checksum: stream_codec::batch::crc32c(bytes),
            inherited_from: None,
            is_in_tail: false,
        }
    }

    /// Its object, if a manifest of `writer` names it.
    pub fn key(&self, writer: Writer) -> Key {
        Key::Data(self.inherited_from.unwrap_or(writer), self.backup, self.number)
    }

    /// Its place in that object.
    pub fn range(&self) -> Range<u64> {
        u64::from(self.position)..u64::from(self.position) + u64::from(self.size)
    }

    /// The same, in an object that is in memory.
    pub fn byte_range(&self) -> Range<usize> {
        self.position as usize..self.position as usize + self.size as usize
    }

    /// Checks what was read from there.
    pub fn verify(&self, bytes: &[u8]) -> Result<(), FormatError> {
        if bytes.len() == self.size as usize && stream_codec::batch::crc32c(bytes) == self.checksum {
            return Ok(());
        }
        Err(FormatError(format!("the checksum of its bytes from position {} is wrong", self.position)))
    }
}

/// The metadata records in the blob of an image.
pub fn decompress_image(blob: &[u8]) -> Result<Bytes, FormatError> {
    decompress(blob).map(Bytes::from)
}

pub(super) fn compress(bytes: &[u8]) -> Bytes {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).and_then(|()| encoder.finish()).expect("writing to memory does not fail").into()
}

fn decompress(bytes: &[u8]) -> Result<Vec<u8>, FormatError> {
    let mut content = Vec::new();
    let read = GzDecoder::new(bytes).take(u64::from(BYTES_MAX) + 1).read_to_end(&mut content);
    match read.map_err(|error| FormatError(error.to_string()))? {
        size if size > BYTES_MAX as usize => Err(FormatError(format!("it expands to more than {BYTES_MAX} bytes"))),
        _ => Ok(content),
    }
}

/// JSON in gzip.
pub fn encode(value: &impl Serialize) -> Bytes {
    compress(&serde_json::to_vec(value).expect("these types have only text as keys, and no failing serializer"))
}

/// Reads what [`encode`] wrote.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, FormatError> {
    parse(&decompress(bytes)?)
}

fn parse<T: DeserializeOwned>(text: &[u8]) -> Result<T, FormatError> {
    serde_json::from_slice(text).map_err(|error| FormatError(error.to_string()))
}

pub(super) fn write_uuid<S: Serializer>(id: &Uuid, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(id)
}

pub(super) fn read_uuid<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Uuid, D::Error> {
    String::deserialize(deserializer)?.parse().map_err(|_| serde::de::Error::custom("invalid topic id"))
}
