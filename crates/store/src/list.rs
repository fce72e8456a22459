//! Listings. The library's listing of a bucket takes a truncated page without a token for the last one, and fails on any key that is
//! not a valid path. So this module sends the requests itself.

use std::sync::Arc;

use chrono::DateTime;
use futures_util::StreamExt;
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore};
use reqwest::Method;
use stream_types::WallMillis;

use crate::client::{Bucket, Client, encode, failure};
use crate::config::Provider;
use crate::error::StoreError;
use crate::store::{ObjectInfo, Store};
use crate::xml::{BlobPage, BucketPage, Listing};

/// The most objects in one listing.
const LISTED_MAX: usize = 4_000_000;
/// The most requests of one listing: pages may be empty.
const PAGES_MAX: usize = 100_000;
/// Objects that share one deadline: S3's page size.
const PAGE_OBJECTS: usize = 1000;

type Visit<'a> = &'a mut (dyn FnMut(ObjectInfo) -> Result<(), StoreError> + Send);

/// Where a page begins.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Cursor {
    Start,
    Token(String),
    /// For a server that gave no token.
    StartAfter(String),
    /// ListObjects version 1, for a server that ignores `start-after` too.
    Marker(String),
}

#[derive(Debug)]
struct Page {
    /// All keys, also those that are no valid paths.
    keys: Vec<String>,
    objects: Vec<ObjectMeta>,
    token: Option<String>,
    is_truncated: bool,
}

impl Store {
    /// All objects below a directory, sorted by key, without keys that no broker writes, such as `a//b`. Some servers omit objects:
    /// never conclude that one does not exist.
    pub async fn list(&self, directory: &str) -> Result<Vec<ObjectInfo>, StoreError> {
        let mut objects = Vec::new();
        let mut add = |object| {
            if objects.len() == LISTED_MAX {
                return Err(StoreError::Other(format!(
                    "a directory of {} has more than {LISTED_MAX} objects",
                    self.url()
                )));
            }
            objects.push(object);
            Ok(())
        };
        self.visit(directory, &mut add).await?;
        objects.sort_unstable_by(|one, other| one.key.cmp(&other.key));
        objects.dedup_by(|one, other| one.key == other.key);
        Ok(objects)
    }

    /// The same objects in any order, and possibly twice. Only a page of them is in memory.
    pub(crate) async fn visit(&self, directory: &str, visit: Visit<'_>) -> Result<(), StoreError> {
        self.visit_in_pages(directory, None, visit).await
    }

    /// The same with pages of this size, instead of the server's.
    pub(crate) async fn visit_in_pages(
        &self,
        directory: &str,
        page_size: Option<usize>,
        visit: Visit<'_>,
    ) -> Result<(), StoreError> {
        let path = self.path(directory)?;
        match self.root.client().await? {
            Client::Directory(files) => Box::pin(self.list_files(&*files, &path, visit)).await,
            Client::Bucket(bucket) => Box::pin(self.list_bucket(&bucket, &path, page_size, visit)).await,
        }
    }

    async fn list_files(&self, files: &dyn ObjectStore, path: &Path, visit: Visit<'_>) -> Result<(), StoreError> {
        let mut pages = files.list(Some(path)).chunks(PAGE_OBJECTS);
        loop {
            let (page, rest) = self.root.run(0, async move { (pages.next().await, pages) }).await?;
            let Some(page) = page else { break };
            pages = rest;
            for meta in page.into_iter().filter(|meta| !matches!(meta, Err(object_store::Error::InvalidPath { .. }))) {
                self.info(&meta.map_err(|error| self.root.classify(&error, None))?).map_or(Ok(()), &mut *visit)?;
            }
        }
        self.root.check_directory().await
    }

