//! Every maximum has a name here; constant assertions hold their relations.

/// Largest request frame, as Kafka's `socket.request.max.bytes` (bytes).
pub const REQUEST_BYTES_MAX: usize = 100 * 1024 * 1024;
/// Largest request of an API that carries no records (bytes).
pub const OTHER_REQUEST_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Markers of one WriteTxnMarkers request that wait for their commit at a time.
pub const TXN_MARKERS_IN_FLIGHT_MAX: usize = 1024;
/// Memory that the lists of one request may take once they are decoded (bytes): some 100,000 things that it names.
pub const REQUEST_LISTS_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Largest request that is begun on the thread that polls its connection (bytes).
pub const QUICK_REQUEST_BYTES_MAX: usize = 4 * 1024;
/// The same of a Fetch (bytes): consumers without sessions name all their partitions each time.
pub const QUICK_FETCH_BYTES_MAX: usize = 64 * 1024;
/// Partitions of a cluster whose metadata is told on the thread that polls the connection.
pub const QUICK_METADATA_PARTITIONS_MAX: usize = 1000;
/// Topics that one Metadata request brings into being; a client that asks again gets the next ones.
pub const TOPICS_MADE_BY_ASKING_MAX: usize = 100;
/// Things that the commands name which an owner of coordinator shards decides without leaving its thread to others.
pub const QUICK_COMMANDS_MAX: usize = 1000;
/// Commands that may wait for the first leader of the metadata quorum.
pub const COMMANDS_WAITING_FOR_LEADER_MAX: usize = 64;
/// Threads that begin and answer requests which may take longer.
pub const LONG_REQUEST_THREADS: usize = 2;
/// What one answer may take in memory, without record data and without what several of its parts share (bytes).
pub const ANSWER_BYTES_MAX: usize = 48 * 1024 * 1024;
/// Frames up to this size are always read at once (bytes).
pub const TINY_FRAME_BYTES_MAX: usize = 4 * 1024;
/// Frames up to this size wait only while thousands of them are in flight (bytes).
pub const SMALL_FRAME_BYTES_MAX: usize = 64 * 1024;
/// Bytes of larger frames that may be half received, broker-wide, before they have to take turns.
pub const UNFINISHED_FRAME_BYTES_MAX: usize = 128 * 1024 * 1024;
/// Frames whose turn it can be at the same time.
pub const LARGE_FRAME_SLOTS: usize = 4;
/// Small frames that are then read at the same time: so many Produce requests, and as many others.
pub const SMALL_FRAME_SLOTS: usize = 64;
/// The memory of the machine or container that one connection needs, unless `max.connections` is set (bytes).
pub const MEMORY_PER_CONNECTION_BYTES: u64 = 64 * 1024;
/// Largest frame of a connection that has not authenticated yet (bytes; Kafka's
/// `sasl.server.max.receive.size`).
pub const UNAUTHENTICATED_FRAME_BYTES_MAX: usize = 512 * 1024;
/// Connections whose client has not said who it is, broker-wide; the oldest makes room for the next.
pub const UNAUTHENTICATED_CONNECTIONS_MAX: usize = 4096;
/// How long a client may take to say who it is (milliseconds).
pub const AUTHENTICATION_MILLIS: u64 = 30_000;
/// From a TLS client's connection to the end of its handshake, at most (seconds).
pub const TLS_HANDSHAKE_SECONDS: u64 = 10;
/// Requests of one connection that are read but not answered yet.
pub const IN_FLIGHT_REQUESTS_PER_CONNECTION_MAX: usize = 64;
/// Bytes of requests that are read but not answered yet, broker-wide.
pub const IN_FLIGHT_REQUEST_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Events that may wait in one partition worker's mailbox.
pub const WORKER_MAILBOX_EVENTS_MAX: usize = 4096;
/// Members of one consumer group, whatever `group.consumer.max.size` says.
pub const CONSUMER_GROUP_MEMBERS_MAX: usize = 20_000;
/// The ids and the subscription of one member of a consumer group.
pub const CONSUMER_GROUP_MEMBER_BYTES_MAX: usize = 1024 * 1024;
/// Different regular expressions that the members of one consumer group subscribe to.
pub const CONSUMER_GROUP_REGEXES_MAX: usize = 1000;
/// The regular expression of a subscription.
pub const SUBSCRIPTION_REGEX_BYTES_MAX: usize = 16 * 1024;
/// The regular expression of a subscription, compiled.
pub const SUBSCRIPTION_REGEX_COMPILED_BYTES_MAX: usize = 2 * 1024 * 1024;
/// One expression in the key `match` of a subscription to client metrics, compiled (bytes). Brokers keep them all.
pub const CLIENT_SELECTOR_COMPILED_BYTES_MAX: usize = 64 * 1024;
/// Commands that may wait for one owner of coordinator shards.
pub const COORDINATOR_MAILBOX_EVENTS_MAX: usize = 4096;
/// Events of the audit trail that may wait to be written to its topic.
pub const AUDIT_QUEUE_EVENTS_MAX: usize = 4096;
/// The requests of the audited changes that a broker has in flight (bytes).
pub const CHANGES_BYTES_MAX: usize = 32 * 1024 * 1024;
/// One principal's share of that (bytes).
pub const CHANGES_BYTES_PER_PRINCIPAL_MAX: usize = CHANGES_BYTES_MAX / 4;
/// What a small change counts (bytes), so that one principal has at most 1,024 in flight.
pub const CHANGE_BYTES_MIN: usize = 8 * 1024;
/// Clients whose use of one kind of quota is remembered.
pub const QUOTA_CLIENTS_MAX: usize = 10_000;
/// Longest topic name (Kafka's limit, characters).
pub const TOPIC_NAME_CHARS_MAX: usize = 249;
/// Partitions that one CreateTopics or CreatePartitions call may ask for.
pub const PARTITIONS_PER_REQUEST_MAX: usize = 10_000;
/// ACLs that one CreateAcls call may add, or one DeleteAcls call remove.
pub const ACLS_PER_REQUEST_MAX: usize = 10_000;
/// Who else may renew one delegation token.
pub const TOKEN_RENEWERS_MAX: usize = 1000;
/// Delegation tokens of a cluster, where a token counts once more for each KiB of its principals' names.
pub const DELEGATION_TOKENS_MAX: usize = 20_000;
/// Replica fetchers of one follower for each leader, and so its fetch sessions there.
pub const REPLICA_FETCHERS_MAX: usize = 8;
/// Largest size that one record batch may have once it is decompressed (bytes).
pub const DECOMPRESSED_BATCH_BYTES_MAX: usize = 128 * 1024 * 1024;
/// Compressed records of one Produce request that are opened on the connection's thread (bytes, decompressed).
pub const OPENED_AT_ONCE_BYTES_MAX: usize = 1024 * 1024;
/// Records of one Produce request that simple schemas validate on the connection's thread (bytes, decompressed).
pub const VALIDATED_AT_ONCE_BYTES_MAX: usize = 512 * 1024;
/// Lookups by time that may be under way at the same time, broker-wide: each may open a batch.
pub const TIME_LOOKUPS_MAX: usize = 2;
/// Fetches that may wait for a disk at the same time, broker-wide; each has a thread meanwhile.
pub const COLD_FETCHES_MAX: usize = 16;
/// Recent batches kept in memory for each partition's tail readers (bytes).
pub const TAIL_CACHE_BYTES_PER_PARTITION_MAX: usize = 4 * 1024 * 1024;
/// Batches of one idempotent producer that are remembered to recognise repeats (KIP-98).
pub const PRODUCER_BATCHES_REMEMBERED: usize = 5;
/// Producers without an open transaction that one DescribeProducers response lists.
pub const DESCRIBED_PRODUCERS_MAX: usize = 200_000;
/// Longest transactional id (bytes), as in Kafka: its record counts it with 16 bits.
pub const TRANSACTIONAL_ID_BYTES_MAX: usize = i16::MAX as usize;
/// The id of a share group (bytes). Every record of its state repeats it.
pub const SHARE_GROUP_ID_BYTES_MAX: usize = 1024;
/// Share groups in one partition of `__consumer_offsets`. They never expire.
pub const SHARE_GROUPS_PER_SHARD_MAX: usize = 1_000;
/// Share partitions in one partition of `__share_group_state`.
pub const SHARE_PARTITIONS_PER_SHARD_MAX: usize = 20_000;
/// Stored offset ranges of one share partition.
pub const SHARE_STATE_RANGES_MAX: usize = 32_768;

