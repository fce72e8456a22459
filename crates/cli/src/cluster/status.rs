//! `cluster status`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};
use stream_admin::checklist::{Item, Verdict};
use stream_admin::problems::{
    self, AtRisk, ClusterFacts, LogDirFacts, PartitionFacts, Problem, Sizes, Symptoms, describe_log_dirs, find_at_risk,
};
use stream_client::{Broker, Client, ClientError, DescribedCluster, Finding, Topic, wall_millis};
use stream_types::ProblemKind;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried, short_reason};
use crate::moving::{Moving, is_under_replicated, moving};
use crate::output::{cell, escaped, list, print};
use crate::time::parse_duration;
use crate::watch::{WatchArguments, watch};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream cluster status
  hanzo-stream cluster status --check
      for scripts and monitoring: exit status 1 if there is a problem
  hanzo-stream cluster status --wait=2m
      after a restart: exits as soon as the cluster is healthy
  hanzo-stream cluster status --bootstrap-server broker-1:9092 --output json";

/// How many problems of one kind are shown to people; scripts get all.
const SHOWN_MAX: usize = 20;
/// How long one node is waited for that may not answer: a broker that has just died is still listed.
const PATIENCE_MAX: Duration = Duration::from_secs(3);
const UNREAD: &str = "consumer lag";
const WAIT_PAUSE: Duration = Duration::from_millis(500);

/// Arguments of `cluster status`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct StatusArguments {
    /// Exit with status 1 if there is a problem or a check could not run
    #[arg(long)]
    check: bool,
    /// Wait until the cluster is healthy (one minute, or as in --wait 5m), then exit as with --check
    #[arg(long, value_name = "TIME", value_parser = parse_duration, num_args = 0..=1, default_missing_value = "1m")]
    #[arg(conflicts_with = "watch")]
    wait: Option<Duration>,
    #[command(flatten)]
    watch: WatchArguments,
    #[command(flatten)]
    connection: ConnectionArguments,
}

/// What is known of a cluster.
#[derive(Debug)]
struct Status {
    cluster: DescribedCluster,
    quorum_leader: Option<i32>,
    topics: Vec<Topic>,
    moving: Moving,
    problems: Vec<Problem>,
    /// Warnings and findings that do not change the exit status.
    notes: Vec<Problem>,
    under_min_isr: usize,
    offline: usize,
    /// What a lost volume would cost. `None` for Apache Kafka.
    backup: Option<String>,
    /// What could not be looked at, and why.
    unseen: Vec<String>,
}

pub(crate) async fn run(arguments: StatusArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let is_json = arguments.connection.is_json();
    if let Some(pause) = arguments.watch.watch {
        let look = async || {
            let status = look(&client).await?;
            Ok(if is_json { format!("{}\n", status.as_json()) } else { status.as_text() })
        };
        return watch(pause, is_json, look).await;
    }
    let status = match arguments.wait {
        Some(wait) => wait_until_well(&client, wait).await?,
        None => look(&client).await?,
    };
    print(&if is_json { format!("{:#}\n", status.as_json()) } else { status.as_text() })?;
    match arguments.wait {
        Some(_) => status.check_formed(),
        None if arguments.check => status.check(),
        None => Ok(()),
    }
}

/// What `cluster status --output json` prints.
pub async fn report(client: &Client) -> Result<Value, CliError> {
    Ok(look(client).await?.as_json())
}

