//! Reads the source's ACLs, quotas and group configuration, and copies what is safe here.

use std::collections::BTreeMap;
use std::net::IpAddr;

use stream_client::{AclFilter, ResourceType};
use stream_metadata::MetadataImage;
use stream_metadata::acl::{AclBinding, CLUSTER, CLUSTER_NAME, NewAcl};
use stream_metadata::commands::SuppliedEvent;
use stream_metadata::commands::mirror::{AlterMirrors, SecurityCopy};
use stream_mirror::api::Refusal;
use stream_mirror::security::{Quotas, SourceSecurity};
use stream_mirror::skip::{self, Skips};
use stream_security::Principal;
use stream_security::acl::{self, Authorizer, Operation};
use stream_types::ErrorCode;
use stream_wire::ApiKey;

use super::Mirrors;
use super::source::{Source, unreadable};
use crate::security::audit::AuditedChange;

/// DescribeConfigs marks a group's own values with this.
const DYNAMIC_GROUP_CONFIG: i8 = 8;
const NO_AUTHORIZER: &str = "the source has ACLs, and this cluster has no authorizer to enforce them: set authorizer.class.name on every broker";
const LOCKOUT: &str = "the source's ACLs of the cluster end what allow.everyone.if.no.acl.found allows here";

/// The principal and the address of the user who runs a command.
pub(crate) type Caller<'a> = (&'a Principal, IpAddr);

/// What could be read of the source.
#[derive(Debug, Default)]
pub(super) struct SecurityRead {
    pub(super) found: SourceSecurity,
    /// Why the ACLs are not among it. That stops `start` and `promote`.
    pub(super) acl_error: Option<String>,
    /// What else is not, and why.
    pub(super) unread: Vec<String>,
}

impl SecurityRead {
    fn refuse_acls(&mut self, reason: &str) {
        self.found.acls = None;
        self.acl_error = Some(format!("{reason}; or leave ACLs out with 'mirror start --skip {}'", skip::ACLS));
    }
}

impl Mirrors {
    /// Leaves out ACLs that would keep a broker from starting, or lock the operator out. Only a command has a `caller`.
    pub(super) async fn read_security(
        &self,
        source: &Source,
        skips: &Skips,
        is_all: bool,
        caller: Option<Caller<'_>>,
    ) -> SecurityRead {
        let (image, mut read) = (self.context.image(), SecurityRead::default());
        if !skips.has(skip::ACLS) {
            match source.acls().await.and_then(|acls| self.check_acls(&image, &acls, caller).map(|()| acls)) {
                Ok(acls) => read.found.acls = Some(acls),
                Err(reason) => read.refuse_acls(&reason),
            }
        }
        if !skips.has(skip::QUOTAS) {
            read.found.quotas =
                source.quotas().await.map_err(|error| read.unread.push(format!("quotas ({error})"))).ok();
        }
        if is_all && !skips.has(skip::GROUP_CONFIGS) {
            let keys = source.group_keys(skips).await;
            read.found.group_keys =
                keys.map_err(|error| read.unread.push(format!("group configuration ({error})"))).ok().flatten();
        }
        read
    }

    fn check_acls(&self, image: &MetadataImage, acls: &[NewAcl], caller: Option<Caller<'_>>) -> Result<(), String> {
        let Some(settings) = &self.context.config.authorizer else {
            return if acls.is_empty() { Ok(()) } else { Err(NO_AUTHORIZER.to_owned()) };
        };
        let own = || image.security().acls.values().map(AclBinding::from).filter(|acl| acl.resource_type == CLUSTER);
        let copied = || acls.iter().map(NewAcl::binding).filter(|acl| acl.resource_type == CLUSTER);
        let Some((principal, host)) = caller else {
            // A round cannot know who operates this cluster, so it leaves the first such ACL to a command.
            let is_first =
                settings.allow_everyone_if_no_acl_found && own().next().is_none() && copied().next().is_some();
            return if is_first {
                Err(format!("{LOCKOUT}: run 'mirror start' again, which checks that you keep access"))
            } else {
                Ok(())
            };
        };
        let after = Authorizer::new(settings.clone(), own().chain(copied()));
        match after.authorize(principal, host, Operation::Alter, acl::ResourceType::Cluster, CLUSTER_NAME) {
            true => Ok(()),
            false => Err(format!(
                "the source's ACLs would deny {principal} Alter on this cluster: add that user and the brokers' to super.users, or allow \
                 them All on the cluster here"
            )),
        }
    }

    /// Returns what was refused, with the reasons. The command has an audit event of its own, besides `events`.
    pub(super) async fn copy_security(
        &self,
        client: Option<&AuditedChange>,
        copy: SecurityCopy,
        events: Vec<SuppliedEvent>,
    ) -> Result<Vec<String>, Refusal> {
        if copy == SecurityCopy::default() {
            return Ok(Vec::new());
        }

        let refused = self.submit_audited(client, AlterMirrors::CopySecurity(copy), events).await?;
        Ok(refused.into_iter().map(|(what, reason)| format!("{what} ({reason})")).collect())
    }
}

impl Source {
    /// Also proves Describe on the cluster, without which a listing of groups is silently incomplete.
    async fn acls(&self) -> Result<Vec<NewAcl>, String> {
        let acls = match self.client.describe_acls(&AclFilter::ALL).await {
            Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Vec::new(),
            acls => acls.map_err(unreadable)?,
        };
        let acls = acls.into_iter().map(|acl| NewAcl {
            resource_type: acl.resource_type.code(),
            resource_name: acl.name,
            pattern_type: acl.pattern_type.code(),
            principal: acl.principal,
            host: acl.host,
            operation: acl.operation.code(),
            permission_type: acl.permission.code(),
        });
        Ok(acls.collect())
    }

    async fn quotas(&self) -> Result<Quotas, String> {
        let mut quotas = Quotas::new();
        for mut found in self.client.client_quotas(None).await.map_err(unreadable)? {
            found.entity.parts.sort();
            quotas.extend(found.values.into_iter().map(|(key, value)| ((found.entity.parts.clone(), key), value)));
        }
        Ok(quotas)
    }

    /// `None` from a source that cannot list them, as Kafka before 4.1.
    async fn group_keys(&self, skips: &Skips) -> Result<Option<BTreeMap<(String, String), String>>, String> {
        let connection = self.client.connect(stream_client::Target::Any).await.map_err(unreadable)?;
        if connection.offers(ApiKey::ListConfigResources).is_none_or(|(_, last)| last < 1) {
            return Ok(None);
        }
        let groups = self.client.config_resources(ResourceType::Group).await.map_err(unreadable)?;
        let names: Vec<&str> = groups.iter().map(String::as_str).filter(|id| !skips.has(&skip::group(id))).collect();
        let mut keys = BTreeMap::new();
        for (group, values) in
            self.describe_configs(ResourceType::Group, &names, |source| source == DYNAMIC_GROUP_CONFIG).await?
        {
            keys.extend(values?.into_iter().map(|(key, value)| ((group.clone(), key), value)));
        }
        Ok(Some(keys))
    }
}
