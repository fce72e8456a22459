//! Setting and removing client quotas.

use stream_admin::figure::rate;
use stream_admin::reassign::throttle::parse_rate;
use stream_client::{QuotaChange, QuotaEntity};
use stream_console::{Effect, Refused};
use stream_security::acl::Operation;

use super::{CHANGE_WAIT_MAX, Pages, authorize_on_cluster, run};

/// Without a limit, the quota is removed.
pub(super) fn change(
    pages: &Pages,
    entity: &QuotaEntity,
    key: &str,
    limit: Option<&str>,
    executes: bool,
) -> Result<Effect, Refused> {
    authorize_on_cluster(pages, Operation::AlterConfigs)?;
    let mut users = entity.parts.iter().filter(|(kind, _)| kind == "user").filter_map(|(_, name)| name.as_deref());
    if limit.is_some() && users.any(|name| name.to_lowercase().starts_with("user:")) {
        return Err("Enter the name without User:, or the quota applies to nobody.".to_owned().into());
    }
    let after = limit.map(|limit| parse(key, limit)).transpose()?;
    let (client, who) = (pages.client_within(CHANGE_WAIT_MAX), entity.what());
    let mut values = run(client.client_quotas(Some(entity)))?.into_iter().flat_map(|quotas| quotas.values);
    let before = values.find(|(known, _)| known == key).map(|(_, value)| value);
    if before.is_none() && after.is_none() {
        return Err(format!("There is no {key} for {who}.").into());
    }
    run(client.alter_client_quotas(entity, &[QuotaChange { key: key.to_owned(), value: after }], !executes))?;
    let consequence = match after {
        Some(_) => "Each broker applies the limit on its own, and delays clients that exceed it.",
        None => "A less specific quota applies instead, if there is one.",
    };
    let says = vec![format!("{key} of {who}: {} → {}", shown(key, before), shown(key, after)), consequence.to_owned()];
    let is_default = after.is_some() && entity.parts.iter().all(|(_, name)| name.is_none());
    let warning = is_default.then(|| "This limits every client that has no quota of its own.".to_owned());
    Ok(Effect { says, warnings: warning.into_iter().collect(), ..Effect::default() })
}

fn parse(key: &str, limit: &str) -> Result<f64, String> {
    if is_byte_rate(key) {
        return parse_rate(limit).map(|rate| rate as f64).map_err(|why| format!("Invalid limit {limit}: {why}."));
    }
    let number = limit.parse::<f64>().ok().filter(|number| number.is_finite());
    number.ok_or_else(|| format!("Invalid limit {limit}: {key} takes a number."))
}

fn shown(key: &str, value: Option<f64>) -> String {
    match value {
        Some(value) if is_byte_rate(key) => format!("{value} ({})", rate(value)),
        Some(value) => value.to_string(),
        None => "none".to_owned(),
    }
}

fn is_byte_rate(key: &str) -> bool {
    key.ends_with("_byte_rate")
}
