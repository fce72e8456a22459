//! Where the store is.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use crate::credentials::Credentials;

/// `hanzo.store.*`
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoreConfig {
    /// `hanzo.store.url`
    pub url: StoreUrl,
    /// `hanzo.store.endpoint`, accepted by [`check_endpoint`]; none for the cloud's own.
    pub endpoint: Option<String>,
    /// `hanzo.store.region`
    pub region: String,
    /// `hanzo.store.credentials`
    pub credentials: Credentials,
    /// `hanzo.store.request.timeout.ms`
    pub request_timeout: Duration,
    /// None leaves it to the bucket's default.
    pub encryption: Option<Encryption>,
    /// `hanzo.store.checksum=sha256`
    pub forces_sha256: bool,
}

/// The server-side encryption that each write requests.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Encryption {
    /// `hanzo.store.encryption`, as in the header `x-amz-server-side-encryption`.
    pub algorithm: String,
    /// `hanzo.store.encryption.kms.key.id`
    pub kms_key_id: Option<String>,
}

impl StoreConfig {
    /// A store in an existing directory.
    pub fn directory(path: &Path) -> StoreConfig {
        StoreConfig {
            url: StoreUrl::directory(path),
            endpoint: None,
            region: String::new(),
            credentials: Credentials::None,
            request_timeout: Duration::from_secs(30),
            encryption: None,
            forces_sha256: false,
        }
    }

    pub(crate) fn is_plain_http(&self) -> bool {
        self.endpoint.as_ref().is_some_and(|endpoint| endpoint.starts_with("http://"))
    }
}

/// The API of a bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Provider {
    /// Amazon S3, and the servers that are compatible with it.
    S3,
    /// Azure Blob Storage, where a bucket is called a container.
    Azure,
    /// The XML API of Google Cloud Storage.
    Google,
}

impl Provider {
    /// Of its URLs.
    pub fn scheme(self) -> &'static str {
        match self {
            Provider::S3 => "s3",
            Provider::Azure => "az",
            Provider::Google => "gs",
        }
    }

    /// Whether a write can request an [`Encryption`].
    pub fn takes_encryption(self) -> bool {
        self == Provider::S3
    }
}

/// `s3://bucket/prefix`, the same with `az://` or `gs://`, or `file:///directory`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StoreUrl {
    /// The objects of a bucket below a prefix.
    Bucket {
        /// Its API.
        provider: Provider,
        /// The bucket's name.
        bucket: String,
        /// Without a leading or final slash; may be empty.
        prefix: String,
    },
    /// The files below an absolute path.
    Directory(PathBuf),
}

impl StoreUrl {
    /// `file://{path}`
    pub fn directory(path: &Path) -> StoreUrl {
        StoreUrl::Directory(path.to_owned())
    }

    /// `None` for a directory.
    pub fn provider(&self) -> Option<Provider> {
        if let StoreUrl::Bucket { provider, .. } = self { Some(*provider) } else { None }
    }

    /// The URL of a directory below this one.
    #[must_use]
    pub fn join(&self, directory: &str) -> StoreUrl {
        match self {
            StoreUrl::Bucket { provider, bucket, prefix } => {
                StoreUrl::Bucket { provider: *provider, bucket: bucket.clone(), prefix: join(prefix, directory) }
            }
            StoreUrl::Directory(path) => StoreUrl::Directory(path.join(directory)),
        }
    }

    /// The path from `parent` to this URL, which is empty if they are equal; none if this URL is elsewhere.
    pub fn below(&self, parent: &StoreUrl) -> Option<String> {
        let rest = match (self, parent) {
            (StoreUrl::Bucket { bucket, prefix, .. }, StoreUrl::Bucket { bucket: other, prefix: above, .. })
                if bucket == other && self.provider() == parent.provider() =>
            {
                Path::new(prefix).strip_prefix(above)
            }
            (StoreUrl::Directory(path), StoreUrl::Directory(above)) => path.strip_prefix(above),
            _ => return None,
        };
        Some(rest.ok()?.to_str()?.to_owned())
    }
}

