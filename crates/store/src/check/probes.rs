//! The requests of each probe. One that passes returns what it has seen.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{Defect, Speed};
use crate::checksum::PROBE_KEY;
use crate::client::Client;
use crate::multipart::Multipart;
use crate::{Created, ObjectInfo, PART_BYTES, Store, StoreError};

/// An object of the tail that is nearly full, the share of a partition that catches up, and one more batch.
pub(super) const LARGEST_PUT_BYTES: usize = 2 * PART_BYTES + (1 << 20);
/// A server that checks the condition before it writes lets several win only now and then.
const RACES: usize = 16;
/// Few, because a server may queue them with a backoff: SeaweedFS holds the third for 4.5 s, and the eighth for 35 s.
const RACERS: usize = 3;
const SMALL_BYTES: usize = 4096;
const LATENCY_READS: usize = 5;
const LISTED: usize = 7;
const PAGE_SIZE: usize = 2;
const PARALLEL_PUTS: usize = 8;
/// Each of them has what one request uploads in this time, so that together they end soon on a slow link too (seconds).
const PARALLEL_PUT_SECONDS: f64 = 0.5;
/// A continuous backup uploads a record with the tail, and again with the next checkpoint.
const UPLOADS_OF_A_RECORD: f64 = 2.0;

type Seen = Result<String, Defect>;

pub(super) struct Probes {
    store: Store,
    /// Every key whose write was attempted.
    keys: Mutex<BTreeSet<String>>,
    speed: Mutex<Speed>,
}

impl Probes {
    pub(super) fn new(store: Store) -> Probes {
        Probes { store, keys: Mutex::default(), speed: Mutex::default() }
    }

    pub(super) fn has_written(&self) -> bool {
        !self.keys.lock().is_empty()
    }

    pub(super) fn speed(&self) -> Speed {
        *self.speed.lock()
    }

    pub(super) async fn access(&self) -> Seen {
        require(self.is_missing("absent").await?, "it returns an object that was never written")?;
        Ok("a missing object is reported as missing".to_owned())
    }

    pub(super) async fn delete(&self) -> Seen {
        // A store that refuses this is left without any object.
        self.store.delete("absent").await?;

        let key = self.put("deleted", content(0, SMALL_BYTES)).await?;
        self.store.delete(&key).await?;
        require(self.is_missing(&key).await?, "a deleted object can still be read")?;
        Ok("an object was written and deleted".to_owned())
    }

    pub(super) async fn overwrite(&self) -> Seen {
        // A broker looks for many objects before they exist.
        require(self.is_missing("replaced").await?, "it returns an object that was never written")?;

        for version in 0..2 {
            let key = self.put("replaced", content(version, SMALL_BYTES)).await?;
            let is_found = !self.is_missing(&key).await?;
            require(is_found, "an object that was missing before its write is still reported as missing")?;
            require(self.store.get(&key).await? == content(version, SMALL_BYTES), "a read misses the last write")?;
        }

        let mut times = Vec::new();
        for _ in 0..LATENCY_READS {
            let began = Instant::now();
            self.store.get("replaced").await?;
            times.push(began.elapsed());
        }
        times.sort_unstable();
        self.speed.lock().latency_ms = Some(rounded(times[LATENCY_READS / 2].as_secs_f64() * 1e3));
        Ok("a read returns the last write".to_owned())
    }

    pub(super) async fn conditional_create(&self) -> Seen {
        // All end before any error counts, so that none arrives after the cleanup.
        join_all((0..RACES).map(|number| self.race(number))).await.into_iter().collect::<Result<(), _>>()?;
        Ok(format!("one of {RACERS} racing creates succeeded, {RACES} times"))
    }

