//! From arguments, file and environment to one checked configuration.

mod assemble;
mod certificates;
mod layers;
mod values;

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::{env, fmt, fs, io};

use stream_security::CertificateFacts;

use super::declared::{self, DeclaredAccess, Outside};
use super::environment::{self, Environment};
use super::error::ConfigError;
use super::machine::Machine;
use super::reader::{Reader, check_all};
use super::settings::Settings;
use super::{
    ServerConfig, TlsSettings, Warning, capture, classify, image, listener, login_file, network, placeholders, ports,
    registry, relied_on, security, ssl,
};
use assemble::build;

pub(super) use layers::layer;
pub(super) use values::{log_format, log_level, millis};

/// What the command line says about the configuration.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Arguments {
    /// `--config`
    pub config_file: Option<PathBuf>,
    /// `--set key=value`, in order.
    pub set: Vec<(String, String)>,
    /// `--data-dir`
    pub data_dir: Option<PathBuf>,
    /// `--ephemeral`
    pub ephemeral: bool,
    /// Takes no keys from `KAFKA_*` variables. For a node inside a test, whose process has the environment of the
    /// user's shell.
    pub ignore_environment: bool,
}

impl fmt::Debug for Arguments {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let keys: Vec<&str> = self.set.iter().map(|(key, _)| key.as_str()).collect();
        let Arguments { config_file, data_dir, ephemeral, .. } = self;
        write!(f, "--config {config_file:?} --set {keys:?} --data-dir {data_dir:?} --ephemeral {ephemeral}")
    }
}

/// A configuration to start with, and what is to be said about it.
#[derive(Clone, PartialEq, Debug)]
pub struct Loaded {
    /// The configuration.
    pub config: ServerConfig,
    /// One line each.
    pub warnings: Vec<Warning>,
}

const MEMORY_BYTES_MIN: u64 = 16 << 20;
pub(super) const ADVERTISED: &str = "advertised.listeners";

impl ServerConfig {
    /// Reads the file, the environment of the process and the machine. `check_certificates` opens the key stores of a
    /// listener.
    pub fn load(
        arguments: &Arguments,
        check_certificates: impl Fn(&TlsSettings) -> Result<CertificateFacts, ConfigError>,
    ) -> Result<Loaded, ConfigError> {
        let open_files = RefCell::new(Vec::new());
        let read_secret = |path: &Path| {
            let file = declared::read_file(path)?;
            let mut open_files = open_files.borrow_mut();
            if file.others_read && !is_certificates(&file.text) && !open_files.iter().any(|open| open == path) {
                open_files.push(path.to_owned());
            }
            Ok(file.text)
        };
        let mounted = image::mounted_config().filter(|_| arguments.config_file.is_none());
        let arguments =
            &Arguments { config_file: mounted.or_else(|| arguments.config_file.clone()), ..arguments.clone() };
        let bytes = match &arguments.config_file {
            None => None,
            Some(path) => match fs::read(path) {
                Ok(bytes) => Some(bytes),
                Err(error) => return Err(ConfigError::Unreadable { path: path.clone(), error }),
            },
        };
        let variables =
            env::vars_os().filter_map(|(name, text)| Some((name.into_string().ok()?, text.into_string().ok())));
        let variables = variables.filter(|_| !arguments.ignore_environment);
        let environment = environment::read(variables, read_secret)?;
        let outside = Outside { variable: &|name| env::var(name).ok(), read_file: &declared::read_file };
        let mut loaded =
            ServerConfig::from_sources(arguments, bytes.as_deref(), environment, &Machine::probe(), &outside)?;
        loaded.config.arguments = Some(arguments.clone());
        loaded.config.refuse_missing()?;
        for tls in &loaded.config.tls {
            let certificate = check_certificates(tls)?;
            loaded.warnings.extend(loaded.config.other_name(tls, &certificate));
            loaded.warnings.extend(loaded.config.common_name_only(tls, &certificate));
        }
        let mut paths = open_files.into_inner();
        if let Some(path) = &arguments.config_file
            && loaded.config.settings.has_secret_of(path)
            && declared::others_read(path)
        {
            paths.push(path.clone());
        }
        paths.append(&mut loaded.config.declared.open_files);
        if !paths.is_empty() {
            loaded.warnings.push(Warning::OpenSecrets { paths });
        }
        Ok(loaded)
    }

    /// Refuses what clusters of several nodes do not have yet.
    pub(super) fn refuse_missing(&self) -> Result<(), ConfigError> {
        let reader = Reader { settings: &self.settings };
        if self.quorum_voters.is_empty() {
            let problem =
                "there is no controller; add controller, or list those of the cluster in controller.quorum.voters";
            return Err(reader.invalid("process.roles", problem));
        }
        const BOOTSTRAP: &str = "controller.quorum.bootstrap.servers";
        let is_listed = self.source_of("controller.quorum.voters").is_explicit();
        if !is_listed && listener::list(reader.text(BOOTSTRAP).unwrap_or_default()).count() > 1 {
            let problem = "each node would form a separate cluster; list the nodes in controller.quorum.voters, such \
                           as 1@HOST:9094,2@HOST:9094,3@HOST:9094";
            return Err(reader.invalid(BOOTSTRAP, problem));
        }
        Ok(())
    }

