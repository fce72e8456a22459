//! The range assignor. Each topic is cut into one contiguous range per subscriber; the first subscribers get the remainder.

use super::{GroupSpec, Partitions};

pub(super) fn assign(spec: &GroupSpec) -> Vec<Partitions> {
    let mut assignments = vec![Vec::new(); spec.members.len()];
    for ((topic_id, partition_count), subscribers) in spec.topics.iter().zip(spec.subscribers()) {
        let mut partitions = 0..*partition_count;
        for (position, member) in subscribers.iter().enumerate() {
            let share = partitions.len().div_ceil(subscribers.len() - position);
            assignments[*member].extend(partitions.by_ref().take(share).map(|partition| (*topic_id, partition)));
        }
    }
    assignments.into_iter().map(Partitions::from).collect()
}
