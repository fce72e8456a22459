// The storage behind the model volume: one FUSE file in memory, whose reads and writes complete late.
//
//   block_store FILE BYTES MOUNT_POINT
//
// Requests are admitted in order of arrival by two token buckets, for operations and for bytes, and complete a fixed latency later.
// So they also complete in order, and one thread with a ring of pending requests serves any queue depth.
//
// Each input line "LATENCY_SECONDS IOPS BYTES_PER_SECOND" sets the limits, and is confirmed by a line of output.
// At the end of the input, MOUNT_POINT (the file system on top of FILE) is unmounted. The process ends once the kernel releases FILE.

#define _GNU_SOURCE
#define FUSE_USE_VERSION 35

#include <errno.h>
#include <fuse_lowlevel.h>
#include <poll.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <time.h>

enum { PENDING_MAX = 1024, PAGE_BYTES = 4096 };
// An idle bucket saves up the tokens of so many seconds.
#define BURST_SECONDS 0.05

typedef struct {
    _Atomic double rate;
    double tokens, refilled_at;
} Bucket;

typedef struct {
    fuse_req_t request;
    bool is_read;
    size_t offset, length;
    double due;
} Pending;

static char *image;
static size_t image_bytes;
static _Atomic double latency_seconds;
static Bucket operations, bytes;
static Pending pending[PENDING_MAX];
static size_t admitted, completed;

static void require(bool condition, const char *problem) {
    if (condition) return;
    fprintf(stderr, "block_store: %s\n", problem);
    exit(1);
}

static double now_seconds(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec + now.tv_nsec * 1e-9;
}

// Takes tokens, on credit if need be, and returns the seconds until the debt is paid.
static double take(Bucket *bucket, double tokens, double now) {
    double rate = bucket->rate;
    bucket->tokens += (now - bucket->refilled_at) * rate;
    bucket->refilled_at = now;
    if (bucket->tokens > BURST_SECONDS * rate) bucket->tokens = BURST_SECONDS * rate;
    bucket->tokens -= tokens;
    return bucket->tokens < 0 ? -bucket->tokens / rate : 0;
}

static void admit(fuse_req_t request, bool is_read, size_t offset, size_t length) {
    require(offset + length <= image_bytes, "a request is beyond the end of the device");
    require(admitted - completed < PENDING_MAX, "too many pending requests");
    double now = now_seconds();
    double operation_wait = take(&operations, 1, now);
    double byte_wait = take(&bytes, length, now);
    double due = now + (operation_wait > byte_wait ? operation_wait : byte_wait) + latency_seconds;
    pending[admitted++ % PENDING_MAX] = (Pending){request, is_read, offset, length, due};
}

// Returns the seconds for which no further request is due.
static double complete_due_requests(void) {
    for (; completed < admitted; completed++) {
        Pending *oldest = &pending[completed % PENDING_MAX];
        double left = oldest->due - now_seconds();
        if (left > 0) return left;
        if (oldest->is_read) fuse_reply_buf(oldest->request, image + oldest->offset, oldest->length);
        else fuse_reply_write(oldest->request, oldest->length);
    }
    return 60;
}

static void on_init(void *context, struct fuse_conn_info *connection) {
    // The block device's queue limits the depth. FUSE's default would limit it to 12.
    connection->max_background = PENDING_MAX / 2;
    connection->congestion_threshold = PENDING_MAX / 2;
    // Otherwise the kernel fetches the attributes again before each read that follows a write.
    connection->want &= ~FUSE_CAP_AUTO_INVAL_DATA;
}

static void on_getattr(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file) {
    fuse_reply_attr(request, &(struct stat){.st_ino = inode, .st_mode = S_IFREG | 0600, .st_nlink = 1, .st_size = image_bytes}, 86400);
}

static void on_read(fuse_req_t request, fuse_ino_t inode, size_t length, off_t offset, struct fuse_file_info *file) {
    admit(request, true, offset, length);
}

static void on_write(fuse_req_t request, fuse_ino_t inode, const char *content, size_t length, off_t offset, struct fuse_file_info *file) {
    admit(request, false, offset, length);
    memcpy(image + offset, content, length);
}

static void *follow_input(void *mount_point) {
    for (double latency, iops, byte_rate; scanf("%lf %lf %lf", &latency, &iops, &byte_rate) == 3;) {
        latency_seconds = latency;
        operations.rate = iops;
        bytes.rate = byte_rate;
        puts("ok");
        fflush(stdout);
    }
    // This also happens if the harness was killed. Unmounting writes to FILE, so the thread that serves FILE cannot do it.
    umount2(mount_point, MNT_DETACH);
    return NULL;
}

static void allocate_image(void) {
    image = mmap(NULL, image_bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    require(image != MAP_FAILED, "cannot allocate the image");
    madvise(image, image_bytes, MADV_HUGEPAGE);
    // A page fault during a run would count as the volume's latency.
    for (size_t offset = 0; offset < image_bytes; offset += PAGE_BYTES) image[offset] = 0;
}

static void serve(struct fuse_session *session) {
    struct pollfd kernel = {.fd = fuse_session_fd(session), .events = POLLIN};
    struct fuse_buf buffer = {0};
    require(fcntl(kernel.fd, F_SETFL, O_NONBLOCK) == 0, "cannot configure /dev/fuse");
    while (!fuse_session_exited(session)) {
        int64_t wait_ns = complete_due_requests() * 1e9;
        if (ppoll(&kernel, 1, &(struct timespec){wait_ns / 1000000000, wait_ns % 1000000000}, NULL) <= 0) continue;
        int received = fuse_session_receive_buf(session, &buffer);
        if (received > 0) fuse_session_process_buf(session, &buffer);
        else if (received != -EAGAIN && received != -EINTR) return;
    }
}

int main(int argc, char **argv) {
    require(argc == 4, "usage: block_store FILE BYTES MOUNT_POINT");
    image_bytes = strtoull(argv[2], NULL, 10);
    allocate_image();
    // A real volume does not wait for the broker's CPUs or for a coalesced timer.
    require(setpriority(PRIO_PROCESS, 0, -15) == 0 && prctl(PR_SET_TIMERSLACK, 1) == 0, "cannot raise the priority");
    const struct fuse_lowlevel_ops handlers = {.init = on_init, .getattr = on_getattr, .read = on_read, .write = on_write};
    struct fuse_session *session = fuse_session_new(&(struct fuse_args){.argc = 1, .argv = argv}, &handlers, sizeof handlers, NULL);
    require(session && fuse_session_mount(session, argv[1]) == 0, "cannot mount the file");
    pthread_t input;
    require(pthread_create(&input, NULL, follow_input, argv[3]) == 0, "cannot start a thread");
    serve(session);
    _Exit(0);
}
