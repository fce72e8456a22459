//! Copies from one broker of the source, with one request at a time for all its partitions.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use stream_mirror::{BatchSummary, Query, Response, Urgency};
use stream_types::Now;
use tokio::time::sleep;

use super::Mirrors;
use super::leaders::Led;
use super::routes::RECONNECT_BACKOFF;
use super::source_leader::{Requested, SourceLeader};

const FETCH_BYTES_MAX: i64 = 8 * 1024 * 1024;
const PARTITION_BYTES_MAX: i64 = 4 * 1024 * 1024;
const FETCH_WAIT_MAX: Duration = Duration::from_millis(500);
/// The first wait while a partition is left out for a backoff or a commit. It doubles as long as nothing is copied.
const FETCH_WAIT_MIN: Duration = Duration::from_millis(2);
/// After a smaller response the fetcher lingers: a request for each batch would cost both clusters more than the batches.
const SMALL_RESPONSE_BYTES: usize = 256 * 1024;
const LINGER: Duration = Duration::from_millis(20);
/// After so long without room in a response, a partition goes first.
const STARVATION_TIME: Duration = Duration::from_secs(30);
/// Under a throttle, a fetcher that is ahead of this broker's others leaves them this much of the time.
const YIELD_TIME: Duration = Duration::from_millis(500);

struct Fetcher {
    mirrors: Arc<Mirrors>,
    node: i32,
}

pub(super) async fn run(mirrors: Arc<Mirrors>, node: i32) {
    let fetcher = Fetcher { mirrors, node };
    loop {
        let Err(error) = fetcher.copy().await;
        for led in fetcher.partitions() {
            led.state.lock().machine.on_error(fetcher.mirrors.context.clock.monotonic(), error.clone());
        }
        fetcher.mirrors.needs_routes.notify_one();
        sleep(RECONNECT_BACKOFF).await;
    }
}

fn urgency(led: &Led, now: Now) -> Urgency {
    let mut state = led.state.lock();
    if !state.machine.is_behind() {
        state.served_at = now.monotonic;
    }
    match now.monotonic.since(state.served_at) >= STARVATION_TIME {
        true => Urgency::Starved,
        false => state.machine.urgency(now.wall, state.retention_ms),
    }
}

impl Fetcher {
    fn partitions(&self) -> Vec<Arc<Led>> {
        let mut partitions = self.mirrors.all_led();
        partitions.retain(|led| led.state.lock().source_leader == Some(self.node));
        partitions
    }

    async fn copy(&self) -> Result<Infallible, String> {
        let clock = self.mirrors.context.clock;
        loop {
            let leader = SourceLeader::connect(&self.mirrors.context, self.node).await?;
            self.partitions().iter().for_each(|led| led.state.lock().machine.check_again());
            let mut short_wait = FETCH_WAIT_MIN;
            // Until the SASL session has to be renewed.
            while leader.is_usable() {
                let pause = self.mirrors.throttle.room_after(clock.monotonic());
                if !pause.is_zero() {
                    // In parts, because the limit may be lifted.
                    sleep(pause.min(FETCH_WAIT_MAX)).await;
                    continue;
                }
                if self.mirrors.bytes_per_second().is_some() && self.is_ahead_of_others() {
                    sleep(YIELD_TIME).await;
                }
                let bytes = self.exchange(&leader, short_wait).await?;
                self.mirrors.throttle.copied(clock.monotonic(), bytes);
                short_wait = if bytes > 0 { FETCH_WAIT_MIN } else { (short_wait * 2).min(FETCH_WAIT_MAX) };
                if (1..SMALL_RESPONSE_BYTES).contains(&bytes) {
                    sleep(LINGER).await;
                }
            }
        }
    }

