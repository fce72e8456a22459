//! Moving a group: where it would go on in each partition, and that it does.

use std::collections::BTreeMap;

use stream_http::console::{Effect, Moved, Place, Position, Refused};
use stream_log::{LogReader, ReadBound};
use stream_types::{Offset, PartitionIndex};
use stream_wire::offset_commit::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};

use super::change::{answered, outcome};
use super::{Pages, groups};

/// OffsetCommit with the names of topics.
const COMMIT_VERSION: i16 = 9;

/// Why a group that reads cannot be changed.
pub(super) fn is_busy(group: &str, members: usize) -> Refused {
    Refused::from(format!("The group {group} reads now, with {members} members. Stop its consumers, and try again."))
}

/// Moves a group in the partitions of this broker, or shows how.
pub(super) fn reset(
    pages: &Pages,
    group: &str,
    topic: Option<&str>,
    to: &Place,
    executes: bool,
) -> Result<Effect, Refused> {
    let Some(found) = groups::one(pages, group)? else {
        return Err(Refused::from(format!("There is no group {group} at this broker.")));
    };
    if !found.members.is_empty() {
        return Err(is_busy(group, found.members.len()));
    }
    let mut positions = found.positions;
    if let Some(topic) = topic {
        positions.retain(|position| position.topic == topic);
        positions.extend(not_read(pages, topic, &positions));
    }
    positions.retain(|position| pages.sees_topic(&position.topic));
    let target = Target::of(pages, to)?;
    let moved: Vec<Moved> =
        positions.iter().filter_map(|position| target.moved(pages, position).transpose()).collect::<Result<_, _>>()?;
    if moved.is_empty() {
        let what = topic.map_or_else(String::new, |topic| format!(" in {topic}"));
        return Err(Refused::from(format!("The group {group} has read nothing{what} that is on this broker.")));
    }
    if executes {
        commit(pages, group, &moved)?;
    }
    Ok(Effect { offsets: moved, ..Effect::default() })
}

/// Partitions of a topic that the group has not read.
fn not_read(pages: &Pages, topic: &str, known: &[Position]) -> Vec<Position> {
    let image = pages.broker.image();
    let indexes = image.topic(topic).into_iter().flat_map(|topic| topic.partitions.keys());
    let missing = indexes.map(|index| index.get()).filter(|index| known.iter().all(|known| known.partition != *index));
    missing.map(|partition| Position { topic: topic.to_owned(), partition, ..Position::default() }).collect()
}

/// Where a group is to go on.
enum Target<'a> {
    At(&'a Place),
    Time(i64),
    Each(BTreeMap<(String, i32), i64>),
}

impl Target<'_> {
    fn of<'a>(pages: &Pages, to: &'a Place) -> Result<Target<'a>, Refused> {
        match to {
            Place::Time(text) => {
                let time = stream_cli::parse_moment(text, pages.broker.clock.wall().0);
                Ok(Target::Time(time.map_err(Refused::from)?))
            }
            Place::Each(lines) => {
                let place = |line: &String| {
                    let (place, offset) = line.rsplit_once('=')?;
                    let (topic, partition) = place.rsplit_once(':')?;
                    Some(((topic.to_owned(), partition.parse().ok()?), offset.trim().parse().ok()?))
                };
                let each: Option<_> = lines.iter().map(place).collect();
                let wrong =
                    || Refused::from("An offset is written TOPIC:PARTITION=OFFSET, one in each line.".to_owned());
                Ok(Target::Each(each.ok_or_else(wrong)?))
            }
            other => Ok(Target::At(other)),
        }
    }

    /// None where this broker has no such log, or nothing is said of it.
    fn moved(&self, pages: &Pages, position: &Position) -> Result<Option<Moved>, Refused> {
        let Position { topic, partition, committed, .. } = position;
        let broker = &pages.broker;
        let held =
            broker.image().topic(topic).and_then(|topic| broker.partitions.get(topic.id, PartitionIndex(*partition)));
        let Some(reader) = held.as_ref().and_then(|held| held.reader()) else { return Ok(None) };
        let (start, end) = (reader.log_start().get(), reader.high_watermark().get());
        let before = committed.unwrap_or(start);
        let after = match self {
            Target::At(Place::Latest) => end,
            Target::At(Place::By(records)) => before.saturating_add(*records),
            Target::At(Place::Offset(offset)) => *offset,
            Target::At(_) => start,
            Target::Time(time) => at_time(reader, *time)?.map_or(end, Offset::get),
            Target::Each(each) => match each.get(&(topic.clone(), *partition)) {
                Some(offset) => *offset,
                None => return Ok(None),
            },
        };
        Ok(Some(Moved { topic: topic.clone(), partition: *partition, before, after: after.clamp(start, end) }))
    }
}

fn at_time(reader: &LogReader, time: i64) -> Result<Option<Offset>, Refused> {
    let found = reader.offset_for_time(time, ReadBound::HighWatermark);
    found
        .map(|found| found.map(|found| found.offset))
        .map_err(|error| Refused::from(format!("A log cannot be read: {error}.")))
}

fn commit(pages: &Pages, group: &str, moved: &[Moved]) -> Result<(), Refused> {
    let mut topics = BTreeMap::<&str, Vec<OffsetCommitRequestPartition>>::new();
    for Moved { topic, partition, after, .. } in moved {
        let partition = OffsetCommitRequestPartition {
            partition_index: *partition,
            committed_offset: *after,
            ..OffsetCommitRequestPartition::default()
        };
        topics.entry(topic).or_default().push(partition);
    }
    let topics = topics.into_iter().map(|(name, partitions)| OffsetCommitRequestTopic {
        name: name.into(),
        partitions,
        ..OffsetCommitRequestTopic::default()
    });
    let request =
        OffsetCommitRequest { group_id: group.into(), topics: topics.collect(), ..OffsetCommitRequest::default() };
    let answer = answered(pages, COMMIT_VERSION, &request)?;
    for partition in answer.topics.iter().flat_map(|topic| &topic.partitions) {
        outcome(partition.error_code, None, &format!("move the group {group}"))?;
    }
    Ok(())
}
