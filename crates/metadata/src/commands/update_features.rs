//! Feature levels are raised (KIP-584): what the metadata log holds is written so that every broker of the cluster can read it.

use serde::{Deserialize, Serialize};
use stream_codec::stored::metadata::FeatureLevelRecord;
use stream_types::{ErrorCode, NodeId};

use super::{ApiError, Controller, Decision};
use crate::features;
use crate::image::SupportedVersions;

/// Features get other levels, all or none of them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UpdateFeatures {
    /// What is wanted.
    pub updates: Vec<FeatureUpdate>,
    /// Whether it is only to be checked.
    pub validate_only: bool,
}

/// One feature gets another level.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FeatureUpdate {
    /// Its name, such as `metadata.version`.
    pub name: String,
    /// The new level.
    pub level: i16,
    /// Whether a lower level than today's is meant.
    pub may_lower: bool,
}

/// Why nothing was changed, if so: the first thing that is wrong.
pub type UpdateFeaturesReply = Result<(), ApiError>;

impl Controller {
    /// Gives features other levels, if every broker can work with them.
    pub fn update_features(&self, command: &UpdateFeatures) -> Decision<UpdateFeaturesReply> {
        let mut records = Vec::new();
        for update in &command.updates {
            match self.update_feature(update) {
                Ok(true) => {
                    records.push(
                        FeatureLevelRecord { name: update.name.as_str().into(), feature_level: update.level }.into(),
                    );
                }
                Ok(false) => {}
                Err(message) => {
                    return Decision::nothing(Err(ApiError::new(ErrorCode::InvalidUpdateVersion, message)));
                }
            }
        }
        if command.validate_only {
            records.clear();
        }
        Decision { records, reply: Ok(()) }
    }

    /// Whether the level changes, or why it cannot.
    fn update_feature(&self, update: &FeatureUpdate) -> Result<bool, String> {
        let FeatureUpdate { name, level, may_lower } = update;
        let now = self.image.feature_level(name);
        if name == features::ELIGIBLE_REPLICAS_VERSION {
            let refusal =
                format!("{name} is always 1: without eligible leader replicas, an election could lose records");
            return if *level == 1 { Ok(false) } else { Err(refusal) };
        }
        let Some(own) = features::supported().remove(name) else {
            return Err(format!("there is no feature {name}"));
        };
        check("the controller", name, *level, own)?;
        for broker in self.image.brokers() {
            // Fenced brokers count too: they would not be able to register again.
            match broker.features.get(name) {
                Some(supported) => check(&format!("broker {}", broker.id), name, *level, *supported)?,
                None if *level > 0 => {
                    return Err(format!("broker {} does not support {name} {level}: upgrade it first", broker.id));
                }
                None => {}
            }
        }
        if *level < now && !*may_lower {
            return Err(format!("{name} is at {now}, and {level} is lower: only a downgrade may lower it"));
        }
        if *level < now
            && let Some(obstacle) = features::downgrade_obstacle(name, *level)
        {
            return Err(format!("{name} cannot be downgraded from {now} to {level}: {obstacle}"));
        }
        Ok(*level != now)
    }

    /// Whether a broker with these features can read what the cluster writes.
    pub(super) fn check_features(
        &self,
        id: NodeId,
        features: &std::collections::BTreeMap<String, SupportedVersions>,
    ) -> Result<(), ApiError> {
        for (name, level) in self.image.features() {
            let highest = features.get(name).map_or(0, |supported| supported.max);
            if highest < *level {
                let message = format!(
                    "broker {id} is too old for this cluster: {name} is at {level}, and it supports levels up to \
                     {highest}"
                );
                return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
            }
        }
        Ok(())
    }
}

fn check(who: &str, name: &str, level: i16, supported: SupportedVersions) -> Result<(), String> {
    let SupportedVersions { min, max } = supported;
    if (min..=max).contains(&level) {
        Ok(())
    } else {
        Err(format!("{who} supports {name} from {min} to {max}, not {level}"))
    }
}
