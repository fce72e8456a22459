//! `mirror promote`. The brokers decide; the command waits, and cancels what is not done in time.
//! Before that it verifies the keys of compacted topics, which takes reading their records in both clusters.

use std::collections::BTreeSet;

use clap::Args;
use serde_json::json;
use stream_mirror::api::{Change, ChangeRequest, NOT_DEMOTED, Status, TopicStatus};
use stream_types::ProblemKind;
use stream_types::mirror::MirrorState;
use tokio::signal::unix::{SignalKind, signal};

use super::TopicSelection;
use super::session::{POLL_INTERVAL, Session, summary};
use super::status::LagTrend;
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::{Rows, cell, escaped, print, print_json};
use crate::time::{format_moment, parse_duration};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream mirror promote --all --dry-run
      what a promotion would wait for, apart from the source's demotion
  hanzo-stream mirror promote --all
      waits until the source is demoted, or Apache Kafka's clients have
      stopped; by default for 60s
  hanzo-stream mirror promote --all --force
      after the source was lost";

/// Short, because producers wait for this command to return.
const WAIT_INTERVAL: std::time::Duration = std::time::Duration::from_millis(150);
const RENEW_INTERVAL: std::time::Duration = std::time::Duration::from_secs(3);

/// Arguments of `mirror promote`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct PromoteArguments {
    #[command(flatten)]
    selection: TopicSelection,
    /// Do not wait for the source: abort open transactions, and lose the records that are not copied yet
    #[arg(long)]
    force: bool,
    /// Do not wait for a demotion, but until the source has had no writes for this long [default: 10s for Apache Kafka]
    #[arg(long, value_name = "TIME", conflicts_with = "force", value_parser = quiet_millis)]
    quiet_time: Option<u32>,
    /// Do not search compacted topics for keys that the source has deleted
    #[arg(long, conflicts_with = "force")]
    no_verify: bool,
    /// Check whether the topics could be promoted now, and change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

fn quiet_millis(text: &str) -> Result<u32, String> {
    u32::try_from(parse_duration(text)?.as_millis()).map_err(|_| format!("'{text}' is too long"))
}

pub(super) async fn run(arguments: &PromoteArguments) -> Result<(), CliError> {
    let session = Session::new(&arguments.connection, "promoting")?;
    if arguments.force || arguments.dry_run {
        // A dry run verifies last, so that it names other obstacles without reading any records.
        Box::pin(promote(&session, arguments)).await?;
        return Box::pin(verify_keys(&session, arguments)).await;
    }

    // The brokers complete a requested promotion by themselves, so this cannot wait until then. It takes none of the
    // promotion's time, and Ctrl-C has nothing to cancel yet.
    Box::pin(verify_keys(&session, arguments)).await?;
    let session = session.next_step("promoting");

    let listen = |kind| signal(kind).tried(|| "listening for Ctrl-C".to_owned());
    let (mut interrupt, mut terminate) = (listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?);
    let mut promotion = Box::pin(promote(&session, arguments));
    // The promotion's own loop cancels, between two of its requests: a cancellation could overtake a request that was dropped.
    for _ in 0..2 {
        tokio::select! {
            result = &mut promotion => return result,
            _ = interrupt.recv() => session.interrupt(),
            _ = terminate.recv() => session.interrupt(),
        }
    }
    Err(session.refused("interrupted twice; the promotion may still complete within 20 seconds"))
}

/// Refuses if a compacted topic has a key that the source lacks, or if that cannot be ruled out.
async fn verify_keys(session: &Session, arguments: &PromoteArguments) -> Result<(), CliError> {
    if arguments.force || arguments.no_verify {
        return Ok(());
    }

    let status = session.status(false).await?;
    let selected: BTreeSet<&String> = arguments.selection.topics.iter().collect();
    let compacted: Vec<String> = status
        .copying()
        .filter(|topic| topic.is_compacted && (arguments.selection.all || selected.contains(&topic.name)))
        .map(|topic| topic.name.clone())
        .collect();
    if compacted.is_empty() {
        return Ok(());
    }

    let verification = session.next_step("verifying compacted topics");
    match Box::pin(super::verify::deleted_keys(verification, compacted)).await {
        Ok(keys) if keys.is_empty() => Ok(()),
        Ok(keys) => Err(session.refused(format!(
            "refused: {}; if the source has deleted the key, delete its topic here and copy it again with \
             'mirror start TOPIC'; if the source has lost it, use --no-verify to keep it",
            summary(&keys)
        ))),
        Err(error) => Err(session
            .refused(format!("{error}; --no-verify skips this step; if the source is lost for good, use --force"))),
    }
}

