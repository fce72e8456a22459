//! Replays dead letters. They are read for the plan, and again to be sent. They stay where they are, and a group
//! tracks which were sent. A replay is the only member of that group while it sends, so replays run one at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use stream_client::{Client, GroupLock};

use super::count::Counts;
use super::duplicates::Duplicates;
use super::generations::Superseded;
use super::plan::{Destination, Due, Plan, Watch, destinations};
use super::progress::{Filter, Holds, Progress, ProgressStore, REPLAY_GROUP, is_unusable_group};
use super::read::{Range, Reader, Selection};
use super::resume::resume;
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
    /// Also records that still fail after three replays, truncated events and undecodable bodies.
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
        Box::pin(check_topics(client, &options.selection.topics)).await?;
        let Some(range) = options.selection.range_with_stamps(client).await? else { return Ok(None) };
        if options.group != REPLAY_GROUP && matches!(client.find_share_group(&options.group).await, Ok(Some(_))) {
            let group = &options.group;
            return Err(AdminError::usage(format!(
                "'{group}' is a share group, and --group only names where the replay saves its progress; to select that \
                 group's dead letters, use --reason 'group {group}:'"
            )));
        }
        let progress = read_progress(client, options).await?;
        let mut due = Box::pin(due(client, options, &range, progress)).await?;
        let plan = Box::pin(authorized_plan(client, options, &range, &mut due)).await?;
        let destinations = destinations(client, &plan.topics).await?;
        Ok(Some(Replay { range, due, plan, destinations }))
    }

    /// Sends what was planned, except what another replay has sent since.
    pub async fn run(&mut self, client: &Client, options: &ReplayOptions) -> Result<Outcome, AdminError> {
        if self.due.forgotten.is_some() {
            return Box::pin(self.execute(client, options, None)).await;
        }
        let lock = lock(client, options).await?;
        let outcome = match self.refresh(client, options).await {
            Ok(()) => Box::pin(self.execute(client, options, Some(&lock))).await,
            Err(error) => Err(error),
        };
        lock.release().await;
        outcome
    }

    /// Plans again if the group's offsets changed after the preview.
    async fn refresh(&mut self, client: &Client, options: &ReplayOptions) -> Result<(), AdminError> {
        let progress = read_progress(client, options).await?;
        if progress.0 == self.due.memory {
            return Ok(());
        }

        let mut due = Box::pin(due(client, options, &self.range, progress)).await?;
        let plan = Box::pin(authorized_plan(client, options, &self.range, &mut due)).await?;
        if !plan.topics.is_subset(&self.plan.topics) {
            let reason = format!("group '{}' was reset after the preview; run the replay again", options.group);
            return Err(AdminError::refused("replaying dead letters", reason));
        }
        (self.due, self.plan) = (due, plan);
        Ok(())
    }

    async fn execute(
        &mut self,
        client: &Client,
        options: &ReplayOptions,
        lock: Option<&GroupLock>,
    ) -> Result<Outcome, AdminError> {
        let Replay { range, due, plan, destinations } = self;
        let selection = &options.selection;
        let total = plan.counts.total();
        let store = ProgressStore { lock, group: &options.group, topic: selection.topic() };

        // A user who may not commit gets the error before anything is sent.
        store.write(&due.memory).await?;
        let watch = Watch::begin(client, selection.topic(), destinations).await?;

        // First, so that its letters count as sent when the others are selected.
        Box::pin(resume(client, &store, due, destinations)).await?;

        let mut sender = Sender::new(client, &store, range, due, destinations);
        let sending = Box::pin(send(client, selection, (&*range, &*due), total, &mut sender)).await;
        let is_whole = sending.is_ok() && !sender.has_given_up();
        let committed = sender.finish(is_whole).await;
        sending.and(committed).map_err(|error| with_count(error, sender.sent, total))?;

        let again = Box::pin(watch.finish(client)).await?;
        let stopped = if sender.has_given_up() { ", and the rest was not tried" } else { "" };
        let refused = sender.rejections;
        let refusal = sender.first_rejection.map(|(letter, error)| {
            format!("{refused} of {total} were rejected{stopped}; the first was {letter}: {error}")
        });
        Ok(Outcome { sent: sender.sent, refused, refusal, again })
    }
}

/// A mistyped topic would look like one without dead letters.
async fn check_topics(client: &Client, topics: &[String]) -> Result<(), AdminError> {
    if topics.is_empty() {
        return Ok(());
    }

    let names: Vec<&str> = topics.iter().map(String::as_str).collect();
    let found = client.topics(&names).await.tried(|| "replaying dead letters".to_owned())?;
    for topic in found {
        let tried = format!("replaying dead letters to topic '{}'", topic.name);
        topic.checked().tried(|| tried)?;
    }
    Ok(())
}

