// Transactional producers without a client library, so that the broker is the bottleneck. One thread and one connection each.
//
//   transaction_load HOST PORT NAME MODE TOPIC PARTITIONS EVENTS
//
// MODE `version-2` (KIP-890) or `old`: a transaction writes EVENTS events to each of two partitions in one request; every tenth aborts.
// MODE `ids`: instead of a transaction, a producer initialises a new transactional id.
// Prints "ready". Each input line "SECONDS COUNT" then makes a run that ends at either limit, and prints its figures as JSON.

#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { PRODUCERS = 16, EVENT_BYTES = 1000, EVENTS_MAX = 32, PARTITIONS_MAX = 64, RETRY_US = 1000, RETRIES_MAX = 60000 };
enum { PRODUCE = 0, INIT_PRODUCER_ID = 22, ADD_PARTITIONS_TO_TXN = 24, END_TXN = 26 };

struct producer {
    int socket, index;
    char id[96];
    int64_t producer_id, epoch, transactions, sequences[PARTITIONS_MAX];
    uint8_t request[2 * EVENTS_MAX * (EVENT_BYTES + 16) + 1024], *end, response[4096];
};

static const char *name, *topic;
static int partitions, events, is_version_2, is_ids;
static double deadline;
static atomic_long remaining, completed;
static uint32_t crc_table[256];

static void fail(const char *what, long code) {
    fprintf(stderr, "transaction_load: %s (%ld)\n", what, code);
    exit(1);
}

