// A library that `tests/real/faulty_disk.rs` preloads into a node. While the file $HANG exists, writes, syncs and
// removals block. While the file $FROZEN exists, only writes block. While the file $FULL exists, writes fail with a
// disk-full error. While the file $STUCK exists, the loads of the reader threads block.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

static int exists(const char *variable) { return access(getenv(variable), F_OK) == 0; }

static void hang(void) {
    while (exists("HANG")) usleep(10000);
}

int fdatasync(int file) {
    hang();
    return syscall(SYS_fdatasync, file);
}

int fsync(int file) {
    hang();
    return syscall(SYS_fsync, file);
}

int unlink(const char *path) {
    hang();
    return syscall(SYS_unlinkat, AT_FDCWD, path, 0);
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
