//! `hanzo-stream repair-log`: brings a damaged partition back that has no other replica, without the records that cannot be read.

use std::ops::Range;
use std::path::PathBuf;

use stream_broker::offline::contents;
use stream_config::ServerConfig;
use stream_log::journal::needs_replay;
use stream_log::{Loss, Repaired, TransactionFate, log_dir, read_topic_id};
use stream_metadata::config_def::StaticConfig;
use stream_partition::dirs;
use stream_store_logic::backup::Contents;
use stream_types::{NodeId, Offset, TopicPartition, Uuid};

use super::error::OfflineError;
use super::stopped_node::{StoppedNode, list, print_fact, print_line, restore_owner};

/// Sets the damaged parts of the partition's log aside, and names the offsets that are lost.
///
/// # Errors
/// When the directories are not those of a stopped node with the partition's only replica, or the storage fails.
pub fn repair_log(config: &ServerConfig, partition: &str, dry_run: bool) -> Result<(), OfflineError> {
    let usage = || format!("{partition:?} is not a partition: write its topic and its number, as in orders-0");
    let id = log_dir::parse_partition_dir(partition).ok_or_else(|| OfflineError::Refused(usage()))?;
    let node = StoppedNode::open(config)?;
    let (dir, topic_id) = locate(&node, &id)?;
    if needs_replay(&*node.disk, &dir)? {
        return Err(OfflineError::Refused(format!(
            "the journal of {} may have the damaged records: run `hanzo-stream replay-journal` first",
            dir.display()
        )));
    }
    let plan = dirs::plan_repair(&node.disk, &dir, &id, topic_id)?;
    let mut facts = vec![("partition", id.to_string())];
    if node.image.is_mirror(&id.topic) && !plan.losses.is_empty() {
        return Err(OfflineError::Refused(format!(
            "{id} is a mirror, whose source may have the damaged records: start the broker, and run `hanzo-stream mirror start {}`",
            id.topic
        )));
    }
    let mut stored = stored_offsets(config, &node, &id, topic_id);
    // Only a running broker can record that no deletion has moved the log start. A standby would otherwise delete its copy.
    let for_standby = plan.lost_beginning().filter(|_| config.mirror_source_file.is_some() && stored.is_empty());
    stored = for_standby.clone().unwrap_or(stored);
    for loss in &plan.losses {
        if for_standby.as_ref() == Some(&loss.offsets) {
            let text = format!("{}; the broker gives them up, so that a standby keeps its copy", describe(loss));
            facts.push(("lost", text));
            continue;
        }
        if loss.overlaps(&stored) {
            let text = format!("{}; the broker fetches what the object store has of them", describe(loss));
            facts.push(("damaged", text));
            continue;
        }
        facts.push(match lacks_room(loss) {
            true => ("damaged", format!("{}; giving them up could show aborted records", describe(loss))),
            false => ("lost", describe(loss)),
        });
        facts.extend(loss.transactions.iter().map(|lost| ("transaction", lost.to_string())));
    }
    let is_left_to_broker = for_standby.is_none() && plan.losses.iter().any(|loss| loss.overlaps(&stored));
    let plan_lacks_room = plan.losses.iter().any(lacks_room);
    if plan.rebuilds_epochs {
        facts.push(("leader epochs", "their checkpoint is damaged, and is rebuilt from the batches".to_owned()));
    }
    let corrected =
        plan.wrong_epochs.iter().map(|batch| format!("the leader epoch of the batch at offset {}", batch.offset));
    facts.extend(corrected.map(|text| ("corrected", text)));
    facts.push(("kept", format!("{} records; the next one gets offset {}", plan.kept_records, plan.log_end)));
    node.report(&facts);
    if plan.is_empty() {
        print_line("no damage was found; nothing was changed");
    } else if dry_run {
        print_line("this was a dry run; nothing was changed");
    } else {
        log_dir::take_clean_shutdown(&*node.disk, &dir)?;
        let repaired = plan.run(topic_id, &stored);
        restore_owner(&dir)?;
        restore_owner(&log_dir::partition_dir(&dir, &id))?;
        report(&repaired?, &id);
        if is_left_to_broker {
            print_line("if the store lacks records too, `hanzo-stream cluster status` then says how to give them up");
        }
        if plan_lacks_room {
            print_line(&format!("a gap is left: `hanzo-stream cluster accept-loss {id} --force` gives it up"));
        }
    }
    Ok(())
}

