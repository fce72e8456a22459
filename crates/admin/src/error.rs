//! Errors as people read them: what was tried, what happened, what to do; and the exit status.

use std::fmt;
use std::io;
use std::process::ExitCode;

use stream_client::{ClientError, RegistryError};
use stream_types::ErrorCode;

use crate::text::escaped;
use crate::units::has_unit;

/// Why an operation failed.
#[derive(Debug)]
pub enum AdminError {
    /// Wrong usage or configuration: exit status 2.
    Usage(String),
    /// The cluster refused (1), or could not be reached in time (3).
    Cluster {
        /// What was tried: "creating topic 'orders'".
        tried: String,
        /// What happened.
        error: Box<ClientError>,
    },
    /// The schema registry refused (1), or could not be reached in time (3).
    Registry {
        /// What was tried: "registering orders.json for 'orders-value'".
        tried: String,
        /// What happened.
        error: Box<RegistryError>,
    },
    /// A file or the terminal failed: exit status 1.
    Local {
        /// What was tried.
        tried: String,
        /// The operating system's message.
        reason: String,
        /// Whether the reader has closed the pipe.
        closed_pipe: bool,
    },
    /// The cluster differs from what is declared, which was said already: exit status 5.
    Differs,
    /// The result may lack records of the requested range, which was said already: exit status 6.
    Partial,
}

impl AdminError {
    /// Wrong usage.
    pub fn usage(message: impl Into<String>) -> AdminError {
        AdminError::Usage(message.into())
    }

    /// A failure of this machine.
    pub fn local(tried: impl Into<String>, error: &io::Error) -> AdminError {
        let closed_pipe = error.kind() == io::ErrorKind::BrokenPipe;
        AdminError::Local { tried: tried.into(), reason: error.to_string(), closed_pipe }
    }

    /// Something that cannot be done as things are: exit status 1.
    pub fn refused(tried: impl Into<String>, reason: impl Into<String>) -> AdminError {
        AdminError::Local { tried: tried.into(), reason: reason.into(), closed_pipe: false }
    }

    /// Whether there is nothing more to say.
    pub fn is_silent(&self) -> bool {
        matches!(self, AdminError::Differs | AdminError::Partial)
    }

    /// Whether the reader of standard output has gone, which is no error.
    pub fn is_closed_pipe(&self) -> bool {
        matches!(self, AdminError::Local { closed_pipe: true, .. })
    }

    /// Whether the cluster only said that this user may not do it.
    pub fn is_denied(&self) -> bool {
        use ErrorCode::*;
        let denials = [TopicAuthorizationFailed, GroupAuthorizationFailed, ClusterAuthorizationFailed];
        matches!(self, AdminError::Cluster { error, .. } if error.code().is_some_and(|code| denials.contains(&code)))
    }

    fn status(&self) -> u8 {
        match self {
            AdminError::Usage(_) => 2,
            AdminError::Cluster { error, .. } if error.is_unreachable() => 3,
            AdminError::Cluster { error, .. } if matches!(**error, ClientError::Tls { .. }) => 3,
            AdminError::Cluster { error, .. } if matches!(**error, ClientError::InvalidAddress { .. }) => 2,
            AdminError::Registry { error, .. } => registry_status(error),
            AdminError::Cluster { .. } | AdminError::Local { .. } => 1,
            AdminError::Differs => 5,
            AdminError::Partial => 6,
        }
    }

    /// The exit status of the contract.
    pub fn exit_code(&self) -> ExitCode {
        ExitCode::from(self.status())
    }
}

/// Says what was tried.
pub trait Tried<T> {
    /// The error with what was tried: "listing topics".
    fn tried(self, tried: impl FnOnce() -> String) -> Result<T, AdminError>;
}

impl<T> Tried<T> for Result<T, ClientError> {
    fn tried(self, tried: impl FnOnce() -> String) -> Result<T, AdminError> {
        self.map_err(|error| AdminError::Cluster { tried: tried(), error: Box::new(error) })
    }
}

impl<T> Tried<T> for Result<T, RegistryError> {
    fn tried(self, tried: impl FnOnce() -> String) -> Result<T, AdminError> {
        self.map_err(|error| AdminError::Registry { tried: tried(), error: Box::new(error) })
    }
}

impl<T> Tried<T> for io::Result<T> {
    fn tried(self, tried: impl FnOnce() -> String) -> Result<T, AdminError> {
        self.map_err(|error| AdminError::local(tried(), &error))
    }
}

impl std::error::Error for AdminError {}

