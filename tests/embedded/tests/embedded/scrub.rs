//! When the scrub's passes come.

use std::fs;
use std::time::Duration;

use stream_embedded::{Scratch, eventually, on_virtual_host};
use tokio::time::sleep;

use crate::backup::TIERING;
use crate::repair::{one_node, write_segments};

/// The first pass comes after 4 s, a retry after 32 s, and the pass after a completed one after 338 s.
const RATE: &str = "hanzo.scrub.bytes.per.second=134217728";
const FOUND: &str = "the scrub found damage";

#[test]
fn only_a_completed_pass_is_followed_by_the_long_pause() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = one_node(&format!("{TIERING} {RATE} {}", scratch.store("store"))).await;
        write_segments(&cluster, &[1], "remote.storage.enable=true").await;
        eventually("three segments are tiered", async || scratch.tiered_records("store").len() >= 12).await;
        sleep(Duration::from_secs(5)).await;
        let files = scratch.files("store").into_iter();
        let index = files.filter(|path| path.extension().is_some_and(|it| it == "index")).min().unwrap();

        // The store is away during the first pass.
        cluster.stop(&[1]).await;
        fs::remove_file(&index).unwrap();
        fs::rename(scratch.path("store"), scratch.path("away")).unwrap();
        cluster.start(&[1]).await;
        sleep(Duration::from_secs(20)).await;
        fs::rename(scratch.path("away"), scratch.path("store")).unwrap();
        sleep(Duration::from_secs(60)).await;
        assert!(index.exists(), "the interrupted pass was not retried");

        fs::remove_file(&index).unwrap();
        assert!(cluster.flip_bit(1, "orders-0", 5));
        sleep(Duration::from_secs(200)).await;
        assert!(!index.exists(), "the next pass came early");
        assert_eq!(cluster.logged(FOUND), Vec::<String>::new());

        sleep(Duration::from_secs(140)).await;
        cluster.wait_for_line(FOUND).await;
        eventually("the next pass repairs the index", async || index.exists()).await;
    });
}
