// A library for LD_PRELOAD that replaces fsync and fdatasync by a sleep. On tmpfs, each broker then has an independent disk.
//
// SLEEPING_SYNC_DELAYS names a file that holds a `Delays`. It is mapped, so a change applies from the next sync on.

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

typedef struct {
    _Atomic int32_t usual_us, slow_us, slow_pid;
} Delays;

static const Delays *delays;
static pid_t pid;

[[gnu::constructor]] static void map_delays() {
    const char *path = getenv("SLEEPING_SYNC_DELAYS");
    int file = path ? open(path, O_RDONLY) : -1;
    delays = mmap(nullptr, sizeof *delays, PROT_READ, MAP_SHARED, file, 0);
    if (delays == MAP_FAILED) {
        fputs("sleeping_sync: cannot map the file that SLEEPING_SYNC_DELAYS names\n", stderr);
        _exit(1);
    }

    close(file);
    pid = getpid();
}

static bool is_metadata(int file) {
    char link[32], path[PATH_MAX] = {};
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    return readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/hanzo-metadata");
}

static int sleep_for_sync(int file) {
    // A slow metadata log could cause elections, or have the broker fenced. That would measure a failover, and not a slow follower.
    bool is_slow = delays->slow_pid == pid && !is_metadata(file);
    int32_t delay_us = is_slow ? delays->slow_us : delays->usual_us;

    struct timespec left = {delay_us / 1'000'000, delay_us % 1'000'000 * 1000};
    while (nanosleep(&left, &left) && errno == EINTR) continue;
    return 0;
}

int fsync(int file) { return sleep_for_sync(file); }

int fdatasync(int file) { return sleep_for_sync(file); }