async fn promote(session: &Session, arguments: &PromoteArguments) -> Result<(), CliError> {
    let mut before = session.status(!arguments.force && !arguments.dry_run).await?;
    // A request that is retried after a lost response does not name the topics that it has promoted.
    let mut names: BTreeSet<_> =
        before.copying().filter(|_| arguments.selection.all).map(|topic| topic.name.clone()).collect();
    if arguments.force && !before.topics.is_empty() {
        warn_of_losses(&before);
    }
    if !arguments.dry_run {
        warn_of_uncounted_topics(arguments, &before);
    }
    let status = loop {
        let timeout_ms = millis_left(session);
        let change = if arguments.force { Change::Force } else { Change::Promote { timeout_ms } };
        let changed = session
            .change(&ChangeRequest {
                quiet_ms: arguments.quiet_time,
                ..arguments.selection.request(change, arguments.dry_run)
            })
            .await?;
        session.check(&changed.refused)?;
        super::print_warnings(&changed.warnings);
        names.extend(changed.topics);
        if arguments.dry_run {
            let status = preview(session, arguments.force).await?;
            warn_of_uncounted_topics(arguments, &status);
            break status;
        }
        let status = wait(session, &names, arguments, &mut before).await?;
        // The source may have got another topic meanwhile.
        let has_more = arguments.selection.all && status.copying().next().is_some();
        if !has_more || unpromoted(&status, &names).next().is_some() {
            break status;
        }
    };
    if let Some(problem) = status.problems.first().filter(|_| names.is_empty() && status.all && !arguments.force) {
        return Err(session.refused(&problem.message));
    }
    if status.topics.is_empty() && !before.all {
        return Err(session.refused("there are no mirror topics"));
    }
    let topics: Vec<&TopicStatus> = status.topics.iter().filter(|topic| names.contains(&topic.name)).collect();
    // The rounds end with the promotion, and their review with them.
    let Status { differences, complete_timestamp, .. } = if arguments.dry_run { &status } else { &before };
    if arguments.connection.is_json() {
        print_json(&json!({
            "topics": topics, "dry_run": arguments.dry_run, "differences": differences, "complete_timestamp": complete_timestamp,
        }))?;
    } else {
        table(&topics, arguments.force).print_or("every mirror topic is promoted already")?;
        print(&super::difference_lines(differences))?;
        if arguments.dry_run && !arguments.force && topics.iter().any(|topic| topic.awaits_demotion) {
            print("the source is not demoted yet, and the promotion will wait for that\n")?;
        }
        let stale: Vec<&str> =
            before.skipped.iter().map(String::as_str).filter(|item| item.starts_with("group")).collect();
        if !stale.is_empty() {
            print(&format!("left out: {}; their offsets here are old or missing\n", escaped(&stale.join(", "))))?;
        }
    }
    outcome(session, arguments, &status, &names)
}

fn outcome(
    session: &Session,
    arguments: &PromoteArguments,
    status: &Status,
    names: &BTreeSet<String>,
) -> Result<(), CliError> {
    match (obstacles(status, names), arguments.dry_run) {
        _ if unpromoted(status, names).next().is_none() => Ok(()),
        (obstacles, true) if arguments.force || obstacles.is_empty() => Ok(()),
        (obstacles, true) => Err(session.refused(obstacles)),
        (obstacles, false) if arguments.force => {
            Err(session.refused(format!("not complete yet, and goes on: {obstacles}")))
        }
        (obstacles, false) if session.is_interrupted() => {
            let missing = if obstacles.is_empty() { obstacles } else { format!("; it waited for {obstacles}") };
            Err(session.refused(format!("interrupted, and cancelled: the topics stay mirrors{missing}")))
        }
        (obstacles, false) if obstacles.is_empty() => {
            Err(session.refused("not complete in time, and cancelled: use a longer --timeout"))
        }
        (obstacles, false) if status.problems.iter().any(|problem| problem.is(&ProblemKind::MirrorSource)) => {
            Err(session.refused(format!("refused: {obstacles}; if the source is lost for good, use --force")))
        }
        (obstacles, false) => Err(session.refused(format!("refused: {obstacles}"))),
    }
}

fn millis_left(session: &Session) -> u32 {
    u32::try_from(session.time_left().as_millis()).unwrap_or(u32::MAX)
}

fn warn_of_uncounted_topics(arguments: &PromoteArguments, status: &Status) {
    if arguments.selection.all && !arguments.force && status.all && status.hidden_topics.is_none() {
        eprintln!(
            "hanzo-stream: warning: topics that the mirror's user may not describe are not copied, and this source has not counted \
             them: compare the topics of both clusters as an administrator"
        );
    }
}

/// What `--force` loses besides the newest records.
fn warn_of_losses(status: &Status) {
    for problem in status.problems.iter().filter(|problem| problem.is(&ProblemKind::MirrorIncomplete)) {
        eprintln!("hanzo-stream: warning: {}", escaped(&problem.message));
    }
    for topic in status.topics.iter().filter(|topic| topic.reason.is_some()) {
        let counts = topic.only_here.zip(topic.only_in_source).map(|(here, there)| {
            format!("; by their offsets, {there} records are only in the source, and {here} only here")
        });
        eprintln!(
            "hanzo-stream: warning: what the source got in {} since its mirror failed is not copied{}",
            escaped(&topic.name),
            counts.as_deref().unwrap_or(", and is not counted")
        );
    }
    let time = status.synced_timestamp.map_or("an unknown time".to_owned(), format_moment);
    if status.copying().next().is_some() {
        let complete = status.complete_timestamp.map_or("an unknown time".to_owned(), format_moment);
        eprintln!(
            "hanzo-stream: warning: all partitions are complete up to {complete}; later transactions may be torn"
        );
    }
    eprintln!("hanzo-stream: warning: copied groups continue from their offsets of {time}");
}

