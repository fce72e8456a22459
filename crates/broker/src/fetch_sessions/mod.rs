//! Fetch sessions (KIP-227): what a client reads is remembered, so that its next Fetch names only what
//! changed and its answer only what is new.
//!
//! - Session id 0 with epoch 0 asks for a session, with epoch -1 for none; another id with epoch -1
//!   closes it, with epoch 0 replaces it; an incremental Fetch carries the next epoch.
//! - An answer to an incremental Fetch leaves out partitions that have neither records nor an error
//!   nor a changed high watermark or log start.
//! - Partitions that returned records go to the end, so that none starves behind a busy one.
//! - The cache limits the number of sessions and their memory. A full cache evicts sessions that were idle for
//!   [`IDLE_BEFORE_EVICTION`], and for a follower any consumer's. Who finds no room fetches without a session.
//! - A follower has a session for each of its fetchers. A new one replaces those that it left behind when it reconnected.
//! - A follower's Fetch skips the partitions in which nothing has happened (`idle`).

mod idle;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use stream_codec::Str;
use stream_log::{Charge, MemoryBudget, Usage};
use stream_types::{ErrorCode, Monotonic, NodeId, Uuid, limits};
use stream_wire::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData};

use self::idle::IdlePartitions;

/// Kafka's `min.incremental.fetch.session.eviction.ms`.
const IDLE_BEFORE_EVICTION: Duration = Duration::from_secs(120);
/// The epoch of a request that wants no session, or no longer one.
const FINAL_EPOCH: i32 = -1;
/// The epoch of a request that wants a new session.
const INITIAL_EPOCH: i32 = 0;
/// The first version that names topics by id only.
const TOPIC_ID_VERSION: i16 = 13;
/// Sessions may take `hanzo.memory.bytes` divided by this.
const MEMORY_PART: usize = 4;
/// What a session takes for a partition, and for a topic beside its name (bytes). The nodes of their maps are half empty.
const PARTITION_BYTES: usize = 256;
const TOPIC_BYTES: usize = 352;

/// One partition as a client asked for it.
#[derive(Debug, Clone)]
pub(crate) struct RequestedPartition {
    /// The topic's name; empty where the request has ids.
    pub(crate) topic: Str,
    /// The topic's id; zero where the request has names.
    pub(crate) topic_id: Uuid,
    /// Number, offset, limits.
    pub(crate) partition: FetchPartition,
}

impl RequestedPartition {
    pub(crate) fn has_topic_of(&self, other: &RequestedPartition) -> bool {
        self.topic_id == other.topic_id && self.topic == other.topic
    }

    /// Identifies the partition. The index comes first, because it is the cheapest to compare.
    fn key(&self) -> (i32, &Uuid, &Str) {
        (self.partition.partition, &self.topic_id, &self.topic)
    }
}

/// A topic as clients name it.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Topic {
    id: Uuid,
    name: Str,
}

#[derive(Debug)]
struct CachedPartition {
    topic: Arc<Topic>,
    partition: FetchPartition,
    /// High watermark, last stable offset and log start of the last answer, and whether it required a follower to sync.
    last_sent: Option<(i64, i64, i64, bool)>,
}

impl CachedPartition {
    fn requested(&self) -> RequestedPartition {
        RequestedPartition {
            topic: self.topic.name.clone(),
            topic_id: self.topic.id,
            partition: self.partition.clone(),
        }
    }
}

/// What one client reads.
#[derive(Debug)]
pub(crate) struct FetchSession {
    /// The id that the client repeats.
    pub(crate) id: i32,
    next_epoch: i32,
    by_topic_id: bool,
    order: BTreeMap<u64, CachedPartition>,
    idle: IdlePartitions,
    /// Where in `order` or `idle` each partition is.
    places: BTreeMap<Arc<Topic>, BTreeMap<i32, u64>>,
    next_place: u64,
    /// What the keys of `places` take. A client may name any topics, also some that do not exist.
    topic_bytes: usize,
}

/// A session in use.
pub(crate) type SharedSession = Arc<Mutex<FetchSession>>;

/// How a Fetch stands to sessions.
#[derive(Debug, Clone)]
pub(crate) enum SessionContext {
    /// It has none.
    Sessionless,
    /// It began one: everything is answered.
    Full(SharedSession),
    /// It goes on with one: only news is answered.
    Incremental(SharedSession),
}

