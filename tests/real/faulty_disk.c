// A library that `tests/real/faulty_disk.rs` preloads into a node. While the file $HANG exists, writes, syncs and
// removals block. While the file $FROZEN exists, only writes block. While the file $FULL exists, writes fail with a
// disk-full error. While the file $STUCK exists, the loads of the reader threads block. While the file $NO_FILES
// exists, creating a file fails with a disk-full error until the node has closed a deleted file, as on a full XFS.
//
// Syncs never reach the real disk. After a slow sync, a node waits for its disk for some seconds, so a stall of the
// real disk just before a planned hang would block the node.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static int exists(const char *variable) { return access(getenv(variable), F_OK) == 0; }

static void hang(void) {
    while (exists("HANG")) usleep(10000);
}

int fdatasync(int file) {
    hang();
    return 0;
}

int fsync(int file) {
    hang();
    return 0;
}

int unlink(const char *path) {
    hang();
    return syscall(SYS_unlinkat, AT_FDCWD, path, 0);
}

static _Atomic int has_room;

int close(int file) {
    struct stat status;
    if (fstat(file, &status) == 0 && S_ISREG(status.st_mode) && status.st_nlink == 0 && exists("NO_FILES")) {
        usleep(200000);
        has_room = 1;
    }
    return syscall(SYS_close, file);
}

int open64(const char *path, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    int mode = flags & O_CREAT ? va_arg(rest, int) : 0;
    va_end(rest);
    if (flags & O_CREAT && !has_room && exists("NO_FILES") && access(path, F_OK) != 0) {
        errno = ENOSPC;
        return -1;
    }
    return syscall(SYS_openat, AT_FDCWD, path, flags, mode);
}

ssize_t pread64(int file, void *bytes, size_t count, off64_t at) {
    char thread[16];
    prctl(PR_GET_NAME, thread);
    while (strcmp(thread, "reader") == 0 && exists("STUCK")) usleep(10000);
    return syscall(SYS_pread64, file, bytes, count, at);
}

ssize_t pwrite64(int file, const void *bytes, size_t count, off64_t at) {
    hang();
    while (exists("FROZEN")) usleep(10000);
    if (exists("FULL") && at + (off64_t)count > lseek(file, 0, SEEK_END)) {
        errno = ENOSPC;
        return -1;
    }
    return syscall(SYS_pwrite64, file, bytes, count, at);
}
