//! Carrying out a plan, and taking it back.

use std::path::Path;
use std::time::Duration;

use stream_client::{Client, NewReplicas, RefusedReassignment};
use stream_types::ErrorCode;

use super::plan::{self, Replicas};
use super::{Reassign, current, is_missing, relocate, throttle};
use crate::kafka_tools::error::ToolError;
use crate::kafka_tools::java;
use crate::output::print_raw;

impl Reassign {
    pub(super) async fn execute(&self, client: &Client) -> Result<(), ToolError> {
        let wanted = self.plan()?;
        if !self.additional && !client.reassignments().await?.is_empty() {
            return Err(ToolError::failed(
                "Cannot execute because there is an existing partition assignment.  Use --additional to override this and \
                 create a new partition assignment in addition to the existing one. The --additional flag can also be used to \
                 change the throttle by resubmitting the current reassignment.",
            ));
        }
        let live: Vec<i32> = client.describe_cluster().await?.brokers.iter().map(|broker| broker.id).collect();
        // Kafka's tool says it twice.
        if let Some(unknown) = wanted.iter().flat_map(|one| &one.replicas).find(|broker| !live.contains(broker)) {
            return Err(ToolError::failed(format!("Unknown broker id {unknown}\nUnknown broker id {unknown}")));
        }
        let names: Vec<&str> = wanted.iter().map(|wanted| wanted.topic.as_str()).collect();
        let topics = client.topics(&names).await?;
        // Nothing moves if a part of the plan means nothing.
        for Replicas { topic, partition, .. } in &wanted {
            match topics.iter().find(|found| found.name == *topic && !is_missing(found)) {
                None => return Err(ToolError::failed(format!("Topic {topic} not found"))),
                Some(found) if found.partition(*partition).is_none() => {
                    return Err(ToolError::failed(format!("Unable to find partition: {topic}-{partition}")));
                }
                Some(_) => {}
            }
        }
        let mut current = current(client, &topics).await?;
        current.retain(|one| find(&wanted, &one.topic, one.partition));
        print_raw(&format!(
            "Current partition replica assignment\n\n{}\n\nSave this to use as the --reassignment-json-file option during rollback\n",
            plan::as_json(&current)
        ))?;
        if let Some(rate) = self.throttle.filter(|rate| *rate >= 0) {
            throttle::set(client, rate, &current, &wanted).await?;
        }
        let moves = relocate::moves(&wanted);
        if let Some(rate) = self.replica_alter_log_dirs_throttle.filter(|rate| *rate >= 0) {
            relocate::limit(client, &moves, rate, self.throttle.is_some()).await?;
        }
        let request = |one: &Replicas| NewReplicas {
            topic: one.topic.clone(),
            partition: one.partition,
            replicas: Some(one.replicas.clone()),
        };
        let requests: Vec<NewReplicas> = wanted.iter().map(request).collect();
        let refused = client.reassign(&requests, !self.disallow_replication_factor_change).await?;
        check("Error reassigning partition(s):", &refused)?;
        let plural = if wanted.len() == 1 { "" } else { "s" };
        print_raw(&format!("Successfully started partition reassignment{plural} for {}\n", partitions(&wanted)))?;
        relocate::start(client, &moves, Duration::from_millis(self.timeout)).await
    }

    pub(super) async fn cancel(&self, client: &Client) -> Result<(), ToolError> {
        let wanted = self.plan()?;
        let moving = client.reassignments().await?;
        let of_plan: Vec<Replicas> = wanted
            .iter()
            .filter(|one| moving.iter().any(|moving| moving.topic == one.topic && moving.partition == one.partition))
            .cloned()
            .collect();
        if of_plan.is_empty() {
            print_raw("None of the specified partition reassignments are active.\n")?;
        } else {
            let request =
                |one: &Replicas| NewReplicas { topic: one.topic.clone(), partition: one.partition, replicas: None };
            let requests: Vec<NewReplicas> = of_plan.iter().map(request).collect();
            let plural = if of_plan.len() == 1 { "" } else { "s" };
            let refused = client.reassign(&requests, true).await?;
            check(&format!("Error cancelling partition reassignment{plural} for:"), &refused)?;
            print_raw(&format!(
                "Successfully cancelled partition reassignment{plural} for: {}\n",
                partitions(&of_plan)
            ))?;
        }
        relocate::take_back(client, relocate::moves(&wanted)).await?;
        if self.preserve_throttles { Ok(()) } else { self.clear_throttles(client, &wanted).await }
    }

    fn plan(&self) -> Result<Vec<Replicas>, ToolError> {
        plan::read_partitions(self.reassignment_json_file.as_deref().unwrap_or(Path::new("")))
    }
}

fn find(plan: &[Replicas], topic: &str, partition: i32) -> bool {
    plan.iter().any(|one| one.topic == topic && one.partition == partition)
}

fn partitions(plan: &[Replicas]) -> String {
    plan.iter().map(|one| format!("{}-{}", one.topic, one.partition)).collect::<Vec<_>>().join(",")
}

fn check(failed: &str, refused: &[RefusedReassignment]) -> Result<(), ToolError> {
    if refused.is_empty() {
        return Ok(());
    }
    let line = |one: &RefusedReassignment| {
        let code = ErrorCode::from_code(one.error_code).unwrap_or(ErrorCode::UnknownServerError);
        let reason = one.error_message.clone().unwrap_or_else(|| java::exception(code, None));
        format!("\n{}-{}: {reason}", one.topic, one.partition)
    };
    Err(ToolError::failed(format!("{failed}{}", refused.iter().map(line).collect::<String>())))
}
