//! `plan` and `apply`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use serde_json::{Value, json};
use stream_catalog::Catalog;
use stream_client::Client;
use tokio::sync::OnceCell;

use super::change::{Action, Change};
use super::file::CatalogPaths;
use super::kind::{Comparison, Context, Kind, Wishes};
use super::{permissions, trial};
use crate::cluster_name::ClusterName;
use crate::confirm::{can_ask, confirm, still_holds};
use crate::connection::ConnectionArguments;
use crate::error::CliError;
use crate::output::{escaped, print, print_json, quoted};

const PLAN_EXAMPLES: &str = "\
Examples:
  hanzo-stream plan topics.yaml
  hanzo-stream plan teams/*.yaml production.yaml --profile production
  hanzo-stream plan topics.yaml --only topics,acls --prune
  hanzo-stream plan topics.yaml --detailed-exitcode --output json
      for scripts: exit status 5 when there are changes";

const APPLY_EXAMPLES: &str = "\
Examples:
  hanzo-stream apply topics.yaml --only topics
  hanzo-stream apply topics.yaml --only topics --replication 1
      on a cluster of one broker
  hanzo-stream apply topics.yaml --only topics --prune --yes
      also deletes topics that the file does not have";

/// How often the cluster is read again while it does not know yet what it has.
const PLANS_MAX: usize = 10;
const PAUSE: Duration = Duration::from_millis(200);

/// What is compared with what.
#[derive(Debug, Args)]
struct WantedArguments {
    /// The catalog: YAML files of topics, groups, users, permissions and quotas, which are merged
    #[arg(required = true, value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    files: Vec<PathBuf>,
    /// Only these kinds, separated by commas
    #[arg(long, value_enum, value_delimiter = ',', value_name = "KIND")]
    only: Vec<Kind>,
    /// Also delete resources that the file does not declare, for the kinds that it contains
    #[arg(long)]
    prune: bool,
    /// Override the replication factor of every topic
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=i64::from(i16::MAX)))]
    replication: Option<u16>,
    /// Replace the stored passwords that differ from the file's, or that cannot be compared
    #[arg(long)]
    set_passwords: bool,
    /// Only show the changes, as `plan` always does
    #[arg(long)]
    dry_run: bool,
    /// The schema registry [default: schema.registry.url of --command-config or --profile, then $HANZO_STREAM_REGISTRY,
    /// then the cluster's own, or http://localhost:8081 if it has none]
    #[arg(long, value_name = "URL", value_hint = clap::ValueHint::Url, help_heading = "Connection")]
    registry: Option<String>,
    #[command(flatten)]
    connection: ConnectionArguments,
}

/// Arguments of `plan`.
#[derive(Debug, Args)]
#[command(after_help = PLAN_EXAMPLES)]
pub struct PlanArguments {
    /// Exit with status 5 when there are changes
    #[arg(long)]
    detailed_exitcode: bool,
    #[command(flatten)]
    wanted: WantedArguments,
}

/// Arguments of `apply`.
#[derive(Debug, Args)]
#[command(after_help = APPLY_EXAMPLES)]
pub struct ApplyArguments {
    /// Do not prompt before dangerous changes; scripts need this to apply them
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    wanted: WantedArguments,
}

impl WantedArguments {
    fn paths(&self) -> CatalogPaths<'_> {
        CatalogPaths(&self.files)
    }

    /// The merged files, and the cluster. A catalog that names another one is refused before anything is compared.
    async fn read(&self, client: &Client) -> Result<(Catalog, ClusterName), CliError> {
        let catalog = self.paths().read()?;
        let cluster = ClusterName::of(&self.connection, client).await?;

        if let Some(declared) = catalog.cluster.as_ref().filter(|declared| !cluster.has_id(&declared.id)) {
            let reason = format!(
                "the catalog is for cluster {}, but this is {cluster}; nothing was changed",
                escaped(&declared.id)
            );
            return Err(CliError::refused(self.paths().place(declared.at), reason));
        }
        Ok((catalog, cluster))
    }

    /// The arguments with which a suggested command makes the same changes in the same cluster.
    fn arguments(&self) -> String {
        let kinds: Vec<String> = self.only.iter().map(|kind| format!("{}s", kind.noun())).collect();
        let only = (!kinds.is_empty()).then(|| format!(" --only {}", kinds.join(",")));
        let replication = self.replication.map(|count| format!(" --replication {count}"));
        let prune = self.prune.then(|| " --prune".to_owned());
        let passwords = self.set_passwords.then(|| " --set-passwords".to_owned());
        let registry = self.registry.as_ref().map(|url| format!(" --registry={}", quoted(url)));

        let options: String = [only, prune, replication, passwords, registry].into_iter().flatten().collect();
        format!("{}{options}{}", self.paths().arguments(), self.connection.flags())
    }
}

pub(crate) async fn plan(arguments: PlanArguments) -> Result<(), CliError> {
    let wanted = &arguments.wanted;
    let client = wanted.connection.client()?;
    let (catalog, cluster) = wanted.read(&client).await?;
    let plan = Plan::make(wanted, &catalog, &client).await?;

    if wanted.connection.is_json() {
        print_json(&plan.as_json(&cluster, false))?;
        plan.check(&client).await?;
    } else {
        plan.print(&cluster, &plan.undeclared_list())?;
        plan.check(&client).await?;
        print(&match plan.changes.is_empty() {
            true => plan.nothing_to_do(wanted),
            false => format!("{}; 'hanzo-stream apply {}' does it\n", plan.summary("to "), wanted.arguments()),
        })?;
    }
    if arguments.detailed_exitcode && !plan.changes.is_empty() { Err(CliError::Differs) } else { Ok(()) }
}

pub(crate) async fn apply(arguments: ApplyArguments) -> Result<(), CliError> {
    if arguments.wanted.dry_run {
        return plan(PlanArguments { detailed_exitcode: false, wanted: arguments.wanted }).await;
    }
    let wanted = &arguments.wanted;
    let client = wanted.connection.client()?;
    // Read once: a file may be a pipe, or be edited during the prompt.
    let (catalog, cluster) = wanted.read(&client).await?;
    let plan = confirmed(&arguments, &catalog, &cluster, &client).await?;

    // Its own user last, because a new password closes this command's connections.
    let own_user = client.username();
    let mut ordered: Vec<&Change> = plan.changes.iter().collect();
    ordered.sort_by_key(|change| change.kind == Kind::Users && own_user.as_ref() == Some(&change.name));

    for (done, change) in ordered.into_iter().enumerate() {
        if let Err(error) = change.work.apply(&client, &change.name).await {
            eprintln!(
                "hanzo-stream: {done} of {} were made before the next one failed; fix the error and run the same \
                 command again to apply the rest",
                changes(plan.changes.len())
            );
            return Err(error);
        }
    }
    if wanted.connection.is_json() {
        return print_json(&plan.as_json(&cluster, true));
    }
    print(&match plan.changes.is_empty() {
        true => plan.nothing_to_do(wanted),
        false => format!("done: {}\n", plan.summary("")),
    })
}

/// Prints the plan. If it is dangerous, asks until the confirmed one still holds.
async fn confirmed(
    arguments: &ApplyArguments,
    catalog: &Catalog,
    cluster: &ClusterName,
    client: &Client,
) -> Result<Plan, CliError> {
    let wanted = &arguments.wanted;
    let mut shown: Option<Plan> = None;
    loop {
        let (plan, checked) = current(wanted, catalog, client).await?;
        if let Some(shown) = shown.take().filter(|shown| checked.is_ok() && shown.covers(&plan)) {
            return Ok(shown);
        }
        if !wanted.connection.is_json() {
            plan.print(cluster, &plan.undeclared_summary(wanted))?;
        }
        checked?;
        let dangerous = plan.changes.iter().filter(|change| change.is_dangerous()).count();
        if dangerous == 0 || arguments.yes {
            return Ok(plan);
        }
        if !can_ask() {
            if plan.changes.iter().all(|change| !change.is_dangerous() || change.is_only_tiering) {
                return Ok(plan);
            }
            let reason = format!(
                "{} may be destructive (! or -), and there is no terminal to prompt at; nothing was changed: confirm \
                 with --yes",
                changes(dangerous)
            );
            return Err(CliError::refused(format!("applying {}", wanted.paths().name()), reason));
        }
        let all = plan.changes.len();
        let some = if dangerous == all {
            " that may be destructive".to_owned()
        } else {
            format!(", {dangerous} of which may be destructive")
        };
        confirm(cluster, &format!("make {}{some} (! or -)", changes(all)))?;
        shown = Some(plan);
    }
}

/// A plan of what the cluster has now, and whether it would do it all.
async fn current(
    wanted: &WantedArguments,
    catalog: &Catalog,
    client: &Client,
) -> Result<(Plan, Result<(), CliError>), CliError> {
    let mut patience = PLANS_MAX;
    loop {
        let plan = Plan::make(wanted, catalog, client).await?;
        patience -= 1;
        match plan.outdated(client).await {
            Ok(None) => return Ok((plan, Ok(()))),
            Ok(Some(_)) if patience > 0 => tokio::time::sleep(PAUSE).await,
            Ok(Some(name)) => {
                let reason = "it exists, but this user is not authorized to describe it; 'hanzo-stream acls list' lists \
                     permissions";
                return Ok((plan, Err(CliError::refused(format!("creating topic '{name}'"), reason))));
            }
            Err(error) => return Ok((plan, Err(error))),
        }
    }
}

/// Everything that differs.
struct Plan {
    /// What is to be done, in this order.
    changes: Vec<Change>,
    /// What exists, is not declared, and stays.
    undeclared: Vec<Change>,
    notes: Vec<String>,
    has_extra_rights: bool,
    has_unknown_passwords: bool,
    declares_nothing: bool,
}

impl Plan {
    async fn make(wanted: &WantedArguments, catalog: &Catalog, client: &Client) -> Result<Plan, CliError> {
        let is_named = !wanted.only.is_empty();
        let wishes = Wishes {
            replication: wanted.replication,
            set_passwords: wanted.set_passwords,
            is_named,
            prune: wanted.prune,
        };
        let (registry, connection) = (wanted.registry.as_deref(), &wanted.connection);
        let context = Context {
            client,
            catalog,
            paths: wanted.paths(),
            wishes,
            registry,
            connection,
            found_registry: OnceCell::new(),
        };
        let mut found = Comparison::default();
        for warning in catalog.warnings() {
            found.notes.push(format!("{}: {}", wanted.paths().place(warning.at), warning.text));
        }
        if catalog.is_empty() {
            found.notes.push(format!("{} declares nothing", wanted.paths().name()));
        }
        for kind in Kind::value_variants() {
            if is_named && !wanted.only.contains(kind) {
                continue;
            }
            if !kind.is_in(catalog) {
                if is_named {
                    found.notes.push(format!("{} says nothing about {}s", wanted.paths().name(), kind.noun()));
                }
                continue;
            }
            let compared = Box::pin(kind.compare(&context)).await?;
            found.changes.extend(compared.changes);
            found.notes.extend(compared.notes);
            found.has_extra_rights |= compared.has_extra_rights;
            found.has_unknown_passwords |= compared.has_unknown_passwords;
        }
        let skips_schemas = wanted.only.contains(&Kind::Topics) && !wanted.only.contains(&Kind::Schemas);
        let is_created =
            |name: &str| found.changes.iter().any(|change| change.action == Action::Create && change.name == name);
        if skips_schemas
            && catalog.topics.iter().any(|topic| topic.validation_subject().is_some() && is_created(&topic.name))
        {
            found.notes.push(
                "--only leaves out schemas: a topic that validates rejects all records until its schema is registered"
                    .to_owned(),
            );
        } else {
            found.notes.extend(Box::pin(trial::missing_schemas(&context, &found.changes)).await);
        }
        found.notes.extend(trial::add(&context, &mut found.changes).await);
        let (undeclared, mut changes): (Vec<Change>, Vec<Change>) =
            found.changes.into_iter().partition(|change| change.is_undeclared && !wanted.prune);
        // What is new is there before anything is taken away.
        changes.sort_by_key(|change| change.action == Action::Delete);
        let Comparison { notes, has_extra_rights, has_unknown_passwords, .. } = found;
        let declares_nothing = catalog.is_empty();
        Ok(Plan { changes, undeclared, notes, has_extra_rights, has_unknown_passwords, declares_nothing })
    }

    /// Whether confirming this plan also confirms the one of `now`. If not, it says why.
    fn covers(&self, now: &Plan) -> bool {
        let pairs = || self.changes.iter().zip(&now.changes);
        if self.changes.len() != now.changes.len() || !pairs().all(|(shown, now)| shown.is_same_as(now)) {
            eprintln!("hanzo-stream: the cluster has changed during the prompt, so this is a new plan");
            return false;
        }
        pairs().all(|(shown, now)| still_holds(&shown.full_impact(), &now.full_impact()))
    }

    /// The name of something that has changed since the cluster was read.
    async fn outdated(&self, client: &Client) -> Result<Option<String>, CliError> {
        permissions::check(client, &self.changes).await?;

        for change in &self.changes {
            if !change.work.check(client, &change.name).await? {
                return Ok(Some(change.name.clone()));
            }
        }
        Ok(None)
    }

    /// Whether the cluster would do it all, as far as it tells somebody who may only look.
    async fn check(&self, client: &Client) -> Result<(), CliError> {
        for change in &self.changes {
            match change.work.check(client, &change.name).await {
                Err(error) if !error.is_denied() && !change.work.needs_secrets() => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    fn print(&self, cluster: &ClusterName, undeclared: &str) -> Result<(), CliError> {
        // On standard error, because scripts parse the output.
        eprintln!("plan for {cluster}");

        let mut text: String = self.changes.iter().map(Change::text).collect();
        if !self.undeclared.is_empty() {
            text.push_str(undeclared);
        }
        text.extend(self.notes.iter().map(|note| format!("note: {note}\n")));
        print(&text)
    }

    fn nothing_to_do(&self, wanted: &WantedArguments) -> String {
        let file = wanted.paths().name();
        if self.has_extra_rights {
            return format!(
                "nothing to do, but the users of {file} keep rights that it does not grant: see the notes\n"
            );
        }
        if self.has_unknown_passwords {
            return format!("nothing to do, but not every password of {file} was compared: see the notes\n");
        }
        if self.declares_nothing {
            return format!("nothing to do, because {file} is empty: is it the right file?\n");
        }
        format!("nothing to do: the cluster matches {file}\n")
    }

    fn undeclared_list(&self) -> String {
        let mut text = "not declared, so it stays; --prune does this:\n".to_owned();
        for change in &self.undeclared {
            text.extend(change.text().lines().map(|line| format!("  {line}\n")));
        }
        text
    }

    /// One line, because a list of deletions in the output of `apply` reads as if they were made.
    fn undeclared_summary(&self, wanted: &WantedArguments) -> String {
        let mut counts = BTreeMap::<_, usize>::new();
        for change in &self.undeclared {
            let part = if change.action == Action::Delete { "" } else { "settings of " };
            *counts.entry((part, change.kind.noun())).or_default() += 1;
        }
        let phrase = |((part, noun), count)| format!("{part}{count} {noun}{}", if count == 1 { "" } else { "s" });
        let counts: Vec<String> = counts.into_iter().map(phrase).collect();
        let arguments = wanted.arguments();
        format!("not declared, and kept: {}; 'hanzo-stream plan {arguments}' has the list\n", counts.join(", "))
    }

    /// `3 to create, 1 to alter`, or without the "to" what was done.
    fn summary(&self, to: &str) -> String {
        let mut parts = Vec::new();
        for (action, word, done) in [
            (Action::Create, "create", "created"),
            (Action::Alter, "alter", "altered"),
            (Action::Delete, "delete", "deleted"),
        ] {
            let count = self.changes.iter().filter(|change| change.action == action).count();
            if count > 0 {
                parts.push(format!("{count} {to}{}", if to.is_empty() { done } else { word }));
            }
        }
        parts.join(", ")
    }

    fn as_json(&self, cluster: &ClusterName, is_applied: bool) -> Value {
        json!({
            "applied": is_applied,
            "cluster": cluster.as_json(),
            "changes": self.changes.iter().map(Change::as_json).collect::<Vec<_>>(),
            "undeclared": self.undeclared.iter().map(Change::as_json).collect::<Vec<_>>(),
            "notes": self.notes,
        })
    }
}

fn changes(count: usize) -> String {
    if count == 1 { "1 change".to_owned() } else { format!("{count} changes") }
}
