//! Sending dead letters back. They are read twice: once for the plan, and once to be sent. They stay where they are, and a group
//! remembers which were sent. A replay is the only member of that group while it sends, so replays run one at a time.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use clap_complete::ArgValueCandidates;
use stream_client::{Client, GroupLock};

use super::count::Counts;
use super::duplicates::Duplicates;
use super::memory::{Choice, DEFAULT_GROUP, Memory, is_closed};
use super::plan::{Destination, Due, Plan, Watch, destinations};
use super::read::{Chosen, Range, Reader};
use super::send::Sender;
use crate::completions;
use crate::error::{CliError, Tried};

/// How long a replay waits for another one. Both are longer than the session timeout of a replay that was killed.
const LOCK_WAIT_MAX: Duration = Duration::from_secs(60);
const CONSOLE_LOCK_WAIT_MAX: Duration = Duration::from_secs(12);

/// Which letters go back, and who remembers it.
#[derive(Debug, Args)]
pub(super) struct Wish {
    #[command(flatten)]
    pub(super) chosen: Chosen,
    /// The consumer group that tracks replayed dead letters, so that later replays skip them
    #[arg(long, value_name = "ID", default_value = DEFAULT_GROUP, add = ArgValueCandidates::new(completions::groups))]
    pub(super) group: String,
    /// Also replay dead letters that were replayed before
    #[arg(long)]
    pub(super) again: bool,
    /// Also replay records that were already replayed three times
    #[arg(long)]
    pub(super) force: bool,
}

/// A replay that may begin.
#[derive(Debug)]
pub(super) struct Replay {
    range: Range,
    pub(super) due: Due,
    pub(super) plan: Plan,
    pub(super) destinations: BTreeMap<String, Destination>,
}

/// What became of a replay.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) sent: u64,
    pub(super) refused: usize,
    /// The first refusal in words, if something was refused.
    pub(super) refusal: Option<String>,
    /// What did not fit again.
    pub(super) again: Counts,
}

impl Replay {
    /// None if there is no topic of letters yet.
    pub(super) async fn prepare(client: &Client, wish: &Wish) -> Result<Option<Replay>, CliError> {
        let Some(range) = wish.chosen.range(client).await? else { return Ok(None) };
        let due = due(client, wish, &range).await?;
        let plan = Plan::make(client, &wish.chosen, &range, &due).await?;
        let destinations = destinations(client, &plan.topics).await?;
        Ok(Some(Replay { range, due, plan, destinations }))
    }

    /// Sends what was planned, except what another replay has sent since.
    pub(super) async fn run(&mut self, client: &Client, wish: &Wish) -> Result<Outcome, CliError> {
        if self.due.forgotten.is_some() {
            return self.execute(client, wish, None).await;
        }
        let lock = lock(client, wish).await?;
        let outcome = match self.refresh(client, wish).await {
            Ok(()) => self.execute(client, wish, Some(&lock)).await,
            Err(error) => Err(error),
        };
        lock.release().await;
        outcome
    }

    /// Plans again if the group's offsets changed after the preview.
    async fn refresh(&mut self, client: &Client, wish: &Wish) -> Result<(), CliError> {
        let due = due(client, wish, &self.range).await?;
        if due.memory == self.due.memory {
            return Ok(());
        }
        let plan = Plan::make(client, &wish.chosen, &self.range, &due).await?;
        if !plan.topics.is_subset(&self.plan.topics) {
            let reason = format!("group '{}' was reset after the preview; run the replay again", wish.group);
            return Err(CliError::refused("replaying dead letters", reason));
        }
        (self.due, self.plan) = (due, plan);
        Ok(())
    }

    async fn execute(&self, client: &Client, wish: &Wish, lock: Option<&GroupLock>) -> Result<Outcome, CliError> {
        let Replay { range, due, plan, destinations } = self;
        let (chosen, total) = (&wish.chosen, plan.counts.total());
        let notes = Notes { client, lock, group: &wish.group, topic: chosen.topic(), range, due };
        // Whoever may not commit hears of it before anything is sent.
        notes.write(&BTreeMap::new(), &[]).await?;
        let watch = Watch::begin(client, chosen.topic(), destinations).await?;
        let mut sender = Sender::new(client, destinations);
        let sending = send(&notes, chosen, total, &mut sender).await;
        let is_whole = sending.is_ok() && !sender.is_hopeless();
        let noted = match sender.sent {
            // What is refused altogether is tried again once the topic takes it.
            0 => Ok(()),
            _ => notes.write(if is_whole { &range.ends } else { &sender.done }, &sender.refused).await,
        };
        sending.and(noted)?;
        let again = watch.finish(client).await?;
        let stopped = if sender.is_hopeless() { ", and the rest was not tried" } else { "" };
        let refused = sender.refused.len();
        let refusal = sender.first_refusal.map(|(letter, error)| {
            format!("{refused} of {total} were rejected{stopped}; the first was {letter}: {error}")
        });
        Ok(Outcome { sent: sender.sent, refused, refusal, again })
    }
}

