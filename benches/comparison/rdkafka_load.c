// librdkafka clients that stay connected between runs.
//
//   rdkafka_load EVENTS_FILE BOOTSTRAP ARGUMENT...
//     produce,TOPIC,PARTITIONS,EVENTS_PER_SECOND    rate 0 is flat out; -1 sends an event when a group has consumed the last
//     transact,TOPIC,PARTITIONS,0                   transactions in turn, with an event for each partition; latency is to the commit
//     group,TOPIC,MEMBERS,FETCH_MIN_BYTES           a consumer group; latency is then end to end
//     read,TOPIC,PARTITIONS,FROM_START              each run reads on from where the last one stopped
//     connect,-,0,0                                 new clients in turn; latency is from connect() to a Metadata response
//     KEY=VALUE                                     a librdkafka setting for the clients after it
//     @FILE                                         JSON envelopes (standard.py) for the clients after it, instead of EVENTS_FILE
//     --abandon                                     events that are unacknowledged a second after a run do not count; latency is to the
//                                                   acknowledgement, and the groups' lag is reported instead of awaited
//   rdkafka_load --version
//
// EVENTS_FILE holds 4,096 events of one size.
// Prints "ready". Each input line "SECONDS EVENTS" starts a run that ends at either limit and prints one JSON object.
// SIGUSR1 ends the producers' run early. A failed delivery ends the process with status 1.

#include <errno.h>
#include <inttypes.h>
#include <librdkafka/rdkafka.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { EVENT_BYTES_MAX = 1000, EVENTS = 4096, CLIENTS_MAX = 32, SAMPLES_MAX = 1 << 22, TIMEOUT_MS = 120000, POLL_EVENTS = 1000 };
// An envelope starts with {"id":"<time in hexadecimal>","team_id":"<key>".
enum { ID_AT = 7, ID_BYTES = 16, KEY_AT = 36, KEY_BYTES = 8 };

typedef struct {
    char kind[16], topic[250];
    int count, parameter;
    char **argument;
    const char *envelopes;
    rd_kafka_t *handle;
    rd_kafka_topic_t *topic_handle;
    rd_kafka_topic_partition_list_t *positions;
    void *(*run)(void *);
    pthread_t thread;
    int64_t sent;
    _Atomic int64_t completed, connected_us;
    _Atomic int assigned_members;
} Client;

static Client clients[CLIENTS_MAX], *clients_end = clients;
static const char *events, *bootstrap;
static char **arguments;
static int event_bytes;
static sem_t consumed;
static bool is_end_to_end, is_transactional, abandons;
static int64_t start_us, events_max;
static _Atomic int64_t end_us, run_events, abandoned_events, sample_count;
static int32_t samples_us[SAMPLES_MAX];

static void require(bool condition, const char *problem) {
    if (condition) return;
    fprintf(stderr, "rdkafka_load: %s\n", problem);
    _exit(1);
}

static void check(rd_kafka_resp_err_t error) {
    if (error) require(false, rd_kafka_err2str(error));
}

static void check_transaction(rd_kafka_error_t *error) {
    if (error) require(false, rd_kafka_error_string(error));
}

static bool is(const Client *client, const char *kind) { return strcmp(client->kind, kind) == 0; }

static int64_t now_us(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * INT64_C(1000000) + now.tv_nsec / 1000;
}

static const char *read_events(const char *path) {
    char *content = malloc(EVENTS * EVENT_BYTES_MAX);
    FILE *file = fopen(path, "r");
    require(content && file, "cannot read the events");
    event_bytes = fread(content, 1, EVENTS * EVENT_BYTES_MAX, file) / EVENTS;
    require(event_bytes >= (int)sizeof(int64_t), "the events are too short");
    fclose(file);
    return content;
}

static void sample_since(int64_t since_us) { samples_us[sample_count++ % SAMPLES_MAX] = now_us() - since_us; }

