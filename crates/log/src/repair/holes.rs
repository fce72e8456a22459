//! The offsets that a log has lost, and `hanzo-holes`, which lists them.
//!
//! ```text
//! hole 40 42 inner 7,9     offsets 40 and 41, which held markers of the producers 7 and 9; `-` for none, `?` if unknown
//! epochs 40 42             the leader epochs of that hole are lost too
//! lost 0 10                a beginning that the log start has passed, until the operator acknowledges it
//! crc 1114675946           CRC-32C of the lines before it
//! ```
//! The file is written before a segment is split, and lets recovery tell a hole from a lost unsynced tail. A listed hole counts only as
//! far as the segments really have a gap there, so an outdated line does no harm.

use std::fmt::Write as _;
use std::io;
use std::ops::Range;
use std::path::Path;

use stream_codec::batch::crc32c;
use stream_disk::Disk;
use stream_types::{Offset, ProducerId};

use crate::delete::remove_auxiliary;
use crate::error::{Context, DiskError, LogError};
use crate::files::name;
use crate::log::Log;
use crate::read::reader::{LogReader, View};
use crate::transaction::OpenTransaction;

const FILE_BYTES_MAX: usize = 16 << 20;
const CRC_PREFIX: &str = "crc ";
/// A survey reads the whole log if it finds nothing at these, so more need not be kept.
const SUSPECTS_MAX: usize = 64;

/// Consecutive offsets that the log had, and whose batches are gone without a cause. A segment begins at its end.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hole {
    /// Never empty.
    pub offsets: Range<Offset>,
    /// The log's last batches were lost with it.
    pub is_tail: bool,
    /// The producers whose transaction markers it held, if the headers of the damaged batches told.
    pub(crate) markers: Option<Vec<ProducerId>>,
    /// The log does not know which leader epochs began in it.
    pub(crate) lacks_epochs: bool,
}

/// The content of `hanzo-holes`.
#[derive(Clone, Debug, Default)]
pub(crate) struct HolesFile {
    pub(crate) holes: Vec<Hole>,
    pub(crate) lost: Vec<Range<Offset>>,
}

impl Hole {
    /// One of which nothing else is known.
    pub(crate) fn at(offsets: Range<Offset>) -> Hole {
        Hole { offsets, is_tail: false, markers: None, lacks_epochs: false }
    }

    pub(crate) fn overlaps(&self, offsets: &Range<Offset>) -> bool {
        self.offsets.start < offsets.end && offsets.start < self.offsets.end
    }

    /// Those of the transactions that are open at its start whose markers it may have held.
    pub(crate) fn may_end(&self, open: impl Iterator<Item = OpenTransaction>) -> Vec<OpenTransaction> {
        let mut open: Vec<OpenTransaction> = open.collect();
        // A producer that has nothing open may be a damaged field, and then the marker could be anybody's.
        if let Some(markers) = &self.markers
            && markers.iter().all(|id| open.iter().any(|transaction| transaction.producer_id == *id))
        {
            open.retain(|transaction| markers.contains(&transaction.producer_id));
        }
        open
    }
}

impl HolesFile {
    /// A damaged file counts as none: the extent finds the gaps too.
    pub(crate) fn load(disk: &dyn Disk, dir: &Path) -> Result<HolesFile, DiskError> {
        let path = dir.join(name::HOLES);
        let bytes = match disk.read(&path, FILE_BYTES_MAX).read_context(&path) {
            Err(error) if error.is_damage() || error.source.kind() == io::ErrorKind::NotFound => Vec::new(),
            bytes => bytes?,
        };
        let (mut file, text) = (HolesFile::default(), String::from_utf8_lossy(&bytes));
        for line in text.lines() {
            file.parse_line(line);
        }

        // The segments confirm a hole's offsets, but nothing else could confirm whose markers it held.
        if !is_intact(&text) {
            file.holes.iter_mut().for_each(|hole| hole.markers = None);
        }
        Ok(file)
    }

    fn parse_line(&mut self, line: &str) -> Option<()> {
        let words: Vec<&str> = line.split(' ').collect();
        let offset = |index: usize| words.get(index)?.parse().ok().map(Offset);
        let offsets = Some(offset(1)?..offset(2)?).filter(|offsets| !offsets.is_empty())?;
        match words[..] {
            ["lost", _, _] => self.lost.push(offsets),
            ["epochs", _, _] => self.holes.iter_mut().find(|hole| hole.offsets == offsets)?.lacks_epochs = true,
            ["hole", _, _, place, markers] => {
                let ids = markers.split(',').filter(|id| *id != "-").map(|id| id.parse().ok().map(ProducerId));
                self.holes.push(Hole { is_tail: place == "tail", markers: ids.collect(), ..Hole::at(offsets) });
            }
            _ => {}
        }
        Some(())
    }