/// The item `health` of `cluster check`: what fails `--check`, without the problems of the skipped items.
pub(super) async fn health(client: &Client, skipped: &[Item]) -> Vec<Verdict> {
    let status = match look(client).await {
        Ok(status) => status,
        Err(error) => return vec![Verdict::unknown(error.to_string())],
    };

    let problems = status.problems.iter().filter(|problem| !skipped.iter().any(|item| item.covers(&problem.kind)));
    let warning = |Problem { kind, message, effects, .. }: &Problem| {
        let message = std::iter::once(message).chain(effects).cloned().collect::<Vec<_>>().join("; ");
        Verdict::warning(message, format!("{} See {}", kind.next_step(), kind.manual()))
    };
    let mut verdicts: Vec<Verdict> = problems.map(warning).collect();
    if verdicts.len() > SHOWN_MAX {
        let more = verdicts.split_off(SHOWN_MAX).len();
        verdicts.push(Verdict::warning(format!("and {more} more problems"), "'cluster status' has all"));
    }

    // The check needs no rights on topics and groups, and a skipped item excuses what it has hidden.
    for unseen in &status.unseen {
        let is_excused = unseen.ends_with("_AUTHORIZATION_FAILED")
            || skipped.contains(&Item::Reachable)
            || (skipped.contains(&Item::Backup) && unseen.ends_with("of the object store"));
        let message = format!("could not check {unseen}");
        verdicts.push(if is_excused { Verdict::note(message) } else { Verdict::unknown(message) });
    }

    verdicts.sort_by_key(|verdict| std::cmp::Reverse(verdict.state));
    if verdicts.is_empty() {
        let other = if status.problems.is_empty() { "" } else { " besides those of skipped items" };
        verdicts.push(Verdict::ok(format!("'cluster status' finds no problem{other}")));
    }
    verdicts
}

/// The first status without a problem, or the last one.
async fn wait_until_well(client: &Client, wait: Duration) -> Result<Status, CliError> {
    let end = Instant::now() + wait;
    loop {
        let status = look(client).await;
        let is_well = match &status {
            Ok(status) => status.check_formed().is_ok() && !has_new_brokers(client, &status.cluster).await,
            Err(_) => false,
        };
        if is_well || Instant::now() + WAIT_PAUSE >= end {
            return status;
        }
        sleep(WAIT_PAUSE).await;
    }
}

/// A broker that has registered while the status was collected is no longer noted as joining, and was not checked either.
async fn has_new_brokers(client: &Client, seen: &DescribedCluster) -> bool {
    let described = timeout(PATIENCE_MAX, client.describe_cluster()).await;
    matches!(described, Ok(Ok(now)) if now.brokers.len() + now.fenced.len() > seen.brokers.len())
}

async fn look(client: &Client) -> Result<Status, CliError> {
    let tried = || "getting the cluster status".to_owned();
    let within = client.config().timeout;
    let (deadline, patience) = (Instant::now() + within, (within / 3).min(PATIENCE_MAX));
    let asked = async { Ok((client.describe_cluster().await?, client.all_topics().await?)) };
    let silent = || ClientError::NoAnswer {
        address: client.config().bootstrap.join(","),
        api: "DescribeCluster and Metadata",
        waited: within,
        is_throttled: false,
    };
    let (cluster, topics) = timeout_at(deadline, asked).await.unwrap_or_else(|_| Err(silent())).tried(tried)?;
    let (quorum, mut brokers, of_fenced) = tokio::join!(
        timeout_at(deadline, super::quorum::look(client, patience)),
        look_at_brokers(client, &cluster, patience),
        problems_of_fenced(client, &cluster, patience / 2),
    );
    // Not every broker tells of its quorum; the rest is worth showing.
    let quorum = quorum.unwrap_or_else(|_| Err(silent()));
    let quorum_leader = quorum.as_ref().ok().map(|quorum| quorum.leader_id).filter(|leader| *leader >= 0);
    let backup = brokers.backup();
    let mut not_seen = std::mem::take(&mut brokers.unseen);
    not_seen.extend(
        quorum.as_ref().err().filter(|error| error.is_unreachable()).map(|error| unseen("the metadata quorum", error)),
    );
    let ((at_risk, unchecked), symptoms) =
        tokio::join!(at_risk(client, &topics, &brokers, deadline), symptoms(client, &cluster, &brokers, patience));
    not_seen.extend(unchecked);
    let moving = timeout_at(deadline, moving(client, &topics)).await.unwrap_or_default();
    let facts = ClusterFacts {
        brokers: cluster.brokers.len(),
        fenced: cluster.fenced.clone(),
        unreachable: brokers.unreached,
        quorum,
        partitions: PartitionFacts::of(&topics, &moving),
        log_dirs: brokers.log_dirs,
        findings: [brokers.findings, of_fenced].concat(),
        at_risk,
    };
    let mut diagnosis = facts.diagnose();
    let findings = diagnosis.causes.iter_mut().chain(&mut diagnosis.notes);
    let _ = timeout(patience, super::transactions::add_ids(client, findings)).await;
    let symptoms = symptoms.unwrap_or_else(|reason| {
        let message = format!("forecasts and warnings are missing: {reason}");
        diagnosis.notes.push(Problem::new(ProblemKind::MissingWarnings, String::new(), message));
        Symptoms::default()
    });
    let ranked = problems::rank(diagnosis.causes, &symptoms).into_iter();
    let (mut notes, problems): (Vec<_>, Vec<_>) = ranked.partition(|problem| problem.is_warning);
    notes.extend(diagnosis.notes.into_iter().chain(problems::notes(&symptoms)));
    Ok(Status {
        cluster,
        quorum_leader,
        topics,
        moving,
        problems,
        notes,
        under_min_isr: diagnosis.under_min_isr,
        offline: diagnosis.offline,
        backup,
        unseen: not_seen,
    })
}

