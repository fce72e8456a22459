//! Replays dead letters. They are read for the plan, and again to be sent. They stay where they are, and a group
//! tracks which were sent. A replay is the only member of that group while it sends, so replays run one at a time.

use std::collections::BTreeMap;
use std::time::Duration;

use stream_client::{Client, GroupLock};

use super::count::Counts;
use super::duplicates::Duplicates;
use super::plan::{Destination, Due, Plan, Watch, destinations};
use super::progress::{Filter, Holds, Progress, REPLAY_GROUP, is_unusable_group};
use super::read::{Range, Reader, Selection};
use super::send::Sender;
use super::writers::check_trusted;
use crate::error::{AdminError, Tried};

/// How long a replay waits for another one. Both are longer than the session timeout of a replay that was killed.
const LOCK_WAIT_MAX: Duration = Duration::from_secs(60);
const CONSOLE_LOCK_WAIT_MAX: Duration = Duration::from_secs(12);

/// What a replay sends, and where it saves its progress.
#[derive(Debug)]
pub struct ReplayOptions {
    /// The dead letters.
    pub selection: Selection,
    /// The consumer group that tracks replayed dead letters.
    pub group: String,
    /// Also dead letters that were replayed before.
    pub again: bool,
    /// Also records that were replayed three times, truncated events and undecodable bodies.
    pub force: bool,
    /// The writers whose dead letters are sent although they may not write the target: principals, or `unknown`.
    pub trusted: Vec<String>,
}

/// A replay that may begin.
#[derive(Debug)]
pub struct Replay {
    pub(super) range: Range,
    pub due: Due,
    pub plan: Plan,
    pub destinations: BTreeMap<String, Destination>,
}

/// The result of a replay.
#[derive(Debug, Default)]
pub struct Outcome {
    pub sent: u64,
    pub refused: usize,
    /// A message about the first rejection, if there was one.
    pub refusal: Option<String>,
    /// What failed validation again.
    pub again: Counts,
}

impl Replay {
    /// None if there is no dead-letter topic yet.
    pub async fn prepare(client: &Client, options: &ReplayOptions) -> Result<Option<Replay>, AdminError> {
        check_trusted(&options.trusted)?;
        let Some(range) = options.selection.range_with_stamps(client).await? else { return Ok(None) };
        if options.group != REPLAY_GROUP && matches!(client.find_share_group(&options.group).await, Ok(Some(_))) {
            let group = &options.group;
            return Err(AdminError::usage(format!(
                "'{group}' is a share group, and --group only names where the replay saves its progress; to select that \
                 group's dead letters, use --reason 'group {group}:'"
            )));
        }
        let mut due = due(client, options, &range).await?;
        let plan = Box::pin(authorized_plan(client, options, &range, &mut due)).await?;
        let destinations = destinations(client, &plan.topics).await?;
        Ok(Some(Replay { range, due, plan, destinations }))
    }

    /// Sends what was planned, except what another replay has sent since.
    pub async fn run(&mut self, client: &Client, options: &ReplayOptions) -> Result<Outcome, AdminError> {
        if self.due.forgotten.is_some() {
            return self.execute(client, options, None).await;
        }
        let lock = lock(client, options).await?;
        let outcome = match self.refresh(client, options).await {
            Ok(()) => self.execute(client, options, Some(&lock)).await,
            Err(error) => Err(error),
        };
        lock.release().await;
        outcome
    }

    /// Plans again if the group's offsets changed after the preview.
    async fn refresh(&mut self, client: &Client, options: &ReplayOptions) -> Result<(), AdminError> {
        let mut due = due(client, options, &self.range).await?;
        if due.memory == self.due.memory {
            return Ok(());
        }
        let plan = Box::pin(authorized_plan(client, options, &self.range, &mut due)).await?;
        if !plan.topics.is_subset(&self.plan.topics) {
            let reason = format!("group '{}' was reset after the preview; run the replay again", options.group);
            return Err(AdminError::refused("replaying dead letters", reason));
        }
        (self.due, self.plan) = (due, plan);
        Ok(())
    }

    async fn execute(
        &self,
        client: &Client,
        options: &ReplayOptions,
        lock: Option<&GroupLock>,
    ) -> Result<Outcome, AdminError> {
        let Replay { range, due, plan, destinations } = self;
        let (selection, total) = (&options.selection, plan.counts.total());
        let notes = ProgressWriter { client, lock, group: &options.group, topic: selection.topic(), range, due };
        // A user who may not commit gets the error before anything is sent.
        notes.write(&BTreeMap::new(), &[]).await?;
        let watch = Watch::begin(client, selection.topic(), destinations).await?;
        let mut sender = Sender::new(client, destinations, options.again);
        let sending = send(&notes, selection, total, &mut sender).await;
        let is_whole = sending.is_ok() && !sender.has_given_up();
        let noted = match sender.sent {
            // If everything was rejected, the next replay tries all of it again.
            0 => Ok(()),
            _ => notes.write(if is_whole { &range.ends } else { &sender.done }, &sender.refused).await,
        };
        sending.and(noted)?;
        let again = watch.finish(client).await?;
        let stopped = if sender.has_given_up() { ", and the rest was not tried" } else { "" };
        let refused = sender.refused.len();
        let refusal = sender.first_refusal.map(|(letter, error)| {
            format!("{refused} of {total} were rejected{stopped}; the first was {letter}: {error}")
        });
        Ok(Outcome { sent: sender.sent, refused, refusal, again })
    }
}