    /// Sends what the machines request. Returns the bytes that were fetched.
    async fn exchange(&self, leader: &SourceLeader, short_wait: Duration) -> Result<usize, String> {
        let (now, partitions) = (self.mirrors.context.clock.now(), self.partitions());
        let (mut fetches, mut epochs, mut bounds) = (Vec::new(), Vec::new(), Vec::new());
        for led in &partitions {
            let state = led.state.lock();
            let Some(request) = state.machine.request(now) else { continue };
            let list = match request.query {
                Query::Fetch(_) => &mut fetches,
                Query::EpochEnd(_) => &mut epochs,
                Query::Bounds => &mut bounds,
            };
            list.push(Requested { led: Arc::clone(led), request, own_last: None });
        }
        if !epochs.is_empty() {
            self.deliver(leader.epoch_ends(&epochs).await?).await;
        }
        if !bounds.is_empty() {
            self.deliver(leader.bounds(&bounds).await?).await;
        }
        let mut fetches = self.with_last_batches(fetches).await;
        if fetches.is_empty() {
            sleep(short_wait).await;
            return Ok(0);
        }
        fetches.sort_by_cached_key(|it| urgency(&it.led, now));
        let wait = if fetches.len() < partitions.len() { short_wait } else { FETCH_WAIT_MAX };
        let (bytes_max, partition_bytes_max) = self.response_limits(&partitions);
        let responses = leader.fetch(&fetches, wait, bytes_max as i32, partition_bytes_max as i32).await?;
        let mut bytes = 0;
        for (requested, response) in &responses {
            let Response::Records(fetched) = response else { continue };
            bytes += fetched.records.len();
            if fetched.is_first || stream_codec::batch::Batch::parse(&fetched.records).is_ok() {
                requested.led.state.lock().served_at = now.monotonic;
            }
        }
        self.deliver(responses).await;
        Ok(bytes)
    }

    /// For a response, and for each of its partitions. A throttled one has room for the more urgent half of those that are behind.
    fn response_limits(&self, partitions: &[Arc<Led>]) -> (i64, i64) {
        let Some(rate) = self.mirrors.bytes_per_second() else { return (FETCH_BYTES_MAX, PARTITION_BYTES_MAX) };
        let behind = partitions.iter().filter(|led| led.state.lock().machine.is_behind()).count().max(1) as i64;
        let share = ((rate / 4).min(FETCH_BYTES_MAX) / behind).clamp(1, PARTITION_BYTES_MAX);
        (share * ((behind + 1) / 2), share)
    }

    /// Whether this broker's most urgent partition is another fetcher's, which shares the throttle with this one.
    fn is_ahead_of_others(&self) -> bool {
        let now = self.mirrors.context.clock.now();
        let behind = self.mirrors.all_led().into_iter().filter(|led| led.state.lock().machine.is_behind());
        let first = behind.min_by_key(|led| urgency(led, now));
        first.is_some_and(|led| led.state.lock().source_leader.is_some_and(|node| node != self.node))
    }

    /// Reads the batches that are to be compared. A partition that cannot be read is left out.
    async fn with_last_batches(&self, mut fetches: Vec<Requested>) -> Vec<Requested> {
        if !fetches.iter().any(|it| it.request.compares()) {
            return fetches;
        }
        let now = self.mirrors.context.clock.monotonic();
        let read = move |it: &mut Requested| {
            let Some(reader) = it.led.partition.reader() else { return false };
            let last = BatchSummary::before(reader, it.request.log_end).map(|last| it.own_last = last);
            last.map_err(|error| {
                it.led.state.lock().machine.on_error(now, format!("cannot read the log here: {error}"))
            })
            .is_ok()
        };
        let reading = tokio::task::spawn_blocking(move || {
            fetches.retain_mut(|it| !it.request.compares() || read(it));
            fetches
        });
        reading.await.unwrap_or_default()
    }

    async fn deliver(&self, responses: Vec<(&Requested, Response)>) {
        let (now, mut appends) = (self.mirrors.context.clock.now(), Vec::new());
        for (Requested { led, request, .. }, response) in responses {
            if matches!(response, Response::Error(_)) {
                self.mirrors.needs_routes.notify_one();
            }
            let append = led.state.lock().machine.on_response(now, *request, response);
            appends.extend(append.map(|append| self.mirrors.append(led, append)));
        }
        join_all(appends).await;
    }
}