// The time at which an event was produced is in its first eight bytes, or is the id of an envelope.
static void sample(const Client *client, const rd_kafka_message_t *message) {
    int64_t produced_us;
    require(message->len == event_bytes, "consumed a record that was not produced, such as a dead letter");
    if (client->envelopes) produced_us = strtoll((const char *)message->payload + ID_AT, NULL, 16);
    else memcpy(&produced_us, message->payload, sizeof produced_us);
    sample_since(produced_us);
}

static int on_connect(int socket, const struct sockaddr *address, int length, const char *id, void *argument) {
    Client *client = argument;
    if (!client->connected_us) client->connected_us = now_us();
    return connect(socket, address, length) && errno != EINPROGRESS ? errno : 0;
}

static void on_delivery(rd_kafka_t *handle, const rd_kafka_message_t *message, void *client) {
    char reason[512];
    // A fatal error purges the queue, and the purged events do not name it.
    if (message->err && rd_kafka_fatal_error(handle, reason, sizeof reason)) require(false, reason);
    check(message->err);
    ((Client *)client)->completed++;
    if (!is_end_to_end && !is_transactional) sample(client, message);
}

static void on_rebalance(rd_kafka_t *handle, rd_kafka_resp_err_t event, rd_kafka_topic_partition_list_t *partitions, void *client) {
    bool is_assignment = event == RD_KAFKA_RESP_ERR__ASSIGN_PARTITIONS;
    check(rd_kafka_assign(handle, is_assignment ? partitions : NULL));
    ((Client *)client)->assigned_members += is_assignment ? 1 : -1;
}

// `settings` alternates keys and values and ends with NULL.
static rd_kafka_t *create(Client *client, const char **settings) {
    char problem[512];
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    require(!rd_kafka_conf_set(conf, "bootstrap.servers", bootstrap, problem, sizeof problem), problem);
    require(!rd_kafka_conf_set(conf, "log_level", "3", problem, sizeof problem), problem);
    for (; *settings; settings += 2) require(!rd_kafka_conf_set(conf, settings[0], settings[1], problem, sizeof problem), problem);
    for (char **text = arguments, key[100]; text < client->argument; text++)
        if (**text != '@' && strchr(*text, '=') && sscanf(*text, "%99[^=]", key) == 1)
            require(!rd_kafka_conf_set(conf, key, strchr(*text, '=') + 1, problem, sizeof problem), problem);
    rd_kafka_conf_set_opaque(conf, client);
    if (is(client, "connect")) rd_kafka_conf_set_connect_cb(conf, on_connect);
    // A commit notices the last delivery through its report. Without reports, it would poll every 10 ms.
    bool is_producer = is(client, "produce") || is(client, "transact");
    if (is_producer) rd_kafka_conf_set_dr_msg_cb(conf, on_delivery);
    if (is(client, "group")) rd_kafka_conf_set_rebalance_cb(conf, on_rebalance);
    rd_kafka_t *handle = rd_kafka_new(is_producer ? RD_KAFKA_PRODUCER : RD_KAFKA_CONSUMER, conf, problem, sizeof problem);
    require(handle, problem);
    return handle;
}

static void send_event(Client *client, int32_t partition) {
    char event[EVENT_BYTES_MAX], key[32];
    int64_t produced_us = now_us();
    memcpy(event, (client->envelopes ? client->envelopes : events) + client->sent % EVENTS * event_bytes, event_bytes);
    int key_bytes = KEY_BYTES;
    if (client->envelopes) {
        sprintf(event + ID_AT, "%0*" PRIx64, ID_BYTES, produced_us);
        event[ID_AT + ID_BYTES] = '"';
        memcpy(key, event + KEY_AT, KEY_BYTES);
    } else {
        memcpy(event, &produced_us, sizeof produced_us);
        key_bytes = sprintf(key, "team-%" PRId64, client->sent % 100003);
    }
    client->sent++;
    if (rd_kafka_produce(client->topic_handle, partition, RD_KAFKA_MSG_F_COPY, event, event_bytes, key, key_bytes, NULL))
        check(rd_kafka_last_error());
}

