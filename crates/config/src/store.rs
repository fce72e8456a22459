//! `hanzo.store.*` and `hanzo.archive.url`: where the object store is, and the keys for it from the environment.

use std::path::{self, Component, Path, PathBuf};
use std::time::Duration;

use stream_store::{Credentials, Encryption, StoreConfig, StoreUrl, check_endpoint};

use super::declared::Outside;
use super::error::ConfigError;
use super::reader::Reader;
use super::settings::HIDDEN;

const URL: &str = "hanzo.store.url";
const ENDPOINT: &str = "hanzo.store.endpoint";
const REGION: &str = "hanzo.store.region";
const CREDENTIALS: &str = "hanzo.store.credentials";
const ENCRYPTION: &str = "hanzo.store.encryption";
const KMS_KEY_ID: &str = "hanzo.store.encryption.kms.key.id";
const ARCHIVE_URL: &str = "hanzo.archive.url";
/// Below these names the broker deletes the objects that it does not know.
const RESERVED: [&str; 3] = ["tier", "backup", "claims"];

/// The store and the URL of the archive; none without `hanzo.store.url`.
pub(super) fn resolve(
    reader: Reader<'_>,
    log_dirs: &[PathBuf],
    outside: &Outside<'_>,
) -> Result<Option<(StoreConfig, StoreUrl)>, ConfigError> {
    let Some(url) = parse(reader, URL, str::parse::<StoreUrl>)? else {
        let Some(key) = [ARCHIVE_URL, ENDPOINT].into_iter().find(|key| reader.text(key).is_some()) else {
            return Ok(None);
        };
        return Err(ConfigError::Missing { key: URL, problem: format!("{key} needs it; give s3://BUCKET/PREFIX") });
    };
    let archive_url = parse(reader, ARCHIVE_URL, str::parse::<StoreUrl>)?.unwrap_or_else(|| url.join("archive"));
    let is_reserved = |name: &&str| archive_url.below(&url.join(name)).is_some();
    if url.below(&archive_url).is_some() || RESERVED.iter().any(is_reserved) {
        let problem = format!("it overlaps the broker's own objects in {url}; give it a directory of its own");
        return Err(reader.invalid(ARCHIVE_URL, problem));
    }
    check_outside(reader, URL, &url, log_dirs)?;
    check_not_reserved(reader, &url, log_dirs)?;
    check_outside(reader, ARCHIVE_URL, &archive_url, log_dirs)?;
    let region = reader.text_or_default(REGION);
    if !region.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
        return Err(reader.invalid(REGION, "give the name of a region, such as us-east-1"));
    }
    let endpoint = parse(reader, ENDPOINT, check_endpoint)?;
    let uses_s3 = [&url, &archive_url].iter().any(|url| matches!(url, StoreUrl::S3 { .. }));
    let credentials = match reader.text_or_default(CREDENTIALS) {
        _ if !uses_s3 => Credentials::None,
        "platform" => Credentials::Platform,
        _ => keys(outside)?,
    };
    let request_timeout = Duration::from_millis(reader.size("hanzo.store.request.timeout.ms")? as u64);
    let (region, encryption) = (region.to_owned(), encryption(reader, uses_s3)?);
    Ok(Some((StoreConfig { url, endpoint, region, credentials, request_timeout, encryption }, archive_url)))
}

fn encryption(reader: Reader<'_>, uses_s3: bool) -> Result<Option<Encryption>, ConfigError> {
    let (algorithm, kms_key_id) = (reader.text_or_default(ENCRYPTION), reader.text(KMS_KEY_ID));
    if kms_key_id.is_some() && !algorithm.starts_with("aws:kms") {
        return Err(reader.invalid(KMS_KEY_ID, format!("it needs {ENCRYPTION}=aws:kms")));
    }
    if kms_key_id.is_some_and(|id| !id.bytes().all(|byte| byte.is_ascii_graphic())) {
        return Err(reader.invalid(KMS_KEY_ID, "give the id, ARN or alias of a key"));
    }
    match algorithm {
        "default" => Ok(None),
        _ if !uses_s3 => {
            Err(reader.invalid(ENCRYPTION, "it needs an s3:// store; encrypt the volume of a file:// store"))
        }
        _ => Ok(Some(Encryption { algorithm: algorithm.to_owned(), kms_key_id: kms_key_id.map(str::to_owned) })),
    }
}

