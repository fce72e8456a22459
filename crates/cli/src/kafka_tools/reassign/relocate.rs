//! The part of a plan that says in which log directory of its broker a replica is to be.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use stream_admin::reassign::throttle;
use stream_client::{Client, ConfigResource, LogDir};
use stream_types::ErrorCode;
use tokio::time::{Instant, sleep};

use super::plan::{ANY_DIR, Replicas};
use super::throttle::WARNING;
use crate::kafka_tools::error::ToolError;
use crate::kafka_tools::java;
use crate::output::print_raw;

/// Before a broker is asked again that does not have the replica yet.
const PAUSE: Duration = Duration::from_millis(100);

/// A replica and the directory that it is to be in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Move {
    topic: String,
    partition: i32,
    broker: i32,
    dir: String,
}

/// What a plan says of directories.
pub(super) fn moves(plan: &[Replicas]) -> Vec<Move> {
    let of_partition = |one: &Replicas| {
        let dirs = one.replicas.iter().zip(&one.dirs).filter(|(_, dir)| *dir != ANY_DIR);
        let moves = dirs.map(|(broker, dir)| Move {
            topic: one.topic.clone(),
            partition: one.partition,
            broker: *broker,
            dir: dir.clone(),
        });
        moves.collect::<Vec<_>>()
    };
    plan.iter().flat_map(of_partition).collect()
}

/// Asks the brokers for all moves, until `timeout` has passed for those whose replica is still on its way.
pub(super) async fn start(client: &Client, moves: &[Move], timeout: Duration) -> Result<(), ToolError> {
    let deadline = Instant::now() + timeout;
    for Move { topic, partition, broker, dir } in moves {
        loop {
            let code = client.alter_replica_log_dir(*broker, (topic, *partition), dir).await?;
            match ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError) {
                ErrorCode::None => break,
                ErrorCode::ReplicaNotAvailable if Instant::now() < deadline => sleep(PAUSE).await,
                error => {
                    let reason = match error {
                        ErrorCode::LogDirNotFound => format!("broker {broker} has no log directory {dir}"),
                        ErrorCode::KafkaStorageError => {
                            format!("log directory {dir} has failed or lacks the room, see the log of broker {broker}")
                        }
                        error => java::exception(error, None),
                    };
                    let replica = format!("{topic}-{partition}-{broker}");
                    return Err(ToolError::failed(format!("Failed to alter dir for {replica}: {reason}")));
                }
            }
        }
        print_raw(&format!(
            "Successfully started moving log directory to {dir} for replica {topic}-{partition} with broker {broker} \n"
        ))?;
    }
    Ok(())
}

/// Has replicas stay where they are that are on their way to another directory.
pub(super) async fn take_back(client: &Client, moves: Vec<Move>) -> Result<(), ToolError> {
    let brokers = log_dirs(client, &moves).await?;
    let mut under_way = Vec::new();
    for one in moves {
        let dirs = &brokers[&one.broker];
        if let (Some(current), Some(_)) = (one.place(dirs, false), one.place(dirs, true)) {
            under_way.push(Move { dir: current.clone(), ..one });
        }
    }
    if under_way.is_empty() {
        return Ok(print_raw("None of the specified partition moves are active.\n")?);
    }
    start(client, &under_way, Duration::ZERO).await
}

/// `--replica-alter-log-dirs-throttle`: bounds what each broker copies between its directories (bytes per second).
pub(super) async fn limit(client: &Client, moves: &[Move], rate: i64, is_warned: bool) -> Result<(), ToolError> {
    if !is_warned {
        print_raw(WARNING)?;
    }
    for broker in brokers_of(moves) {
        let resource = ConfigResource::broker(broker);
        let change = throttle::set("replica.alter.log.dirs.io.max.bytes.per.second", rate.to_string());
        client.alter_configs(&resource, &[change], false).await?;
    }
    Ok(print_raw(&format!("The replica-alter-dir throttle limit was set to {rate} B/s\n"))?)
}

/// What has become of the moves, a line each, and whether any is under way.
pub(super) async fn status(client: &Client, moves: &[Move]) -> Result<(String, bool), ToolError> {
    let brokers = log_dirs(client, moves).await?;
    let (mut text, mut is_any_moving) = (String::new(), false);
    for one in moves {
        let (line, is_moving) = one.status(&brokers[&one.broker]);
        text.push_str(&line);
        is_any_moving |= is_moving;
    }
    Ok((text, is_any_moving))
}