static double now(clockid_t clock) {
    struct timespec time;
    clock_gettime(clock, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static void set(uint8_t *at, int64_t value, int bytes) {
    for (; bytes > 0; value >>= 8) at[--bytes] = value;
}

static int64_t get(const uint8_t *at, int bytes) {
    uint64_t value = 0;
    while (bytes--) value = value << 8 | *at++;
    return value;
}

static void put(struct producer *p, int64_t value, int bytes) {
    set(p->end, value, bytes);
    p->end += bytes;
}

static void put_varint(struct producer *p, uint32_t value) {
    for (; value > 0x7f; value >>= 7) *p->end++ = value | 0x80;
    *p->end++ = value;
}

static void put_string(struct producer *p, const char *text) {
    put_varint(p, strlen(text) + 1);
    p->end = (uint8_t *)stpcpy((char *)p->end, text);
}

// All four requests are flexible and start with the transactional id.
static void begin_request(struct producer *p, int api, int version) {
    p->end = p->request + 4;
    put(p, api, 2), put(p, version, 2), put(p, 0, 4), put(p, -1, 2), put(p, 0, 1);
    put_string(p, p->id);
}

// Sends the request until the error codes at both positions of the response's body are 0.
static const uint8_t *complete_request(struct producer *p, int first_error, int second_error) {
    put(p, 0, 1);
    set(p->request, p->end - p->request - 4, 4);
    for (int retries = 0;; retries++) {
        if (write(p->socket, p->request, p->end - p->request) != p->end - p->request) fail("a request was not sent", 0);
        for (ssize_t size = 0, more; size < 4 || size < 4 + get(p->response, 4); size += more)
            if ((more = read(p->socket, p->response + size, sizeof p->response - size)) <= 0) fail("no response", more);
        const uint8_t *body = p->response + 9;
        int error = get(body + first_error, 2) ? get(body + first_error, 2) : get(body + second_error, 2);
        if (!error) return body;
        // A topic, leader or coordinator that is not ready, or CONCURRENT_TRANSACTIONS.
        int is_retriable = error == 3 || error == 6 || (error >= 14 && error <= 16) || error == 19 || error == 51;
        if (!is_retriable || retries == RETRIES_MAX) fail("a request failed", error);
        usleep(RETRY_US);
    }
}

static void set_identity(struct producer *p, const uint8_t *body) {
    p->producer_id = get(body + 6, 8), p->epoch = get(body + 14, 2);
    memset(p->sequences, 0, sizeof p->sequences);
}

static void init_producer_id(struct producer *p) {
    snprintf(p->id, sizeof p->id, "%s-%02d-%08ld", name, p->index, (long)p->transactions);
    begin_request(p, INIT_PRODUCER_ID, 4);
    put(p, 60000, 4), put(p, -1, 8), put(p, -1, 2);
    set_identity(p, complete_request(p, 4, 4));
}

static void put_batch(struct producer *p, int partition) {
    int record_bytes = EVENT_BYTES + 7, batch_bytes = 61 + events * (2 + record_bytes);
    int64_t time_ms = now(CLOCK_REALTIME) * 1e3;
    put(p, partition, 4), put_varint(p, batch_bytes + 1);
    put(p, 0, 8), put(p, batch_bytes - 12, 4), put(p, -1, 4), put(p, 2, 1), put(p, 0, 4);
    uint8_t *checked = p->end;
    put(p, 0x10, 2), put(p, events - 1, 4), put(p, time_ms, 8), put(p, time_ms, 8);
    put(p, p->producer_id, 8), put(p, p->epoch, 2), put(p, p->sequences[partition], 4), put(p, events, 4);
    for (int event = 0; event < events; event++) {
        put_varint(p, 2 * record_bytes), put(p, 0, 2), put_varint(p, 2 * event), put(p, 1, 1), put_varint(p, 2 * EVENT_BYTES);
        p->end = (uint8_t *)memset(p->end, 'e', EVENT_BYTES) + EVENT_BYTES;
        put(p, 0, 1);
    }
    uint32_t crc = ~0u;
    for (const uint8_t *at = checked; at < p->end; at++) crc = crc >> 8 ^ crc_table[(crc ^ *at) & 0xff];
    set(checked - 4, ~crc, 4);
    put(p, 0, 1);
    p->sequences[partition] += events;
}

static void transact(struct producer *p) {
    int first = (p->index + p->transactions) % partitions, second = (first + 1) % partitions, topic_bytes = 3 + strlen(topic);
    if (!is_version_2) {
        begin_request(p, ADD_PARTITIONS_TO_TXN, 3);
        put(p, p->producer_id, 8), put(p, p->epoch, 2);
        put(p, 2, 1), put_string(p, topic), put(p, 3, 1), put(p, first, 4), put(p, second, 4), put(p, 0, 1);
        complete_request(p, 4 + topic_bytes + 4, 4 + topic_bytes + 7 + 4);
    }
    begin_request(p, PRODUCE, is_version_2 ? 12 : 11);
    put(p, -1, 2), put(p, 30000, 4);
    put(p, 2, 1), put_string(p, topic), put(p, 3, 1), put_batch(p, first), put_batch(p, second), put(p, 0, 1);
    complete_request(p, topic_bytes + 4, topic_bytes + 33 + 4);
    begin_request(p, END_TXN, is_version_2 ? 5 : 3);
    put(p, p->producer_id, 8), put(p, p->epoch, 2), put(p, p->transactions % 10 != 9, 1);
    const uint8_t *body = complete_request(p, 4, 4);
    if (is_version_2) set_identity(p, body);
}

static void *run(void *producer) {
    struct producer *p = producer;
    while (now(CLOCK_MONOTONIC) < deadline && remaining-- > 0) {
        p->transactions++;
        (is_ids ? init_producer_id : transact)(p);
        completed++;
    }
    return NULL;
}

int main(int count, char **arguments) {
    static struct producer producers[PRODUCERS];
    if (count != 8) fail("seven arguments are needed", count - 1);
    struct sockaddr_in address = {AF_INET, htons(atoi(arguments[2])), {inet_addr(arguments[1])}};
    name = arguments[3], topic = arguments[5], partitions = atoi(arguments[6]), events = atoi(arguments[7]);
    is_version_2 = !strcmp(arguments[4], "version-2"), is_ids = !strcmp(arguments[4], "ids");
    if (partitions < 2 || partitions > PARTITIONS_MAX || events < 1 || events > EVENTS_MAX || strlen(topic) > 100) fail("out of range", 0);
    for (uint32_t byte = 0; byte < 256; byte++) {
        crc_table[byte] = byte;
        for (int bit = 0; bit < 8; bit++) crc_table[byte] = crc_table[byte] >> 1 ^ (crc_table[byte] & 1 ? 0x82f63b78 : 0);
    }
    for (int index = 0, yes = 1; index < PRODUCERS; index++) {
        struct producer *p = &producers[index];
        p->index = index, p->socket = socket(AF_INET, SOCK_STREAM, 0);
        if (connect(p->socket, (struct sockaddr *)&address, sizeof address)) fail("no connection", 0);
        setsockopt(p->socket, IPPROTO_TCP, TCP_NODELAY, &yes, sizeof yes);
        init_producer_id(p);
    }
    puts("ready"), fflush(stdout);
    double seconds;
    for (long limit; scanf("%lf %ld", &seconds, &limit) == 2; fflush(stdout)) {
        pthread_t threads[PRODUCERS];
        double started = now(CLOCK_MONOTONIC);
        deadline = started + seconds;
        remaining = limit;
        completed = 0;
        for (int index = 0; index < PRODUCERS; index++) pthread_create(&threads[index], NULL, run, &producers[index]);
        for (int index = 0; index < PRODUCERS; index++) pthread_join(threads[index], NULL);
        printf("{\"count\": %ld, \"seconds\": %f}\n", (long)completed, now(CLOCK_MONOTONIC) - started);
    }
}