    async fn list_bucket(
        &self,
        bucket: &Arc<Bucket>,
        path: &Path,
        page_size: Option<usize>,
        visit: Visit<'_>,
    ) -> Result<(), StoreError> {
        let prefix = if path.as_ref().is_empty() { String::new() } else { format!("{path}/") };
        let mut cursor = Cursor::Start;
        for _ in 0..PAGES_MAX {
            let attempt = || async {
                let query = query(bucket.provider(), &prefix, &cursor, page_size);
                let page = self.root.run(0, request_page(Arc::clone(bucket), query)).await?;
                page.map_err(|error| self.root.classify(&error, None))
            };
            let page = self.small_request(attempt).await?;
            page.objects.iter().filter_map(|meta| self.info(meta)).try_for_each(&mut *visit)?;
            match page.next(&cursor) {
                None => return Ok(()),
                Some(next) if next == cursor => break,
                Some(next) => cursor = next,
            }
        }
        let reason = format!("it truncates the listing of '{prefix}', and does not continue it");
        Err(StoreError::unavailable(self.root.url(), reason))
    }

    fn info(&self, meta: &ObjectMeta) -> Option<ObjectInfo> {
        let path: &str = meta.location.as_ref();
        let below = || path.strip_prefix(&*self.prefix)?.strip_prefix('/');
        let key = if self.prefix.is_empty() { Some(path) } else { below() };
        let modified = WallMillis(meta.last_modified.timestamp_millis());
        key.map(|key| ObjectInfo { key: key.to_owned(), size: meta.size, modified })
    }
}

impl Page {
    fn parse(body: &str) -> Option<Page> {
        match quick_xml::de::from_str(body).ok()? {
            Listing::ListBucketResult(page) => Page::of_bucket(page),
            Listing::EnumerationResults(page) => Page::of_blobs(page),
        }
    }

    fn of_bucket(page: BucketPage) -> Option<Page> {
        let mut keys = Vec::new();
        let mut objects = Vec::new();
        for object in page.contents {
            if let Some(location) = exact_path(&object.key) {
                let last_modified = object.last_modified?.parse().ok()?;
                let size = object.size?.parse().ok()?;
                objects.push(ObjectMeta { location, last_modified, size, e_tag: None, version: None });
            }
            keys.push(object.key);
        }

        let token = page.next_continuation_token.filter(|token| !token.is_empty());
        // A full page may be truncated, whatever it says.
        let is_truncated = keys.len() >= PAGE_OBJECTS || page.is_truncated.as_deref() == Some("true");
        Some(Page { keys, objects, token, is_truncated })
    }

    /// The response to Azure's List Blobs. Only its marker says whether more follows: a page may even be empty.
    fn of_blobs(page: BlobPage) -> Option<Page> {
        let mut objects = Vec::new();
        for blob in page.blobs.entries {
            // An account with a hierarchical namespace lists its directories too. No broker writes an encoded name.
            if blob.properties.resource_type.as_deref() == Some("directory") || blob.name.is_encoded {
                continue;
            }
            if let Some(location) = exact_path(&blob.name.text) {
                let last_modified = DateTime::parse_from_rfc2822(&blob.properties.last_modified?).ok()?.to_utc();
                let size = blob.properties.content_length?.parse().ok()?;
                objects.push(ObjectMeta { location, last_modified, size, e_tag: None, version: None });
            }
        }

        let token = page.next_marker.filter(|token| !token.is_empty());
        Some(Page { keys: Vec::new(), objects, token, is_truncated: false })
    }

    /// `None` after the last page, and `cursor` again if the listing cannot be continued.
    fn next(mut self, cursor: &Cursor) -> Option<Cursor> {
        Some(match (cursor, self.token) {
            (Cursor::StartAfter(key) | Cursor::Marker(key), _) if self.keys.contains(key) => {
                Cursor::Marker(key.clone())
            }
            (_, Some(token)) => Cursor::Token(token),
            _ if !self.is_truncated => return None,
            (Cursor::Marker(_), _) => self.keys.pop().map_or_else(|| cursor.clone(), Cursor::Marker),
            _ => self.keys.pop().map_or_else(|| cursor.clone(), Cursor::StartAfter),
        })
    }
}

fn query(provider: Provider, prefix: &str, cursor: &Cursor, page_size: Option<usize>) -> String {
    let start = match (provider, cursor) {
        (Provider::Azure, Cursor::Token(token)) => format!("restype=container&comp=list&marker={}", encode(token)),
        (Provider::Azure, _) => "restype=container&comp=list".to_owned(),
        (_, Cursor::Start) => "list-type=2".to_owned(),
        (_, Cursor::Token(token)) => format!("list-type=2&continuation-token={}", encode(token)),
        (_, Cursor::StartAfter(key)) => format!("list-type=2&start-after={}", encode(key)),
        (_, Cursor::Marker(key)) => format!("marker={}", encode(key)),
    };

    let size_name = if provider == Provider::Azure { "maxresults" } else { "max-keys" };
    let size = page_size.map(|size| format!("&{size_name}={size}")).unwrap_or_default();
    format!("?{start}{size}&prefix={}", encode(prefix))
}

