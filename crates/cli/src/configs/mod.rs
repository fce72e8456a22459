//! `configs`: one file a command.

mod alter;
pub(crate) mod describe;
pub(crate) mod guard;
pub(crate) mod quotas;

use clap::{ArgGroup, Args, Subcommand};
use clap_complete::ArgValueCandidates;
use stream_client::{ConfigResource, QuotaEntity, ResourceType};

use crate::completions;
use crate::error::CliError;

/// Commands about configurations.
#[derive(Debug, Subcommand)]
pub enum ConfigsCommand {
    /// Show the configuration of a topic, broker or group, or the quotas of users, clients and IP addresses
    Describe(describe::DescribeArguments),
    /// Change the configuration of a topic, broker or group, or the quotas of users, clients and IP addresses
    Alter(alter::AlterArguments),
}

pub(crate) async fn run(command: ConfigsCommand) -> Result<(), CliError> {
    match command {
        ConfigsCommand::Describe(arguments) => describe::run(arguments).await,
        ConfigsCommand::Alter(arguments) => alter::run(arguments).await,
    }
}

/// Whose configuration.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("resource").required(true).multiple(true).args([
    "topic", "broker", "broker_logger", "all_brokers", "group", "user", "user_default", "client", "client_default", "ip", "ip_default", "quotas",
])))]
#[command(group(ArgGroup::new("whole").args(["topic", "broker", "broker_logger", "all_brokers", "group", "ip", "ip_default", "quotas"])
    .conflicts_with_all(["user", "user_default", "client", "client_default"])))]
pub(crate) struct ResourceArguments {
    /// The configuration of a topic
    #[arg(long, value_name = "NAME", add = ArgValueCandidates::new(completions::topics))]
    topic: Option<String>,
    /// The configuration of a broker, by its node id
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// The log levels of a broker, until it restarts
    #[arg(long, value_name = "ID")]
    broker_logger: Option<i32>,
    /// The cluster-wide default configuration of brokers
    #[arg(long)]
    all_brokers: bool,
    /// The configuration of a group
    #[arg(long, value_name = "ID", add = ArgValueCandidates::new(completions::groups))]
    group: Option<String>,
    /// The quotas of a user; together with --client, those of one client of the user
    #[arg(long, value_name = "NAME", conflicts_with = "user_default")]
    user: Option<String>,
    /// The default quota of users
    #[arg(long)]
    user_default: bool,
    /// The quotas of a client id
    #[arg(long, value_name = "ID", conflicts_with = "client_default")]
    client: Option<String>,
    /// The default quota of client ids
    #[arg(long)]
    client_default: bool,
    /// The connection rate of an IP address
    #[arg(long, value_name = "ADDRESS")]
    ip: Option<String>,
    /// The default connection rate of IP addresses
    #[arg(long)]
    ip_default: bool,
    /// All configured quotas ('describe' only)
    #[arg(long)]
    quotas: bool,
}

/// Whose configuration or quotas.
enum Whose {
    Resource(ConfigResource),
    Quotas(QuotaEntity),
    AllQuotas,
}

impl ResourceArguments {
    fn whose(&self) -> Whose {
        let mut parts = Vec::new();
        for (kind, name, is_default) in [
            ("user", &self.user, self.user_default),
            ("client-id", &self.client, self.client_default),
            ("ip", &self.ip, self.ip_default),
        ] {
            if name.is_some() || is_default {
                parts.push((kind.to_owned(), name.clone()));
            }
        }
        match (self.quotas, parts.is_empty()) {
            (true, _) => Whose::AllQuotas,
            (false, false) => Whose::Quotas(QuotaEntity { parts }),
            (false, true) => Whose::Resource(self.resource()),
        }
    }

    fn resource(&self) -> ConfigResource {
        if let Some(broker) = self.broker_logger {
            return ConfigResource { resource_type: ResourceType::BrokerLogger, name: broker.to_string() };
        }
        let (resource_type, name) = match (&self.topic, self.broker, &self.group) {
            (Some(topic), _, _) => (ResourceType::Topic, topic.clone()),
            (_, Some(broker), _) => (ResourceType::Broker, broker.to_string()),
            (_, _, Some(group)) => (ResourceType::Group, group.clone()),
            // An empty name is the default of all brokers.
            _ => (ResourceType::Broker, String::new()),
        };
        ConfigResource { resource_type, name }
    }
}

/// `topic 'orders'`, as errors name it.
fn what(resource: &ConfigResource) -> String {
    match resource.name.as_str() {
        "" => "all brokers".to_owned(),
        name => format!("{} '{name}'", resource.resource_type.name()),
    }
}
