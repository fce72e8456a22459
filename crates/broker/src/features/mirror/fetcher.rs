//! Copies from one broker of the source, with one request at a time for all its partitions.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use stream_mirror::{BatchSummary, Query, Response};
use tokio::time::sleep;

use super::Mirrors;
use super::leaders::Led;
use super::routes::RECONNECT_BACKOFF;
use super::source_leader::{Requested, SourceLeader};

const FETCH_BYTES_MAX: i64 = 8 * 1024 * 1024;
const FETCH_WAIT_MAX: Duration = Duration::from_millis(500);
/// The first wait while a partition is left out for a backoff or a commit. It doubles as long as nothing is copied.
const FETCH_WAIT_MIN: Duration = Duration::from_millis(2);
/// After a smaller response the fetcher lingers: a request for each batch would cost both clusters more than the batches.
const SMALL_RESPONSE_BYTES: usize = 256 * 1024;
const LINGER: Duration = Duration::from_millis(20);
/// One Fetch in so many ignores retention, so that no topic starves.
const FAIR_TURN: u64 = 4;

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
        let (mut fetches, mut epochs, mut bounds, mut turn) = (Vec::new(), Vec::new(), Vec::new(), 0);
        for led in &partitions {
            let state = led.state.lock();
            turn = turn.max(state.served_turn + 1);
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
        fetches.sort_by_cached_key(|it| {
            let state = it.led.state.lock();
            (if turn.is_multiple_of(FAIR_TURN) { 0 } else { state.retention_ms }, state.served_turn)
        });
        let wait = if fetches.len() < partitions.len() { short_wait } else { FETCH_WAIT_MAX };
        let bytes_max =
            self.mirrors.bytes_per_second().map_or(FETCH_BYTES_MAX, |rate| (rate / 4).clamp(1, FETCH_BYTES_MAX));
        let responses = leader.fetch(&fetches, wait, bytes_max as i32).await?;
        let mut bytes = 0;
        for (requested, response) in &responses {
            let Response::Records(fetched) = response else { continue };
            bytes += fetched.records.len();
            if fetched.is_first || stream_codec::batch::Batch::parse(&fetched.records).is_ok() {
                requested.led.state.lock().served_turn = turn;
            }
        }
        self.deliver(responses).await;
        Ok(bytes)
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
