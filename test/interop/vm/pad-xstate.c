/*
 * Lets User-Mode Linux 6.1 boot on CPUs with AMX. It keeps only the first 2,696 bytes of a process's
 * XSAVE area, and the host refuses to restore a partial one. Guests cannot enable AMX, so the rest
 * is zero.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <elf.h>
#include <linux/ptrace.h>
#include <string.h>
#include <sys/uio.h>

static long (*libc_ptrace)(int request, ...);

__attribute__((constructor)) static void initialize(void) {
  libc_ptrace = dlsym(RTLD_NEXT, "ptrace");
}

long ptrace(int request, int pid, long address, struct iovec *data) {
  /* The guest has one CPU and small stacks. The host ignores any excess. */
  static char area[64 << 10];
  struct iovec padded = {area, sizeof area};
  if (request == PTRACE_SETREGSET && address == NT_X86_XSTATE) {
    memcpy(area, data->iov_base, data->iov_len);
    data = &padded;
  }
  return libc_ptrace(request, pid, address, data);
}
