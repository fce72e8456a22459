//! Scripts against a leader at `hanzo.version` 7: the commit rule, joins, slow replicas and reassignments.

use std::time::Duration;

use stream_types::{LeaderEpoch, Monotonic, NodeId, Offset, PartitionEpoch};

use crate::{FlushPolicy, IsrDecision, Leader, SyncReport, SyncSpeed};

const ME: NodeId = NodeId(1);
const NOW: Monotonic = Monotonic::from_millis(0);
const LAG: Duration = Duration::from_secs(30);

fn nodes(list: &str) -> Vec<NodeId> {
    list.split(',').map(|node| NodeId(node.parse().unwrap())).collect()
}

/// A report of `offset` under the leader's own policy, changed by words such as `always`, `slow` or `truncated`.
fn report(offset: Offset, flush_policy: FlushPolicy, words: &[&str]) -> SyncReport {
    let mut report = SyncReport { offset, truncations: 0, flush_policy, speed: SyncSpeed::Fast };
    for word in words {
        match *word {
            "auto" => report.flush_policy = FlushPolicy::Auto,
            "always" => report.flush_policy = FlushPolicy::Always,
            "delayed" => report.speed = SyncSpeed::Delayed,
            "slow" => report.speed = SyncSpeed::Slow,
            "truncated" => report.truncations = 1,
            other => panic!("no word {other}"),
        }
    }
    report
}

/// Node 1 leads the replicas 1 to 4 with this ISR. Each line is a step, and the high watermark and the decision after it.
///
/// ```text
/// append N | sync N | fetch NODE END SYNCED [WORD...] | report NODE SYNCED [WORD...] | review | accept NODES
/// min N | keep NODES | verify | slow | epoch N | late
/// ```
fn check(flush_policy: FlushPolicy, isr: &str, script: &str) {
    let mut leader: Leader<()> = Leader::new(ME, LeaderEpoch(0), vec![ME], Offset(0), Offset(0), flush_policy);
    leader.expect_sync_reports();
    leader.assigned(NOW, &nodes("1,2,3,4"), &nodes(isr), PartitionEpoch(0));

    for (number, line) in (1..).zip(script.lines()) {
        let (step, expected) = line.split_once("=>").unwrap();
        let words: Vec<&str> = step.split_whitespace().collect();
        let decision = run(&mut leader, &words, PartitionEpoch(number));
        assert_eq!(format!("{} {decision}", leader.high_watermark()).trim(), expected.trim(), "after {}", step.trim());
    }
}

fn run(leader: &mut Leader<()>, words: &[&str], partition_epoch: PartitionEpoch) -> String {
    let offset = |position: usize| Offset(words[position].parse().unwrap());
    let policy = leader.flush_policy;
    match words[0] {
        "append" => drop(leader.appended(offset(1))),
        "sync" => drop(leader.synced(offset(1))),
        "report" => drop(leader.record_sync(nodes(words[1])[0], 0, report(offset(2), policy, &words[3..]))),
        "fetch" => {
            leader.record_sync(nodes(words[1])[0], 0, report(offset(3), policy, &words[4..]));
            leader.fetched(NOW, nodes(words[1])[0], 0, offset(2)).unwrap();
        }
        "accept" => drop(leader.assigned(NOW, &nodes("1,2,3,4"), &nodes(words[1]), partition_epoch)),
        "min" => leader.set_min_insync_replicas(words[1].parse().unwrap()),
        "keep" => leader.set_remaining_replicas(&nodes(words[1]), words.get(2) == Some(&"unverified")),
        "epoch" => leader.begin_epoch(LeaderEpoch(words[1].parse().unwrap())),
        "late" => return describe(&leader.review_isr(NOW.plus(LAG * 2), LAG, |_| Some(0))),
        "verify" => leader.set_verified(),
        "slow" => {
            leader.set_sync_speed(SyncSpeed::Slow);
            return if leader.is_too_slow_to_lead() { "yields" } else { "stays" }.to_owned();
        }
        "review" => return describe(&leader.review_isr(NOW, LAG, |_| Some(0))),
        other => panic!("no step {other}"),
    }
    String::new()
}

fn describe(decision: &IsrDecision) -> String {
    match decision {
        IsrDecision::Keep => "keep".to_owned(),
        IsrDecision::SyncFirst(_) => "sync".to_owned(),
        IsrDecision::Propose(proposal) if proposal.ends_reassignment => "end".to_owned(),
        IsrDecision::Propose(proposal) => proposal.isr.iter().map(ToString::to_string).collect::<Vec<_>>().join(","),
    }
}

#[test]
fn of_three_members_any_two_syncs_commit_what_all_have() {
    check(
        FlushPolicy::Auto,
        "1,2,3",
        "append 30      => 0
         fetch 2 30 0   => 0
         fetch 3 25 0   => 0
         sync 10        => 0
         report 2 20    => 10
         report 3 15    => 15
         sync 30        => 20
         report 2 30    => 25
         fetch 3 30 15  => 30",
    );
}