impl fmt::Display for AdminError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AdminError::Usage(message) => f.write_str(&one_line(message)),
            AdminError::Differs => f.write_str("there are changes"),
            AdminError::Partial => f.write_str("the result is partial"),
            AdminError::Local { tried, reason, .. } => write!(f, "{}: {}", escaped(tried), one_line(reason)),
            AdminError::Registry { tried, error } => {
                write!(f, "{}: {}", escaped(tried), one_line(&error.to_string()))?;
                match registry_advice(error) {
                    "" => Ok(()),
                    advice => write!(f, "; {advice}"),
                }
            }
            AdminError::Cluster { tried, error } => {
                let happened = error.to_string();
                // What was tried names its object already.
                let happened = match &**error {
                    ClientError::Refused { what, .. } if tried.contains(what.as_str()) => {
                        happened.strip_prefix(&format!("{what}: ")).unwrap_or(&happened)
                    }
                    _ => &happened,
                };
                write!(f, "{}: {}", escaped(tried), one_line(happened))?;
                match advice(error) {
                    "" => Ok(()),
                    advice => write!(f, "; {advice}"),
                }
            }
        }
    }
}

/// What is wrong with a partition that is offline: Kafka's name for it, or that its leader cannot be reached.
pub fn short_reason(error: &ClientError) -> String {
    match error.code() {
        Some(code) if error.is_of_object_store() => format!("{} of the object store", code.name()),
        Some(code) => code.name().to_owned(),
        None => one_line(&error.to_string()),
    }
}

fn one_line(text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    escaped(words.join(" ").trim_end_matches('.'))
}

/// What to do about an error.
fn advice(error: &ClientError) -> &'static str {
    use ErrorCode::*;
    match error {
        ClientError::NoAnswer { is_throttled: true, .. } => {
            "use a longer --timeout, or raise the quota: 'hanzo-stream configs describe --quotas' lists quotas"
        }
        ClientError::Connect { reason, .. } if reason.contains("TLS") => "",
        ClientError::Connect { .. } => "is a broker running there? --bootstrap-server HOST:PORT names another",
        ClientError::NoAnswer { .. } => {
            "it may be overloaded, or still starting and waiting for its quorum: read its log, or try a longer --timeout"
        }
        ClientError::Disconnected { .. } => "the broker's log has the reason",
        ClientError::Unsupported { .. } => "the broker is too old, or does not support this API",
        ClientError::Malformed { .. } => "is it a Kafka listener?",
        ClientError::Refused { what, message, .. } => match error.code() {
            Some(UnknownTopicOrPartition) if what.starts_with("partition ") => {
                "'hanzo-stream topics describe NAME' shows which partitions a topic has"
            }
            Some(InvalidTopicException) => {
                "a name has 1 to 249 characters: only letters, digits, dots, underscores and hyphens"
            }
            Some(UnknownTopicOrPartition | UnknownTopicId) => {
                "'hanzo-stream topics list' lists topics, and 'hanzo-stream topics create NAME' creates one"
            }
            Some(ThrottlingQuotaExceeded) => {
                "a quota is used up, or the broker has too many changes in progress: use a longer --timeout; \
                 'hanzo-stream configs describe --quotas' lists quotas"
            }
            Some(TopicAlreadyExists) => "--if-not-exists ignores this error",
            Some(SecurityDisabled) => "the broker has no authorizer: set authorizer.class.name there",
            Some(ResourceNotFound) => "'hanzo-stream users list' lists users",
            Some(ClusterAuthorizationFailed | TopicAuthorizationFailed | GroupAuthorizationFailed) => {
                "'hanzo-stream acls list' lists permissions; --command-config supplies your credentials"
            }
            Some(InconsistentGroupProtocol) => {
                "it is a share or streams group, or its members use another protocol; choose another group"
            }
            Some(GroupIdNotFound) => "'hanzo-stream groups list' lists groups",
            Some(CoordinatorLoadInProgress) => {
                "the broker is starting, or the cluster has no active controller: 'hanzo-stream cluster quorum' shows that"
            }
            Some(TransactionalIdNotFound) => "'hanzo-stream cluster transactions list' shows the open transactions",
            Some(VoterNotFound) => "'hanzo-stream cluster quorum' lists the voters",
            Some(NonEmptyGroup | UnknownMemberId) => "stop the group's members first",
            Some(InvalidConfig) if message.as_deref().is_some_and(is_about_units) => {
                "durations are written 7d, 12h or 90s, sizes 41GB or 512MiB"
            }
            Some(InvalidConfig) => {
                "'hanzo-stream configs describe --topic NAME --all' shows keys and values, as does --group, --broker or --broker-logger"
            }
            Some(OffsetOutOfRange) => "'hanzo-stream topics offsets NAME' shows the available offsets",
            Some(InvalidReplicationFactor) => "'hanzo-stream cluster brokers' shows how many brokers there are",
            Some(MessageTooLarge | RecordListTooLarge) => {
                "send smaller records, or raise max.message.bytes of the topic"
            }
            Some(RequestTimedOut) => "'hanzo-stream cluster status' shows whether the cluster has a controller",
            Some(LeaderNotAvailable | NotLeaderOrFollower) => "'hanzo-stream cluster status' shows what is offline",
            Some(NotEnoughReplicas | NotEnoughReplicasAfterAppend) => {
                "too few replicas are in sync: 'hanzo-stream topics describe' shows which"
            }
            Some(KafkaStorageError) if error.is_of_object_store() => "'hanzo-stream cluster status' shows why",
            Some(KafkaStorageError) => {
                "a disk is full, missing or broken, or the log is damaged: 'hanzo-stream cluster status' shows which"
            }
            _ => "",
        },
        _ => "",
    }
}

