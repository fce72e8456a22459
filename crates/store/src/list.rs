//! Listings. The library's listing of a bucket takes a truncated page without a token for the last one, and fails on any key that is
//! not a valid path. So this module sends the requests itself.

use std::sync::Arc;

use futures_util::StreamExt;
use object_store::aws::AwsAuthorizer;
use object_store::client::{HttpRequest, HttpRequestBody};
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore};
use stream_types::WallMillis;

use crate::client::{Bucket, Client};
use crate::error::{STATUS_PREFIX, StoreError};
use crate::store::{ObjectInfo, Store};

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
        let path = self.path(directory)?;
        match self.root.client().await? {
            Client::Directory(files) => Box::pin(self.list_files(&*files, &path, visit)).await,
            Client::Bucket(bucket) => Box::pin(self.list_bucket(&bucket, &path, visit)).await,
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

    async fn list_bucket(&self, bucket: &Arc<Bucket>, path: &Path, visit: Visit<'_>) -> Result<(), StoreError> {
        let prefix = if path.as_ref().is_empty() { String::new() } else { format!("{path}/") };
        let mut cursor = Cursor::Start;
        for _ in 0..PAGES_MAX {
            let attempt = || async {
                let page = self.root.run(0, request_page(Arc::clone(bucket), query(&prefix, &cursor))).await?;
                page.map_err(|source| self.root.classify(&object_store::Error::Generic { store: "S3", source }, None))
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
        Err(StoreError::Unavailable { url: self.root.url(), reason })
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
        let (body, _) = body.rsplit_once("</ListBucketResult>")?;
        let (mut keys, mut objects) = (Vec::new(), Vec::new());
        for entry in body.split("<Contents>").skip(1) {
            let key = element(entry, "Key")?;
            if let Some(location) = Path::parse(&key).ok().filter(|path| path.as_ref() == key) {
                let last_modified = element(entry, "LastModified")?.parse().ok()?;
                let size = element(entry, "Size")?.parse().ok()?;
                objects.push(ObjectMeta { location, last_modified, size, e_tag: None, version: None });
            }
            keys.push(key);
        }
        let token = element(body, "NextContinuationToken").filter(|token| !token.is_empty());
        // A full page may be truncated, whatever it says.
        let is_truncated =
            keys.len() >= PAGE_OBJECTS || element(body, "IsTruncated").is_some_and(|text| text == "true");
        Some(Page { keys, objects, token, is_truncated })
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

fn query(prefix: &str, cursor: &Cursor) -> String {
    let start = match cursor {
        Cursor::Start => "list-type=2".to_owned(),
        Cursor::Token(token) => format!("list-type=2&continuation-token={}", encode(token)),
        Cursor::StartAfter(key) => format!("list-type=2&start-after={}", encode(key)),
        Cursor::Marker(key) => format!("marker={}", encode(key)),
    };
    format!("{start}&prefix={}", encode(prefix))
}

/// As Signature Version 4 encodes a query.
fn encode(text: &str) -> String {
    let is_unreserved = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    text.bytes()
        .map(|byte| if is_unreserved(byte) { char::from(byte).into() } else { format!("%{byte:02X}") })
        .collect()
}

async fn request_page(bucket: Arc<Bucket>, query: String) -> Result<Page, Box<dyn std::error::Error + Send + Sync>> {
    let mut request = HttpRequest::new(HttpRequestBody::empty());
    *request.uri_mut() = format!("{}?{query}", bucket.endpoint).parse()?;
    let credential = bucket.s3(false).credentials().get_credential().await?;
    AwsAuthorizer::new(&credential, "s3", &bucket.region).try_authorize(&mut request, None)?;
    let (head, body) = bucket.http.execute(request).await?.into_parts();
    let body = body.bytes().await?;
    let body = String::from_utf8_lossy(&body);
    if !head.status.is_success() {
        return Err(format!("{STATUS_PREFIX}{}: {body}", head.status).into());
    }
    Ok(Page::parse(&body).ok_or("its listing is malformed")?)
}

/// The text of the first XML element of this name.
fn element(xml: &str, name: &str) -> Option<String> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    let mut pieces = rest.split_once(&format!("</{name}>"))?.0.split('&');
    let mut text = pieces.next()?.to_owned();
    for piece in pieces {
        let (entity, rest) = piece.split_once(';')?;
        text.push(match (entity, entity.strip_prefix("#x")) {
            ("amp", _) => '&',
            ("lt", _) => '<',
            ("gt", _) => '>',
            ("quot", _) => '"',
            ("apos", _) => '\'',
            (_, Some(hex)) => char::from_u32(u32::from_str_radix(hex, 16).ok()?)?,
            (_, None) => char::from_u32(entity.strip_prefix('#')?.parse().ok()?)?,
        });
        text.push_str(rest);
    }
    Some(text)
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
