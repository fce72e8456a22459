//! `hanzo.capture.*`, in a broker and in `hanzo-stream capture`.

use std::time::Duration;
use std::{env, fs};

use stream_capture::{CaptureConfig, StaticSource};
use stream_catalog::dead_letter_retention_ms;
use stream_client::text_file;
use stream_metadata::commands::check_topic_name;
use stream_metadata::image::{SCHEMAS_TOPIC, is_internal_topic};

use super::declared::{self, Outside};
use super::error::ConfigError;
use super::http::{LISTENER as HTTP_LISTENER, Place, own_tls, place};
use super::listener::{Endpoint, Listener};
use super::load::{self, Arguments};
use super::machine::Machine;
use super::reader::{Reader, check_all};
use super::settings::Settings;
use super::ssl::{ClientAuth, TlsSettings};
use super::{LogFormat, Warning, classify, environment, placeholders, ports};

/// What the listener is called in logs and metrics, and in `listener.name.capture.ssl.*`.
pub const NAME: &str = "CAPTURE";
pub const TOKENS: &str = "hanzo.capture.tokens";
pub(super) const LISTENER: &str = "hanzo.capture.listener";
const STATIC: &str = "hanzo.capture.static";
const TOPIC: &str = "hanzo.capture.topic";
const DEAD_LETTER_TOPIC: &str = "hanzo.capture.dead.letter.topic";

/// Where capture listens, and what it does with events.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CaptureSettings {
    /// Host and port.
    pub endpoint: Endpoint,
    /// Topics, linger and proxies.
    pub service: CaptureConfig,
}

/// The configuration of `hanzo-stream capture`.
#[derive(Clone, PartialEq, Debug)]
pub struct CaptureProcessConfig {
    /// As in a broker.
    pub capture: CaptureSettings,
    /// Of the capture listener.
    pub tls: Option<TlsSettings>,
    /// `hanzo.capture.tokens`
    pub tokens: String,
    /// `hanzo.http.listener`, which is off unless it is set.
    pub http_listener: Option<Endpoint>,
    /// `hanzo.memory.bytes`
    pub memory_bytes: usize,
    /// `hanzo.log.format`
    pub log_format: LogFormat,
    /// `hanzo.log.level`
    pub log_level: String,
    /// About unknown keys.
    pub warnings: Vec<Warning>,
}

/// Reads the keys; `listeners` are those for clients. TLS of the listener is the second value.
pub(super) fn resolve(
    reader: Reader<'_>,
    listeners: &[Listener],
) -> Result<Option<(CaptureSettings, Option<TlsSettings>)>, ConfigError> {
    if reader.text(LISTENER).is_none() {
        return Ok(None);
    }
    let Some(Place { endpoint, tls, .. }) = place(reader, LISTENER)? else { return Ok(None) };
    let mut tls = tls.then(|| own_tls(reader, LISTENER, NAME, &endpoint, listeners)).transpose()?;
    if let Some(tls) = tls.as_mut().filter(|_| reader.text("listener.name.capture.ssl.client.auth").is_none()) {
        // A request for a certificate would make browsers prompt the visitors of a site.
        tls.client_auth = ClientAuth::None;
    }
    let (topic, dead_letter_topic) = (topic_name(reader, TOPIC)?, topic_name(reader, DEAD_LETTER_TOPIC)?);
    if topic == dead_letter_topic {
        return Err(reader.invalid(DEAD_LETTER_TOPIC, format!("it must differ from {TOPIC}")));
    }
    let static_source = reader.text(STATIC).filter(|text| !text.is_empty()).map(StaticSource::parse);
    let service = CaptureConfig {
        topic,
        dead_letter_retention_ms: dead_letter_retention_ms(&dead_letter_topic),
        dead_letter_topic,
        linger: Duration::from_millis(reader.size("hanzo.capture.linger.ms")? as u64),
        trusted_proxies: reader.size("hanzo.capture.trusted.proxies")?,
        static_source: static_source.transpose().map_err(|problem| reader.invalid(STATIC, problem))?,
    };
    Ok(Some((CaptureSettings { endpoint, service }, tls)))
}

fn topic_name(reader: Reader<'_>, key: &str) -> Result<String, ConfigError> {
    let name = reader.text_or_default(key);
    if is_internal_topic(name) || name == SCHEMAS_TOPIC {
        return Err(reader.invalid(key, "this is an internal topic"));
    }
    check_topic_name(name).map_err(|refusal| reader.invalid(key, refusal.message))?;
    Ok(name.to_owned())
}

impl CaptureProcessConfig {
    /// Reads the file, the environment and the flags, as a server does.
    ///
    /// # Errors
    /// What is wrong with the first of them, in one line.
    pub fn load(arguments: &Arguments) -> Result<CaptureProcessConfig, ConfigError> {
        let machine = Machine::probe();
        let mut settings = read_settings(arguments, &machine)?;
        let warnings = classify::classify(&settings);
        settings.infer(LISTENER, if machine.is_image { ":3000" } else { "localhost:3000" }, "the command");
        load::infer_memory(&mut settings, &machine);
        let reader = Reader { settings: &settings };
        let Some((capture, tls)) = resolve(reader, &[])? else {
            return Err(reader.invalid(LISTENER, "give HOST:PORT, or https://HOST:PORT"));
        };
        let http_listener = place(reader, HTTP_LISTENER)?.filter(|place| place.explicit);
        if http_listener.as_ref().is_some_and(|place| place.tls) {
            return Err(reader.invalid(HTTP_LISTENER, "the capture process serves its metrics without TLS"));
        }
        if let Some(http) = &http_listener {
            ports::check_free(reader, (LISTENER, &capture.endpoint), &[(HTTP_LISTENER, &http.endpoint)])?;
        }
        Ok(CaptureProcessConfig {
            capture,
            tls,
            tokens: reader.text_or_default(TOKENS).to_owned(),
            http_listener: http_listener.map(|place| place.endpoint),
            memory_bytes: reader.size("hanzo.memory.bytes")?,
            log_format: load::log_format(reader),
            log_level: load::log_level(reader)?,
            warnings,
        })
    }

    /// Refuses a start without tokens, because SDKs drop the events that get 401. A reload may revoke the last one.
    pub fn require_tokens(&self) -> Result<(), ConfigError> {
        if !self.tokens.is_empty() {
            return Ok(());
        }
        let problem =
            format!("{LISTENER} would respond to every event with 401; give token:team_id, such as phc_abc:team_1");
        Err(ConfigError::Missing { key: TOKENS, problem })
    }
}

fn read_settings(arguments: &Arguments, machine: &Machine) -> Result<Settings, ConfigError> {
    let read = |path: &std::path::PathBuf| {
        fs::read(path).map_err(|error| ConfigError::Unreadable { path: path.clone(), error })
    };
    let file = arguments.config_file.as_ref().map(read).transpose()?;
    let variables = env::vars_os().filter_map(|(name, text)| Some((name.into_string().ok()?, text.into_string().ok())));
    let environment = environment::read(variables, text_file::read)?;
    let mut settings = load::layer(arguments, file.as_deref(), environment, machine)?;
    let outside = Outside { variable: &|name| env::var(name).ok(), read_file: &declared::read_file };
    placeholders::fill(&mut settings, &mut [], &outside)?;
    check_all(&settings)?;
    Ok(settings)
}