/// The log directories of each broker that has a replica to move.
async fn log_dirs(client: &Client, moves: &[Move]) -> Result<BTreeMap<i32, Vec<LogDir>>, ToolError> {
    let mut brokers = BTreeMap::new();
    for broker in brokers_of(moves) {
        brokers.insert(broker, client.describe_log_dirs(broker).await?);
    }
    Ok(brokers)
}

fn brokers_of(moves: &[Move]) -> BTreeSet<i32> {
    moves.iter().map(|one| one.broker).collect()
}

impl Move {
    /// The directory that holds the replica, or the one that it moves to.
    fn place<'a>(&self, dirs: &'a [LogDir], is_future: bool) -> Option<&'a String> {
        let wanted = (self.topic.as_str(), self.partition, is_future);
        let holds = |dir: &&LogDir| {
            let mut replicas = dir.replicas.iter();
            replicas.any(|replica| (replica.topic.as_str(), replica.partition, replica.is_future) == wanted)
        };
        dirs.iter().find(holds).map(|dir| &dir.path)
    }

    fn status(&self, dirs: &[LogDir]) -> (String, bool) {
        let Move { topic, partition, broker, dir: wanted } = self;
        let name = format!("{topic}-{partition}");
        match (self.place(dirs, false), self.place(dirs, true)) {
            (_, Some(future)) if future == wanted => {
                (format!("Reassignment of replica {name}-{broker} is still in progress.\n"), true)
            }
            (_, Some(future)) => {
                let line = format!(
                    "Partition {name} on broker {broker} is being moved to log dir {future} instead of {wanted}.\n"
                );
                (line, true)
            }
            (Some(current), None) if current == wanted => {
                (format!("Reassignment of replica {name}-{broker} completed successfully.\n"), false)
            }
            (Some(current), None) => {
                let line = format!(
                    "Partition {name} on broker {broker} is not being moved from log dir {current} to {wanted}.\n"
                );
                (line, false)
            }
            (None, None) => (format!("Partition {name} is not found in any live log dir on broker {broker}.\n"), false),
        }
    }
}

#[cfg(test)]
mod tests {
    use stream_client::LogDirReplica;

    use super::*;

    fn dir(path: &str, futures: &[bool]) -> LogDir {
        let replica = |is_future: &bool| LogDirReplica {
            topic: "t".to_owned(),
            partition: 0,
            size_bytes: 0,
            remote_bytes: 0,
            total_bytes: 0,
            offset_lag: 0,
            is_future: *is_future,
        };
        let replicas = futures.iter().map(replica).collect();
        LogDir { path: path.to_owned(), error_code: 0, total_bytes: -1, usable_bytes: -1, replicas }
    }

    #[test]
    fn what_has_become_of_a_move_is_told_in_kafkas_words() {
        let dirs = vec!["any".to_owned(), "/b".to_owned()];
        let plan = [Replicas { topic: "t".to_owned(), partition: 0, replicas: vec![1, 2], dirs }];
        let moves = moves(&plan);
        assert_eq!(moves.iter().map(|one| one.broker).collect::<Vec<_>>(), [2]);
        let told = |a: &[bool], b: &[bool], c: &[bool]| moves[0].status(&[dir("/a", a), dir("/b", b), dir("/c", c)]);
        for (told, expected, is_moving) in [
            (told(&[], &[false], &[]), "Reassignment of replica t-0-2 completed successfully.\n", false),
            (told(&[false], &[true], &[]), "Reassignment of replica t-0-2 is still in progress.\n", true),
            (
                told(&[false], &[], &[true]),
                "Partition t-0 on broker 2 is being moved to log dir /c instead of /b.\n",
                true,
            ),
            (told(&[false], &[], &[]), "Partition t-0 on broker 2 is not being moved from log dir /a to /b.\n", false),
            (told(&[], &[], &[]), "Partition t-0 is not found in any live log dir on broker 2.\n", false),
        ] {
            assert_eq!(told, (expected.to_owned(), is_moving));
        }
    }
}