async fn lock(client: &Client, options: &ReplayOptions) -> Result<GroupLock, AdminError> {
    let (group, terminal) = (&options.group, options.selection.terminal);
    let on_wait = || {
        if let Some(terminal) = terminal {
            (terminal.notify)(&format!("waiting for another replay to leave group '{group}'"));
        }
    };
    let wait_max = if terminal.is_none() { CONSOLE_LOCK_WAIT_MAX } else { LOCK_WAIT_MAX };
    let tried = || format!("joining group '{group}'");
    let lock = GroupLock::acquire(client, group, wait_max, on_wait).await.tried(tried)?;
    lock.ok_or_else(|| {
        AdminError::refused(tried(), "another replay or a consumer is using it; nothing was sent, retry later")
    })
}

/// Which letters are due, by the group's progress.
async fn due(client: &Client, options: &ReplayOptions, range: &Range) -> Result<Due, AdminError> {
    let (selection, group) = (&options.selection, &options.group);
    let choice = Filter {
        topics: selection.topics.clone(),
        reason: selection.reason.clone(),
        since: range.since,
        forced: options.force,
    };
    let (memory, forgotten) = match Progress::read(client, group, selection.topic()).await {
        Err(error) if is_unusable_group(&error) && options.again => (Progress::default(), Some(error.to_string())),
        Err(error) if is_unusable_group(&error) => {
            let reason = format!("{error}; grant this user Read on the group, or replay everything with --again");
            return Err(AdminError::refused(format!("reading replay progress from group '{group}'"), reason));
        }
        memory => (memory.tried(|| format!("reading replay progress from group '{group}'"))?, None),
    };
    if !memory.with(&choice, &range.starts, &range.ends, &[], &Holds::new()).fits() {
        let reason = format!(
            "group '{group}' cannot track another filter; replay all dead letters of a topic once, without --reason \
             and --since, or use another --group"
        );
        return Err(AdminError::refused("selecting dead letters", reason));
    }
    let earlier = Duplicates::before(client, selection, range).await?;
    Ok(Due { choice, memory, forgotten, is_again: options.again, earlier, verdicts: None })
}

/// Plans the letters whose writers may write their targets, and adds those verdicts to `due`.
async fn authorized_plan(
    client: &Client,
    options: &ReplayOptions,
    range: &Range,
    due: &mut Due,
) -> Result<Plan, AdminError> {
    let selection = &options.selection;
    let plan = Plan::make(client, selection, range, due).await?;
    if range.stamps.allows_everyone {
        return Ok(plan);
    }

    // The writers are known only now. If all of them are allowed, the letters need not be read again.
    due.verdicts = Some(plan.writes.authorize(client, selection.topic(), &options.trusted).await?);
    let holds = due.holds();
    if holds.is_empty() {
        return Ok(plan);
    }

    if !due.memory.with(&due.choice, &range.starts, &range.ends, &[], &holds).fits() {
        let reason = format!(
            "group '{}' cannot track so many writers that may not write their targets; select fewer dead letters, \
             or use another --group",
            options.group
        );
        return Err(AdminError::refused("selecting dead letters", reason));
    }
    Plan::make(client, selection, range, due).await
}

/// Commits the progress of a replay.
struct ProgressWriter<'a> {
    client: &'a Client,
    /// None if the user may not use the group.
    lock: Option<&'a GroupLock>,
    group: &'a str,
    topic: &'a str,
    range: &'a Range,
    due: &'a Due,
}

impl ProgressWriter<'_> {
    async fn write(&self, done: &BTreeMap<i32, i64>, refused: &[(i32, i64)]) -> Result<(), AdminError> {
        let Some(lock) = self.lock else { return Ok(()) };
        let memory = self.due.memory.with(&self.due.choice, &self.range.starts, done, refused, &self.due.holds());
        memory.write(lock, self.group, self.topic).await
    }
}

async fn send(
    notes: &ProgressWriter<'_>,
    selection: &Selection,
    total: u64,
    sender: &mut Sender<'_>,
) -> Result<(), AdminError> {
    let bar = selection.bar(total);
    let mut reader = Reader::new(notes.client, selection, notes.range, indicatif::ProgressBar::hidden()).await?;
    let failed = |Sender { sent, unconfirmed, .. }: &Sender<'_>| match unconfirmed {
        0 => format!("replaying dead letters, after {sent} of {total}"),
        _ => format!(
            "replaying dead letters, after {sent} of {total} ({unconfirmed} more may be stored, and the next replay \
             sends them again)"
        ),
    };
    let (mut noted, mut duplicates) = (0, notes.due.earlier.clone());
    while let Some(letters) = reader.next().await? {
        for letter in letters.iter().filter(|letter| duplicates.insert(letter) && notes.due.has(letter)) {
            let added = sender.add(letter).await;
            added.tried(|| failed(sender))?;
        }
        bar.set_position(sender.sent);
        if sender.has_given_up() {
            break;
        }
        // An interrupted replay resumes here.
        if sender.sent > noted {
            notes.write(&sender.done, &sender.refused).await?;
            noted = sender.sent;
        }
    }
    if !sender.has_given_up() {
        let flushed = sender.flush().await;
        flushed.tried(|| failed(sender))?;
    }
    bar.finish_and_clear();
    Ok(())
}