async fn lock(client: &Client, wish: &Wish) -> Result<GroupLock, CliError> {
    let (group, is_quiet) = (&wish.group, wish.chosen.is_quiet);
    let on_wait = || {
        if !is_quiet {
            eprintln!("hanzo-stream: waiting for another replay to leave group '{group}'");
        }
    };
    let wait_max = if is_quiet { CONSOLE_LOCK_WAIT_MAX } else { LOCK_WAIT_MAX };
    let tried = || format!("joining group '{group}'");
    let lock = GroupLock::acquire(client, group, wait_max, on_wait).await.tried(tried)?;
    lock.ok_or_else(|| {
        CliError::refused(tried(), "another replay or a consumer is using it; nothing was sent, retry later")
    })
}

/// Which letters are due, by what the group remembers.
async fn due(client: &Client, wish: &Wish, range: &Range) -> Result<Due, CliError> {
    let (chosen, group) = (&wish.chosen, &wish.group);
    let choice =
        Choice { topics: chosen.topics.clone(), reason: chosen.reason.clone(), since: range.since, forced: wish.force };
    let (memory, forgotten) = match Memory::read(client, group, chosen.topic()).await {
        Err(error) if is_closed(&error) && wish.again => (Memory::default(), Some(error.to_string())),
        Err(error) if is_closed(&error) => {
            let reason = format!("{error}; grant this user Read on the group, or replay everything with --again");
            return Err(CliError::refused(format!("reading replay progress from group '{group}'"), reason));
        }
        memory => (memory.tried(|| format!("reading replay progress from group '{group}'"))?, None),
    };
    if !memory.with(&choice, &range.starts, &range.ends, &[]).fits() {
        let reason = format!(
            "group '{group}' cannot track another filter; replay all dead letters of a topic once, without --reason \
             and --since, or use another --group"
        );
        return Err(CliError::refused("selecting dead letters", reason));
    }
    let earlier = Duplicates::before(client, chosen, range).await?;
    Ok(Due { choice, memory, forgotten, is_again: wish.again, earlier })
}

/// Where it is noted how far a replay has come.
struct Notes<'a> {
    client: &'a Client,
    /// None if the user may not use the group.
    lock: Option<&'a GroupLock>,
    group: &'a str,
    topic: &'a str,
    range: &'a Range,
    due: &'a Due,
}

impl Notes<'_> {
    async fn write(&self, done: &BTreeMap<i32, i64>, refused: &[(i32, i64)]) -> Result<(), CliError> {
        let Some(lock) = self.lock else { return Ok(()) };
        let memory = self.due.memory.with(&self.due.choice, &self.range.starts, done, refused);
        memory.write(lock, self.group, self.topic).await
    }
}

async fn send(notes: &Notes<'_>, chosen: &Chosen, total: u64, sender: &mut Sender<'_>) -> Result<(), CliError> {
    let bar = chosen.bar(total);
    let mut reader = Reader::new(notes.client, chosen, notes.range, indicatif::ProgressBar::hidden()).await?;
    let failed = |sent: u64| format!("replaying dead letters, after {sent} of {total}");
    let (mut noted, mut duplicates) = (0, notes.due.earlier.clone());
    while let Some(letters) = reader.next().await? {
        for letter in letters.iter().filter(|letter| duplicates.insert(letter) && notes.due.has(letter)) {
            let added = sender.add(letter).await;
            added.tried(|| failed(sender.sent))?;
        }
        bar.set_position(sender.sent);
        if sender.is_hopeless() {
            break;
        }
        // Whoever is interrupted goes on from here.
        if sender.sent > noted {
            notes.write(&sender.done, &sender.refused).await?;
            noted = sender.sent;
        }
    }
    if !sender.is_hopeless() {
        let flushed = sender.flush().await;
        flushed.tried(|| failed(sender.sent))?;
    }
    bar.finish_and_clear();
    Ok(())
}