/// Unread records that retention will soon delete, and what could not be checked.
async fn at_risk(client: &Client, topics: &[Topic], brokers: &Brokers, deadline: Instant) -> (AtRisk, Option<String>) {
    let unchecked = |line| (AtRisk::default(), Some(line));
    if !brokers.unreached.is_empty() {
        return unchecked(format!("{UNREAD}: not every broker is reachable"));
    }
    match timeout_at(deadline, find_at_risk(client, topics, &brokers.sizes, wall_millis())).await {
        Ok(Ok(found)) => found,
        Ok(Err(error)) => unchecked(unseen(UNREAD, &error)),
        Err(_) => unchecked(format!("{UNREAD}: it took longer than --timeout")),
    }
}

/// What the console's warnings are made from. Collecting it would wait for an unreachable broker, which is the more urgent news.
async fn symptoms(
    client: &Client,
    cluster: &DescribedCluster,
    brokers: &Brokers,
    patience: Duration,
) -> Result<Symptoms, String> {
    let broker = cluster.brokers.iter().find(|broker| Some(broker.id) == brokers.hanzo && brokers.unreached.is_empty());
    let Some(broker) = broker else { return Ok(Symptoms::default()) };
    match timeout(patience, Symptoms::request(client, broker, "")).await {
        Ok(symptoms) => symptoms.map_err(|error| short_reason(&error)),
        Err(_) => Err(format!("broker {} did not collect them in time", broker.id)),
    }
}

/// What brokers report of their disks and their health.
#[derive(Debug, Default)]
struct Brokers {
    log_dirs: Vec<LogDirFacts>,
    /// The first that responded and may be Hanzo Stream.
    hanzo: Option<i32>,
    sizes: Sizes,
    /// Those that have reported their health.
    responded: BTreeSet<i32>,
    /// With the broker that reports each.
    findings: Vec<(i32, Finding)>,
    /// Brokers that are not reached, and why.
    unreached: BTreeMap<i32, String>,
    /// What could not be looked at, and why.
    unseen: Vec<String>,
}

impl Brokers {
    /// The broker whose backup is furthest behind stands for all.
    fn backup(&self) -> Option<String> {
        if self.findings.iter().any(|(_, finding)| finding.kind == ProblemKind::StoreClone) {
            return Some("off: a clone takes no backups".to_owned());
        }

        let backups = || self.findings.iter().filter(|(_, finding)| finding.is_about_backup());
        let worst = backups().max_by_key(|(_, finding)| (finding.is_problem, finding.lag_ms.unwrap_or(u64::MAX)));
        let Some((_, worst)) = worst else {
            let off = "off: set hanzo.store.url and hanzo.backup.continuous=true to survive the loss of every volume";
            return self.hanzo.map(|_| if self.unseen.is_empty() { off } else { "unknown" }.to_owned());
        };
        let with_backup: BTreeSet<i32> = backups().map(|(id, _)| *id).collect();
        let without: BTreeSet<i32> = self.responded.difference(&with_backup).copied().collect();
        Some(match without.is_empty() {
            true => worst.message.clone(),
            false => format!("{}; off on brokers {}", worst.message, list(&Vec::from_iter(without))),
        })
    }
}

