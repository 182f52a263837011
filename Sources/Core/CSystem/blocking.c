#define _GNU_SOURCE
#include <execinfo.h>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

#include "csystem.h"

static _Thread_local int is_marked;

int sfm_thread_may_block(void) { return is_marked || gettid() == getpid(); }

int sfm_thread_set_may_block(int may_block) {
  int before = is_marked;
  is_marked = may_block;
  return before;
}

void sfm_trap(const char *message) {
  void *callers[32];
  dprintf(STDERR_FILENO, "fatal: %s\n", message);
  backtrace_symbols_fd(callers, backtrace(callers, 32), STDERR_FILENO);
  raise(SIGTRAP);
}
