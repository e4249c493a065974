/* Faults in a running process, loaded with LD_PRELOAD.
 *
 * Files that appear in $BATON_FAULTS switch faults on:
 *
 *   fsync   every fsync and fdatasync fails with EIO
 *   hang    every fsync and fdatasync blocks until the file is gone
 *   stall   every file call on the log, and below a directory named `mount`, blocks until the file is gone
 *   clock   the wall clock is off by as many seconds as the file says; the monotonic clock is not
 *
 * $BATON_FAULTS_CALL makes one file call fail: "eio 17" the 17th one below $BATON_FAULTS_DATA, counted from the start of the
 * process; "enospc 17" that one for want of room, and "kill 17" ends the process right before it.
 *
 * A pread that covers the text "<bad block>" fails with EIO.
 *
 * Built by the tests with `cc -shared -fPIC`. */
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

static int path_of(const char *name, char *path, size_t size) {
    const char *dir = getenv("BATON_FAULTS");
    return dir != NULL && snprintf(path, size, "%s/%s", dir, name) < (int)size;
}

static int is_on(const char *name) {
    char path[4096];
    return path_of(name, path, sizeof path) && access(path, F_OK) == 0;
}

/* --- The file call that fails ------------------------------------------------------------------- */

static atomic_long calls;
static long fails_at; /* 0: none */
static int fails_with;     /* an errno, or 0 for kill */
static char data[4096];

__attribute__((constructor)) static void read_order(void) {
    const char *order = getenv("BATON_FAULTS_CALL"), *dir = getenv("BATON_FAULTS_DATA");
    char how[16] = {0};
    long at = 0;
    if (order != NULL && dir != NULL && strlen(dir) < sizeof data && sscanf(order, "%15s %ld", how, &at) == 2) {
        strcpy(data, dir);
        fails_with = strcmp(how, "eio") == 0 ? EIO : strcmp(how, "enospc") == 0 ? ENOSPC : 0;
    } else {
        at = 0;
    }
    fails_at = at;
}

/* Whether this call is the one. */
static int fails(void) {
    if (atomic_fetch_add(&calls, 1) + 1 != fails_at) return 0;
    if (fails_with == 0) kill(getpid(), SIGKILL);
    errno = fails_with;
    return 1;
}

static int fails_on_path(const char *path) {
    while (strstr(path, "/mount/") != NULL && is_on("stall")) usleep(10000);
    if (fails_at == 0) return 0;
    return strncmp(path, data, strlen(data)) == 0 && fails();
}

static int fails_on_file(int fd) {
    while (fd == STDERR_FILENO && is_on("stall")) usleep(10000);
    if (atomic_load(&calls) >= fails_at && !is_on("stall")) return 0;
    char link[64], path[4096];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(link, path, sizeof path - 1);
    if (length <= 0) return 0;
    path[length] = 0;
    return fails_on_path(path);
}

#define FIND(name) \
    if (real == NULL) real = dlsym(RTLD_NEXT, name)

#define ON_PATH(type, failed, name, declared, first, ...) \
    type name declared { \
        static type(*real) declared; \
        FIND(#name); \
        return fails_on_path(first) ? failed : real(__VA_ARGS__); \
    }

#define ON_FILE(type, name, declared, ...) \
    type name declared { \
        static type(*real) declared; \
        FIND(#name); \
        return fails_on_file(fd) ? -1 : real(__VA_ARGS__); \
    }

ON_PATH(int, -1, mkdir, (const char *path, mode_t mode), path, path, mode)
ON_PATH(int, -1, unlink, (const char *path), path, path)
ON_PATH(int, -1, rmdir, (const char *path), path, path)
ON_PATH(int, -1, rename, (const char *from, const char *to), from, from, to)
ON_PATH(DIR *, NULL, opendir, (const char *path), path, path)
ON_PATH(int, -1, stat64, (const char *path, struct stat64 *found), path, path, found)
ON_PATH(int, -1, lstat64, (const char *path, struct stat64 *found), path, path, found)

ON_FILE(ssize_t, read, (int fd, void *to, size_t size), fd, to, size)
ON_FILE(ssize_t, write, (int fd, const void *from, size_t size), fd, from, size)
ON_FILE(ssize_t, pwrite64, (int fd, const void *from, size_t size, off64_t at), fd, from, size, at)
ON_FILE(int, ftruncate64, (int fd, off64_t size), fd, size)
ON_FILE(int, fallocate64, (int fd, int mode, off64_t at, off64_t size), fd, mode, at, size)
ON_FILE(int, sync_file_range, (int fd, off64_t at, off64_t size, unsigned how), fd, at, size, how)
ON_FILE(int, flock, (int fd, int how), fd, how)

ssize_t pread64(int fd, void *to, size_t size, off64_t at) {
    static ssize_t (*real)(int, void *, size_t, off64_t);
    static const char mark[] = "<bad block>";
    FIND("pread64");
    ssize_t count = fails_on_file(fd) ? -1 : real(fd, to, size, at);
    if (count <= 0 || memmem(to, count, mark, strlen(mark)) == NULL) return count;
    errno = EIO;
    return -1;
}

int statx(int dir, const char *restrict path, int flags, unsigned mask, struct statx *restrict found) {
    static int (*real)(int, const char *restrict, int, unsigned, struct statx *restrict);
    FIND("statx");
    int failed = path[0] != 0 ? fails_on_path(path) : fails_on_file(dir);
    return failed ? -1 : real(dir, path, flags, mask, found);
}

int open64(const char *path, int flags, ...) {
    static int (*real)(const char *, int, ...);
    va_list more;
    va_start(more, flags);
    mode_t mode = (flags & (O_CREAT | O_TMPFILE)) != 0 ? va_arg(more, mode_t) : 0;
    va_end(more);
    FIND("open64");
    return fails_on_path(path) ? -1 : real(path, flags, mode);
}

/* --- Syncs that hang or fail -------------------------------------------------------------------- */

static int sync_fails(int fd) {
    while (is_on("hang")) usleep(10000);
    if (fails_on_file(fd)) return 1;
    if (!is_on("fsync")) return 0;
    errno = EIO;
    return 1;
}

int fsync(int fd) {
    static int (*real)(int);
    if (sync_fails(fd)) return -1;
    FIND("fsync");
    return real(fd);
}

int fdatasync(int fd) {
    static int (*real)(int);
    if (sync_fails(fd)) return -1;
    FIND("fdatasync");
    return real(fd);
}

/* --- Clocks ------------------------------------------------------------------------------------- */

int clock_gettime(clockid_t clock, struct timespec *now) {
    static int (*real)(clockid_t, struct timespec *);
    FIND("clock_gettime");
    int failed = real(clock, now);
    char path[4096];
    if (failed == 0 && clock == CLOCK_REALTIME && path_of("clock", path, sizeof path)) {
        char text[32] = {0};
        int fd = open(path, O_RDONLY | O_CLOEXEC);
        if (fd >= 0) {
            if (read(fd, text, sizeof text - 1) > 0) now->tv_sec += atol(text);
            close(fd);
        }
    }
    return failed;
}