/// Asks all brokers at the same time.
async fn look_at_brokers(client: &Client, cluster: &DescribedCluster, patience: Duration) -> Brokers {
    let mut questions = JoinSet::new();
    for broker in &cluster.brokers {
        let (id, broker) = (broker.id, broker.clone());
        let client = client.within(patience);
        questions.spawn(async move {
            // Each of its two requests may take so long.
            let dirs = timeout(patience.mul_f32(1.5), describe_log_dirs(&client, id)).await;
            let findings = match &dirs {
                Ok(Ok(dirs)) if dirs.is_hanzo != Some(false) => findings(&client, &broker, patience).await,
                _ => Ok(Vec::new()),
            };
            (id, dirs, findings)
        });
    }
    let mut answers = questions.join_all().await;
    answers.sort_by_key(|(id, ..)| *id);
    let mut brokers = Brokers::default();
    for (id, answer, findings) in answers {
        brokers.responded.extend((findings.is_ok() && matches!(answer, Ok(Ok(_)))).then_some(id));
        match findings {
            Ok(findings) => brokers.findings.extend(findings.into_iter().map(|finding| (id, finding))),
            Err(error) => brokers.unseen.push(unseen(&format!("the health of broker {id}"), &error)),
        }
        match answer {
            Ok(Ok(dirs)) => {
                brokers.log_dirs.extend(dirs.dirs);
                brokers.hanzo = brokers.hanzo.or((dirs.is_hanzo != Some(false)).then_some(id));
                for (partition, size) in dirs.sizes {
                    let largest = brokers.sizes.entry(partition).or_default();
                    *largest = size.max(*largest);
                }
            }
            Ok(Err(error)) if error.is_unreachable() || matches!(error, ClientError::Tls { .. }) => {
                brokers.unreached.insert(id, short_reason(&error));
            }
            Ok(Err(error)) => brokers.unseen.push(unseen(&format!("log directories of broker {id}"), &error)),
            Err(_) => drop(brokers.unreached.insert(id, "it does not respond".to_owned())),
        }
    }
    brokers
}

/// A fenced broker that still runs may know why it is fenced. Most do not respond.
async fn problems_of_fenced(client: &Client, cluster: &DescribedCluster, wait: Duration) -> Vec<(i32, Finding)> {
    let mut requests = JoinSet::new();
    for broker in &cluster.fenced_brokers {
        let (client, broker) = (client.within(wait), broker.clone());
        requests.spawn(async move { (broker.id, timeout(wait, client.findings(&broker, Duration::ZERO)).await) });
    }
    let mut problems = Vec::new();
    for (id, response) in requests.join_all().await {
        if let Ok(Err(error @ ClientError::Tls { .. })) = &response {
            let message = format!("broker {id} is running, but {}", short_reason(error));
            problems.push((id, Finding::new(ProblemKind::BrokerNotReached, id.to_string(), message)));
        }

        let findings = response.ok().and_then(Result::ok).unwrap_or_default().into_iter();
        // It leads nothing, whatever its metadata says.
        let current = findings.filter(|finding| finding.is_problem && finding.kind != ProblemKind::UnderMinIsr);
        problems.extend(current.map(|finding| (id, finding)));
    }
    problems.sort_by_key(|(id, _)| *id);
    problems
}

/// The findings of a broker that has just described its log directories, which needs the same permission. Apache Kafka has none.
async fn findings(client: &Client, broker: &Broker, patience: Duration) -> Result<Vec<Finding>, ClientError> {
    let findings = client.findings(broker, patience * 2 / 3).await;
    findings.or_else(|error| if error.is_unknown_node_message() { Ok(Vec::new()) } else { Err(error) })
}

impl Status {
    /// Fails with the first problem.
    fn check(&self) -> Result<(), CliError> {
        let mut all = self.problems.iter().map(|problem| problem.message.clone());
        let mut unseen = self.unseen.iter().map(|unseen| format!("could not check {unseen}"));
        let Some(first) = all.next().or_else(|| unseen.next()) else { return Ok(()) };
        let more = all.count() + unseen.count();
        let more = if more == 0 { String::new() } else { format!(" (and {more} more)") };
        Err(CliError::Local { tried: "checking the cluster".into(), reason: first + &more, closed_pipe: false })
    }

