//! Changing a topic's configuration. The preview compares effective values: a cleared key falls back to the broker's.

use stream_admin::hold_change::HoldChange;
use stream_admin::holds::{named, release_warning_of};
use stream_admin::loss::LossCounter;
use stream_admin::purge::state_loss_warning;
use stream_admin::retention::{ConfigLevel, Retention, disables_tiering, effective_value};
use stream_admin::units::tiny_retention_warning;
use stream_admin::validation::subject_after;
use stream_client::{Client, ConfigChange, ConfigEntry, ConfigOperation, ConfigResource};
use stream_console::{Effect, Missing, Refused};
use stream_security::acl::{Operation, ResourceType};

use super::topics::{add_schema_check, deletion_warning, hold_notes, lost, missing, uncountable};
use super::{CHANGE_WAIT_MAX, Pages, authorize, no_topic, run, sentence, settings, shown, try_run};

pub(super) fn configure(pages: &Pages, topic: &str, lines: &[String], executes: bool) -> Result<Effect, Refused> {
    authorize(pages, Operation::AlterConfigs, ResourceType::Topic, topic)?;
    // Implied by AlterConfigs, unless an ACL denies it.
    let sees_values = pages.broker.would_let(&pages.session, Operation::DescribeConfigs, ResourceType::Topic, topic);
    let image = pages.broker.image();
    let partitions = &image.topic(topic).ok_or_else(|| no_topic(topic))?.partitions;
    let replicas = partitions.values().map(|partition| partition.replicas.len()).min().unwrap_or(0);
    let (client, resource) = (pages.client_within(CHANGE_WAIT_MAX), ConfigResource::topic(topic));
    let entries = if sees_values { run(client.describe_configs(&resource, false))? } else { Vec::new() };
    let entry = |key: &str| entries.iter().find(|entry| entry.name == key);
    let mut changes: Vec<ConfigChange> = settings(lines)?.into_iter().map(config_change).collect();
    if sees_values {
        let own_value = |key: &str| entry(key).filter(|entry| entry.source.is_own()).and_then(|own| own.value.clone());
        changes.retain(|change| change.value != own_value(&change.name));
    }
    if changes.is_empty() {
        return Err("Nothing changes: the topic already has these values.".to_owned().into());
    }
    run(client.alter_configs(&resource, &changes, true))?;
    let says = changes.iter().map(|change| describe(change, entry(&change.name))).collect();
    let mut effect = Effect { says, ..Effect::default() };
    let min_isr = changes.iter().find(|change| change.name == "min.insync.replicas");
    if min_isr.and_then(|change| change.value.as_deref()?.parse::<usize>().ok()).is_some_and(|min| min > replicas) {
        // Not a warning, which would need a confirmation: no record is deleted.
        let note = "min.insync.replicas is above the replication factor: acks=all fails as soon as one replica is out of sync.";
        effect.says.push(note.to_owned());
    }
    // A note, because the loss below is the warning, if there are records to lose.
    let tiny = changes.iter().filter_map(|change| tiny_retention_warning(&change.name, change.value.as_deref()?));
    effect.says.extend(tiny.map(|note| format!("Note: {note}.")));
    effect.warnings.extend(state_loss_warning(topic, &changes).map(|warning| format!("With this change {warning}.")));
    if sees_values {
        add_loss(pages, &pages.client(), topic, (&entries, &changes), &mut effect)?;
    } else if changes.iter().any(|change| Retention::depends_on(&change.name)) {
        effect.warnings.push("This may delete records; counting them needs DescribeConfigs on the topic.".to_owned());
    } else if disables_tiering(&changes) {
        effect.is_api_exempt = effect.warnings.is_empty();
        effect.warnings.push("Turning tiering off deletes the records that are only in the object store.".to_owned());
    }
    match subject_after(topic, &entries, &changes) {
        Ok(subject) => add_schema_check(pages, topic, subject, &mut effect),
        Err(unchecked) => effect.missing.push(Missing { broker: None, what: sentence(&unchecked) }),
    }
    if executes {
        run(client.alter_configs(&resource, &changes, false))?;
    }
    Ok(effect)
}

/// An empty value clears the key.
fn config_change((name, value): (String, String)) -> ConfigChange {
    let operation = if value.is_empty() { ConfigOperation::Delete } else { ConfigOperation::Set };
    ConfigChange { name, operation, value: Some(value).filter(|value| !value.is_empty()) }
}

/// `retention.ms: 7776000000 (90d) → 604800000 (7d), the default`
fn describe(change: &ConfigChange, entry: Option<&ConfigEntry>) -> String {
    let key = &change.name;
    let before = entry.and_then(|entry| entry.value.as_deref()).filter(|value| !value.is_empty());
    let before = before.map(|value| format!("{} → ", shown(key, value))).unwrap_or_default();
    let inherited = entry.and_then(|entry| effective_value(entry, ConfigLevel::Topic, std::slice::from_ref(change)));
    match (&change.value, inherited.filter(|value| !value.is_empty())) {
        (Some(value), _) => format!("{key}: {before}{}", shown(key, value)),
        (None, Some(value)) => format!("{key}: {before}{}, the default", shown(key, &value)),
        (None, None) => format!("{key}: {before}the default"),
    }
}

/// Any warning makes the console ask for the topic's name.
fn add_loss(
    pages: &Pages,
    client: &Client,
    name: &str,
    (entries, changes): (&[ConfigEntry], &[ConfigChange]),
    effect: &mut Effect,
) -> Result<(), Refused> {
    effect.warnings.extend(release_warning_of(entries, changes).map(|warning| format!("With this change {warning}.")));
    let hold = HoldChange::of(entries, ConfigLevel::Topic, changes);
    if let Some(warning) = try_run(hold.limit_warning(client, name, &mut effect.impact))? {
        effect.warnings.push(effect.impact.measured(format!("With this change {warning}.")));
    }
    effect.says.extend(hold_notes(client, &hold)?);
    let before = Retention::after(entries, ConfigLevel::Topic, &[]);
    let after = Retention::after(entries, ConfigLevel::Topic, changes);
    let is_stricter = after.keeps_less_than(before);
    let drops_tier = after.drops_tier_of(before);
    if !is_stricter && !drops_tier {
        return Ok(());
    }
    if !after.compacts && !drops_tier {
        effect.says.extend(
            named(hold.after.groups())
                .map(|groups| format!("Retention waits for {groups}, within the limits of the hold.")),
        );
    }
    let cause = if after.compacts && !before.compacts {
        "Compaction keeps only the newest record of each key, and"
    } else if !is_stricter {
        "Turning tiering off"
    } else if drops_tier {
        "The new retention without tiering"
    } else {
        "The new retention"
    };
    if !pages.sees_topic(name) {
        effect.is_api_exempt = !is_stricter && effect.warnings.is_empty();
        effect.warnings.push(format!("{cause} may delete records."));
        effect.missing.push(uncountable(name));
        return Ok(());
    }
    let estimate =
        run(async { LossCounter::new(client).under_hold(&client.topic(name).await?, before, after, &hold).await })?;
    if estimate.is_loss() {
        effect.is_api_exempt = estimate.is_only_tiering && effect.warnings.is_empty();
        let loss = format!("{cause} deletes {}", lost(&estimate));
        effect.warnings.push(deletion_warning(pages, name, &loss, &estimate, true, &mut effect.impact));
        effect.missing = missing(name, &estimate);
    }
    Ok(())
}
