// Preloaded into a broker: counts its fsync and fdatasync calls and adds a delay to each.
// The file named by SYNC_CONTROL holds the delay and the count, so that the delay can change while a JVM stays warm.

#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static struct {
    _Atomic int64_t delay_us, syncs;
} *control;

__attribute__((constructor)) static void map_control(void) {
    const char *path = getenv("SYNC_CONTROL");
    int file = path ? open(path, O_RDWR) : -1;
    control = mmap(NULL, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (control == MAP_FAILED) abort();
    close(file);
}

static int delayed(long call, int file) {
    int result = syscall(call, file), error = errno;
    struct timespec left = {0, control->delay_us * 1000};
    while (left.tv_nsec > 0 && nanosleep(&left, &left) != 0 && errno == EINTR) {}
    control->syncs++;
    errno = error;
    return result;
}

int fsync(int file) { return delayed(SYS_fsync, file); }
int fdatasync(int file) { return delayed(SYS_fdatasync, file); }