/// Memory of one partition of `__transaction_state` above which it takes no new id (bytes): some 110,000 ids of 40 bytes.
pub const TRANSACTIONAL_IDS_BYTES_PER_PARTITION_MAX: usize = 32 * 1024 * 1024;
/// The same, above which its transactions take no further partitions (bytes).
pub const TRANSACTIONS_BYTES_PER_PARTITION_MAX: usize = 2 * TRANSACTIONAL_IDS_BYTES_PER_PARTITION_MAX;
/// Requests of one transactional id that wait for the markers of its previous transaction.
pub const TRANSACTION_WAITERS_MAX: usize = 64;
/// Connections that are remembered for one transaction, to recognise a delayed EndTxn.
pub const TRANSACTION_CONNECTIONS_MAX: usize = 8;
/// Longest pattern of ListTransactions (bytes).
pub const TRANSACTIONAL_ID_PATTERN_BYTES_MAX: usize = 4096;
/// Fetch sessions kept, as Kafka's `max.incremental.fetch.session.cache.slots`.
pub const FETCH_SESSIONS_MAX: usize = 1000;
/// Partitions that one Fetch reads, whether it names them or its session does: some 800 bytes each while it is answered.
pub const FETCH_PARTITIONS_MAX: usize = 80_000;
/// Longest that a connection may be silent (Kafka's `connections.max.idle.ms`, milliseconds).
pub const CONNECTION_IDLE_MILLIS: u64 = 600_000;
/// Deleted topics whose ids are remembered, so that what a crash leaves of their files is known as theirs.
pub const DELETED_TOPICS_MAX: usize = 10_000;
/// How long a transaction is open before `cluster status` and `groups describe` name it (milliseconds).
pub const OPEN_TRANSACTION_REPORT_MILLIS: i64 = 10_000;
/// Largest file of topics as code (bytes).
pub const CATALOG_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Lists and mappings in each other in a file of topics as code.
pub const CATALOG_DEPTH_MAX: usize = 16;
/// Largest schema, and largest sum of a schema and what it refers to (bytes).
pub const SCHEMA_BYTES_MAX: usize = 1024 * 1024;
/// Parts of a schema in each other.
pub const SCHEMA_DEPTH_MAX: usize = 64;
/// Types, fields or subschemas of one schema, with what it refers to.
pub const SCHEMA_NODES_MAX: usize = 20_000;
/// Pairs of parts that one comparison of two schemas looks at.
pub const SCHEMA_COMPARISON_STEPS_MAX: usize = 100_000;
/// Differences that one comparison tells.
pub const SCHEMA_DIFFERENCES_MAX: usize = 20;
/// Violations that are told of one payload.
pub const VIOLATIONS_MAX: usize = 5;
/// Longest text of a violation or a difference (bytes).
pub const VIOLATION_TEXT_BYTES_MAX: usize = 300;
/// Records, messages, lists and maps in each other in one payload.
pub const PAYLOAD_DEPTH_MAX: usize = 100;

const _: () = assert!(SMALL_FRAME_BYTES_MAX < UNAUTHENTICATED_FRAME_BYTES_MAX);
const _: () = assert!(UNAUTHENTICATED_FRAME_BYTES_MAX < REQUEST_BYTES_MAX);
const _: () = assert!(REQUEST_BYTES_MAX < IN_FLIGHT_REQUEST_BYTES_MAX);
const _: () = assert!(REQUEST_BYTES_MAX < UNFINISHED_FRAME_BYTES_MAX);
const _: () = assert!(REQUEST_BYTES_MAX <= DECOMPRESSED_BATCH_BYTES_MAX);
