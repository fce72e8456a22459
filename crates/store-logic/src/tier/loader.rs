//! Reading a committed manifest, one object at a time.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use stream_types::{ManifestId, Offset, TieredRange};

use super::manifest::{Page, decode_page, decode_root};
use super::{FormatError, Manifest, PartitionKey};

/// Says which object it needs next, until the manifest is complete.
#[derive(Debug)]
pub struct ManifestLoader {
    key: PartitionKey,
    range: TieredRange,
    manifest: Manifest,
    known_pages: BTreeMap<ManifestId, Arc<Page>>,
    /// `None` until the root is read.
    missing_pages: Option<VecDeque<ManifestId>>,
}

impl ManifestLoader {
    /// Loads the manifest of `range`. Pages that `previous` has are not read again.
    pub fn new(key: PartitionKey, range: TieredRange, previous: Option<&Manifest>) -> ManifestLoader {
        let pages = previous.iter().flat_map(|previous| &previous.pages);
        ManifestLoader {
            key,
            range,
            manifest: Manifest { end: range.end, ..Manifest::empty(range.manifest, range.start, range.last_epoch) },
            known_pages: pages.map(|page| (page.id, Arc::clone(page))).collect(),
            missing_pages: (range.segments == 0).then(VecDeque::new),
        }
    }

    /// Loads a manifest that no metadata describes, without the segments that end at or below `start`. It ends with
    /// [`ManifestLoader::finish_uncommitted`].
    pub fn uncommitted(key: PartitionKey, manifest: ManifestId, start: Offset) -> ManifestLoader {
        ManifestLoader::new(
            key,
            TieredRange { manifest, start, end: start, segments: 1, ..TieredRange::default() },
            None,
        )
    }

    /// The manifest, with the range that its segments have.
    pub fn finish_uncommitted(mut self) -> Result<Manifest, FormatError> {
        let manifest = &mut self.manifest;
        let ends = manifest.segments().next().copied().zip(manifest.segments().next_back().copied());
        if let Some((first, last)) = ends {
            manifest.start = manifest.start.max(first.id.base);
            manifest.end = last.end;
            manifest.last_epoch = last.last_epoch;
        }

        self.range = manifest.range();
        self.finish()
    }

    /// The range that it loads.
    pub fn range(&self) -> TieredRange {
        self.range
    }

    /// The key of the next object; `None` when the manifest is complete.
    pub fn next_key(&self) -> Option<String> {
        match &self.missing_pages {
            None => Some(self.key.manifest(&self.range.manifest)),
            Some(pages) => pages.front().map(|id| self.key.page(id)),
        }
    }

    /// The keys that [`ManifestLoader::next_key`] is going to return, as far as they are known.
    pub fn next_keys(&self) -> Vec<String> {
        let Some(pages) = &self.missing_pages else { return Vec::from_iter(self.next_key()) };
        pages.iter().filter(|id| !self.known_pages.contains_key(id)).map(|id| self.key.page(id)).collect()
    }

    /// Takes the object that [`ManifestLoader::next_key`] named. After an error it needs the same one again.
    pub fn accept(&mut self, object: &[u8]) -> Result<(), FormatError> {
        // The object is decoded before anything changes, so an error leaves the loader as it was.
        let mut missing = match self.missing_pages.as_ref().and_then(VecDeque::front) {
            Some(id) => {
                self.known_pages.insert(*id, Arc::new(decode_page(object, *id)?));
                self.missing_pages.take().unwrap_or_default()
            }
            None => {
                let (pages, tail) = decode_root(object, &self.range.manifest)?;
                self.manifest.tail = tail;
                pages.into()
            }
        };

        // Pages are added in order, up to the first one that has to be read.
        while let Some(page) = missing.front().and_then(|id| self.known_pages.get(id)) {
            self.manifest.pages.push(Arc::clone(page));
            missing.pop_front();
        }
        self.missing_pages = Some(missing);
        Ok(())
    }

    /// The manifest, validated against the range.
    pub fn finish(self) -> Result<Manifest, FormatError> {
        let manifest = self.manifest;
        let all = || manifest.pages.iter().flat_map(|page| &page.segments).chain(&manifest.tail);
        let is_sorted = all().is_sorted_by(|a, b| a.end <= b.id.base)
            && all().all(|segment| segment.id.base < segment.end && segment.end <= segment.id.end)
            && manifest.pages.iter().all(|page| !page.segments.is_empty());

        let end = manifest.segments().next_back().map_or(manifest.start, |last| last.end);
        if !is_sorted || end != self.range.end || manifest.range() != self.range {
            return Err(FormatError::Malformed("its segments are not those that were committed".to_owned()));
        }
        Ok(manifest)
    }
}
