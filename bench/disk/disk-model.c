/*
 * An LD_PRELOAD library that models a full 8 TB hard disk for each directory in DISK_MODEL_PATHS.
 *
 * A disk serves one process, one operation at a time. The real call counts towards the time.
 * Each file is contiguous, at a position that is a hash of its inode number.
 *
 * - A read never hits the page cache. It seeks unless it starts near the previous operation's end.
 * - A sync is an fsync, an fdatasync or a synchronous write. It always seeks, and seeks again for
 *   the file system's journal if the file's size has changed.
 * - Buffered writes are transferred by the file's next fsync or fdatasync.
 * - Opening files and reading mapped files, such as LevelDB's tables, are free.
 */
#define _GNU_SOURCE
#undef _FORTIFY_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <math.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>
#undef fread_unlocked
#undef fwrite_unlocked

#define CAPACITY 8000000000000L
enum { MAX_DISKS = 64, MAX_FILES = 1 << 16, NEAR_BYTES = 128 << 10, CURRENT_OFFSET = -1 };
enum operation { READ, WRITE, SYNCED_WRITE, FSYNC };

/* The file DISK_MODEL_STATE, which disk-model.ts reads and writes while the daemons run. */
static struct {
  double seek_us, bytes_per_us, delay_us;
  struct counters { double reads, syncs, seeks, read_bytes, written_bytes, busy_us; } disks[];
} *state;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct disk { char *path; long head, idle_at_us; } disks[MAX_DISKS];
static struct file { ino_t inode; long synced_size, dirty_bytes, dirty_offset; } files[MAX_FILES];
static int disk_count;

