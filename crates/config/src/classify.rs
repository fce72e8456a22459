//! What is said about keys that start-up accepts but does not act on.

use std::fmt;
use std::path::PathBuf;

use stream_catalog::CatalogWarning;
use stream_client::placeholders::PROVIDERS;
use stream_metadata::config_def::{self, KeyClass};
use stream_types::ProblemKind;

use super::keys;
use super::settings::{Settings, Source};

/// No client has keys that begin so.
const OWN_PREFIX: &str = "hanzo.";

const NO_VOLUME: &str = "is on no volume: all records are lost when this container is removed; to keep them, mount a volume there, \
                         or set log.dirs to a directory of one";

/// Something to tell the operator once; the server starts all the same.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Warning {
    /// Kafka knows the key, this broker has no use for it.
    NotNeeded {
        /// The key.
        key: String,
        /// Where it was given.
        given: Source,
    },
    /// A key of the time before KRaft.
    ZooKeeper {
        /// The key.
        key: String,
        /// Where it was given.
        given: Source,
    },
    /// `zookeeper.connect`, while no key names the controller quorum.
    ZooKeeperWithoutQuorum {
        /// Where it was given.
        given: Source,
    },
    /// Kafka had the key once and does the same with another one now.
    Replaced {
        /// The key.
        key: String,
        /// Where it was given.
        given: Source,
        /// What to write in its place.
        instead: &'static str,
    },
    /// Nobody knows the key.
    Unknown {
        /// The key.
        key: String,
        /// Where it was given.
        given: Source,
        /// The known key that looks most like it.
        nearest: Option<&'static str>,
    },
    /// Something in the catalog file that is allowed and probably not meant.
    Catalog {
        /// The file.
        path: PathBuf,
        /// What.
        warning: CatalogWarning,
    },
    /// Clients have to show a certificate, as the Bitnami image has it where nobody says otherwise.
    CertificatesAsked {
        /// Where.
        listeners: Vec<String>,
    },
    /// Clients get in without the certificate that the Bitnami image would have asked for.
    CertificatesNotAsked {
        /// What says so.
        variable: String,
        /// Where.
        listeners: Vec<String>,
    },
    /// Clients are told to connect to a name that the certificate does not have.
    OtherName {
        /// Where.
        listener: String,
        /// What they are told.
        host: String,
        /// What the certificate has.
        names: Vec<String>,
    },
    /// Other nodes connect to a name that the certificate has only as its common name.
    CommonNameOnly {
        /// Where.
        listener: String,
        /// The name.
        host: String,
    },
    /// A log directory in the container's own layer.
    NoVolume(PathBuf),
    /// Files with secrets that are open to everybody.
    OpenSecrets {
        /// The files.
        paths: Vec<PathBuf>,
    },
    /// Capture is on without static tokens. The cluster may have dynamic ones.
    NoCaptureTokens,
    /// `KAFKA_CREATE_TOPICS` is set.
    CreateTopics,
    /// Users are named by their email address, which a token need not call verified.
    UnverifiedEmail,
    /// `hanzo.mirror.source.file` names no file.
    NoMirrorSource(std::path::PathBuf),
}