#[test]
fn of_two_members_and_under_always_all_sync() {
    let two = "append 9 => 0\n fetch 2 9 9 => 0\n sync 5 => 5\n append 12 => 5\n sync 12 => 9";
    check(FlushPolicy::Auto, "1,2", two);
    let three = "append 9 => 0\n sync 9 => 0\n fetch 2 9 9 => 0\n fetch 3 9 4 => 4\n report 3 9 => 9";
    check(FlushPolicy::Always, "1,2,3", three);
}

#[test]
fn the_strictest_policy_applies_also_from_outside_the_isr() {
    check(
        FlushPolicy::Never,
        "1,2",
        "append 5            => 0
         fetch 2 5 0         => 5
         fetch 3 0 0 auto    => 5
         append 9            => 5
         fetch 2 9 9         => 5
         sync 9              => 9",
    );
}

#[test]
fn a_report_from_before_a_truncation_is_ignored() {
    check(
        FlushPolicy::Auto,
        "1,2",
        "append 9                => 0
         fetch 2 9 9             => 0
         fetch 2 9 2 truncated   => 0
         report 2 9              => 0
         sync 9                  => 2
         report 2 7 truncated    => 7
         fetch 2 9 2 truncated   => 7",
    );
}

#[test]
fn a_replica_that_is_added_again_counts_its_truncations_anew() {
    let script = "append 9 => 0\n sync 9 => 0\n fetch 2 9 2 truncated => 2\n epoch 1 => 2\n fetch 2 9 9 => 9";
    check(FlushPolicy::Auto, "1,2", script);
}

#[test]
fn a_member_that_falls_silent_before_it_reports_its_sync_leaves() {
    let script =
        "append 9 => 0\n sync 9 => 0\n fetch 2 9 9 => 0\n fetch 3 9 0 SPEED => 0\n review => 0 keep\n late => 0 NEXT";
    check(FlushPolicy::Always, "1,2,3", &script.replace("SPEED", "").replace("NEXT", "1,2"));
    check(FlushPolicy::Always, "1,2,3", &script.replace("SPEED", "delayed").replace("NEXT", "keep"));
}

#[test]
fn a_follower_joins_by_its_log_end_unless_another_member_lacks_a_sync() {
    check(
        FlushPolicy::Auto,
        "1,2",
        "append 9        => 0
         sync 9          => 0
         fetch 2 9 9     => 9
         fetch 3 9 0     => 9
         fetch 4 9 0     => 9
         review          => 9 1,2,3
         accept 1,2,3    => 9
         review          => 9 keep
         report 4 9      => 9
         review          => 9 1,2,3,4",
    );
}

#[test]
fn under_always_and_below_min_isr_a_follower_syncs_before_it_joins() {
    let script = "append 9 => 0\n sync 9 => 9\n MIN => 9\n fetch 2 9 0 => 9\n review => 9 keep\n report 2 9 => 9\n review => 9 1,2";
    check(FlushPolicy::Always, "1", &script.replace("MIN", "min 1"));
    check(FlushPolicy::Auto, "1", &script.replace("MIN", "min 2"));
}

#[test]
fn the_rule_holds_for_the_current_and_the_proposed_isr() {
    // While the third member joins, the two that may stay alone both sync.
    check(
        FlushPolicy::Auto,
        "1,2",
        "fetch 2 0 0     => 0
         fetch 3 0 0     => 0
         review          => 0 1,2,3
         append 9        => 0
         sync 9          => 0
         fetch 3 9 9     => 0
         fetch 2 9 0     => 0
         accept 1,2,3    => 9",
    );
}

#[test]
fn a_slow_follower_leaves_only_beside_two_fast_members() {
    check(
        FlushPolicy::Auto,
        "1,2,3",
        "fetch 3 0 0 slow       => 0
         fetch 2 0 0            => 0
         review                 => 0 keep
         append 9               => 0
         fetch 2 9 0 delayed    => 0
         review                 => 0 keep
         fetch 2 9 0            => 0
         min 3                  => 0
         review                 => 0 keep
         min 2                  => 0
         review                 => 0 1,2
         accept 1,2             => 0
         fetch 3 9 9 slow       => 0
         review                 => 0 keep
         fetch 3 9 9            => 0
         review                 => 0 1,2,3",
    );
}

#[test]
fn a_slow_leader_yields_only_to_two_fast_members() {
    check(
        FlushPolicy::Auto,
        "1,2,3",
        "append 9               => 0
         fetch 2 9 9            => 0
         fetch 3 9 9 delayed    => 9
         slow                   => 9 stays
         fetch 3 9 9            => 9
         slow                   => 9 yields",
    );
}

#[test]
fn a_reassignment_ends_when_the_remaining_replicas_have_synced_a_fixed_offset() {
    check(
        FlushPolicy::Auto,
        "1,2,3",
        "append 9        => 0
         fetch 2 9 0     => 0
         fetch 3 9 9     => 0
         keep 1,2        => 0
         review          => 0 sync
         sync 9          => 0
         review          => 0 keep
         append 20       => 0
         report 2 9      => 9
         review          => 9 end",
    );
    let single =
        "append 9 => 0\n keep 1 unverified => 0\n sync 9 => 0\n review => 0 keep\n verify => 0\n review => 0 end";
    check(FlushPolicy::Never, "1,2", single);
}