/// Refuses a directory that would be lost with the data. It follows no symbolic links, because a start must not wait for a hung mount.
fn check_outside(reader: Reader<'_>, key: &str, url: &StoreUrl, log_dirs: &[PathBuf]) -> Result<(), ConfigError> {
    let StoreUrl::Directory(store) = url else { return Ok(()) };
    let mut dirs = log_dirs.iter().filter_map(|dir| normalized(dir));
    let Some(dir) = dirs.find(|dir| store.starts_with(dir)) else { return Ok(()) };
    let problem = format!(
        "it is inside the data directory {} (log.dirs), and would be lost with it; use a directory on another volume",
        dir.display()
    );
    Err(reader.invalid(key, problem))
}

/// Refuses a data directory whose files would be taken for stale objects.
fn check_not_reserved(reader: Reader<'_>, url: &StoreUrl, log_dirs: &[PathBuf]) -> Result<(), ConfigError> {
    let StoreUrl::Directory(store) = url else { return Ok(()) };
    let is_reserved = |dir: &PathBuf| RESERVED.iter().any(|name| dir.starts_with(store.join(name)));
    let Some(dir) = log_dirs.iter().filter_map(|dir| normalized(dir)).find(is_reserved) else { return Ok(()) };
    let problem = format!("the data directory {} (log.dirs) is among its objects; move one of them", dir.display());
    Err(reader.invalid(URL, problem))
}

/// The absolute path, without `.` and `..`.
fn normalized(dir: &Path) -> Option<PathBuf> {
    let mut normalized = PathBuf::new();
    for component in path::absolute(dir).ok()?.components() {
        if component == Component::ParentDir {
            normalized.pop();
        } else {
            normalized.push(component);
        }
    }
    Some(normalized)
}

fn parse<T>(
    reader: Reader<'_>,
    key: &str,
    parse: impl Fn(&str) -> Result<T, &'static str>,
) -> Result<Option<T>, ConfigError> {
    let Some(text) = reader.text(key) else { return Ok(None) };
    let has_keys = text.contains('?') || text.split_once('@').is_some_and(|(user, _)| user.matches(':').count() > 1);
    if has_keys {
        return Err(ConfigError::Invalid {
            key: key.to_owned(),
            value: HIDDEN.to_owned(),
            given: reader.settings.source(key),
            problem: "it takes no password and no query; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY".to_owned(),
        });
    }
    parse(text).map(Some).map_err(|problem| reader.invalid(key, problem))
}

fn keys(outside: &Outside<'_>) -> Result<Credentials, ConfigError> {
    let optional = |name: &'static str| {
        // A Kubernetes secret that was made from a file ends with a line feed.
        let text = (outside.variable)(name).map(|text| text.trim().to_owned()).filter(|text| !text.is_empty());
        if text.as_ref().is_some_and(|text| !text.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ')) {
            let problem = "its value has characters that are not printable ASCII".to_owned();
            return Err(ConfigError::Store { key: name.to_owned(), store: HIDDEN.to_owned(), problem });
        }
        Ok(text)
    };
    let required = |name: &'static str| {
        optional(name)?.ok_or_else(|| ConfigError::Missing {
            key: name,
            problem: format!(
                "an s3:// store needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in the environment, or \
                 {CREDENTIALS}=platform for a web identity or an instance role"
            ),
        })
    };
    Ok(Credentials::Keys {
        access_key_id: required("AWS_ACCESS_KEY_ID")?,
        secret_access_key: required("AWS_SECRET_ACCESS_KEY")?,
        session_token: optional("AWS_SESSION_TOKEN")?,
    })
}