impl SessionContext {
    pub(crate) fn lock(&self) -> Option<MutexGuard<'_, FetchSession>> {
        match self {
            SessionContext::Sessionless => None,
            SessionContext::Full(session) | SessionContext::Incremental(session) => Some(session.lock()),
        }
    }
}

#[derive(Debug)]
struct Slot {
    session: SharedSession,
    last_used: Monotonic,
    /// `None` for a consumer.
    follower: Option<NodeId>,
    /// How many the session has.
    partitions: usize,
    bytes: usize,
}

#[derive(Debug)]
struct Slots {
    by_id: HashMap<i32, Slot>,
    /// Of all of them together.
    partitions: usize,
    charge: Charge,
    evictions: u64,
    rejections: u64,
}

/// For the metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct FetchSessionStats {
    pub(crate) consumers: usize,
    pub(crate) followers: usize,
    pub(crate) partitions: usize,
    pub(crate) evictions: u64,
    /// Requests for a session that found no room.
    pub(crate) rejections: u64,
}

impl Slots {
    fn remove(&mut self, id: i32) {
        if let Some(slot) = self.by_id.remove(&id) {
            self.partitions -= slot.partitions;
            self.charge.resize(self.charge.bytes() - slot.bytes);
        }
    }

    /// Makes way for a follower's new session. Its fetchers share no partition, so a session that has one of the
    /// `requested` is abandoned. Of the rest, the least recently used go if there are more than it can have fetchers.
    fn remove_abandoned(&mut self, follower: NodeId, requested: &[RequestedPartition]) {
        let mut abandoned = Vec::new();
        let mut others = Vec::new();
        for (id, slot) in self.by_id.iter().filter(|(_, slot)| slot.follower == Some(follower)) {
            let session = slot.session.lock();
            if requested.iter().any(|requested| session.contains(requested)) {
                abandoned.push(*id);
            } else {
                others.push((slot.last_used, *id));
            }
        }

        others.sort_unstable();
        abandoned.extend(others.iter().rev().skip(limits::REPLICA_FETCHERS_MAX - 1).map(|(_, id)| *id));
        for id in abandoned {
            self.remove(id);
        }
    }

    /// Evicts the least recently used session that has to give way; whether there was one.
    fn evict(&mut self, now: Monotonic, is_for_follower: bool) -> bool {
        let gives_way = |slot: &Slot| {
            now.since(slot.last_used) >= IDLE_BEFORE_EVICTION || is_for_follower && slot.follower.is_none()
        };
        let candidates = self.by_id.iter().filter(|(_, slot)| gives_way(slot));
        let Some((&id, _)) = candidates.min_by_key(|(_, slot)| slot.last_used) else { return false };
        self.remove(id);
        self.evictions += 1;
        true
    }
}

/// All sessions of this broker.
#[derive(Debug)]
pub(crate) struct FetchSessions {
    slots: Mutex<Slots>,
    slots_max: usize,
    bytes_max: usize,
    /// The most partitions that a session has ever had.
    largest: AtomicUsize,
}

impl FetchSessions {
    /// An empty cache of at most `slots_max` sessions.
    pub(crate) fn new(slots_max: usize, budget: &Arc<MemoryBudget>) -> FetchSessions {
        let charge = budget.charge(Usage::FetchSessions);
        FetchSessions {
            slots: Mutex::new(Slots { by_id: HashMap::new(), partitions: 0, charge, evictions: 0, rejections: 0 }),
            slots_max,
            bytes_max: budget.bytes_max() / MEMORY_PART,
            largest: AtomicUsize::new(0),
        }
    }

    /// Whether the session has more than so many partitions. While none ever had, this costs no lock.
    pub(crate) fn has_more_than(&self, partitions: usize, id: i32) -> bool {
        self.largest.load(Ordering::Relaxed) > partitions
            && self.slots.lock().by_id.get(&id).is_some_and(|slot| slot.partitions > partitions)
    }

    pub(crate) fn stats(&self) -> FetchSessionStats {
        let slots = self.slots.lock();
        let followers = slots.by_id.values().filter(|slot| slot.follower.is_some()).count();
        let Slots { partitions, evictions, rejections, .. } = *slots;
        FetchSessionStats { consumers: slots.by_id.len() - followers, followers, partitions, evictions, rejections }
    }

