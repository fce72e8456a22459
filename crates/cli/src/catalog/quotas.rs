//! Quotas of users, clients and addresses.

use stream_catalog::QuotaDeclaration;
use stream_client::{Client, ClientQuotas, QuotaChange, QuotaEntity};

use super::change::{Action, Change, Difference};
use super::kind::{Comparison, Context, Kind, Work};
use crate::error::{CliError, Tried};

/// Limits that somebody gets.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct QuotaWork {
    entity: QuotaEntity,
    changes: Vec<QuotaChange>,
}

pub(super) async fn compare(context: &Context<'_>) -> Result<Comparison, CliError> {
    let found = context.client.client_quotas(None).await.tried(|| "reading quotas".to_owned())?;
    Ok(differences(&context.catalog.quotas, &found))
}

fn differences(declared: &[QuotaDeclaration], found: &[ClientQuotas]) -> Comparison {
    let mut changes = Vec::new();
    for quota in declared {
        let entity = QuotaEntity { parts: quota.entity.clone() };
        let existing = found.iter().find(|quotas| quotas.entity == entity);
        let values = existing.map(|quotas| quotas.values.as_slice()).unwrap_or_default();
        let now = |key: &str| values.iter().find(|(other, _)| other == key).map(|(_, value)| *value);
        let wanted = quota.limits.iter().filter(|(key, limit)| now(key) != Some(**limit));
        let wanted: Vec<_> = wanted.map(|(key, limit)| (key.as_str(), now(key), Some(*limit))).collect();
        let action = if existing.is_some() { Action::Alter } else { Action::Create };
        changes.extend(change(&entity, action, &wanted));
        let odd = values.iter().filter(|(key, _)| !quota.limits.contains_key(key));
        let odd: Vec<_> = odd.map(|(key, value)| (key.as_str(), Some(*value), None)).collect();
        changes.extend(change(&entity, Action::Alter, &odd).map(undeclared));
    }
    for quotas in found {
        if declared.iter().all(|quota| quota.entity != quotas.entity.parts) {
            let values: Vec<_> = quotas.values.iter().map(|(key, value)| (key.as_str(), Some(*value), None)).collect();
            changes.extend(change(&quotas.entity, Action::Delete, &values).map(undeclared));
        }
    }
    Comparison { changes, ..Comparison::default() }
}

fn undeclared(change: Change) -> Change {
    Change { is_undeclared: true, ..change }
}

/// Keys with what they are and what they are to be.
fn change(entity: &QuotaEntity, action: Action, values: &[(&str, Option<f64>, Option<f64>)]) -> Option<Change> {
    let changes = values.iter().map(|(key, _, to)| QuotaChange { key: (*key).to_owned(), value: *to }).collect();
    let work = Work::Quota(QuotaWork { entity: entity.clone(), changes });
    let mut change = Change::new(Kind::Quotas, action, entity.what(), work);
    change.differences = values.iter().map(|(key, from, to)| Difference::new(key, *from, *to)).collect();
    (!values.is_empty()).then_some(change)
}

impl QuotaWork {
    pub(super) async fn apply(&self, client: &Client, name: &str) -> Result<(), CliError> {
        client
            .alter_client_quotas(&self.entity, &self.changes, false)
            .await
            .tried(|| format!("altering the quotas of {name}"))
    }
}

#[cfg(test)]
mod tests {
    use stream_catalog::Catalog;

    use super::*;

    #[test]
    fn limits_are_compared_one_by_one() {
        let text = "quotas:\n- {user: ada, producer_byte_rate: 10MB, consumer_byte_rate: 2000}\n- {user: <default>, client: etl, request_percentage: 50}";
        let catalog = Catalog::parse(text).expect("a catalog");
        let quotas = |parts: &[(&str, Option<&str>)], values: &[(&str, f64)]| ClientQuotas {
            entity: QuotaEntity {
                parts: parts.iter().map(|(kind, name)| ((*kind).to_owned(), name.map(str::to_owned))).collect(),
            },
            values: values.iter().map(|(key, value)| ((*key).to_owned(), *value)).collect(),
        };
        let found = [
            quotas(&[("ip", Some("::1"))], &[("connection_creation_rate", 5.0)]),
            quotas(
                &[("user", Some("ada"))],
                &[("consumer_byte_rate", 2000.0), ("producer_byte_rate", 1000.0), ("request_percentage", 9.0)],
            ),
        ];
        let changes = differences(&catalog.quotas, &found).changes;
        let texts: Vec<String> = changes
            .iter()
            .map(|change| format!("{}{}", if change.is_undeclared { "?" } else { "" }, change.text()))
            .collect();
        assert_eq!(
            texts,
            [
                "~ quota user 'ada': producer_byte_rate 1000 (1.0 KB) -> 10000000 (10 MB)\n",
                "?~ quota user 'ada': request_percentage 9 -> the default\n",
                "+ quota default user, client-id 'etl': request_percentage 50\n",
                "?- quota ip '::1': connection_creation_rate 5 -> the default\n",
            ]
        );
    }
}
