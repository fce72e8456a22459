//! The log says what was decided about a partition, and why. tests/observe/test_decisions.py has groups and transactions.

use stream_embedded::{Cluster, on_both_hosts};

use crate::replication::hold_write;

#[test]
fn a_frozen_follower_leaves_and_rejoins_the_isr() {
    on_both_hosts(async || {
        let cluster = Cluster::of_three("replica.lag.time.max.ms=2000").await;
        cluster.create_topic("orders", &[&[1, 2]], "min.insync.replicas=2").await;
        cluster.produce("orders", 0, "first").await;
        let pause = hold_write(&cluster, 2, "orders").await;
        cluster.wait_for_line("node 1 INFO broker 2 has not caught up for 2000 ms (replica.lag.time.max.ms); removing it from the ISR of orders-0").await;
        cluster.wait_for_line("node 1 INFO ISR shrinks: broker 2 lags").await;
        drop(pause);
        cluster.wait_for_line("node 1 INFO ISR expands: broker 2 has caught up; orders-0").await;
    });
}

#[test]
fn elections_name_their_cause_and_share_a_line() {
    on_both_hosts(async || {
        let cluster = Cluster::of_three("").await;
        cluster.create_topic("orders", &[&[3, 2][..]; 50], "").await;
        cluster.produce("orders", 49, "first").await;
        cluster.kill(&[3]).await;
        let line = cluster
            .wait_for_line(
                "node 2 INFO broker 2 elected leader: broker 3 is fenced; orders-0 (leader epoch 1, ISR [2])",
            )
            .await;
        cluster.wait_for_line("INFO fencing broker 3: ").await;
        assert!(line.ends_with(" and 45 more"), "{line}");
        cluster.start(&[3]).await;
        cluster.elect("orders", 7, 3).await;
        cluster.wait_for_line("broker 3 elected leader: it is preferred to broker 2; orders-7 ").await;
        cluster.stop(&[3]).await;
        cluster.wait_for_line("broker 2 elected leader: broker 3 is in controlled shutdown; orders-7 ").await;
    });
}