/// A status whose obstacles were found after this command began.
async fn preview(session: &Session, is_forced: bool) -> Result<Status, CliError> {
    let mut status = session.status(!is_forced).await?;
    let began = status.timestamp;
    while !is_forced && status.copying().next().is_some() && status.checked_timestamp < Some(began) {
        if session.time_left().is_zero() {
            return Err(session.refused("the source did not respond in time"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        status = session.status(false).await?;
    }
    Ok(status)
}

/// Keeps the differences in `reviewed` up to date, for as long as there is a review.
async fn wait(
    session: &Session,
    names: &BTreeSet<String>,
    arguments: &PromoteArguments,
    reviewed: &mut Status,
) -> Result<Status, CliError> {
    let mut has_named_demotion = false;
    let is_forced = arguments.force;
    let (mut trend, mut status) = (LagTrend::default(), session.status(false).await?);
    let mut renewed_at = session.elapsed();
    while unpromoted(&status, names).next().is_some() {
        if session.time_left().is_zero()
            || unpromoted(&status, names).any(|topic| topic.state != MirrorState::Promoting.name())
        {
            return if is_forced { Ok(status) } else { cancel(session, &status, names).await };
        }
        if !is_forced && session.elapsed() - renewed_at >= RENEW_INTERVAL {
            renewed_at = session.elapsed();
            let change = Change::RenewPromotion { timeout_ms: millis_left(session) };
            let renewal = ChangeRequest::new(Some(names.iter().cloned().collect()), change);
            session.change(&ChangeRequest { quiet_ms: arguments.quiet_time, ..renewal }).await?;
        }
        if status.all || !status.differences.is_empty() {
            reviewed.differences.clone_from(&status.differences);
        }
        // At once, because the operator may be waiting too. An older round may not know the quiet time.
        if !has_named_demotion
            && !is_forced
            && arguments.quiet_time.is_none()
            && unpromoted(&status, names).any(|topic| topic.awaits_demotion)
        {
            has_named_demotion = true;
            eprintln!("waiting: {NOT_DEMOTED}");
        }
        let causes = obstacles(&status, names);
        trend.report(session, &status, if causes.is_empty() { "the leaders are ending their copies" } else { &causes });
        tokio::time::sleep(WAIT_INTERVAL).await;
        status = session.status(false).await?;
    }
    Ok(status)
}

/// A topic may have been promoted at the last moment, so the status is read again.
async fn cancel(session: &Session, last: &Status, names: &BTreeSet<String>) -> Result<Status, CliError> {
    let topics = Some(unpromoted(last, names).map(|topic| topic.name.clone()).collect());
    session.change(&ChangeRequest::new(topics, Change::CancelPromotion)).await?;
    let mut status = session.status(false).await?;
    for topic in status.topics.iter_mut().filter(|topic| topic.is_copying()) {
        if let Ok(index) = last.topics.binary_search_by_key(&&topic.name, |before| &before.name) {
            topic.obstacles.clone_from(&last.topics[index].obstacles);
        }
    }
    Ok(status)
}

fn unpromoted<'a>(status: &'a Status, names: &BTreeSet<String>) -> impl Iterator<Item = &'a TopicStatus> {
    status.topics.iter().filter(|topic| names.contains(&topic.name) && topic.state != MirrorState::Promoted.name())
}

fn obstacles(status: &Status, names: &BTreeSet<String>) -> String {
    summary(unpromoted(status, names).flat_map(|topic| topic.obstacles.iter().map(|obstacle| (&topic.name, obstacle))))
}

fn table(topics: &[&TopicStatus], is_forced: bool) -> Rows {
    if !is_forced {
        let mut rows = Rows::new(&["TOPIC", "STATE", "PARTITIONS"]);
        topics.iter().for_each(|topic| {
            rows.push(vec![topic.name.clone(), topic.state.clone(), topic.partitions.len().to_string()])
        });
        return rows;
    }
    let mut rows =
        Rows::new(&["TOPIC", "STATE", "PARTITION", "COPIED TO", "PROMOTION OFFSET", "SOURCE END", "SEEN AT"]);
    for (topic, partition) in
        topics.iter().flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)))
    {
        let mut row = vec![topic.name.clone(), topic.state.clone(), partition.partition.to_string()];
        row.extend([partition.copied_offset, partition.promotion_offset, partition.source_offset].map(cell));
        row.push(cell(partition.source_timestamp.map(format_moment)));
        rows.push(row);
    }
    rows
}
