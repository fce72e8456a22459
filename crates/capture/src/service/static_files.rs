//! `/static/FILE` and `/static/VERSION/FILE`: the scripts that PostHog's HTML snippet and browser SDK load from their API host.
//!
//! The port is public, so only scripts, their source maps and style sheets are served, whatever else the directory has.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use hyper::http::request::Parts;
use hyper::{Response, StatusCode, Uri, header};
use stream_types::panics::isolated_fn;

use super::Service;
use super::rejections::{Refusal, RejectionReason};

/// Files that are read at a time.
pub(super) const READERS_MAX: usize = 2;
const FILE_BYTES_MAX: u64 = 8 << 20;
const CACHE_CONTROL: &str = "public, max-age=3600";
pub(super) const JAVASCRIPT: &str = "text/javascript; charset=utf-8";
const CONTENT_TYPES: [(&str, &str); 3] = [(".js", JAVASCRIPT), (".js.map", "application/json"), (".css", "text/css")];

/// `hanzo.capture.static`
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StaticSource {
    /// The files are served from here.
    Directory(PathBuf),
    /// Browsers are redirected to this URL, followed by a slash and the file's name.
    Redirect(String),
}

struct StaticFile {
    etag: String,
    /// `None` if the client has this version.
    content: Option<Vec<u8>>,
}

impl StaticSource {
    /// Reads the key's value.
    ///
    /// # Errors
    /// If it is neither a URL nor a readable directory.
    pub fn parse(text: &str) -> Result<StaticSource, String> {
        if !text.contains("://") {
            fs::read_dir(text).map_err(|error| format!("give a directory or an https:// URL: {error}"))?;
            return Ok(StaticSource::Directory(text.into()));
        }
        let is_http = text.parse::<Uri>().is_ok_and(|url| matches!(url.scheme_str(), Some("http" | "https")));
        if !is_http || text.contains(['?', '#']) {
            return Err("give an http:// or https:// URL without a query".to_owned());
        }
        Ok(StaticSource::Redirect(text.trim_end_matches('/').to_owned()))
    }
}

impl Service {
    /// `name` is the path after `/static/`.
    pub(super) async fn static_file(&self, name: &str, request: &Parts) -> Result<Response<Bytes>, Refusal> {
        let unknown = || Refusal::new(RejectionReason::UnknownRoute, "not found");
        let missing = |message| Refusal::new(RejectionReason::MissingStaticFile, message);
        let content_type = content_type(name).ok_or_else(unknown)?;
        let response =
            Response::builder().header(header::CACHE_CONTROL, CACHE_CONTROL).header(header::CONTENT_TYPE, content_type);
        let directory = match &self.config.static_source {
            None => return Err(missing("hanzo.capture.static is not set")),
            Some(StaticSource::Directory(directory)) => directory.clone(),
            Some(StaticSource::Redirect(url)) => {
                let query = request.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
                let response =
                    response.status(StatusCode::FOUND).header(header::LOCATION, format!("{url}/{name}{query}"));
                return response.body(Bytes::new()).map_err(|_| unknown());
            }
        };
        let cached = request.headers.get(header::IF_NONE_MATCH).and_then(|value| value.to_str().ok());
        let (name, cached) = (name.to_owned(), cached.unwrap_or_default().to_owned());
        let permit = Arc::clone(&self.file_readers).acquire_owned().await;
        // The permit is held until the content is charged.
        let task = tokio::task::spawn_blocking(isolated_fn(move || (read(&directory, &name, &cached), permit)));
        let (file, _permit) = task.await.map_err(|_| Refusal::unavailable())?;
        let StaticFile { etag, content } = file.ok_or_else(|| missing("hanzo.capture.static has no such file"))?;
        let status = if content.is_some() { StatusCode::OK } else { StatusCode::NOT_MODIFIED };
        let body = self.charged(content.unwrap_or_default()).map_err(|error| self.no_memory(error))?;
        response.status(status).header(header::ETAG, etag).body(body).map_err(|_| unknown())
    }
}

/// `None` for a name that is not served. A name that is served cannot leave the directory.
fn content_type(name: &str) -> Option<&'static str> {
    let is_plain = |part: &str| {
        part.starts_with(|first: char| first.is_ascii_alphanumeric())
            && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
    };
    let is_valid = match name.split_once('/') {
        Some((version, file)) => {
            version.starts_with(|first: char| first.is_ascii_digit()) && is_plain(version) && is_plain(file)
        }
        None => is_plain(name),
    };
    CONTENT_TYPES
        .into_iter()
        .find(|(suffix, _)| is_valid && name.ends_with(suffix))
        .map(|(_, content_type)| content_type)
}

/// A version without a directory of its own gets the unversioned file, which the SDK would request next.
fn read(directory: &Path, name: &str, cached_etags: &str) -> Option<StaticFile> {
    let paths = [name, name.rsplit('/').next()?].map(|name| directory.join(name));
    let path = paths.iter().find(|path| path.is_file())?;
    let metadata = path.metadata().ok().filter(|metadata| metadata.len() <= FILE_BYTES_MAX)?;
    let modified = metadata.modified().ok()?.duration_since(UNIX_EPOCH).unwrap_or_default();
    let etag = format!(r#""{:x}-{:x}""#, modified.as_nanos(), metadata.len());
    let content = if cached_etags.contains(&etag) { None } else { Some(fs::read(path).ok()?) };
    Some(StaticFile { etag, content })
}
