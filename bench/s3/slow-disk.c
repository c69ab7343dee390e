/*
 * An LD_PRELOAD library that models the writes of one hard disk per OSD process.
 *
 * A sync is an fsync, an fdatasync or a write to a file opened with O_DSYNC. It takes one seek, a
 * second one for the file system's journal if the file has grown, and the transfer of its bytes.
 * The real call counts towards that time. Syncs run one at a time, and reads are free.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

enum { SEEK_US = 8000, BYTES_PER_US = 150, MAX_FILES = 1 << 16 };

static pthread_mutex_t disk = PTHREAD_MUTEX_INITIALIZER;
static struct synced_file { unsigned long id, size; } files[MAX_FILES];

static long now_us(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

/* Returns the bytes appended since the last sync. LevelDB's writes through stdio cannot be intercepted. */
static long take_growth(int fd) {
  struct statx status;
  if (statx(fd, "", AT_EMPTY_PATH, STATX_ALL, &status) || !S_ISREG(status.stx_mode)) return 0;
  /* File systems reuse the inode numbers of deleted files. */
  unsigned long id = status.stx_ino << 32 | status.stx_btime.tv_nsec;
  struct synced_file *file = &files[status.stx_ino % MAX_FILES];
  long growth = status.stx_size - (file->id == id ? file->size : 0);
  *file = (struct synced_file){id, status.stx_size};
  return MAX(growth, 0);
}

static long run_sync(long call, int fd, const void *data, long count, long offset) {
  char link[32], path[PATH_MAX] = "";
  sprintf(link, "/proc/self/fd/%d", fd);
  if (readlink(link, path, PATH_MAX - 1) < 0 || !strstr(path, "/osd."))
    return syscall(call, fd, data, count, offset, 0L);

  pthread_mutex_lock(&disk);
  long start_us = now_us();
  long result = syscall(call, fd, data, count, offset, 0L);
  int error = errno;
  if (result >= 0) {
    long growth = take_growth(fd), bytes = MAX(result, growth);
    long cost_us = (growth > 0 ? 2 : 1) * SEEK_US + bytes / BYTES_PER_US;
    FILE *log = getenv("BENCH_SYNC_LOG") ? fopen(getenv("BENCH_SYNC_LOG"), "a") : NULL;
    if (log) {
      fprintf(log, "%ld %ld %s\n", cost_us, bytes, path);
      fclose(log);
    }
    for (long left_us; (left_us = start_us + cost_us - now_us()) > 0;) usleep(left_us);
  }
  pthread_mutex_unlock(&disk);
  errno = error;
  return result;
}

static long run_write(long call, int fd, const void *data, long count, long offset) {
  if (fcntl(fd, F_GETFL) & O_DSYNC) return run_sync(call, fd, data, count, offset);
  return syscall(call, fd, data, count, offset, 0L);
}

int fsync(int fd) { return run_sync(SYS_fsync, fd, NULL, 0, 0); }
int fdatasync(int fd) { return run_sync(SYS_fdatasync, fd, NULL, 0, 0); }

ssize_t write(int fd, const void *data, size_t size) {
  return run_write(SYS_write, fd, data, size, 0);
}

ssize_t writev(int fd, const struct iovec *parts, int count) {
  return run_write(SYS_writev, fd, parts, count, 0);
}

ssize_t pwrite64(int fd, const void *data, size_t size, off64_t offset) {
  return run_write(SYS_pwrite64, fd, data, size, offset);
}

ssize_t pwritev64(int fd, const struct iovec *parts, int count, off64_t offset) {
  return run_write(SYS_pwritev, fd, parts, count, offset);
}
