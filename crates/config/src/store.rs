//! `hanzo.store.*` and `hanzo.archive.url`: where the object store is, and the keys for it from the environment.

use std::path::{self, Component, Path, PathBuf};
use std::time::Duration;

use stream_store::{Credentials, CredentialsError, Encryption, Provider, StoreConfig, StoreUrl, check_endpoint};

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
    let provider = url.provider().or(archive_url.provider());
    if archive_url.provider().is_some_and(|of_archive| Some(of_archive) != provider) {
        let problem =
            format!("it uses the credentials of {URL}, so it must be a bucket of the same kind, or a directory");
        return Err(reader.invalid(ARCHIVE_URL, problem));
    }
    let credentials = provider.map_or(Ok(Credentials::None), |provider| credentials(reader, provider, outside))?;
    let request_timeout = Duration::from_millis(reader.size("hanzo.store.request.timeout.ms")? as u64);
    let (region, encryption) = (region.to_owned(), encryption(reader, provider)?);
    let forces_sha256 = reader.text_or_default("hanzo.store.checksum") == "sha256";
    let config = StoreConfig { url, endpoint, region, credentials, request_timeout, encryption, forces_sha256 };
    Ok(Some((config, archive_url)))
}

fn encryption(reader: Reader<'_>, provider: Option<Provider>) -> Result<Option<Encryption>, ConfigError> {
    let (algorithm, kms_key_id) = (reader.text_or_default(ENCRYPTION), reader.text(KMS_KEY_ID));
    if provider.is_some_and(|provider| !provider.takes_encryption()) && (algorithm != "default" || kms_key_id.is_some())
    {
        let key = if algorithm == "default" { KMS_KEY_ID } else { ENCRYPTION };
        return Err(reader.invalid(key, "it needs an s3:// store; set the key on the bucket or the storage account"));
    }
    if kms_key_id.is_some() && !algorithm.starts_with("aws:kms") {
        return Err(reader.invalid(KMS_KEY_ID, format!("it needs {ENCRYPTION}=aws:kms")));
    }
    if kms_key_id.is_some_and(|id| !id.bytes().all(|byte| byte.is_ascii_graphic())) {
        return Err(reader.invalid(KMS_KEY_ID, "give the id, ARN or alias of a key"));
    }
    match algorithm {
        "default" => Ok(None),
        _ if provider.is_none() => {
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
            problem: "it takes no password and no query; keys go into the environment, such as AWS_ACCESS_KEY_ID"
                .to_owned(),
        });
    }
    parse(text).map(Some).map_err(|problem| reader.invalid(key, problem))
}

fn credentials(reader: Reader<'_>, provider: Provider, outside: &Outside<'_>) -> Result<Credentials, ConfigError> {
    let is_platform = reader.text_or_default(CREDENTIALS) == "platform";
    let read_file = |path: &Path| Ok((outside.read_file)(path)?.text);
    Credentials::read(provider, is_platform, outside.variable, read_file).map_err(|error| match error {
        CredentialsError::Missing(key, problem) => ConfigError::Missing { key, problem },
        CredentialsError::Invalid(key, problem) => {
            ConfigError::Store { key: key.to_owned(), store: HIDDEN.to_owned(), problem }
        }
    })
}