    async fn race(&self, number: usize) -> Result<(), Defect> {
        let key = self.key(&format!("race-{number}"));
        let create = |racer| self.store.create(&key, content(racer, SMALL_BYTES));
        let outcomes = join_all((0..RACERS).map(create)).await.into_iter().collect::<Result<Vec<_>, _>>()?;

        let winners: Vec<usize> = (0..RACERS).filter(|racer| outcomes[*racer] == Created::Stored).collect();
        let [winner] = winners[..] else {
            return Err(Defect::Wrong(format!("{} of {RACERS} racing creates of one object succeeded", winners.len())));
        };

        let is_kept = create(RACERS).await? == Created::Exists(content(winner, SMALL_BYTES));
        require(is_kept, "a create has replaced an existing object")
    }

    pub(super) async fn ranges(&self) -> Seen {
        let whole = content(0, SMALL_BYTES);
        let key = self.put("ranges", whole.clone()).await?;

        require(self.store.size(&key).await? == SMALL_BYTES as u64, "it reports a wrong size")?;
        require(self.store.get_range(&key, 1000..3000).await? == whole[1000..3000], "it returns a wrong range")?;
        require(self.store.get_suffix(&key, 100).await? == whole[SMALL_BYTES - 100..], "it returns a wrong suffix")?;
        let longer = self.store.get_suffix(&key, 2 * SMALL_BYTES).await?;
        require(longer == whole, "it does not return the whole object for a longer suffix")?;
        Ok("the middle and the end of an object were read".to_owned())
    }

    pub(super) async fn listing(&self) -> Seen {
        let put = async |number| self.put(&format!("listed/{}/{number}", number % 2), content(0, 16)).await;
        let written = join_all((0..LISTED).map(put)).await.into_iter().collect::<Result<BTreeSet<_>, _>>()?;

        let listed = self.list("listed").await?;
        require(listed == written, &format!("it lists {} objects, not the {LISTED} that were written", listed.len()))?;
        Ok(format!("{LISTED} objects were listed in pages of {PAGE_SIZE}"))
    }

    pub(super) async fn large_put(&self) -> Seen {
        let whole = content(0, LARGEST_PUT_BYTES);
        let began = Instant::now();
        let key = self.put("large", whole.clone()).await?;
        self.speed.lock().upload_mb_per_second = Some(mb_per_second(whole.len(), began));

        require(self.store.size(&key).await? == whole.len() as u64, "it has stored only a part of the object")?;
        Ok(format!("{} MiB in one request", LARGEST_PUT_BYTES >> 20))
    }

    pub(super) async fn multipart(&self) -> Seen {
        let whole = content(0, PART_BYTES + SMALL_BYTES);
        let key = self.key("multipart");
        let upload = async || {
            let mut upload = self.store.upload(&key);
            upload.write(whole.clone()).await?;
            upload.finish().await
        };
        match upload().await {
            // As in a broker, the next upload has the other checksum setting.
            Err(error) if error.is_bad_request() => upload().await?,
            uploaded => uploaded?,
        }

        let began = Instant::now();
        let stored = self.store.get_large(&key).await?;
        self.speed.lock().download_mb_per_second = Some(mb_per_second(stored.len(), began));
        require(stored == whole, "the object differs from its parts")?;
        Ok("two parts were uploaded, and read back".to_owned())
    }

    pub(super) async fn abort(&self) -> Seen {
        let key = self.key("aborted");
        let mut upload = Multipart::start(&self.store, &key).await?;
        upload.put_small_part(&self.store, content(0, SMALL_BYTES).into()).await?;
        upload.abort().await?;

        require(self.is_missing(&key).await?, "an upload that was not completed has made an object")?;
        Ok("an aborted upload leaves no object".to_owned())
    }

    pub(super) async fn copy(&self) -> Seen {
        if !self.store.root.client().await?.can_copy() {
            return Ok("not needed: brokers upload instead in this kind of store".to_owned());
        }

        let original = self.put("original", content(0, SMALL_BYTES)).await?;
        let key = self.key("copy");
        self.store.request(|| self.store.copy(&original, &key)).await?;
        let is_copied = !self.is_missing(&key).await? && self.store.get(&key).await? == content(0, SMALL_BYTES);
        require(is_copied, "it reports a copy that it has not made")?;
        Ok("the store has copied an object".to_owned())
    }

