// Kills a process just before a certain fsync or fdatasync of all that preload this library.
//
// The file $KILL_AT_SYNC_FILE has two 32-bit integers: the calls that are left, and the victim.
#define _GNU_SOURCE
#include <fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

static struct {
  atomic_int left;
  int victim;
} *plan;

__attribute__((constructor)) static void map_plan(void) {
  const char *path = getenv("KILL_AT_SYNC_FILE");
  int file = path ? open(path, O_RDWR | O_CLOEXEC) : -1;
  if (file < 0) return;
  void *memory = mmap(NULL, sizeof *plan, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  if (memory != MAP_FAILED) plan = memory;
  close(file);
}

static int step(long call, int file) {
  if (plan && atomic_fetch_sub(&plan->left, 1) == 1) kill(plan->victim, SIGKILL);
  return (int)syscall(call, file);
}

int fsync(int file) { return step(SYS_fsync, file); }
int fdatasync(int file) { return step(SYS_fdatasync, file); }