fn report(repaired: &Repaired, id: &TopicPartition) {
    repaired.set_aside.iter().for_each(|entry| print_fact("set aside", &entry.dir.display().to_string()));
    print_line("repaired; start the broker");

    for Range { start, end } in &repaired.awaiting_tier {
        print_line(&format!(
            "offsets {start} to {} are not given up yet, because only the broker can read the tier's transactions: \
             `hanzo-stream cluster accept-loss {id}` gives them up",
            end.plus(-1)
        ));
    }
}

/// The offsets that the object store may have. Only a running broker asks it, so they are not given up here.
fn stored_offsets(config: &ServerConfig, node: &StoppedNode, id: &TopicPartition, topic_id: Uuid) -> Range<Offset> {
    let static_config = StaticConfig::new(config.node_id, config.static_config());
    let is_backed_up =
        contents(&node.image, &static_config, config.backup_tail_interval.is_some(), &id.topic) != Contents::Bounds;
    match node.image.tiered(topic_id, id.partition) {
        _ if config.backup_interval.is_some() && is_backed_up => Offset::ZERO..Offset(i64::MAX),
        Some(tiered) if tiered.start < tiered.end => tiered.start..tiered.end,
        _ => Offset::ZERO..Offset::ZERO,
    }
}

/// The log directory that holds the partition, and its topic's id.
fn locate(node: &StoppedNode, id: &TopicPartition) -> Result<(PathBuf, Uuid), OfflineError> {
    let refuse = |reason: String| Err(OfflineError::Refused(reason));
    let found = node.image.topic(&id.topic).and_then(|topic| Some((topic.id, topic.partition(id.partition)?)));
    let Some((topic_id, assigned)) = found else { return refuse(format!("the cluster has no partition {id}")) };
    let others: Vec<NodeId> = assigned.replicas.iter().copied().filter(|replica| *replica != node.id()).collect();
    if !others.is_empty() {
        return refuse(format!(
            "{id} has replicas on other brokers ({}), which would keep the records that this one loses: start the brokers, which \
             fetch damaged records from each other",
            list(&others)
        ));
    }
    let holds_it = |dir: &&PathBuf| {
        read_topic_id(&*node.disk, &log_dir::partition_dir(dir, id)).is_ok_and(|found| found == Some(topic_id))
    };
    match node.dirs.iter().filter(holds_it).collect::<Vec<_>>()[..] {
        [dir] => Ok((dir.clone(), topic_id)),
        [] => refuse(format!(
            "no log directory has {id} with topic_id {topic_id} in its partition.metadata: name every one of log.dirs; if that file is \
             damaged, remove it and start the broker"
        )),
        _ => refuse(format!("several log directories have {id}: start the broker once, which chooses one")),
    }
}

/// Whether more transactions may have ended in the gap than it has offsets for abort markers.
fn lacks_room(loss: &Loss) -> bool {
    loss.transactions.iter().any(|lost| lost.fate == TransactionFate::LeftOpen)
}

fn describe(loss: &Loss) -> String {
    let (first, last) = (loss.offsets.start.get(), loss.offsets.end.get() - 1);
    let offsets = match last - first {
        ..0 => format!("no offset that is known to be in use, at {first}"),
        0 => format!("offset {first}"),
        _ => format!("offsets {first} to {last}"),
    };
    match loss.segment.as_ref().and_then(|path| path.file_name()) {
        Some(file) => {
            let (bytes, position) = (loss.bytes.end - loss.bytes.start, loss.bytes.start);
            format!("{offsets}: {bytes} damaged bytes at position {position} of {}", file.display())
        }
        None => format!("{offsets}: a segment is missing or too short"),
    }
}