static void *produce(void *argument) {
    Client *client = argument;
    // Enough to fill two batches for each partition, yet little to drain at the end of a run.
    int64_t rate = client->parameter, sent = 0;
    int64_t unacknowledged_max = rate ? 90000 : (2000 + 32 * client->count) * EVENT_BYTES_MAX / event_bytes;
    for (int64_t now; (now = now_us()) < end_us && sent < events_max;) {
        int64_t due = rate ? (now - start_us) * rate / 1000000 : events_max;
        for (; sent < due && client->sent - client->completed < unacknowledged_max; sent++) send_event(client, RD_KAFKA_PARTITION_UA);
        // Flat out, waking for every delivery report would take CPU from the broker.
        if (!rate) usleep(1000);
        rd_kafka_poll(client->handle, rate ? 1 + 1000 / (rate + 1) : 0);
    }
    int64_t deadline_us = abandons ? now_us() + 1000000 : INT64_MAX;
    while (client->completed < client->sent && now_us() < deadline_us) rd_kafka_poll(client->handle, 1);
    int64_t unacknowledged = client->sent - client->completed;
    abandoned_events += unacknowledged;
    run_events += sent - unacknowledged;
    return NULL;
}

static void *produce_one_at_a_time(void *argument) {
    Client *client = argument;
    while (sem_trywait(&consumed) == 0) continue;
    do {
        send_event(client, 0);
        require(!sem_timedwait(&consumed, &(struct timespec){time(NULL) + TIMEOUT_MS / 1000, 0}), "an event was not consumed");
        while (client->completed < client->sent) rd_kafka_poll(client->handle, 1);
        run_events++;
    } while (now_us() < end_us);
    return NULL;
}

static void *transact(void *argument) {
    Client *client = argument;
    do {
        int64_t began_us = now_us();
        check_transaction(rd_kafka_begin_transaction(client->handle));
        for (int partition = 0; partition < client->count; partition++) send_event(client, partition);
        check_transaction(rd_kafka_commit_transaction(client->handle, -1));
        sample_since(began_us);
        run_events += client->count;
    } while (now_us() < end_us);
    return NULL;
}

static void *connect_repeatedly(void *argument) {
    Client *client = argument;
    do {
        const struct rd_kafka_metadata *metadata;
        client->connected_us = 0;
        rd_kafka_t *handle = create(client, (const char *[]){NULL});
        check(rd_kafka_metadata(handle, false, NULL, &metadata, TIMEOUT_MS));
        sample_since(client->connected_us);
        rd_kafka_metadata_destroy(metadata);
        rd_kafka_destroy(handle);
        run_events++;
    } while (now_us() < end_us);
    return NULL;
}

static void *consume_in_group(void *argument) {
    Client *client = argument;
    char group[300], min_bytes[16];
    sprintf(group, "%s-%td", client->topic, client - clients);
    sprintf(min_bytes, "%d", client->parameter);
    rd_kafka_t *handle =
        create(client, (const char *[]){"group.id", group, "auto.offset.reset", "earliest", "fetch.min.bytes", min_bytes, NULL});
    rd_kafka_topic_partition_list_t *topics = rd_kafka_topic_partition_list_new(1);
    rd_kafka_topic_partition_list_add(topics, client->topic, RD_KAFKA_PARTITION_UA);
    check(rd_kafka_subscribe(handle, topics));
    for (;;) {
        rd_kafka_message_t *message = rd_kafka_consumer_poll(handle, 1000);
        if (!message) continue;
        check(message->err);
        if (is_end_to_end) sample(client, message);
        // A record without a key is the harness's probe of a new topic.
        if (message->key) client->completed++;
        sem_post(&consumed);
        rd_kafka_message_destroy(message);
    }
    return NULL;
}

