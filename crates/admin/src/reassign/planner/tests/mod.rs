//! The planner by example, and its properties on generated clusters.

mod examples;
mod properties;

use stream_client::Partition;
use stream_types::Uuid;

use super::*;

const MB: i64 = 1_000_000;
const SPREAD: Wanted<'static> = Wanted { topics: &[], factor: None, removed: &[], spread: true };

#[derive(Clone, Debug, Default)]
struct Cluster {
    brokers: Vec<BrokerFacts>,
    topics: Vec<Topic>,
    sizes: PartitionSizes,
}

impl Cluster {
    /// One broker for each letter, which is its rack; `-` is none. Ids begin at 1.
    fn new(racks: &str) -> Cluster {
        let mut cluster = Cluster::default();
        cluster.add_brokers(racks);
        cluster
    }

    fn add_brokers(&mut self, racks: &str) {
        for rack in racks.chars() {
            let id = self.brokers.len() as i32 + 1;
            self.brokers.push(BrokerFacts { id, rack: (rack != '-').then(|| rack.into()), ..BrokerFacts::default() });
        }
    }

    fn broker(&mut self, id: i32) -> &mut BrokerFacts {
        &mut self.brokers[id as usize - 1]
    }

    /// Each partition has its replicas and its size.
    fn add_topic(&mut self, name: &str, partitions: impl IntoIterator<Item = (Vec<i32>, i64)>) {
        let mut topic =
            Topic { name: name.to_owned(), id: Uuid::ZERO, is_internal: false, error_code: 0, partitions: Vec::new() };
        for (index, (replicas, size)) in (0..).zip(partitions) {
            let (leader, isr) = (replicas[0], replicas.clone());
            topic.partitions.push(Partition { index, leader, leader_epoch: 0, replicas, isr, offline: Vec::new() });
            self.sizes.entry(name.to_owned()).or_default().insert(index, size);
        }
        self.topics.push(topic);
    }

    fn with_topic(mut self, name: &str, partitions: &[&[i32]]) -> Cluster {
        self.add_topic(name, partitions.iter().map(|replicas| (replicas.to_vec(), 0)));
        self
    }

    /// As the controller places a topic on the first `brokers` brokers.
    fn add_rotated(&mut self, name: &str, brokers: i32, factor: i32, sizes: impl IntoIterator<Item = i64>) {
        let first = self.topics.len() as i32;
        let replicas = |index: i32| (0..factor).map(|place| (index + place) % brokers + 1).collect();
        self.add_topic(name, (first..).map(replicas).zip(sizes));
    }

    fn plan(&self, wanted: Wanted<'_>) -> Result<Plan, String> {
        plan(&self.topics, &self.brokers, &self.sizes, wanted)
    }

    /// Plans, and lets the reassignment complete.
    fn reassign(&mut self, wanted: Wanted<'_>) -> Plan {
        let plan = self.plan(wanted).expect("the brokers are enough");
        let positions: BTreeMap<String, usize> = self.topics.iter().map(|topic| topic.name.clone()).zip(0..).collect();
        for one in &plan.moves {
            let partition = &mut self.topics[positions[&one.topic]].partitions[one.partition as usize];
            assert_eq!(partition.replicas, one.from);
            partition.replicas.clone_from(&one.to);
            partition.isr.clone_from(&one.to);
            partition.leader = one.to[0];
        }
        plan
    }

    /// What each broker has of these topics.
    fn loads(&self, topics: &[Topic]) -> Vec<Load> {
        let mut loads = vec![Load::default(); self.brokers.len()];
        for topic in topics {
            for partition in &topic.partitions {
                loads[partition.replicas[0] as usize - 1].leaders += 1;
                for replica in &partition.replicas {
                    loads[*replica as usize - 1].replicas += 1;
                    loads[*replica as usize - 1].bytes += self.sizes[&topic.name][&partition.index];
                }
            }
        }
        loads
    }

    /// The size of each replica that the plan copies, with the broker that gets it.
    fn copies(&self, plan: &Plan) -> Vec<(i32, i64)> {
        let mut copies = Vec::new();
        for one in &plan.moves {
            let added = one.to.iter().filter(|id| !one.from.contains(id));
            copies.extend(added.map(|id| (*id, self.sizes[&one.topic][&one.partition])));
        }
        copies
    }

    fn rack_count(&self, replicas: &[i32]) -> usize {
        let racks = replicas.iter().map(|id| &self.brokers[*id as usize - 1].rack);
        racks.collect::<std::collections::BTreeSet<_>>().len()
    }
}

fn disk(room_bytes: i64) -> Option<Disk> {
    Some(Disk { free_bytes: 2 * room_bytes, room_bytes, partition_bytes_max: room_bytes })
}

fn replicas(loads: &[Load]) -> Vec<usize> {
    loads.iter().map(|load| load.replicas).collect()
}

fn leaders(loads: &[Load]) -> Vec<usize> {
    loads.iter().map(|load| load.leaders).collect()
}

/// The largest count less the smallest.
fn range(counts: &[usize]) -> usize {
    counts.iter().max().unwrap() - counts.iter().min().unwrap()
}
