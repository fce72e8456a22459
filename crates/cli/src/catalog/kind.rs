//! The kinds of things that a file declares. A kind is a file here with `compare` and, for its [`Work`], `apply`; one line in each
//! `match` below is its whole registration.

use clap::ValueEnum;
use stream_catalog::Catalog;
use stream_client::{Client, Registry};
use tokio::sync::OnceCell;

use super::change::Change;
use super::file::CatalogPaths;
use super::{acls, discovery, groups, quotas, schemas, topics, users};
use crate::connection::ConnectionArguments;
use crate::error::CliError;

/// A kind of thing, in the order in which changes are made: a topic that judges records has its schema already, and who gets a password
/// his permissions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum)]
pub(super) enum Kind {
    /// Schemas and their compatibility
    Schemas,
    /// Topics with their partitions, replication and configuration
    Topics,
    /// Group configurations and queues
    Groups,
    /// Client quotas
    Quotas,
    /// ACLs
    Acls,
    /// SCRAM users
    Users,
}

/// What makes a difference go away.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Work {
    /// There is nothing that this command could do.
    #[cfg(test)]
    Nothing,
    Schema(schemas::SchemaWork),
    Topic(topics::TopicWork),
    Group(groups::GroupWork),
    Quota(quotas::QuotaWork),
    Acls(acls::AclWork),
    User(users::UserWork),
}

/// What a comparison needs.
pub(super) struct Context<'a> {
    pub(super) client: &'a Client,
    pub(super) catalog: &'a Catalog,
    pub(super) paths: CatalogPaths<'a>,
    pub(super) wishes: Wishes,
    /// Where the schema registry is, and what says how to log in there.
    pub(super) registry: Option<&'a str>,
    pub(super) connection: &'a ConnectionArguments,
    pub(super) found_registry: OnceCell<Registry>,
}

impl Context<'_> {
    /// The schema registry; it is looked for once, when it is first needed.
    pub(super) async fn registry(&self) -> Result<&Registry, CliError> {
        let find = || {
            let validates = self.catalog.topics.iter().any(|topic| topic.validation_subject().is_some());
            Box::pin(discovery::find(self.client, self.registry, self.connection, validates))
        };
        self.found_registry.get_or_try_init(find).await
    }
}

/// What the command line says beside the file.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Wishes {
    /// Replicas of every topic in place of what the file says.
    pub(super) replication: Option<u16>,
    /// Whether stored passwords are replaced if they differ, or cannot be compared.
    pub(super) set_passwords: bool,
    /// Whether `--only` names what is compared, so that leaving it out would be wrong.
    pub(super) is_named: bool,
    /// Whether what is not declared is deleted.
    pub(super) prune: bool,
}

/// What came out of a comparison.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Comparison {
    pub(super) changes: Vec<Change>,
    /// What people should know and no change says, a sentence each.
    pub(super) notes: Vec<String>,
    /// Whether the notes list rights of the file's users that it does not grant.
    pub(super) has_extra_rights: bool,
    /// Whether the notes list users whose passwords may differ from the file's.
    pub(super) has_unknown_passwords: bool,
}

impl Kind {
    /// What one of it is called.
    pub(super) fn noun(self) -> &'static str {
        match self {
            Kind::Topics => "topic",
            Kind::Schemas => "schema",
            Kind::Groups => "group",
            Kind::Quotas => "quota",
            Kind::Acls => "acl",
            Kind::Users => "user",
        }
    }

    /// Whether the file says anything about it. Of what it does not speak of, nothing is undeclared.
    pub(super) fn is_in(self, catalog: &Catalog) -> bool {
        match self {
            Kind::Topics => catalog.has("topics"),
            Kind::Schemas => catalog.has("schemas") || catalog.topics.iter().any(|topic| topic.schema.is_some()),
            Kind::Groups => catalog.has("groups") || catalog.has("queues"),
            Kind::Quotas => catalog.has("quotas"),
            Kind::Acls => catalog.has("credentials") || catalog.has("acls"),
            Kind::Users => catalog.has("credentials"),
        }
    }

    /// Reads what exists and compares it with the file. Nothing is changed.
    pub(super) async fn compare(self, context: &Context<'_>) -> Result<Comparison, CliError> {
        match self {
            Kind::Topics => topics::compare(context).await,
            Kind::Schemas => schemas::compare(context).await,
            Kind::Groups => groups::compare(context).await,
            Kind::Quotas => quotas::compare(context).await,
            Kind::Acls => acls::compare(context).await,
            Kind::Users => users::compare(context).await,
        }
    }
}

impl Work {
    /// Whether it needs passwords, which those who only look may not have.
    pub(super) fn needs_secrets(&self) -> bool {
        matches!(self, Work::User(users::UserWork::Set { .. }))
    }

    /// Asks the cluster whether it would do it, as far as it can be asked; false if it is no longer what has to be done.
    pub(super) async fn check(&self, client: &Client, name: &str) -> Result<bool, CliError> {
        match self {
            Work::Schema(work) => work.check(name).map(|()| true),
            Work::Topic(work) => work.check(client, name).await,
            Work::Group(work) => work.check(client, name).await.map(|()| true),
            Work::User(work) => work.check(name).map(|()| true),
            _ => Ok(true),
        }
    }

    /// Does it.
    pub(super) async fn apply(&self, client: &Client, name: &str) -> Result<(), CliError> {
        match self {
            #[cfg(test)]
            Work::Nothing => Ok(()),
            Work::Schema(work) => work.apply(name).await,
            Work::Topic(work) => work.apply(client, name).await,
            Work::Group(work) => work.apply(client, name).await,
            Work::Quota(work) => work.apply(client, name).await,
            Work::Acls(work) => work.apply(client, name).await,
            Work::User(work) => work.apply(client, name).await,
        }
    }
}