static void *read_backlog(void *argument) {
    Client *client = argument;
    rd_kafka_queue_t *queue = rd_kafka_queue_get_consumer(client->handle);
    rd_kafka_message_t *messages[POLL_EVENTS];
    check(rd_kafka_assign(client->handle, client->positions));
    for (int64_t left; (left = events_max - run_events) > 0;) {
        ssize_t count = rd_kafka_consume_batch_queue(queue, TIMEOUT_MS, messages, left < POLL_EVENTS ? left : POLL_EVENTS);
        require(count > 0, "the backlog ended early");
        for (ssize_t index = 0; index < count; index++) {
            check(messages[index]->err);
            client->positions->elems[messages[index]->partition].offset = messages[index]->offset + 1;
            rd_kafka_message_destroy(messages[index]);
        }
        run_events += count;
    }
    check(rd_kafka_assign(client->handle, NULL));
    rd_kafka_queue_destroy(queue);
    return NULL;
}

static void start(Client *client) {
    if (is(client, "produce")) {
        client->handle = create(client, (const char *[]){"acks", "all", "enable.idempotence", "true", "compression.type", "lz4",
                                                         "batch.size", "16384", "linger.ms", "5", NULL});
        client->run = client->parameter < 0 ? produce_one_at_a_time : produce;
        client->topic_handle = rd_kafka_topic_new(client->handle, client->topic, NULL);
        for (int partition = 0; partition < client->count; partition++) send_event(client, partition);
    } else if (is(client, "transact")) {
        client->handle = create(client, (const char *[]){"transactional.id", client->topic, "linger.ms", "0", NULL});
        client->run = transact;
        is_transactional = true;
        client->topic_handle = rd_kafka_topic_new(client->handle, client->topic, NULL);
        // Otherwise the first transaction would wait up to a second for the topic's metadata.
        const struct rd_kafka_metadata *metadata;
        check(rd_kafka_metadata(client->handle, false, client->topic_handle, &metadata, TIMEOUT_MS));
        rd_kafka_metadata_destroy(metadata);
        check_transaction(rd_kafka_init_transactions(client->handle, TIMEOUT_MS));
    } else if (is(client, "group")) {
        is_end_to_end = !abandons;
        for (int member = 0; member < client->count; member++) pthread_create(&client->thread, NULL, consume_in_group, client);
    } else if (is(client, "connect")) {
        client->run = connect_repeatedly;
    } else {
        // By default a full local queue pauses fetching for a second, which would be most of the run. Before 2.2, that pause is
        // fixed, so the queue must never fill.
        const char *short_pause[] = {"group.id", "reader", "enable.auto.commit", "false", "fetch.queue.backoff.ms", "1", NULL};
        const char *long_queue[] = {"group.id", "reader", "enable.auto.commit", "false", "queued.min.messages", "10000000",
                                    "queued.max.messages.kbytes", "2000000", NULL};
        client->handle = create(client, rd_kafka_version() >= 0x02020000 ? short_pause : long_queue);
        client->run = read_backlog;
        client->positions = rd_kafka_topic_partition_list_new(client->count);
        for (int partition = 0; partition < client->count; partition++) {
            int64_t first, *next = &rd_kafka_topic_partition_list_add(client->positions, client->topic, partition)->offset;
            check(rd_kafka_query_watermark_offsets(client->handle, client->topic, partition, &first, next, TIMEOUT_MS));
            if (client->parameter) *next = first;
        }
    }
}

// Until every group is stable and has consumed all that was produced.
static void await_groups(void) {
    int64_t deadline_us = now_us() + TIMEOUT_MS * INT64_C(1000);
    for (Client *group = clients; group < clients_end; group++) {
        int64_t produced = 0;
        for (Client *other = clients; other < clients_end; other++) produced += strcmp(other->topic, group->topic) ? 0 : other->sent;
        while (is(group, "group") && (group->assigned_members < group->count || group->completed < produced)) {
            require(now_us() < deadline_us, "a group did not catch up");
            usleep(2000);
        }
    }
}