    pub(crate) fn to_text(&self) -> String {
        let mut text = String::new();
        for Hole { offsets, is_tail, markers, lacks_epochs } in &self.holes {
            let markers = match markers.as_deref() {
                None => "?".to_owned(),
                Some([]) => "-".to_owned(),
                Some(ids) => ids.iter().map(|id| id.0.to_string()).collect::<Vec<_>>().join(","),
            };
            let place = if *is_tail { "tail" } else { "inner" };
            let _ = writeln!(text, "hole {} {} {place} {markers}", offsets.start, offsets.end);
            if *lacks_epochs {
                // A line of its own, which 0.5.0 ignores.
                let _ = writeln!(text, "epochs {} {}", offsets.start, offsets.end);
            }
        }
        for offsets in &self.lost {
            let _ = writeln!(text, "lost {} {}", offsets.start, offsets.end);
        }
        if !text.is_empty() {
            let _ = writeln!(text, "{CRC_PREFIX}{}", crc32c(text.as_bytes()));
        }
        text
    }

    /// Adds a hole in place of those that it overlaps.
    pub(crate) fn insert(&mut self, mut hole: Hole) {
        assert!(!hole.offsets.is_empty(), "a hole has at least one offset");
        for earlier in self.holes.extract_if(.., |earlier| earlier.overlaps(&hole.offsets)).collect::<Vec<_>>() {
            hole.is_tail |= earlier.is_tail;
            hole.lacks_epochs |= earlier.lacks_epochs;
        }
        self.holes.push(hole);
        self.holes.sort_by_key(|hole| hole.offsets.start);
    }

    /// Durably.
    pub(crate) fn save(&self, disk: &dyn Disk, dir: &Path) -> Result<(), DiskError> {
        let (path, text) = (dir.join(name::HOLES), self.to_text());
        if !text.is_empty() {
            return disk.replace(&path, text.as_bytes()).context("replace", &path);
        }
        remove_auxiliary(disk, &path)?;
        disk.sync_dir(dir).context("sync", dir)
    }
}

/// Releases up to 0.8.0 write no checksum, and ignore that line.
fn is_intact(text: &str) -> bool {
    match text.rsplit_once(CRC_PREFIX) {
        Some((lines, crc)) => crc.trim_end().parse() == Ok(crc32c(lines.as_bytes())),
        None => text.ends_with('\n'),
    }
}

impl View {
    pub(crate) fn holes_file(&self) -> HolesFile {
        HolesFile { holes: self.holes().cloned().collect(), lost: self.continuity.lost.clone() }
    }

    /// The hole at the log's end. Its records may have reached further than is known, so a leader appends nothing behind it.
    pub(crate) fn lost_tail(&self) -> Option<&Hole> {
        self.holes().last().filter(|hole| hole.is_tail && hole.offsets.end == self.end.offset)
    }
}

impl LogReader {
    /// The holes from the log start on, ascending.
    pub fn holes(&self) -> Vec<Hole> {
        self.view.read().holes().cloned().collect()
    }

    /// The lost beginnings that the operator has not acknowledged.
    pub fn unacknowledged_losses(&self) -> Vec<Range<Offset>> {
        self.view.read().continuity.lost.clone()
    }

    /// Whether a read or a survey has met damage that is neither a hole yet, nor repaired.
    pub fn has_suspects(&self) -> bool {
        !self.suspects.lock().is_empty()
    }

    /// Suspects the segments that have bytes where a hole begins. No read gets there, and they would keep a repair out.
    pub(crate) fn suspect_cut_segments(&self) {
        for hole in self.holes() {
            let before = self.view.read().segments.iter().rfind(|it| it.base_offset <= hole.offsets.start).cloned();
            let reaches_into_hole = |(end, is_whole): (Offset, bool)| !is_whole || end > hole.offsets.start;
            if let Some(segment) = before.filter(|segment| segment.scan_end().is_ok_and(reaches_into_hole)) {
                self.suspect(segment.base_offset);
            }
        }
    }

    /// Has the next survey begin with the segment of this offset.
    pub fn suspect(&self, offset: Offset) {
        let view = self.view.read();
        let mut suspects = self.suspects.lock();
        if let Some(segment) = view.segments.get(view.segment_index(offset)).filter(|_| suspects.len() < SUSPECTS_MAX) {
            // An offset below the first segment tells the survey that the damage may have been deleted.
            suspects.extend([segment.base_offset, segment.base_offset.min(offset)]);
        }
    }
}

impl Log {
    /// Records, durably, that these offsets are lost. Comes before the log start passes them.
    pub fn note_loss(&mut self, offsets: Range<Offset>) -> Result<(), LogError> {
        let mut lost = self.reader.unacknowledged_losses();
        if !lost.contains(&offsets) {
            lost.push(offsets);
        }
        self.set_losses(lost)
    }

    /// Forgets the losses that were noted.
    pub fn acknowledge_losses(&mut self) -> Result<(), LogError> {
        self.set_losses(Vec::new())
    }

    fn set_losses(&mut self, lost: Vec<Range<Offset>>) -> Result<(), LogError> {
        self.check_online()?;
        let file = HolesFile { lost, ..self.reader.view.read().holes_file() };
        file.save(&**self.disk(), self.dir()).map_err(|error| self.storage_failed(error))?;
        self.reader.view.write().continuity.lost = file.lost;
        Ok(())
    }
}