impl FromStr for StoreUrl {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<StoreUrl, &'static str> {
        const FORMS: &str = "give s3://BUCKET/PREFIX, az://CONTAINER/PREFIX, gs://BUCKET/PREFIX or file:///DIRECTORY";
        let (scheme, rest) = text.split_once("://").ok_or(FORMS)?;
        let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
        let path = path.trim_end_matches('/');
        if matches!(scheme, "http" | "https") {
            return Err("give s3://BUCKET/PREFIX here, and the address of the server in hanzo.store.endpoint");
        }
        let is_bad = |part: &str| matches!(part, "" | "." | "..") || part.contains(char::is_control);
        if path.contains(['?', '#']) || (!path.is_empty() && path.split('/').any(is_bad)) {
            return Err("the path must not contain '//', '.', '..', '?', '#' or control characters");
        }
        let is_bucket = host.starts_with(|first: char| first.is_ascii_alphanumeric())
            && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
        let provider = [Provider::S3, Provider::Azure, Provider::Google].into_iter().find(|it| it.scheme() == scheme);
        match (provider, scheme) {
            (Some(provider), _) if is_bucket => {
                Ok(StoreUrl::Bucket { provider, bucket: host.to_owned(), prefix: path.to_owned() })
            }
            (Some(_), _) => Err("a bucket's name has only letters, digits, '-', '.' and '_'"),
            (_, "file") if host.is_empty() && !path.is_empty() => Ok(StoreUrl::Directory(Path::new("/").join(path))),
            (_, "file") => Err("give an absolute path after file://, such as file:///mnt/store"),
            _ => Err(FORMS),
        }
    }
}

impl fmt::Display for StoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StoreUrl::Bucket { provider, bucket, prefix } => {
                write!(f, "{}://{}", provider.scheme(), join(bucket, prefix))
            }
            StoreUrl::Directory(path) => write!(f, "file://{}", path.display()),
        }
    }
}

/// Validates the address of a server, and returns it in its canonical form.
///
/// # Errors
/// What is wrong with it.
pub fn check_endpoint(text: &str) -> Result<String, &'static str> {
    const FORM: &str = "give https://HOST or http://HOST:PORT, without a user, a bucket or a query";
    let url = reqwest::Url::parse(text).map_err(|_| FORM)?;
    let is_host = |host: &str| host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._:[]".contains(&byte));
    let origin = url.origin().ascii_serialization();
    let is_origin = url.as_str().strip_suffix('/') == Some(origin.as_str());
    let is_valid = matches!(url.scheme(), "http" | "https") && url.host_str().is_some_and(is_host) && is_origin;
    if is_valid { Ok(origin) } else { Err(FORM) }
}

/// Joins two paths, either of which may be empty.
pub(crate) fn join(first: &str, second: &str) -> String {
    let slash = if first.is_empty() || second.is_empty() { "" } else { "/" };
    format!("{first}{slash}{second}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url(text: &str) -> StoreUrl {
        text.parse().expect("a URL")
    }

    #[test]
    fn urls_print_without_their_final_slash() {
        for text in ["s3://bucket", "az://container/a", "gs://bucket/a", "s3://my.bucket/a/b", "file:///mnt/a b"] {
            assert_eq!(url(&format!("{text}/")).to_string(), text);
            assert_eq!(url(text).join("archive").to_string(), format!("{text}/archive"));
        }
    }

    #[test]
    fn malformed_urls_are_refused() {
        for text in [
            "",
            "bucket",
            "ftp://bucket",
            "https://host/bucket",
            "s3://",
            "s3://..",
            "s3://key:secret@bucket",
            "s3://bucket//a",
            "s3://bucket/../a",
            "s3://bucket/a?region=b",
            "file://relative/path",
            "file:///",
        ] {
            assert!(text.parse::<StoreUrl>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_url_is_below_another_by_whole_segments() {
        let below = |child, parent| url(child).below(&url(parent));
        assert_eq!(below("s3://b/a/archive", "s3://b/a").as_deref(), Some("archive"));
        assert_eq!(below("s3://b/a/archive", "s3://b").as_deref(), Some("a/archive"));
        assert_eq!(below("file:///a", "file:///a").as_deref(), Some(""));
        assert_eq!(below("s3://b/ab", "s3://b/a"), None);
        assert_eq!(below("s3://c/a", "s3://b"), None);
        assert_eq!(below("gs://b/a", "s3://b"), None);
    }

    #[test]
    fn an_endpoint_is_a_scheme_a_host_and_a_port() {
        assert_eq!(check_endpoint("http://127.0.0.1:9000/").as_deref(), Ok("http://127.0.0.1:9000"));
        assert_eq!(check_endpoint("HTTPS://S3.example:443").as_deref(), Ok("https://s3.example"));
        for text in ["host", "host:9000", "ftp://host", "https://host/bucket", "https://a:b@host", "http://a{b}"] {
            assert!(check_endpoint(text).is_err(), "{text}");
        }
    }
}