fn with_count(error: AdminError, sent: u64, total: u64) -> AdminError {
    match error {
        AdminError::Cluster { tried, error } => {
            AdminError::Cluster { tried: format!("{tried}, after {sent} of {total}"), error }
        }
        other => other,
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

/// The group's progress. Without permission to use the group it is empty, and comes with the reason.
async fn read_progress(client: &Client, options: &ReplayOptions) -> Result<(Progress, Option<String>), AdminError> {
    let group = &options.group;
    let tried = || format!("reading replay progress from group '{group}'");
    match Progress::read(client, group, options.selection.topic()).await {
        Err(error) if is_unusable_group(&error) && options.again => Ok((Progress::default(), Some(error.to_string()))),
        Err(error) if is_unusable_group(&error) => {
            let reason = format!("{error}; grant this user Read on the group, or replay everything with --again");
            Err(AdminError::refused(tried(), reason))
        }
        memory => Ok((memory.tried(tried)?, None)),
    }
}

/// Which letters are due, by the group's progress.
async fn due(
    client: &Client,
    options: &ReplayOptions,
    range: &Range,
    (memory, forgotten): (Progress, Option<String>),
) -> Result<Due, AdminError> {
    let (selection, group) = (&options.selection, &options.group);
    let choice = Filter {
        topics: selection.topics.clone(),
        reason: selection.reason.clone(),
        since: range.since,
        forced: options.force,
        worn: false,
    };
    if !memory.has_room_for(&choice, range, &Holds::new()) {
        let reason = format!(
            "group '{group}' cannot track another filter; replay all dead letters of a topic once, without --reason \
             and --since, or use another --group"
        );
        return Err(AdminError::refused("selecting dead letters", reason));
    }

    // After the progress was read, so that it includes every letter that the progress names.
    let whole = Selection::of(selection.topic(), &[]);
    let log = Box::pin(whole.range(client)).await?.unwrap_or_default();
    let earlier = Box::pin(Duplicates::before(client, selection, range)).await?;
    let mut due = Due {
        choice,
        memory,
        forgotten,
        is_again: options.again,
        earlier,
        verdicts: None,
        trusted: options.trusted.clone(),
        log: Range { stamps: range.stamps.clone(), ..log },
        superseded: Superseded::default(),
        resumed: BTreeSet::new(),
    };
    due.superseded = Superseded::find(client, selection, range, &due).await?;
    Ok(due)
}

/// Plans the letters whose writers may write their targets, and adds those verdicts to `due`.
async fn authorized_plan(
    client: &Client,
    options: &ReplayOptions,
    range: &Range,
    due: &mut Due,
) -> Result<Plan, AdminError> {
    let selection = &options.selection;
    let mut plan = Box::pin(Plan::make(client, selection, range, due)).await?;

    // The limit on replays ends loops, and must not strand a letter whose schema is fixed. The progress could not name any number
    // of single letters, so the other worn ones are tried once more too.
    if plan.forecast.has_fixed {
        due.choice.worn = true;
        plan = Box::pin(Plan::make(client, selection, range, due)).await?;
    }
    if range.stamps.allows_everyone {
        return Ok(plan);
    }

    // The writers are known only now. If all of them are allowed, the letters need not be read again.
    due.verdicts = Some(plan.writes.authorize(client, selection.topic(), &options.trusted).await?);
    let holds = due.holds();
    if holds.is_empty() {
        return Ok(plan);
    }

    if !due.memory.has_room_for(&due.choice, range, &holds) {
        let reason = format!(
            "group '{}' cannot track so many writers that may not write their targets; select fewer dead letters, \
             or use another --group",
            options.group
        );
        return Err(AdminError::refused("selecting dead letters", reason));
    }
    Box::pin(Plan::make(client, selection, range, due)).await
}

/// Reads the range again, and gives the sender what is due.
async fn send(
    client: &Client,
    selection: &Selection,
    (range, due): (&Range, &Due),
    total: u64,
    sender: &mut Sender<'_>,
) -> Result<(), AdminError> {
    let bar = selection.bar(total);
    let mut reader = Reader::new(client, selection, range, indicatif::ProgressBar::hidden()).await?;
    let mut duplicates = due.earlier.clone();
    while let Some(letters) = reader.next().await? {
        for letter in &letters {
            if duplicates.insert(letter) && due.has(letter) {
                sender.add(letter).await?;
            }
        }
        bar.set_position(sender.sent);
        if sender.has_given_up() {
            break;
        }
    }

    Box::pin(sender.flush()).await?;
    bar.finish_and_clear();
    Ok(())
}