/// Whether an INVALID_CONFIG, of this broker or of Apache Kafka, is about a duration or a size that is not a number.
fn is_about_units(message: &str) -> bool {
    let named = message.split_once(" for configuration ").and_then(|(_, rest)| rest.split_once(": "));
    named.is_some_and(|(key, problem)| {
        has_unit(key) && (problem.starts_with("it must be a whole number") || problem.starts_with("Not a number"))
    })
}

fn registry_status(error: &RegistryError) -> u8 {
    match error {
        RegistryError::Address { .. } | RegistryError::Settings(_) | RegistryError::Readable { .. } => 2,
        RegistryError::Connection(error) if error.is_unreachable() => 3,
        RegistryError::Connection(ClientError::Tls { .. }) => 3,
        RegistryError::Connection(_) | RegistryError::NoRegistry { .. } | RegistryError::Refused { .. } => 1,
    }
}

/// What to do about an error of the schema registry.
fn registry_advice(error: &RegistryError) -> &'static str {
    const ELSEWHERE: &str = "is a schema registry running there? --registry URL names another";
    match error {
        RegistryError::Connection(ClientError::Connect { reason, .. }) if reason.contains("TLS") => "",
        RegistryError::Connection(ClientError::Connect { .. }) | RegistryError::NoRegistry { .. } => ELSEWHERE,
        RegistryError::Connection(ClientError::NoAnswer { .. }) => "retry, or use a longer --timeout",
        RegistryError::Address { problem } if problem.contains("login") => {
            "write basic.auth.user.info=USER:PASSWORD into a file for --command-config"
        }
        RegistryError::Readable { .. } => {
            "use https://, or basic.auth.credentials.source=URL in the client properties to send no credentials"
        }
        RegistryError::Refused { code, .. } => match code {
            401 | 40101 => "--command-config names a file with the credentials",
            40401 => "'hanzo-stream schemas list' shows which subjects there are",
            40402 => "'hanzo-stream schemas list' shows which versions there are",
            40404 | 40406 => "--permanent deletes permanently",
            42206 => "delete the schemas that reference it first",
            _ => "",
        },
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(error: ClientError, status: u8, expected: &str) {
        let error = Err::<(), _>(error).tried(|| "creating topic 't'".to_owned()).expect_err("an error");
        assert_eq!(error.status(), status);
        assert_eq!(error.to_string(), expected);
    }

    #[test]
    fn an_error_is_one_line_with_advice() {
        check(
            ClientError::Refused {
                what: "topic 't'".into(),
                code: 36,
                message: Some("Topic 't'\nalready exists.".into()),
            },
            1,
            "creating topic 't': TOPIC_ALREADY_EXISTS: Topic 't' already exists; --if-not-exists ignores this error",
        );
        check(
            ClientError::Connect {
                address: "localhost:1".into(),
                reason: "connection refused".into(),
                kind: std::io::ErrorKind::ConnectionRefused,
            },
            3,
            "creating topic 't': cannot connect to localhost:1: connection refused; is a broker running there? \
             --bootstrap-server HOST:PORT names another",
        );
        check(
            ClientError::Refused { what: "partition t-0".into(), code: 87, message: None },
            1,
            "creating topic 't': partition t-0: INVALID_RECORD",
        );
    }

    #[test]
    fn statuses_are_those_of_the_contract() {
        assert_eq!(AdminError::usage("x").status(), 2);
        let unsupported = ClientError::Unsupported { address: "a:1".into(), api: "DescribeQuorum", versions: None };
        let cluster = |error| AdminError::Cluster { tried: String::new(), error: Box::new(error) };
        assert_eq!(cluster(unsupported).status(), 1);
        assert_eq!(cluster(ClientError::InvalidAddress { address: "x:".into() }).status(), 2);
    }

    #[test]
    fn units_are_explained_only_for_a_duration_or_size_that_is_not_a_number() {
        for (message, explains) in [
            ("invalid value soon for configuration retention.ms: it must be a whole number from -1 to 9", true),
            ("Invalid value big for configuration segment.bytes: Not a number of type INT", true),
            ("invalid value 1 for configuration segment.bytes: it must be from 2 to 9", false),
            ("invalid value x for configuration min.insync.replicas: it must be a whole number from 1 to 9", false),
            ("unknown topic configuration retention.mss; did you mean retention.ms?", false),
        ] {
            let (code, message) = (ErrorCode::InvalidConfig.code(), Some(message.to_owned()));
            let error = ClientError::Refused { what: "topic 't'".into(), code, message };
            assert_eq!(advice(&error).contains("7d"), explains, "{error}");
        }
    }
}
