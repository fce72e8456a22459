//! Temporary files for the samples whose groups do not fit into memory. All samples of a group go to the same file, so
//! each file can be added up by itself. The files have no names, and vanish with the process.

use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Seek};

use csv::{ByteRecord, ReaderBuilder, Writer};

use super::decimal::Decimal;
use super::sample::{Name, Sample};

/// A file with too many groups is divided again, so this only sets how often a sample is written.
const FILES: usize = 32;
/// In place of the hash of a name's rest.
const NO_NAME: &[u8] = b"none";

pub(super) struct Spill {
    /// Each spill has its own, or a file's groups would stay together when it is divided.
    hasher: RandomState,
    files: Vec<Writer<File>>,
}

impl Spill {
    pub(super) fn create() -> io::Result<Spill> {
        let files = (0..FILES).map(|_| tempfile::tempfile().map(Writer::from_writer)).collect::<io::Result<_>>()?;
        Ok(Spill { hasher: RandomState::new(), files })
    }

    /// A row has the partition, the timestamp, the size, the number of names, two fields for each, and the numbers.
    pub(super) fn write(&mut self, sample: &Sample) -> io::Result<()> {
        let mut row = ByteRecord::new();
        for number in [i64::from(sample.partition), sample.timestamp, sample.bytes as i64, sample.group.len() as i64] {
            row.push_field(number.to_string().as_bytes());
        }
        for name in &sample.group {
            match name {
                Some(name) => row.push_field(name.rest.map(|rest| rest.to_string()).unwrap_or_default().as_bytes()),
                None => row.push_field(NO_NAME),
            }
            row.push_field(name.as_ref().map(|name| name.bytes.as_slice()).unwrap_or_default());
        }
        for number in &sample.numbers {
            row.push_field(number.as_ref().map(Decimal::to_string).unwrap_or_default().as_bytes());
        }

        let index = self.hasher.hash_one(&sample.group) as usize % FILES;
        Ok(self.files[index].write_byte_record(&row)?)
    }

    pub(super) fn into_files(self) -> io::Result<Vec<File>> {
        self.files.into_iter().map(|writer| writer.into_inner().map_err(|error| error.into_error())).collect()
    }
}

/// Passes on the samples of one of [`Spill::into_files`].
pub(super) fn read(mut file: File, mut add: impl FnMut(Sample) -> io::Result<()>) -> io::Result<()> {
    file.rewind()?;
    let mut reader = ReaderBuilder::new().has_headers(false).from_reader(file);
    let mut row = ByteRecord::new();
    while reader.read_byte_record(&mut row)? {
        add(parse(&row).ok_or_else(|| io::Error::other("a row cannot be read back"))?)?;
    }
    Ok(())
}

fn parse(row: &ByteRecord) -> Option<Sample> {
    let mut fields = row.iter();
    let partition = number(fields.next()?)?;
    let timestamp = number(fields.next()?)?;
    let bytes = number(fields.next()?)?;

    let mut group = Vec::new();
    for _ in 0..number::<usize>(fields.next()?)? {
        let rest = fields.next()?;
        let name = fields.next()?;
        group.push((rest != NO_NAME).then(|| Name { bytes: name.to_vec(), rest: number(rest) }));
    }

    let mut numbers = Vec::new();
    for field in fields {
        numbers.push(if field.is_empty() { None } else { Some(Decimal::parse(str::from_utf8(field).ok()?)?) });
    }
    Some(Sample { partition, timestamp, bytes, group, numbers })
}

fn number<T: std::str::FromStr>(field: &[u8]) -> Option<T> {
    str::from_utf8(field).ok()?.parse().ok()
}