async fn request_page(bucket: Arc<Bucket>, query: String) -> object_store::Result<Page> {
    let body = bucket.send(Method::GET, &query).await?;
    Page::parse(&body).ok_or_else(|| failure("its listing is malformed"))
}

/// `None` for a key that the library cannot address.
fn exact_path(key: &str) -> Option<Path> {
    Path::parse(key).ok().filter(|path| path.as_ref() == key)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(keys: &[&str], rest: &str) -> Page {
        let fields = "<LastModified>2026-01-01T00:00:00.000Z</LastModified><Size>1</Size>";
        let entries: Vec<_> = keys.iter().map(|key| format!("<Contents><Key>{key}</Key>{fields}</Contents>")).collect();
        Page::parse(&format!("<ListBucketResult>{}{rest}</ListBucketResult>", entries.concat())).unwrap()
    }

    #[test]
    fn keys_that_are_no_paths_are_left_out() {
        let page = page(&["a//b", "a/", "a/../b", "a&#x1;", "a&amp;&#34;b"], "");
        assert_eq!(page.objects.iter().map(|meta| meta.location.as_ref()).collect::<Vec<_>>(), ["a&\"b"]);
        for malformed in ["", "<html></html>", "<ListBucketResult><Contents></Contents></ListBucketResult>"] {
            assert!(Page::parse(malformed).is_none(), "{malformed}");
        }
    }

    #[test]
    fn a_key_keeps_its_spaces_and_a_page_must_be_complete() {
        assert_eq!(page(&[" a ", "a &amp; b"], "").keys, [" a ", "a & b"]);
        assert!(Page::parse("<ListBucketResult><IsTruncated>false</IsTruncated>").is_none());
    }

    #[test]
    fn azure_lists_more_than_blobs() {
        let blob = |name: &str, kind: &str| {
            let fields =
                "<Last-Modified>Thu, 01 Jan 2026 00:00:00 GMT</Last-Modified><Content-Length>1</Content-Length>";
            format!("<Blob>{name}<Properties>{fields}<ResourceType>{kind}</ResourceType></Properties></Blob>")
        };
        let listing = |rest: &str| {
            let body =
                format!("\u{feff}<?xml version=\"1.0\"?>\n<EnumerationResults a=\"b\">{rest}</EnumerationResults>");
            Page::parse(&body).unwrap()
        };

        let blobs = [
            blob("<Name>a</Name>", "directory"),
            blob("<Name>a/b</Name>", "file"),
            blob("<Name Encoded=\"true\">a%EF%BF%BF</Name>", "file"),
        ];
        let page = listing(&format!("<Blobs>{}</Blobs><NextMarker>m</NextMarker>", blobs.join("\n")));
        assert_eq!(page.objects.iter().map(|meta| meta.location.as_ref()).collect::<Vec<_>>(), ["a/b"]);
        assert_eq!(page.next(&Cursor::Start), Some(Cursor::Token("m".into())));
        assert_eq!(listing("<Blobs/><NextMarker/>").next(&Cursor::Start), None);
    }

    #[test]
    fn a_truncated_or_full_page_is_never_the_last() {
        let truncated = "<IsTruncated>true</IsTruncated>";
        let (after, marker) = (Cursor::StartAfter("b".into()), Cursor::Marker("b".into()));
        assert_eq!(page(&["b"], "").next(&Cursor::Start), None);
        assert_eq!(page(&["b"; PAGE_OBJECTS], "").next(&Cursor::Start), Some(after.clone()));
        assert_eq!(page(&["b"], truncated).next(&after), Some(marker.clone()));
        assert_eq!(page(&["b"], truncated).next(&marker), Some(marker));
        assert_eq!(page(&[], truncated).next(&Cursor::Start), Some(Cursor::Start));
    }
}