    /// Finds, makes or ends the session that `request` is about, and lists its partitions but the idle ones. `follower` is a registered broker
    /// that is authorized to replicate.
    ///
    /// # Errors
    /// FETCH_SESSION_ID_NOT_FOUND, INVALID_FETCH_SESSION_EPOCH or FETCH_SESSION_TOPIC_ID_ERROR: the
    /// client then begins a new session.
    pub(crate) fn open(
        &self,
        now: Monotonic,
        version: i16,
        follower: Option<NodeId>,
        random: impl FnMut() -> i32,
        request: FetchRequest,
    ) -> Result<(SessionContext, Vec<RequestedPartition>), ErrorCode> {
        let (id, epoch) = (request.session_id, request.session_epoch);
        if epoch == FINAL_EPOCH || epoch == INITIAL_EPOCH {
            if id != 0 {
                self.slots.lock().remove(id);
            }
            let requested = requested(request);
            if epoch == FINAL_EPOCH || requested.is_empty() || version < 7 {
                return Ok((SessionContext::Sessionless, requested));
            }
            let context = match self.insert(now, version, follower, random, &requested) {
                Some(session) => SessionContext::Full(session),
                None => SessionContext::Sessionless,
            };
            return Ok((context, requested));
        }
        let session = self.find(now, id, follower)?;
        let all = session.lock().update(version, epoch, request)?;
        let (partitions, bytes) = session.lock().size();
        self.resize(now, id, partitions, bytes)?;
        Ok((SessionContext::Incremental(session), all))
    }

