//! Consumers that read during the faults, and a group that commits.

use std::collections::BTreeMap;

use stream_sim::random::{Random, Stream};

use super::{Feature, GROUP, PARTITIONS, Run, TOPIC};
use crate::requests::{batches, describe, fetch, values_of};
use crate::{fetch_request, retry};

impl Run {
    /// Reads the end of a partition, and sometimes its past. Whatever it sees must never change.
    pub(super) async fn consume(&self, partition: i32) {
        let mut random = Random::new(self.seed() + partition as u64, Stream::Network);
        let client = self.cluster.new_client();
        while self.next_turn(&mut random, 100).await {
            let Ok(state) = describe(&client, TOPIC, partition).await else { continue };
            let node =
                if self.plan.has(Feature::FollowerFetching) { *random.pick(&state.replicas) } else { state.leader };
            let end = self.model.borrow_mut().partition(partition).end();
            let is_past = random.chance(200) && self.reads_the_past.get();
            let offset = if is_past { random.between(0, end as u64) as i64 } else { (end - 3).max(0) };
            let Ok(data) = fetch(&client, node, &fetch_request(TOPIC, partition, offset)).await else { continue };
            for (offset, value) in data.records.iter().flat_map(batches).flat_map(|batch| values_of(&batch)) {
                self.model.borrow_mut().observed(partition, offset, value);
            }
        }
    }

    /// Stays halfway through each partition, so that a retention hold has records both to release and to keep.
    pub(super) async fn commit_offsets(&self) {
        let mut random = Random::new(self.seed(), Stream::Workload);
        let client = self.cluster.new_client();
        let mut acknowledged = BTreeMap::new();
        loop {
            let goes_on = self.next_turn(&mut random, 400).await;
            let stored =
                retry("rule 4: committed offsets are fetched", async || client.committed_offsets(GROUP).await).await;
            for (partition, offset) in &acknowledged {
                assert_eq!(
                    stored.get(partition).map(|stored| stored.offset),
                    Some(*offset),
                    "rule 3: the commit of {partition:?}"
                );
            }
            if !goes_on {
                self.model.borrow_mut().commits.extend(acknowledged);
                return;
            }
            for partition in PARTITIONS {
                let mut model = self.model.borrow_mut();
                let model = model.partition(partition);
                acknowledged.insert((TOPIC.to_owned(), partition), model.end() / 2);
                if self.plan.has(Feature::Holds) {
                    model.released_below = model.released_below.max(model.end() / 2);
                }
            }
            retry("rule 4: offsets are committed", async || client.set_committed_offsets(GROUP, &acknowledged).await)
                .await;
        }
    }
}