impl Warning {
    /// The code and subject of its note in `cluster status`, if it has one.
    pub fn status_code(&self) -> Option<(ProblemKind, String)> {
        match self {
            Warning::Unknown { key, .. } if key.starts_with(OWN_PREFIX) => Some((ProblemKind::UnknownKey, key.clone())),
            Warning::NoVolume(dir) => Some((ProblemKind::DataOnNoVolume, dir.display().to_string())),
            _ => None,
        }
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Warning::NotNeeded { key, given } => {
                write!(f, "{key} ({given}) is a Kafka key that has no effect on this broker")
            }
            Warning::ZooKeeper { key, given } => write!(
                f,
                "{key} ({given}) belongs to ZooKeeper mode; metadata is kept by the controller quorum here, remove it"
            ),
            Warning::ZooKeeperWithoutQuorum { given } => write!(
                f,
                "zookeeper.connect ({given}) belongs to ZooKeeper mode and joins no brokers here; if there are several, replace it \
                 with process.roles and controller.quorum.voters, or each becomes a separate cluster"
            ),
            Warning::Replaced { key, given, instead } => {
                write!(f, "{key} ({given}) has had no effect since Kafka 3.0; write {instead}")
            }
            Warning::Unknown { key, given, nearest: Some(nearest) } => {
                write!(f, "{key} ({given}) is not a known key; did you mean {nearest}?")
            }
            Warning::Unknown { key, given, nearest: None } => write!(f, "{key} ({given}) is not a known key"),
            Warning::Catalog { path, warning } => write!(f, "{} {warning}", path.display()),
            Warning::CertificatesAsked { listeners } => write!(
                f,
                "clients of {} must present a certificate: the Bitnami image requires one unless \
                 KAFKA_TLS_CLIENT_AUTH is set; set KAFKA_TLS_CLIENT_AUTH=none to accept clients without one",
                listeners.join(", ")
            ),
            Warning::CertificatesNotAsked { variable, listeners } => write!(
                f,
                "{variable} admits clients of {} without a certificate; the Bitnami image ignores {variable} and \
                 requires one; set KAFKA_TLS_CLIENT_AUTH=none as well if that is intended",
                listeners.join(", ")
            ),
            Warning::OtherName { listener, host, names } => write!(
                f,
                "listener {listener} advertises {host}, but its certificate is for {}: clients will reject it; \
                 advertise a name in the certificate (advertised.listeners), or issue one with subjectAltName \
                 {}:{host}",
                names.join(", "),
                if host.parse::<std::net::IpAddr>().is_ok() { "IP" } else { "DNS" }
            ),
            Warning::CommonNameOnly { listener, host } => write!(
                f,
                "the certificate of listener {listener} has {host} only as its common name: other nodes will reject it, and \
                 cannot replicate; issue one with subjectAltName DNS:{host}"
            ),
            Warning::NoVolume(dir) => write!(f, "{} {NO_VOLUME}", dir.display()),
            Warning::NoMirrorSource(path) => write!(f, "hanzo.mirror.source.file: {} is not a file", path.display()),
            Warning::CreateTopics => f.write_str(
                "KAFKA_CREATE_TOPICS creates no topics here; list them in a catalog, and name that in hanzo.catalog.file",
            ),
            Warning::UnverifiedEmail => f.write_str(
                "the user claim is email, and a token without email_verified is accepted, so anybody who can register an address \
                 may act as its owner: set hanzo.oauth.require.verified.email=true",
            ),
            Warning::NoCaptureTokens => f.write_str(
                "hanzo.capture.tokens is not set: unless it is set dynamically, capture responds to every event with 401",
            ),
            Warning::OpenSecrets { paths } => {
                let paths: Vec<_> = paths.iter().map(|path| path.display().to_string()).collect();
                write!(
                    f,
                    "every user of this machine can read secrets in {}; restrict the file permissions",
                    paths.join(", ")
                )
            }
        }
    }
}

/// Keys that Kafka no longer has, and what says the same now.
const REPLACED: &[(&str, &str)] = &[
    ("advertised.host.name", "advertised.listeners, such as advertised.listeners=PLAINTEXT://kafka.example.org:9092"),
    ("advertised.port", "advertised.listeners, such as advertised.listeners=PLAINTEXT://kafka.example.org:9092"),
    ("host.name", "listeners, such as listeners=PLAINTEXT://127.0.0.1:9092"),
    ("port", "listeners, such as listeners=PLAINTEXT://:9092"),
];

/// Goes through all keys that were given.
pub(crate) fn classify(settings: &Settings) -> Vec<Warning> {
    let is_set = |key| settings.text(key).is_some_and(|text| !text.is_empty());
    let has_quorum = is_set("controller.quorum.voters") || is_set("controller.quorum.bootstrap.servers");
    settings.iter().filter_map(|(key, setting)| warning(key, &setting.source, has_quorum)).collect()
}

/// Whether a `KAFKA_X` variable is meant for a server: somebody knows the key, or it is a typing error away from one.
pub(crate) fn is_plausible(key: &str) -> bool {
    is_of_provider(key) || key.starts_with(OWN_PREFIX) || config_def::classify_key(key) != KeyClass::Unknown(None)
}

/// Whether a key is of one of the providers that `config.providers` lists; their names are the user's own.
fn is_of_provider(key: &str) -> bool {
    key.strip_prefix(PROVIDERS).is_some_and(|rest| rest.starts_with('.'))
}

fn warning(key: &str, given: &Source, has_quorum: bool) -> Option<Warning> {
    // What asks for security was refused before; what is left of such keys says what Kafka does without them.
    if keys::is_honoured(key) || config_def::is_security_key(key) || is_of_provider(key) {
        return None;
    }
    let (key_text, given) = (key.to_owned(), given.clone());
    if let Some((_, instead)) = REPLACED.iter().find(|(old, _)| *old == key) {
        return Some(Warning::Replaced { key: key_text, given, instead });
    }
    match config_def::classify_key(key) {
        KeyClass::Honoured | KeyClass::Hanzo => None,
        KeyClass::NotNeeded => Some(Warning::NotNeeded { key: key_text, given }),
        KeyClass::ZooKeeper if key == "zookeeper.connect" && !has_quorum => {
            Some(Warning::ZooKeeperWithoutQuorum { given })
        }
        KeyClass::ZooKeeper => Some(Warning::ZooKeeper { key: key_text, given }),
        KeyClass::Unknown(nearest) => Some(Warning::Unknown { key: key_text, given, nearest }),
    }
}