    /// Also fails while nodes of a new cluster are still joining.
    fn check_formed(&self) -> Result<(), CliError> {
        self.check()?;
        let Some(note) = self.notes.iter().find(|note| note.kind == ProblemKind::JoiningNode) else {
            return Ok(());
        };
        Err(CliError::Local { tried: "checking the cluster".into(), reason: note.message.clone(), closed_pipe: false })
    }

    fn partition_count(&self) -> usize {
        self.topics.iter().map(|topic| topic.partitions.len()).sum()
    }

    fn as_text(&self) -> String {
        let brokers = &self.cluster.brokers;
        let addresses: Vec<String> =
            brokers.iter().map(|broker| format!("node {} at {}", broker.id, broker.address())).collect();
        let state = match self.problems.len() {
            0 => "healthy".to_owned(),
            1 => "1 problem".to_owned(),
            count => format!("{count} problems"),
        };
        let mut lines = vec![
            format!("cluster     {}", self.cluster.cluster_id),
            format!("state       {state}"),
            format!("brokers     {}: {}", brokers.len(), addresses.join(", ")),
            format!("quorum      leader {}", cell(self.quorum_leader)),
            format!("topics      {}", self.topics.len()),
            format!("partitions  {}", self.partition_count()),
        ];
        lines.extend(self.backup.iter().map(|backup| format!("backup      {backup}")));
        if !self.cluster.fenced.is_empty() {
            lines.push(format!("fenced      {}", list(&self.cluster.fenced)));
        }
        lines.extend(listed("problem", &self.problems, SHOWN_MAX));
        if let Some(Problem { kind, .. }) = self.problems.first() {
            lines.push(format!("first step  {} See {}", kind.next_step(), kind.manual()));
        }
        let notes: Vec<Problem> = self.notes.iter().filter(|note| note.kind != ProblemKind::Backup).cloned().collect();
        lines.extend(listed("note", &notes, problems::NAMED_MAX));
        lines.extend(self.unseen.iter().map(|unseen| format!("unchecked   {unseen}")));
        lines.iter().map(|line| escaped(line) + "\n").collect()
    }

    fn as_json(&self) -> Value {
        let partitions = || self.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |one| (topic, one)));
        json!({
            "cluster_id": self.cluster.cluster_id,
            "brokers": self.cluster.brokers.iter().map(|broker| broker.id).collect::<Vec<_>>(),
            "quorum_leader": self.quorum_leader,
            "topics": self.topics.len(),
            "partitions": self.partition_count(),
            "under_replicated_partitions": partitions().filter(|(topic, one)| is_under_replicated(topic, one, &self.moving)).count(),
            "offline_partitions": self.offline,
            "under_min_isr_partitions": self.under_min_isr,
            "fenced_brokers": self.cluster.fenced,
            "backup": self.backup,
            "healthy": self.problems.is_empty(),
            "problems": self.problems.iter().map(Problem::as_json).collect::<Vec<_>>(),
            "notes": self.notes.iter().map(Problem::as_json).collect::<Vec<_>>(),
            "not_seen": self.unseen,
        })
    }
}

/// The first `shown_max` of each kind, and a line that counts the others.
fn listed(label: &str, problems: &[Problem], shown_max: usize) -> Vec<String> {
    let mut lines = Vec::new();
    let mut seen = BTreeMap::<&ProblemKind, usize>::new();
    for problem in problems {
        let kind = &problem.kind;
        let number = *seen.entry(kind).and_modify(|number| *number += 1).or_insert(1);
        if number <= shown_max {
            lines.push(format!("{label:12}{}", problem.message));
            lines.extend(problem.effects.iter().chain(&problem.advice).map(|line| format!("            {line}")));
        } else if number == shown_max + 1 {
            let more = problems.iter().filter(|other| other.kind == *kind).count() - shown_max;
            lines.push(format!("            and {more} more ({kind}); --output json has all"));
        }
    }
    lines
}

fn unseen(what: &str, error: &ClientError) -> String {
    format!("{what}: {}", short_reason(error))
}
