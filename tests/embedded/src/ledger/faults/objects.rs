//! Damage in the object store, which only the scrub finds.

use std::path::PathBuf;

use stream_sim::random::Random;

use super::damage::flip_any_bit;
use super::for_at_most;
use crate::eventually;
use crate::ledger::{Run, sleep_ms};

/// At the ledger's rate of the scrub.
const STORE_SCRUB_PERIOD_MS_MAX: u64 = 20_000;

impl Run {
    /// Flips a bit in the index of a tiered segment, which is derived and so has no last copy. The audit reads through it.
    pub(super) async fn damage_tiered_index(&self, random: &mut Random) {
        // A failed read stays in the status until its consumer retries, or for three minutes, and the sampling consumer does not retry.
        self.reads_the_past.set(false);
        self.is_idle.set([true; 2]);
        sleep_ms(100).await;
        if let Some((path, damaged)) = self.damage_object(".index", random) {
            let is_replaced = async || std::fs::read(&path).ok().as_ref() != Some(&damaged);
            // The index of a segment that has expired is not repaired.
            for_at_most(STORE_SCRUB_PERIOD_MS_MAX, eventually("the index is rebuilt", is_replaced)).await;
        }
        self.reads_the_past.set(true);
    }

    /// The disks still have the records. Once the scrub has passed, a restore must not need the damaged object.
    pub(super) fn damage_backup(&self, random: &mut Random) {
        for _ in 0..4 {
            self.damage_object("backup/data/", random);
        }
        self.store_recovers_at
            .set(tokio::time::Instant::now() + std::time::Duration::from_millis(STORE_SCRUB_PERIOD_MS_MAX));
    }

    /// Returns its path and its new content.
    fn damage_object(&self, name_part: &str, random: &mut Random) -> Option<(PathBuf, Vec<u8>)> {
        let mut objects = self.scratch.files(&format!("{}-store", self.names[0]));
        // An upload in progress has a number sign.
        objects.retain(|path| path.to_str().is_some_and(|path| path.contains(name_part) && !path.contains('#')));
        let path = (!objects.is_empty()).then(|| random.pick(&objects))?;
        let mut content = std::fs::read(path).ok()?;
        flip_any_bit(&mut content, random);
        std::fs::write(path, &content).expect("the store is writable");
        self.cluster.note(format_args!("flip a bit in the object {}", path.display()));
        Some((path.clone(), content))
    }
}