    /// Records a session's new size, and evicts it if it has grown too large.
    fn resize(&self, now: Monotonic, id: i32, partitions: usize, bytes: usize) -> Result<(), ErrorCode> {
        let mut slots = self.slots.lock();
        let Slots { by_id, partitions: total, charge, .. } = &mut *slots;
        let Some(slot) = by_id.get_mut(&id) else { return Ok(()) };

        let grows = partitions > slot.partitions || bytes > slot.bytes;
        self.largest.fetch_max(partitions, Ordering::Relaxed);
        *total = *total - slot.partitions + partitions;
        charge.resize(charge.bytes() - slot.bytes + bytes);
        slot.partitions = partitions;
        slot.bytes = bytes;
        if !grows {
            return Ok(());
        }

        let is_follower = slot.follower.is_some();
        let is_too_large = partitions > limits::FETCH_PARTITIONS_MAX || bytes > self.bytes_max;
        while !is_too_large && slots.charge.bytes() > self.bytes_max && slots.evict(now, is_follower) {}
        if is_too_large || slots.charge.bytes() > self.bytes_max {
            slots.remove(id);
            slots.evictions += 1;
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        Ok(())
    }

    fn find(&self, now: Monotonic, id: i32, follower: Option<NodeId>) -> Result<SharedSession, ErrorCode> {
        let mut slots = self.slots.lock();
        let slot = slots.by_id.get_mut(&id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        // A broker may have got its registration or its ACL since it opened the session.
        (slot.last_used, slot.follower) = (now, follower);
        Ok(Arc::clone(&slot.session))
    }

    fn insert(
        &self,
        now: Monotonic,
        version: i16,
        follower: Option<NodeId>,
        mut random: impl FnMut() -> i32,
        requested: &[RequestedPartition],
    ) -> Option<SharedSession> {
        let mut slots = self.slots.lock();
        if let Some(follower) = follower {
            slots.remove_abandoned(follower, requested);
        }

        // An upper bound: a topic counts again if its partitions are not together.
        let topics = requested.chunk_by(RequestedPartition::has_topic_of);
        let needed: usize = topics.map(|run| topic_bytes(&run[0].topic) + run.len() * PARTITION_BYTES).sum();
        while slots.by_id.len() >= self.slots_max || slots.charge.bytes() + needed > self.bytes_max {
            // A session that can never fit evicts no other.
            if needed > self.bytes_max || !slots.evict(now, follower.is_some()) {
                slots.rejections += 1;
                return None;
            }
        }

        let id = loop {
            let id = random() & i32::MAX;
            if id != 0 && !slots.by_id.contains_key(&id) {
                break id;
            }
        };
        let mut session = FetchSession {
            id,
            next_epoch: 1,
            by_topic_id: version >= TOPIC_ID_VERSION,
            order: BTreeMap::new(),
            idle: IdlePartitions::default(),
            places: BTreeMap::new(),
            next_place: 0,
            topic_bytes: 0,
        };
        requested.iter().for_each(|requested| session.cache(requested));
        let (partitions, bytes) = session.size();
        let session = Arc::new(Mutex::new(session));

        let total_bytes = slots.charge.bytes() + bytes;
        slots.charge.resize(total_bytes);
        slots.partitions += partitions;
        self.largest.fetch_max(partitions, Ordering::Relaxed);
        slots.by_id.insert(id, Slot { session: Arc::clone(&session), last_used: now, follower, partitions, bytes });
        Some(session)
    }
}

impl FetchSession {
    /// Applies an incremental request; the partitions that are not idle, in order.
    fn update(
        &mut self,
        version: i16,
        epoch: i32,
        mut request: FetchRequest,
    ) -> Result<Vec<RequestedPartition>, ErrorCode> {
        if epoch != self.next_epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if self.by_topic_id != (version >= TOPIC_ID_VERSION) {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        self.next_epoch = if epoch == i32::MAX { 1 } else { epoch + 1 };
        for forgotten in std::mem::take(&mut request.forgotten_topics_data) {
            self.forget(&Topic { name: forgotten.topic, id: forgotten.topic_id }, &forgotten.partitions);
        }
        for requested in requested(request) {
            self.cache(&requested);
        }
        Ok(self.order.values().map(CachedPartition::requested).collect())
    }

    /// Its number of partitions, and about how much memory it takes (bytes).
    fn size(&self) -> (usize, usize) {
        let partitions = self.order.len() + self.idle_count();
        (partitions, self.topic_bytes + partitions * PARTITION_BYTES)
    }

    fn contains(&self, requested: &RequestedPartition) -> bool {
        self.places.get(&topic(requested)).is_some_and(|places| places.contains_key(&requested.partition.partition))
    }

    fn forget(&mut self, topic: &Topic, partitions: &[i32]) {
        let Some(places) = self.places.get_mut(topic) else { return };
        for place in partitions.iter().filter_map(|partition| places.remove(partition)) {
            self.order.remove(&place);
            self.idle.remove(place);
        }
        if places.is_empty() {
            self.places.remove(topic);
            self.topic_bytes -= topic_bytes(&topic.name);
        }
    }

    fn cache(&mut self, requested: &RequestedPartition) {
        let mut topic = topic(requested);
        if !self.places.contains_key(&topic) {
            // A copy that does not keep the request's buffer in memory.
            topic.name = topic.name.detached();
            self.topic_bytes += topic_bytes(&topic.name);
            self.places.insert(Arc::new(topic), BTreeMap::new());
            return self.cache(requested);
        }
        let (topic, _) = self.places.get_key_value(&topic).expect("it was just found");
        let (topic, partition) = (Arc::clone(topic), requested.partition.clone());
        let places = self.places.get_mut(&*topic).expect("it was just found");
        self.order.extend(places.get(&partition.partition).and_then(|place| Some((*place, self.idle.remove(*place)?))));
        if let Some(cached) = places.get(&partition.partition).and_then(|place| self.order.get_mut(place)) {
            cached.partition = partition;
            return;
        }
        places.insert(partition.partition, self.next_place);
        self.order.insert(self.next_place, CachedPartition { topic, partition, last_sent: None });
        self.next_place += 1;
    }

    /// Whether no answer has said yet that so much of a partition is committed.
    pub(crate) fn has_sent_less(&mut self, requested: &RequestedPartition, high_watermark: i64) -> bool {
        let place = self.places.get(&topic(requested)).and_then(|places| places.get(&requested.partition.partition));
        let last_sent = place.and_then(|place| self.order.get(place)).and_then(|cached| cached.last_sent);
        last_sent.is_none_or(|(last_sent, ..)| last_sent < high_watermark)
    }

    /// Notes what an answer says of a partition; whether an incremental answer has to say it.
    pub(crate) fn must_respond(&mut self, requested: &RequestedPartition, data: &PartitionData) -> bool {
        let has_records = data.records.as_ref().is_some_and(|records| !records.is_empty());
        let places = self.places.get_mut(&topic(requested));
        let Some(place) = places.and_then(|places| places.get_mut(&requested.partition.partition)) else { return true };
        let Some(cached) = self.order.get_mut(place) else { return true };
        let last_sent = Some((data.high_watermark, data.last_stable_offset, data.log_start_offset, data.requires_sync));
        let has_error = data.error_code != ErrorCode::None.code();
        let is_diverging = data.diverging_epoch.end_offset >= 0;
        // The client acts on these, and has to be told again for as long as it asks here.
        let is_urgent = has_error || is_diverging || data.preferred_read_replica >= 0;
        let must_respond = has_records || is_urgent || cached.last_sent != last_sent;
        cached.last_sent = last_sent.filter(|_| !is_urgent);
        if has_records && let Some(moved) = self.order.remove(place) {
            self.order.insert(self.next_place, moved);
            *place = self.next_place;
            self.next_place += 1;
        }
        must_respond
    }
}

fn topic(requested: &RequestedPartition) -> Topic {
    Topic { name: requested.topic.clone(), id: requested.topic_id }
}

fn topic_bytes(name: &str) -> usize {
    TOPIC_BYTES + name.len()
}

fn requested(request: FetchRequest) -> Vec<RequestedPartition> {
    let count = request.topics.iter().map(|topic| topic.partitions.len()).sum();
    let mut requested = Vec::with_capacity(count);
    for FetchTopic { topic, topic_id, partitions } in request.topics {
        for partition in partitions {
            requested.push(RequestedPartition { topic: topic.clone(), topic_id, partition });
        }
    }

    if has_duplicates(&requested) { each_once(requested.into_iter()) } else { requested }
}

/// Whether a partition is named twice. Clients rotate their partitions for fairness, and sorting them is cheaper than hashing them.
fn has_duplicates(requested: &[RequestedPartition]) -> bool {
    if requested.is_sorted_by(|one, next| one.key() < next.key()) {
        return false;
    }

    let mut sorted: Vec<&RequestedPartition> = requested.iter().collect();
    sorted.sort_unstable_by_key(|requested| requested.key());
    sorted.windows(2).any(|pair| pair[0].key() == pair[1].key())
}

/// Each partition at its first place, as it was asked for last: Kafka's order and choice. A client that got one twice would have its
/// records twice.
fn each_once(requested: impl Iterator<Item = RequestedPartition>) -> Vec<RequestedPartition> {
    let mut places = HashMap::new();
    let mut once: Vec<RequestedPartition> = Vec::new();
    for requested in requested {
        let place = *places
            .entry((requested.topic.clone(), requested.topic_id, requested.partition.partition))
            .or_insert(once.len());
        match once.get_mut(place) {
            Some(earlier) => *earlier = requested,
            None => once.push(requested),
        }
    }
    once
}

#[cfg(test)]
mod tests {
    use super::*;
    use stream_codec::Records;
    use stream_wire::fetch::ForgottenTopic;

    const NOW: Monotonic = Monotonic::from_millis(0);

    fn cache(slots_max: usize) -> FetchSessions {
        FetchSessions::new(slots_max, &MemoryBudget::new(1 << 20))
    }

    fn request(session_id: i32, session_epoch: i32, partitions: &[(i32, i64)]) -> FetchRequest {
        let partitions: Vec<FetchPartition> = partitions
            .iter()
            .map(|(partition, fetch_offset)| FetchPartition {
                partition: *partition,
                fetch_offset: *fetch_offset,
                ..Default::default()
            })
            .collect();
        let topics = if partitions.is_empty() {
            Vec::new()
        } else {
            vec![FetchTopic { topic: "t".into(), topic_id: Uuid::ZERO, partitions }]
        };
        FetchRequest { session_id, session_epoch, topics, ..Default::default() }
    }

    #[test]
    fn a_partition_that_is_named_twice_is_read_once() {
        let named = |partitions: &[(i32, i64)]| offsets(&requested(request(0, -1, partitions)));
        assert_eq!(named(&[(0, 5), (1, 7)]), [(0, 5), (1, 7)]);
        assert_eq!(named(&[(3, 5), (1, 7), (3, 6)]), [(3, 6), (1, 7)]);
        let mut twice = request(0, -1, &[(0, 5), (1, 7)]);
        twice.topics.extend(request(0, -1, &[(0, 6)]).topics);
        assert_eq!(offsets(&requested(twice)), [(0, 6), (1, 7)]);
    }

    fn begin(sessions: &FetchSessions, now: Monotonic, id: i32) -> SessionContext {
        sessions.open(now, 12, None, || id, request(0, 0, &[(0, 5), (1, 7)])).unwrap().0
    }

    fn offsets(requested: &[RequestedPartition]) -> Vec<(i32, i64)> {
        requested.iter().map(|requested| (requested.partition.partition, requested.partition.fetch_offset)).collect()
    }

    fn data(high_watermark: i64, records: &'static [u8]) -> PartitionData {
        PartitionData {
            high_watermark,
            records: Some(Records::from(bytes::Bytes::from_static(records))),
            ..Default::default()
        }
    }

    #[test]
    fn an_incremental_fetch_names_only_what_changed() {
        let sessions = cache(10);
        assert!(matches!(begin(&sessions, NOW, 42), SessionContext::Full(_)));
        let mut next = request(42, 1, &[(1, 9), (2, 0)]);
        next.forgotten_topics_data =
            vec![ForgottenTopic { topic: "t".into(), topic_id: Uuid::ZERO, partitions: vec![0] }];
        let (context, all) = sessions.open(NOW, 12, None, || 0, next).unwrap();
        assert!(matches!(context, SessionContext::Incremental(_)));
        assert_eq!(offsets(&all), [(1, 9), (2, 0)]);
    }

    #[test]
    fn a_wrong_epoch_id_or_naming_is_refused() {
        let sessions = cache(10);
        begin(&sessions, NOW, 42);
        let open = |id, epoch, version| sessions.open(NOW, version, None, || 0, request(id, epoch, &[])).map(|_| ());
        assert_eq!(open(7, 1, 12), Err(ErrorCode::FetchSessionIdNotFound));
        assert_eq!(open(42, 2, 12), Err(ErrorCode::InvalidFetchSessionEpoch));
        assert_eq!(open(42, 1, 13), Err(ErrorCode::FetchSessionTopicIdError));
        assert_eq!(open(42, 1, 12), Ok(()));
        assert_eq!(open(42, -1, 12), Ok(()));
        assert_eq!(open(42, 2, 12), Err(ErrorCode::FetchSessionIdNotFound));
    }

    #[test]
    fn only_news_is_answered_and_busy_partitions_go_to_the_end() {
        let sessions = cache(10);
        let SessionContext::Full(session) = begin(&sessions, NOW, 42) else { panic!("there is room") };
        let all = session.lock().update(12, 1, request(42, 1, &[])).unwrap();
        assert_eq!(offsets(&all), [(0, 5), (1, 7)]);
        let mut locked = session.lock();
        assert!(locked.must_respond(&all[0], &data(5, b"records")));
        assert!(locked.must_respond(&all[1], &data(7, b"")), "the first answer tells the high watermark");
        assert!(!locked.must_respond(&all[1], &data(7, b"")));
        assert!(locked.must_respond(&all[1], &data(8, b"")), "a new high watermark is news");
        let all = locked.update(12, 2, request(42, 2, &[])).unwrap();
        assert_eq!(offsets(&all), [(1, 7), (0, 5)]);
    }

    #[test]
    fn a_full_cache_makes_room_by_idle_sessions_only() {
        let sessions = cache(1);
        assert!(matches!(begin(&sessions, NOW, 1), SessionContext::Full(_)));
        assert!(matches!(begin(&sessions, NOW, 2), SessionContext::Sessionless));
        let later = NOW.plus(IDLE_BEFORE_EVICTION);
        assert!(matches!(begin(&sessions, later, 2), SessionContext::Full(_)));
        assert_eq!(
            sessions.open(later, 12, None, || 0, request(1, 1, &[])).map(|_| ()),
            Err(ErrorCode::FetchSessionIdNotFound)
        );
    }

    #[test]
    fn a_follower_evicts_a_consumer_and_has_one_session() {
        let sessions = cache(2);
        let follow = |node, id| sessions.open(NOW, 12, Some(NodeId(node)), || id, request(0, 0, &[(0, 5)])).unwrap().0;
        begin(&sessions, NOW, 1);
        begin(&sessions, NOW, 2);
        (10..20).for_each(|id| assert!(matches!(follow(7, id), SessionContext::Full(_))));
        let stats = FetchSessionStats { consumers: 1, followers: 1, partitions: 3, evictions: 1, rejections: 0 };
        assert_eq!(sessions.stats(), stats);
        assert!(matches!(follow(8, 20), SessionContext::Full(_)));
        assert!(matches!(follow(9, 21), SessionContext::Sessionless), "no follower evicts another");
        assert!(matches!(begin(&sessions, NOW, 3), SessionContext::Sessionless));
        assert_eq!(sessions.stats().rejections, 2);
    }

    #[test]
    fn a_follower_has_a_session_for_each_fetcher() {
        let sessions = cache(100);
        let follow = |id: i32, index| {
            let now = NOW.plus(Duration::from_millis(id.unsigned_abs().into()));
            sessions.open(now, 12, Some(NodeId(7)), || id, request(0, 0, &[(index, 5)])).unwrap();
        };
        let exists = |id| sessions.has_more_than(0, id);

        follow(1, 0);
        follow(2, 1);
        follow(3, 0);
        assert_eq!([1, 2, 3].map(exists), [false, true, true], "a reconnect replaces only that fetcher's session");

        (10..30).for_each(|id| follow(id, id));
        assert_eq!(sessions.stats().followers, limits::REPLICA_FETCHERS_MAX);
        assert_eq!([2, 21, 22, 29].map(exists), [false, false, true, true]);
    }

    #[test]
    fn a_session_becomes_a_followers_with_its_acl() {
        let sessions = cache(2);
        begin(&sessions, NOW, 1);
        sessions.open(NOW, 12, Some(NodeId(7)), || 0, request(1, 1, &[])).unwrap();
        assert_eq!((sessions.stats().consumers, sessions.stats().followers), (0, 1));
    }

    #[test]
    fn a_growing_session_of_a_follower_evicts_a_consumer() {
        let sessions = FetchSessions { bytes_max: 2 * topic_bytes("t") + 3 * PARTITION_BYTES, ..cache(10) };
        begin(&sessions, NOW, 1);
        let follow =
            |id, epoch, index| sessions.open(NOW, 12, Some(NodeId(7)), || 2, request(id, epoch, &[(index, 0)]));
        follow(0, 0, 0).unwrap();
        assert_eq!(follow(2, 1, 1).unwrap().1.len(), 2);
        assert_eq!((sessions.stats().consumers, sessions.stats().followers), (0, 1));
    }

    #[test]
    fn a_session_too_many_partitions_is_none() {
        let sessions = FetchSessions { bytes_max: topic_bytes("t") + 3 * PARTITION_BYTES, ..cache(10) };
        assert!(matches!(begin(&sessions, NOW, 1), SessionContext::Full(_)));
        assert!(matches!(begin(&sessions, NOW, 2), SessionContext::Sessionless));
        let grown =
            |epoch, partitions: &[(i32, i64)]| sessions.open(NOW, 12, None, || 0, request(1, epoch, partitions));
        assert_eq!(grown(1, &[(2, 0)]).unwrap().1.len(), 3);
        assert!(sessions.has_more_than(2, 1) && !sessions.has_more_than(3, 1) && !sessions.has_more_than(0, 2));
        assert!(matches!(grown(2, &[(3, 0)]), Err(ErrorCode::FetchSessionIdNotFound)));
        assert!(matches!(begin(&sessions, NOW, 2), SessionContext::Full(_)), "what it had is free again");
    }

    #[test]
    fn the_names_of_unknown_topics_count_against_the_budget() {
        let budget = MemoryBudget::new(1 << 20);
        let sessions = FetchSessions::new(1000, &budget);
        let name = |number: i32| Str::from(format!("{number:030000}"));
        let naming = |id, epoch, number| {
            let mut request = request(id, epoch, &[(0, 0)]);
            request.topics[0].topic = name(number);
            request
        };
        let begins = |id: &i32| {
            matches!(sessions.open(NOW, 12, None, || *id, naming(0, 0, *id)), Ok((SessionContext::Full(_), _)))
        };

        assert_eq!((1..100).filter(begins).count(), 8);
        let full = budget.charged(Usage::FetchSessions);
        assert!((240_000..=budget.bytes_max() / MEMORY_PART).contains(&full), "{full}");

        let mut replacing = naming(1, 1, 100);
        replacing.forgotten_topics_data =
            vec![ForgottenTopic { topic: name(1), topic_id: Uuid::ZERO, partitions: vec![0] }];
        sessions.open(NOW, 12, None, || 0, replacing).unwrap();
        assert_eq!(budget.charged(Usage::FetchSessions), full, "a forgotten topic frees its name");

        let grown = sessions.open(NOW, 12, None, || 0, naming(1, 2, 101));
        assert!(matches!(grown, Err(ErrorCode::FetchSessionIdNotFound)));
        assert_eq!(budget.charged(Usage::FetchSessions), full / 8 * 7);
    }
}
