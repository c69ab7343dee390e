/* An LD_PRELOAD library that adds 200 ms to each read, write and sync of a store while BENCH_DELAY_FILE exists. */
#define _GNU_SOURCE
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

static long run(long call, int fd, const void *data, long count, long offset) {
  char link[32], path[PATH_MAX] = "";
  sprintf(link, "/proc/self/fd/%d", fd);
  if (!access(getenv("BENCH_DELAY_FILE"), F_OK) && readlink(link, path, PATH_MAX - 1) > 0 && strstr(path, "/store"))
    usleep(200000);
  return syscall(call, fd, data, count, offset, 0L);
}

int fsync(int fd) { return run(SYS_fsync, fd, NULL, 0, 0); }
int fdatasync(int fd) { return run(SYS_fdatasync, fd, NULL, 0, 0); }

ssize_t pread64(int fd, void *data, size_t size, off64_t offset) {
  return run(SYS_pread64, fd, data, size, offset);
}

ssize_t preadv64(int fd, const struct iovec *parts, int count, off64_t offset) {
  return run(SYS_preadv, fd, parts, count, offset);
}

ssize_t pwrite64(int fd, const void *data, size_t size, off64_t offset) {
  return run(SYS_pwrite64, fd, data, size, offset);
}

ssize_t pwritev64(int fd, const struct iovec *parts, int count, off64_t offset) {
  return run(SYS_pwritev, fd, parts, count, offset);
}