    /// The same from values; only what they name is read.
    pub(crate) fn from_sources(
        arguments: &Arguments,
        file: Option<&[u8]>,
        environment: Environment,
        machine: &Machine,
        outside: &Outside<'_>,
    ) -> Result<Loaded, ConfigError> {
        let (credentials, mut users) = (environment.credentials.clone(), environment.users.clone());
        let (image_tls, login_file) = (environment.image_tls.clone(), environment.login_file.clone());
        let names_topics = environment.names_topics;
        let mut settings = layer(arguments, file, environment, machine)?;
        let mut open_files = placeholders::fill(&mut settings, &mut users, outside)?;
        check_all(&settings)?;
        let mut declared = DeclaredAccess::read(&settings, users, outside)?;
        placeholders::check_users(&declared.users)?;
        declared.open_files.append(&mut open_files);
        declared.infer(&mut settings);
        security::refuse_unhonoured(&settings, &credentials)?;
        relied_on::refuse(Reader { settings: &settings })?;
        let mut warnings = classify::classify(&settings);
        warnings.append(&mut declared.warnings);
        warnings.extend(names_topics.then_some(Warning::CreateTopics));
        network::infer(&mut settings)?;
        if let Some(image_tls) = &image_tls {
            image_tls.infer(&mut settings);
        }
        let is_replaced = |path: &PathBuf| {
            path == Path::new(login_file::GENERATED)
                && !declared.users.is_empty()
                && (outside.read_file)(path).is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
        };
        if let Some(path) = login_file.filter(|path| !is_replaced(path)) {
            let listeners = network::sasl_listeners(&settings)?;
            if login_file::infer(&mut settings, &path, &listeners, outside)? {
                declared.open_files.push(path);
            }
        }
        values::infer_continuous_backup(&mut settings)?;
        infer_memory(&mut settings, machine);
        infer_cluster_limits(&mut settings, machine);
        let mut config = build(settings, machine, declared)?;
        config.is_ephemeral = arguments.ephemeral;
        ports::check(&config)?;
        if config.capture.is_some() && config.settings.text(capture::TOKENS).is_none_or(str::is_empty) {
            warnings.push(Warning::NoCaptureTokens);
        }
        let mut policies =
            config.sasl.listeners.values().filter_map(|listener| Some(&listener.bearer.as_ref()?.policy));
        if policies.any(|policy| policy.user_claim == "email" && !policy.requires_verified_email) {
            warnings.push(Warning::UnverifiedEmail);
        }
        (config.store, config.archive_url) =
            super::store::resolve(Reader { settings: &config.settings }, &config.log_dirs, outside)?.unzip();
        let advertised: Vec<String> = config.advertised_listeners.iter().map(ToString::to_string).collect();
        config.settings.infer(ADVERTISED, &advertised.join(","), "the listeners");
        config.settings.infer("inter.broker.listener.name", &config.inter_broker_listener_name, "the listeners");
        if let Some(listener) = config.registry_listener.as_ref().filter(|_| machine.is_image) {
            config.settings.infer(registry::LISTENER, &listener.endpoint.to_string(), image::THIS_IMAGE);
        }
        ssl::infer(&mut config.settings, config.tls.is_empty());
        let source_file = config.mirror_source_file.as_ref().filter(|path| config.roles.broker && !path.is_file());
        warnings.extend(source_file.cloned().map(Warning::NoMirrorSource));
        warnings.extend(image_tls.and_then(|image_tls| image_tls.warning(&config.settings, &config.tls)));
        let is_lasting = machine.is_image && !arguments.ephemeral;
        let unmounted = config.log_dirs.iter().filter(|dir| is_lasting && machine.volumes.lack(dir));
        warnings.extend(unmounted.cloned().map(Warning::NoVolume));
        config.status_notes = warnings.iter().filter(|warning| warning.status_code().is_some()).cloned().collect();
        Ok(Loaded { config, warnings })
    }
}

pub(super) fn infer_memory(settings: &mut Settings, machine: &Machine) {
    let memory = (machine.memory_bytes / 4).max(MEMORY_BYTES_MIN).to_string();
    settings.infer("hanzo.memory.bytes", &memory, "a quarter of this machine's or container's memory");
}

/// Replicas and metadata are not part of `hanzo.memory.bytes`, so their limits follow the machine and not that key.
fn infer_cluster_limits(settings: &mut Settings, machine: &Machine) {
    /// A replica takes up to 20 KiB of this (`benches/replicas`). The rest is for the budget and for clients.
    const MEMORY_PER_REPLICA_BYTES: u64 = 48 << 10;
    /// A node can hold the metadata four times at once: the image, one with uncommitted changes, a snapshot and a backup.
    /// Together they get a quarter of its memory.
    const METADATA_PART: u64 = 16;

    let replicas = (machine.memory_bytes / MEMORY_PER_REPLICA_BYTES).clamp(1, i32::MAX as u64);
    settings.infer("hanzo.replicas.max", &replicas.to_string(), "this machine's or container's memory");

    let bytes = (machine.memory_bytes / METADATA_PART).max(1);
    settings.infer(
        "hanzo.metadata.max.bytes",
        &bytes.to_string(),
        "a sixteenth of this machine's or container's memory",
    );
}

/// Whether a file has certificates and no key: the Bitnami image's directory holds both, and certificates are for
/// everybody.
fn is_certificates(text: &str) -> bool {
    text.contains("-----BEGIN CERTIFICATE-----") && !text.contains("PRIVATE KEY-----")
}
