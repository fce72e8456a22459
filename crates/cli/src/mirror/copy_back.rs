//! The commands that a rejoin prints, to produce the records that it has set aside to the new primary.
//!
//! A partition may have older set-aside copies, and names do not tell them apart. So the copies are listed before and after the rejoin.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;
use stream_admin::text::quoted;
use stream_client::SetAsideCopy;
use stream_mirror::api::{Divergence, Plan, PlannedTopic, Status};

use super::session::{POLL_INTERVAL, Session};
use crate::output::escaped;

const SCHEMAS_TOPIC: &str = "_schemas";
const LISTING_WAIT_MAX: Duration = Duration::from_secs(5);
/// How long the leaders may take to set their records aside.
const TRUNCATION_WAIT_MAX: Duration = Duration::from_secs(20);

pub(super) const OVERWRITE_WARNING: &str = "records that you copy back arrive after the source's later writes, so even these can \
    overwrite newer values of their keys, and bring deleted keys back; read them first, and run each command only once";

/// The set-aside copies of the brokers that have responded.
#[derive(Default)]
pub(super) struct Copies(BTreeMap<i32, Vec<SetAsideCopy>>);

/// What to do with the set-aside records of one partition.
#[derive(Serialize)]
pub(super) struct CopyBack {
    topic: String,
    partition: i32,
    broker: Option<i32>,
    /// To run on that broker.
    pub(super) command: Option<String>,
    /// Why there is no command, or what it lacks.
    note: Option<String>,
}

impl Copies {
    pub(super) async fn list(session: &Session) -> Copies {
        let client = session.client.within(LISTING_WAIT_MAX);
        let mut copies = Copies::default();
        for broker in client.describe_cluster().await.map(|cluster| cluster.brokers).unwrap_or_default() {
            if let Ok(listed) = client.list_set_aside(&broker).await {
                copies.0.insert(broker.id, listed);
            }
        }
        copies
    }

    /// Waits for the copies that the rejoin adds to `self`. The rejoin has succeeded, so nothing here is an error.
    pub(super) async fn added_by(&self, session: &Session, plan: &Plan) -> Copies {
        let deadline = session.elapsed() + session.time_left().min(TRUNCATION_WAIT_MAX);
        loop {
            // The status first: a replica leads again only after it has set all its records aside.
            let status = session.status(false).await.unwrap_or_default();
            let added = Copies::list(session).await.without(self);

            let mut truncated = plan.topics.iter().filter(|topic| topic.replaced.is_none());
            if truncated.all(|topic| added.is_complete(topic, &status)) || session.elapsed() >= deadline {
                return added;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Nothing is known to be new on a broker that is missing in `earlier`.
    fn without(mut self, earlier: &Copies) -> Copies {
        self.0.retain(|broker, copies| {
            let Some(known) = earlier.0.get(broker) else { return false };
            let known: BTreeSet<&String> = known.iter().map(|copy| &copy.path).collect();
            copies.retain(|copy| !known.contains(&copy.path));
            true
        });
        self
    }

    fn is_complete(&self, topic: &PlannedTopic, status: &Status) -> bool {
        let Some(described) = status.topics.iter().find(|it| it.name == topic.name) else { return false };
        topic.divergences.iter().zip(&described.partitions).all(|(divergence, partition)| {
            partition.copied_offset.is_some() && (!divergence.has_records || !self.paths(divergence).is_empty())
        })
    }

    /// A copy with another suffix has only records that the source has too.
    fn paths(&self, divergence: &Divergence) -> Vec<&str> {
        let infix = format!("-{}.{}.", divergence.partition, divergence.topic_id);
        let mut paths = Vec::new();
        for copy in divergence.broker.and_then(|broker| self.0.get(&broker)).into_iter().flatten() {
            if copy.name.contains(&infix) && (copy.name.ends_with(".committed") || copy.name.ends_with(".diverged")) {
                paths.push(copy.path.as_str());
            }
        }
        paths
    }
}

/// One for each partition that has set records aside. That includes those which it got after the plan was made.
pub(super) fn steps(plan: &Plan, added: &Copies) -> Vec<CopyBack> {
    let mut steps = Vec::new();
    for topic in &plan.topics {
        for divergence in &topic.divergences {
            let paths = added.paths(divergence);
            if divergence.has_records || !paths.is_empty() {
                steps.push(CopyBack::new(plan, topic, divergence, &paths));
            }
        }
    }
    steps
}

impl CopyBack {
    fn new(plan: &Plan, topic: &PlannedTopic, divergence: &Divergence, paths: &[&str]) -> CopyBack {
        let name = &topic.name;
        let Divergence { partition, broker, .. } = *divergence;
        let step = |command: Option<String>, note: Option<&str>| CopyBack {
            topic: name.clone(),
            partition,
            broker,
            command,
            note: note.map(str::to_owned),
        };

        if name == SCHEMAS_TOPIC {
            let note = "its records would replace the source's schemas; register the missing ones there again, and note \
                that their old ids may stand for other schemas there";
            return step(None, Some(note));
        }
        let Some(offset) = divergence.offset else {
            let note = "the first offset at which the clusters differ is not proved, so the source may have most of these records";
            return step(None, Some(note));
        };

        let command = |directory: &str| {
            format!(
                "hanzo-stream dump --committed --from-offset {offset} {}/*.log | hanzo-stream produce {name} --format json \
                 --partition {partition} -b {}",
                quoted(directory),
                quoted(&plan.source_bootstrap),
            )
        };
        let note = match paths {
            _ if topic.replaced.is_some() => {
                "DIRECTORY is its new *-stray directory, which lacks the records that are only in tiered storage"
            }
            [path] => return step(Some(command(path)), None),
            _ => "DIRECTORY is its new copy in 'hanzo-stream cluster set-aside'",
        };
        step(Some(command("DIRECTORY")), Some(note))
    }

    pub(super) fn render(&self) -> String {
        let CopyBack { topic, partition, .. } = self;
        let Some(command) = &self.command else {
            return format!(
                "no command copies {topic}-{partition} back: {}\n",
                self.note.as_deref().unwrap_or_default()
            );
        };

        let broker = self.broker.map_or("its leader".to_owned(), |id| format!("broker {id}"));
        let note = self.note.as_ref().map(|note| format!(" ({note})")).unwrap_or_default();
        format!(
            "to copy back what the source lacks of {topic}-{partition}, run on {broker}{note}:\n  {}\n",
            escaped(command)
        )
    }
}
