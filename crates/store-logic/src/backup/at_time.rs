//! Which backup of a broker shows a given time. Ids always rise, but the recorded times fall back when a clock is corrected.

use stream_types::WallMillis;

use super::keys::BackupId;

/// A time this close after a backup names that backup (milliseconds).
const EXACT_MS: i64 = 2_000;
/// The last backup before a clock went back counts as current for this long (milliseconds).
const CURRENT_MS: i64 = 60_000;

/// The clock showed the time twice. These are the times of the last backup before each occasion.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AmbiguousTime(pub WallMillis, pub WallMillis);

/// The last backup up to `at`, out of all that a broker keeps, in the order of their ids.
///
/// # Errors
/// When two backups could be meant.
pub fn backup_at(backups: &[(BackupId, WallMillis)], at: WallMillis) -> Result<Option<BackupId>, AmbiguousTime> {
    let periods = backups.chunk_by(|one, next| one.1 <= next.1);
    let candidate = |period: &[(BackupId, WallMillis)]| {
        let index = period.iter().rposition(|(_, time)| *time <= at)?;
        Some((period[index], period[0].1, index + 1 == period.len()))
    };
    let candidates: Vec<_> = periods.filter_map(candidate).collect();
    let Some((&((id, time), since, _), earlier)) = candidates.split_last() else { return Ok(None) };
    let is_exact = |time: WallMillis| at.0.saturating_sub(time.0) < EXACT_MS;
    let rival = earlier.iter().rfind(|((_, other), _, is_last)| {
        *other >= since && (!is_last || *other > time || at.0.saturating_sub(other.0) < CURRENT_MS)
    });
    match rival.map(|(rival, ..)| *rival) {
        None => Ok(Some(id)),
        Some((_, other)) if time == at || (is_exact(time) && !is_exact(other)) => Ok(Some(id)),
        Some((rival, other)) if other == at || (is_exact(other) && !is_exact(time)) => Ok(Some(rival)),
        Some((_, other)) => Err(AmbiguousTime(other, time)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The index of the backup, for times in seconds.
    fn at(times: &[i64], at: i64) -> Result<Option<u64>, AmbiguousTime> {
        let backups: Vec<_> = (0..).zip(times).map(|(id, time)| (BackupId(id), WallMillis(time * 1000))).collect();
        backup_at(&backups, WallMillis(at * 1000)).map(|id| id.map(|id| id.0))
    }

    #[test]
    fn backups_after_a_corrected_clock_are_found_by_their_own_times() {
        let times = [0, 86_460, 86_520, 180, 240];
        assert_eq!([-1, 100, 200, 300].map(|time| at(&times, time)), [Ok(None), Ok(Some(0)), Ok(Some(3)), Ok(Some(4))]);
        assert_eq!(at(&times, 86_460), Ok(Some(1)));
        assert!(at(&times, 86_490).is_err() && at(&times, 90_000).is_err());
    }

    #[test]
    fn a_time_that_the_clock_showed_twice_is_refused() {
        let times = [0, 360, 420, 180, 370, 430, 900];
        assert_eq!(at(&times, 400), Err(AmbiguousTime(WallMillis(360_000), WallMillis(370_000))));
        assert_eq!([200, 360, 370, 600].map(|time| at(&times, time)), [3, 1, 4, 5].map(|id| Ok(Some(id))));
    }
}