    /// Runs a broker's probe of CRC64NVME. Whether the store takes SHA-256, the earlier probes have taught the client.
    pub(super) async fn checksums(&self) -> Seen {
        let bucket = match self.store.root.client().await? {
            Client::Bucket(bucket) if bucket.can_send_checksums() => bucket,
            _ => return Ok("not sent to this kind of store".to_owned()),
        };

        self.key(PROBE_KEY);
        self.store.run_crc_probe(&bucket).await?;

        let Some(reason) = bucket.crc.why_off() else {
            return Ok(
                "uploads carry a CRC64NVME checksum, which the store verifies, and an unsigned payload".to_owned()
            );
        };
        if !bucket.puts_have_checksum.load(Ordering::Relaxed) {
            return Err(StoreError::Other("it rejects the checksum header".to_owned()).into());
        }
        Ok(format!("uploads carry a SHA-256 checksum, because {reason}"))
    }

    pub(super) async fn parallel_puts(&self) -> Seen {
        let of_one = self.speed().upload_mb_per_second.unwrap_or_default() * 1e6 * PARALLEL_PUT_SECONDS;
        let object = content(0, (of_one as usize).clamp(SMALL_BYTES, PART_BYTES / 2) / 8 * 8);
        let put = async |number| self.put(&format!("parallel-{number}"), object.clone()).await;

        // All end before any error counts, so that none arrives after the cleanup.
        let began = Instant::now();
        join_all((0..PARALLEL_PUTS).map(put)).await.into_iter().collect::<Result<Vec<_>, _>>()?;
        let together = mb_per_second(PARALLEL_PUTS * object.len(), began);

        let speed = &mut *self.speed.lock();
        speed.parallel_upload_mb_per_second = Some(together);
        speed.backup_mb_per_second = Some(rounded(together / UPLOADS_OF_A_RECORD));
        Ok(format!("{PARALLEL_PUTS} objects were uploaded at once"))
    }

    pub(super) async fn clean_up(&self) -> Seen {
        let keys = self.keys.lock().clone();
        try_join_all(keys.iter().map(|key| self.store.delete(key))).await?;

        // A listing that fails has its own result.
        let left = self.store.keys("").await.unwrap_or_default().len();
        require(left == 0, &format!("{} still lists {left} deleted objects", self.store.url()))?;
        Ok("the objects of this check are deleted".to_owned())
    }

    fn key(&self, key: &str) -> String {
        self.keys.lock().insert(key.to_owned());
        key.to_owned()
    }

    async fn put(&self, key: &str, bytes: Bytes) -> Result<String, StoreError> {
        let key = self.key(key);
        self.store.put(&key, bytes).await.map(|()| key)
    }

    async fn is_missing(&self, key: &str) -> Result<bool, StoreError> {
        match self.store.get(key).await {
            Err(StoreError::NotFound { .. }) => Ok(true),
            read => read.map(|_| false),
        }
    }

    async fn list(&self, directory: &str) -> Result<BTreeSet<String>, StoreError> {
        let mut keys = BTreeSet::new();
        let mut add = |object: ObjectInfo| {
            keys.insert(object.key);
            Ok(())
        };
        self.store.visit_in_pages(directory, Some(PAGE_SIZE), &mut add).await?;
        Ok(keys)
    }
}

fn require(holds: bool, otherwise: &str) -> Result<(), Defect> {
    if holds { Ok(()) } else { Err(Defect::Wrong(otherwise.to_owned())) }
}

/// Bytes that differ by their position and by `seed`, and hardly compress. `size` is a multiple of eight.
fn content(seed: usize, size: usize) -> Bytes {
    let word = |index: usize| ((seed << 24) as u64 + index as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes();
    (0..size / 8).flat_map(word).collect()
}

fn mb_per_second(bytes: usize, began: Instant) -> f64 {
    rounded(bytes as f64 / 1e6 / began.elapsed().as_secs_f64())
}

fn rounded(value: f64) -> f64 {
    (value * 10.0).round() / 10.0
}