// The acknowledged events that the groups have not consumed.
static int64_t group_lag(void) {
    int64_t lag = 0;
    for (Client *group = clients; group < clients_end; group++) {
        int64_t acknowledged = 0, consumed_events = group->completed;
        for (Client *other = clients; other < clients_end; other++)
            if (is(other, "produce") && strcmp(other->topic, group->topic) == 0) acknowledged += other->completed;
        if (is(group, "group") && acknowledged > consumed_events) lag += acknowledged - consumed_events;
    }
    return lag;
}

static void flush_producers(void) {
    for (Client *client = clients; client < clients_end; client++)
        if (is(client, "produce")) check(rd_kafka_flush(client->handle, TIMEOUT_MS));
}

static int ascending(const void *left, const void *right) { return *(const int32_t *)left - *(const int32_t *)right; }

static void run(double seconds) {
    // What the previous run has abandoned is no part of this one.
    if (abandoned_events) flush_producers();
    run_events = abandoned_events = sample_count = 0;
    start_us = now_us();
    end_us = start_us + seconds * 1e6;
    for (Client *client = clients; client < clients_end; client++)
        if (client->run) pthread_create(&client->thread, NULL, client->run, client);
    for (Client *client = clients; client < clients_end; client++)
        if (client->run) pthread_join(client->thread, NULL);
    double elapsed = (now_us() - start_us) / 1e6;
    int64_t lag = group_lag();
    if (!abandons) await_groups();
    size_t count = sample_count < SAMPLES_MAX ? sample_count : SAMPLES_MAX;
    qsort(samples_us, count, sizeof *samples_us, ascending);
    printf("{\"events\": %" PRId64 ", \"bytes\": %" PRId64 ", \"seconds\": %f, ", run_events, run_events * event_bytes, elapsed);
    if (abandons) printf("\"abandoned\": %" PRId64 ", \"consumer_lag\": %" PRId64 ", ", abandoned_events, lag);
    printf("\"p50_ms\": %f, \"p99_ms\": %f, \"p999_ms\": %f, \"max_ms\": %f}\n", samples_us[count / 2] / 1e3,
           samples_us[count * 99 / 100] / 1e3, samples_us[count * 999 / 1000] / 1e3, samples_us[count ? count - 1 : 0] / 1e3);
}

static void end_run(int signal) { end_us = 0; }

int main(int argc, char **argv) {
    if (argc == 2 && strcmp(argv[1], "--version") == 0) return puts(rd_kafka_version_str()) < 0;
    require(argc > 3, "usage: rdkafka_load EVENTS_FILE BOOTSTRAP ARGUMENT...");
    events = read_events(argv[1]);
    bootstrap = argv[2];
    arguments = argv + 3;
    sem_init(&consumed, 0, 0);
    setlinebuf(stdout);
    signal(SIGUSR1, end_run);
    const char *envelopes = NULL;
    for (char **text = arguments; *text; text++) {
        if (strcmp(*text, "--abandon") == 0) {
            abandons = true;
            continue;
        }
        if (**text == '@') envelopes = read_events(*text + 1);
        if (**text == '@' || strchr(*text, '=')) continue;
        require(clients_end < clients + CLIENTS_MAX, "too many clients");
        Client *client = clients_end++;
        client->argument = text;
        client->envelopes = envelopes;
        require(sscanf(*text, "%15[^,],%249[^,],%d,%d", client->kind, client->topic, &client->count, &client->parameter) == 4, *text);
        if (is(client, "produce")) start(client);
    }
    flush_producers();
    // Only now is every topic known to have its leaders.
    for (Client *client = clients; client < clients_end; client++)
        if (!is(client, "produce")) start(client);
    await_groups();
    puts("ready");
    for (double seconds; scanf("%lf %" SCNd64, &seconds, &events_max) == 2;) run(seconds);
    _exit(0);
}
