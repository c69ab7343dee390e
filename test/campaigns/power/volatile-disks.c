/*
 * Disks in memory with volatile write caches and one power supply, as FUSE files for loop devices.
 *
 *   volatile-disks MOUNT_POINT CUT_MARKER DISK_BYTES SEED
 *
 * The disks are /0 to /7. The file /power accepts two commands:
 *
 *   cut N PID...   In place of the Nth flush from now, kills the processes and creates CUT_MARKER.
 *   restore        Undoes all writes since the cut, and a random part of those that it found unflushed.
 *
 * The disks keep working between the two, so that their file systems unmount without I/O errors.
 */
#define _GNU_SOURCE
#define _FILE_OFFSET_BITS 64
#define FUSE_USE_VERSION 31
#include <err.h>
#include <errno.h>
#include <fuse3/fuse.h>
#include <sched.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <unistd.h>

enum { DISK_COUNT = 8, SECTOR_BYTES = 512, PAGE_BYTES = 4096, CUT_DELAY_US = 20000 };

struct undo_record {
  struct undo_record *older;
  bool is_after_cut;
  size_t offset, size;
  char old_bytes[];
};

static struct disk {
  char *bytes;
  struct undo_record *unflushed;
} disks[DISK_COUNT];

static size_t disk_bytes;
static const char *cut_marker;
static char victim_pids[1024];
static int flushes_until_cut;
static bool is_cut;

static struct disk *find_disk(const char *path) {
  unsigned index = path[1] - '0';
  return index < DISK_COUNT && path[2] == '\0' ? &disks[index] : NULL;
}

static void empty_cache(struct disk *disk) {
  while (disk->unflushed) {
    struct undo_record *record = disk->unflushed;
    disk->unflushed = record->older;
    free(record);
  }
}

/* Leaves each sector with any of the versions that it had between the last flush and the cut. */
static void drop_sectors(struct disk *disk) {
  int loss_percent = (int[]){5, 50, 50, 100}[rand() % 4];
  size_t sector_bytes = rand() % 2 ? SECTOR_BYTES : PAGE_BYTES;
  for (struct undo_record *record = disk->unflushed; record; record = record->older) {
    /* ext4 does not mount with a torn superblock. */
    size_t step = record->offset < PAGE_BYTES ? PAGE_BYTES : sector_bytes;
    char *target = disk->bytes + record->offset;
    for (size_t at = 0; at < record->size; at += step) {
      if (record->is_after_cut || rand() % 100 < loss_percent)
        memcpy(target + at, record->old_bytes + at, MIN(step, record->size - at));
    }
  }
  empty_cache(disk);
}

static void cut_power(void) {
  /* A reply that fails to wait for this flush gets the time to reach its client. */
  usleep(CUT_DELAY_US);
  char *rest = victim_pids;
  for (pid_t pid; (pid = strtol(rest, &rest, 10)) > 0;) kill(pid, SIGKILL);
  if (mkdir(cut_marker, 0700) != 0) err(1, "cannot create %s", cut_marker);
  is_cut = true;
}

static bool run_command(const char *command) {
  if (strcmp(command, "restore") == 0) {
    for (int index = 0; index < DISK_COUNT; index++) drop_sectors(&disks[index]);
    is_cut = false;
    return rmdir(cut_marker) == 0;
  }
  victim_pids[0] = '\0';
  if (sscanf(command, "cut %d %1023[0-9 ]", &flushes_until_cut, victim_pids) < 1) return false;
  if (flushes_until_cut == 0 && !is_cut) cut_power();
  return true;
}

static int on_getattr(const char *path, struct stat *status, struct fuse_file_info *file) {
  bool is_root = strcmp(path, "/") == 0;
  if (!is_root && !find_disk(path) && strcmp(path, "/power") != 0) return -ENOENT;
  status->st_mode = is_root ? S_IFDIR | 0700 : S_IFREG | 0600;
  status->st_size = disk_bytes;
  status->st_nlink = 1;
  return 0;
}

static int on_read(const char *path, char *bytes, size_t size, off_t offset,
                   struct fuse_file_info *file) {
  struct disk *disk = find_disk(path);
  if (!disk || offset + size > disk_bytes) return -EINVAL;
  memcpy(bytes, disk->bytes + offset, size);
  return size;
}

static int on_write(const char *path, const char *bytes, size_t size, off_t offset,
                    struct fuse_file_info *file) {
  struct disk *disk = find_disk(path);
  if (!disk) return run_command(strndupa(bytes, size)) ? (int)size : -EINVAL;
  if (offset + size > disk_bytes) return -ENOSPC;
  struct undo_record *record = malloc(sizeof *record + size);
  if (!record) err(1, "cannot record a write");
  *record = (struct undo_record){disk->unflushed, is_cut, offset, size};
  disk->unflushed = record;
  memcpy(record->old_bytes, disk->bytes + offset, size);
  memcpy(disk->bytes + offset, bytes, size);
  return size;
}

static int on_fsync(const char *path, int is_data_only, struct fuse_file_info *file) {
  struct disk *disk = find_disk(path);
  if (!disk || !disk->unflushed || is_cut) return 0;
  if (flushes_until_cut > 0 && --flushes_until_cut == 0) cut_power();
  else empty_cache(disk);
  return 0;
}

static void *on_init(struct fuse_conn_info *connection, struct fuse_config *config) {
  config->direct_io = 1;
  /* The last process of a namespace unmounts its file systems. This one would wait for itself. */
  if (unshare(CLONE_NEWNS) != 0) err(1, "cannot leave the mount namespace");
  dprintf(STDOUT_FILENO, "ready\n");
  return NULL;
}

int main(int argc, char **argv) {
  if (argc != 5) errx(2, "usage: volatile-disks MOUNT_POINT CUT_MARKER DISK_BYTES SEED");
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  cut_marker = argv[2];
  disk_bytes = atoll(argv[3]);
  srand(atoll(argv[4]));
  for (int index = 0; index < DISK_COUNT; index++) {
    int flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE;
    disks[index].bytes = mmap(NULL, disk_bytes, PROT_READ | PROT_WRITE, flags, -1, 0);
    if (disks[index].bytes == MAP_FAILED) err(1, "cannot allocate a disk");
  }
  struct fuse_operations operations = {
    .init = on_init, .getattr = on_getattr, .read = on_read, .write = on_write, .fsync = on_fsync,
  };
  /* Stay in the foreground, with a single thread. */
  char *arguments[] = {argv[0], "-f", "-s", argv[1], NULL};
  return fuse_main(4, arguments, &operations, NULL);
}
