//! The changes of a topic's state that an operator or the mirror coordinator requests.

use serde::{Deserialize, Serialize};
use stream_codec::stored::metadata::MirrorTopicRecord;
use stream_types::mirror::MirrorState::{self, Demoted, Failed, Forcing, Mirroring, Promoted, Promoting, Stopping};
use stream_types::{Offset, Uuid, WallMillis};

use super::copies::copied_keys;
use super::{Draft, next_epoch, same_epoch};
use crate::TopicImage;
use crate::commands::ConfigValue;
use crate::image::MirrorTopic;

/// A member that left just before a rejoin must not count as a later one by another broker's clock.
const CLOCK_SKEW_MILLIS: i64 = 5_000;

/// A change of one topic.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TopicTransition {
    pub topic_id: Uuid,
    /// The mirror epoch on which it was decided. In another one it is ignored.
    pub epoch: Option<i32>,
    pub transition: Transition,
}

/// What is to happen to a topic.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Transition {
    /// Take over the source's partition count, and these changes of its configuration.
    Follow { partition_count: usize, configs: Vec<ConfigValue> },
    /// Stop copying, for this reason.
    Fail(String),
    /// The offsets of its groups are lowered.
    CompleteRejoin,
    /// Begin a promotion.
    Promote { deadline: WallMillis },
    /// Give up a promotion that is not forced.
    Cancel,
    /// Complete the promotion if the logs end exactly here.
    Stop { ends: Vec<Offset> },
    /// Complete it wherever they end.
    Force,
    /// Stop writes.
    Demote,
    /// Allow them again.
    UndoDemote,
}

impl Draft<'_> {
    pub(super) fn transitions(&mut self, transitions: &[TopicTransition]) {
        for TopicTransition { topic_id, epoch, transition } in transitions {
            let is_current = epoch.is_none() || *epoch == self.image().mirror(*topic_id).map(|mirror| mirror.epoch);
            if let Some(topic) = self.topic(*topic_id).filter(|topic| is_current && !topic.is_internal())
                && let Err(reason) = self.transition(&topic, transition)
            {
                self.refused.push((topic.name.to_string(), reason));
            }
        }
    }

    /// A transition that has happened already, or that is overtaken, changes nothing.
    pub(super) fn transition(&mut self, topic: &TopicImage, transition: &Transition) -> Result<(), String> {
        // An ordinary topic behaves like a promoted one.
        let mirror = self.image().mirror(topic.id).cloned().unwrap_or_else(|| MirrorTopic::new(Promoted));
        let to = |state| MirrorTopic { state, ..mirror.clone() };
        match (transition, mirror.state) {
            (Transition::Follow { partition_count, configs }, Mirroring | Promoting) => {
                self.copy_settings(topic, *partition_count, configs)?;
                let after = MirrorTopic { copied_keys: copied_keys(&mirror.copied_keys, configs), ..mirror.clone() };
                self.write((after != mirror).then(|| after.to_record(topic.id)));
            }
            (Transition::Fail(reason), Mirroring | Promoting) => {
                self.set_state(topic, MirrorTopic { reason: reason.clone(), ..to(Failed) }, same_epoch);
            }
            (Transition::CompleteRejoin, _) if mirror.is_rejoining => {
                let started_at = WallMillis(self.now.0 + CLOCK_SKEW_MILLIS);
                self.set_state(topic, MirrorTopic { is_rejoining: false, started_at, ..mirror }, next_epoch);
            }
            // The epoch stays, or a renewal would void the survey that is under way.
            (Transition::Promote { deadline }, Promoting) => {
                self.write([MirrorTopic { deadline: *deadline, ..mirror }.to_record(topic.id)]);
            }
            (Transition::Promote { deadline }, Mirroring) => {
                self.set_state(topic, MirrorTopic { deadline: *deadline, ..to(Promoting) }, same_epoch);
            }
            (Transition::Cancel, Promoting | Stopping) => self.set_state(topic, to(Mirroring), same_epoch),
            (Transition::Stop { .. } | Transition::Force, _) if mirror.is_rejoining => {
                return Err("its rejoin has not lowered the group offsets yet: try again".to_owned());
            }
            (Transition::Stop { ends }, Promoting) if ends.len() == topic.partition_count() => {
                self.stop(topic, to(Stopping), ends)
            }
            (Transition::Force, Mirroring | Failed | Promoting | Stopping) => self.stop(topic, to(Forcing), &[]),
            (Transition::Demote, _) if self.image().is_restoring(topic.id) => {
                return Err("it is being restored".to_owned());
            }
            (Transition::Demote, Promoted) => self.set_state(topic, to(Demoted), same_epoch),
            (Transition::Demote, state) if MirrorState::is_mirror(state) => {
                return Err("it is a mirror topic".to_owned());
            }
            (Transition::UndoDemote, Demoted) => {
                self.set_state(topic, to(Promoted), same_epoch);
                let removal = MirrorTopicRecord { topic_id: topic.id, state: -1, ..Default::default() };
                self.write(mirror.promoted_at.is_none().then(|| removal.into()));
            }
            _ => {}
        }
        Ok(())
    }

    fn stop(&mut self, topic: &TopicImage, mirror: MirrorTopic, ends: &[Offset]) {
        for (position, index) in topic.partitions.keys().enumerate() {
            self.change_partition(topic.id, *index, |stored| {
                (stored.copied_end, stored.promotion) = (ends.get(position).copied(), None);
            });
        }
        self.set_state(topic, mirror, next_epoch);
    }
}
