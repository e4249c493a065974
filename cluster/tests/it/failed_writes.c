/* Makes one call of the C library fail: the call number FAULT_AT of the kind FAULT, counted from
 * the moment when the process calls chdir. See failed_writes.rs. */
#define _GNU_SOURCE
#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

void *__libc_malloc(size_t size);
void *__libc_memalign(size_t alignment, size_t size);

static const char *_Atomic fault = "";
static atomic_long calls_left;

static int fails(const char *kind) {
    if (strcmp(kind, fault) != 0 || calls_left-- != 0) return 0;
    syscall(SYS_write, 1, "injected\n", 9);
    errno = EIO;
    return 1;
}

int chdir(const char *path) {
    calls_left = atol(getenv("FAULT_AT"));
    fault = getenv("FAULT");
    return syscall(SYS_chdir, path);
}

void *malloc(size_t size) { return size >= 32768 && fails("allocation") ? NULL : __libc_malloc(size); }

int posix_memalign(void **result, size_t alignment, size_t size) {
    *result = size >= 32768 && fails("buffer") ? NULL : __libc_memalign(alignment, size);
    return *result ? 0 : ENOMEM;
}

ssize_t pread64(int fd, void *bytes, size_t count, off64_t offset) {
    return fails("read") ? -1 : syscall(SYS_pread64, fd, bytes, count, offset);
}

/* A failed write leaves its first half. */
ssize_t pwrite64(int fd, const void *bytes, size_t count, off64_t offset) {
    if (!fails("write")) return syscall(SYS_pwrite64, fd, bytes, count, offset);
    syscall(SYS_pwrite64, fd, bytes, count / 1024 * 512, offset);
    return -1;
}

int fdatasync(int fd) { return fails("sync") ? -1 : syscall(SYS_fdatasync, fd); }
