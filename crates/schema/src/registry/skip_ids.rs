//! Ids skip ahead when `_schemas` may have lost its newest records, as in a restore.
//!
//! Clients cache ids, and records name them. If a lost id were issued again, they would decode with the wrong schema.
//!
//! Ids continue in a later block of a million: one further for each restore since the last change, so that two restores
//! of one backup get different blocks. Nothing counts the restores of a volume snapshot, so the time separates those: it
//! chooses the start within the block.

use stream_types::WallMillis;

use super::{Decision, Registry, RegistryError, Request, SchemaRecord, record};

/// There are ids for 2,000 restores.
const BLOCK_IDS: i64 = 1_000_000;
/// The most ids that a context is assumed to have issued after the backup.
const LOST_IDS_MAX: i64 = 100_000;
/// The start within a block moves by one each second, and wraps at this after almost six days.
const START_SPREAD: i64 = 500_000;
/// A higher count skips no further, so that a wrong one cannot use the ids up.
const RESTORES_MAX: u32 = 100;

// Otherwise two restores in a row would skip more blocks than a later restore of the first backup counts.
const _: () = assert!(START_SPREAD + 2 * LOST_IDS_MAX < BLOCK_IDS);

impl Registry {
    /// As [`Registry::decide`], if `_schemas` was restored so many times since its last record. The records of a change
    /// then begin with one that skips ids.
    ///
    /// # Errors
    /// Why the change is refused.
    pub fn decide_after_restores(
        &self,
        request: &Request,
        restores: u32,
        now: WallMillis,
    ) -> Result<Decision, RegistryError> {
        if restores == 0 {
            return self.decide(request);
        }

        let skip = self.skip_record(restores, now);
        let mut skipped = self.clone();
        skipped.replay(&skip.key, skip.value.as_deref()).expect("the registry reads its own record");

        // Every change carries it, not only a registration: after any record, the log no longer shows the restore.
        let mut decision = skipped.decide(request)?;
        if !decision.records.is_empty() {
            decision.records.insert(0, skip);
        }
        Ok(decision)
    }

    fn skip_record(&self, restores: u32, now: WallMillis) -> SchemaRecord {
        let skip = |id_max: i32| skip_ahead(id_max.max(self.id_floor), restores, now);
        let contexts = self.contexts.iter().map(|(name, context)| (&**name, skip(context.id_max)));
        record::highest_ids(contexts, skip(0))
    }
}

/// The id after which a context continues.
fn skip_ahead(id_max: i32, restores: u32, now: WallMillis) -> i32 {
    let id_max = i64::from(id_max);
    let block = (id_max + LOST_IDS_MAX) / BLOCK_IDS + i64::from(restores.min(RESTORES_MAX));
    let start = block * BLOCK_IDS + (now.0 / 1_000).rem_euclid(START_SPREAD);

    // An import may have left few ids. Half of them stay.
    let halfway = id_max.midpoint(i64::from(i32::MAX));
    i32::try_from(start.min(halfway)).expect("it is between two ids")
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: WallMillis = WallMillis(1_800_000_123_000);

    #[test]
    fn restores_of_one_backup_and_of_later_ones_continue_at_different_ids() {
        let first = skip_ahead(7, 1, NOW);
        assert_eq!(first, 1_000_123);
        assert_eq!(skip_ahead(7, 1, WallMillis(NOW.0 + 60_000)), first + 60);

        // A backup of the restored cluster is restored, and then the first backup again, with a clock that was reset.
        let second = skip_ahead(first + 50_000, 1, NOW);
        assert_eq!(second, 2_000_123);
        assert_eq!(skip_ahead(7, 3, WallMillis(0)), 3_000_000);

        assert_eq!(skip_ahead(999_999, 1, WallMillis(0)), 2_000_000, "lost ids may reach into the next block");
    }

    #[test]
    fn no_skip_uses_the_ids_up() {
        assert_eq!(skip_ahead(7, u32::MAX, WallMillis(-1_000)), 100_499_999);
        assert_eq!(skip_ahead(i32::MAX - 10, 1, NOW), i32::MAX - 5);
        assert_eq!(skip_ahead(i32::MAX, 1, NOW), i32::MAX);
    }
}