__attribute__((constructor)) static void initialize(void) {
  int fd = open(getenv("DISK_MODEL_STATE"), O_RDWR);
  state = mmap(NULL, lseek(fd, 0, SEEK_END), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
  close(fd);
  char *paths = strdup(getenv("DISK_MODEL_PATHS"));
  while (paths && disk_count < MAX_DISKS) disks[disk_count++].path = strsep(&paths, ":");
  if (state != MAP_FAILED && !paths) return;
  dprintf(STDERR_FILENO, "disk model: %s\n", paths ? "too many disks" : "cannot map the state file");
  _exit(1);
}

static long now_us(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

static struct disk *find_disk(int fd, struct stat *status) {
  if (fstat(fd, status) || !(S_ISREG(status->st_mode) || S_ISDIR(status->st_mode))) return NULL;
  char link[32], path[PATH_MAX] = "";
  sprintf(link, "/proc/self/fd/%d", fd);
  if (readlink(link, path, PATH_MAX - 1) < 0) return NULL;
  for (struct disk *disk = disks; disk < disks + disk_count; disk++) {
    size_t length = strlen(disk->path);
    if (!strncmp(path, disk->path, length) && (path[length] == '/' || !path[length])) return disk;
  }
  return NULL;
}

/* Half of an average seek is rotation. The square root averages 8/15 for random positions. */
static double seek_time_us(long distance) {
  return state->seek_us / 2 * (1 + sqrt((double)distance / CAPACITY) * 15 / 8);
}

/* Queues the operation and returns the time at which it completes. The caller holds the lock. */
static long schedule(struct disk *disk, enum operation operation, const struct stat *status,
                     long offset, long bytes, long start_us) {
  struct counters *counters = &state->disks[disk - disks];
  struct file *file = &files[status->st_ino % MAX_FILES];
  if (operation != READ && file->inode != status->st_ino) *file = (struct file){status->st_ino};
  if (operation == WRITE) {
    if (file->dirty_bytes == 0) file->dirty_offset = offset;
    file->dirty_bytes += bytes;
    return start_us;
  }
  if (operation == FSYNC) {
    offset = file->dirty_offset;
    bytes = file->dirty_bytes;
    file->dirty_bytes = 0;
  }
  long position = status->st_ino * 0x9e3779b97f4a7c15UL / (ULONG_MAX / CAPACITY) + offset;
  long distance = labs(position - disk->head);
  int seeks = operation != READ || distance > NEAR_BYTES;
  double cost_us = seeks ? seek_time_us(distance) : distance / state->bytes_per_us;
  cost_us += bytes / state->bytes_per_us;
  if (operation == READ) {
    counters->reads++;
    counters->read_bytes += bytes;
  } else {
    counters->syncs++;
    counters->written_bytes += bytes;
    if (file->synced_size != status->st_size) {
      file->synced_size = status->st_size;
      cost_us += state->seek_us;
      seeks++;
    }
  }
  counters->seeks += seeks;
  counters->busy_us += (long)cost_us;
  disk->head = position + bytes;
  disk->idle_at_us = MAX(disk->idle_at_us, start_us) + (long)cost_us;
  return disk->idle_at_us + state->delay_us;
}

static void charge(enum operation operation, int fd, long offset, long bytes, long start_us) {
  struct stat status;
  struct disk *disk = find_disk(fd, &status);
  if (!disk || (operation == READ && bytes == 0)) return;
  /* O_SYNC includes the bit of O_DSYNC. */
  if (operation == WRITE && fcntl(fd, F_GETFL) & O_DSYNC) operation = SYNCED_WRITE;
  if (offset == CURRENT_OFFSET) offset = lseek(fd, 0, SEEK_CUR) - bytes;
  pthread_mutex_lock(&lock);
  long end_us = schedule(disk, operation, &status, offset, bytes, start_us);
  pthread_mutex_unlock(&lock);
  for (long left_us; (left_us = end_us - now_us()) > 0;) usleep(left_us);
}

/* Defines a libc function that calls the real one, and charges for `unit` times its result. */
#define WRAP(type, name, parameters, arguments, operation, fd, offset, unit) \
  type name parameters {                                                     \
    static type(*real) parameters;                                           \
    if (!real) real = dlsym(RTLD_NEXT, #name);                               \
    long start_us = now_us(), result = real arguments;                       \
    int error = errno;                                                       \
    if (result >= 0) charge(operation, fd, offset, result * unit, start_us); \
    errno = error;                                                           \
    return result;                                                           \
  }

/* Defines NAME, pNAME and pNAME64. Builds of Node differ in which of them they call. */
#define WRAP_FAMILY(name, operation, Data, Count)                                            \
  WRAP(ssize_t, name, (int fd, Data p, Count n), (fd, p, n), operation, fd, CURRENT_OFFSET, 1) \
  WRAP(ssize_t, p##name, (int fd, Data p, Count n, off_t at), (fd, p, n, at), operation, fd, at, 1) \
  WRAP(ssize_t, p##name##64, (int fd, Data p, Count n, off_t at), (fd, p, n, at), operation, fd, at, 1)

WRAP_FAMILY(read, READ, void *, size_t)
WRAP_FAMILY(readv, READ, const struct iovec *, int)
WRAP_FAMILY(write, WRITE, const void *, size_t)
WRAP_FAMILY(writev, WRITE, const struct iovec *, int)
WRAP(int, fsync, (int fd), (fd), FSYNC, fd, 0, 0)
WRAP(int, fdatasync, (int fd), (fd), FSYNC, fd, 0, 0)

/* LevelDB uses stdio, whose own system calls cannot be intercepted. */
WRAP(size_t, fread_unlocked, (void *p, size_t size, size_t n, FILE *f), (p, size, n, f),
     READ, fileno(f), CURRENT_OFFSET, size)
WRAP(size_t, fwrite_unlocked, (const void *p, size_t size, size_t n, FILE *f), (p, size, n, f),
     WRITE, fileno(f), CURRENT_OFFSET, size)

/* Builds with _FORTIFY_SOURCE call these instead. */
ssize_t __read_chk(int fd, void *p, size_t n, size_t room) { return read(fd, p, n); }
ssize_t __pread_chk(int fd, void *p, size_t n, off_t at, size_t room) { return pread(fd, p, n, at); }
ssize_t __pread64_chk(int fd, void *p, size_t n, off_t at, size_t room) { return pread(fd, p, n, at); }
