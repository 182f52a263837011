// Stops a daemon that preloads this library, when it has logged a certain line.
//
// The file $STOP_AT_LINE_FILE has a pattern for fnmatch(3). The first match deletes the file.
#define _GNU_SOURCE
#include <fnmatch.h>
#include <linux/prctl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static void stop_if_wanted(const char *bytes, int count) {
  const char *path = getenv("STOP_AT_LINE_FILE");
  FILE *file = path ? fopen(path, "re") : NULL;
  if (!file) return;
  char pattern[256], line[1024];
  snprintf(line, sizeof line, "%.*s", count, bytes);
  int matches = fgets(pattern, sizeof pattern, file) && fnmatch(pattern, line, 0) == 0;
  fclose(file);
  if (matches && unlink(path) == 0) raise(SIGSTOP);
}

ssize_t write(int descriptor, const void *bytes, size_t count) {
  ssize_t written = syscall(SYS_write, descriptor, bytes, count);
  if (descriptor == STDERR_FILENO && written > 0) stop_if_wanted(bytes, (int)written);
  return written;
}

// Daemons close their memory to everybody but root. This lets their parent search it.
int prctl(int option, long second, long third, long fourth, long fifth) {
  if (option == PR_SET_DUMPABLE) return 0;
  return (int)syscall(SYS_prctl, option, second, third, fourth, fifth);
}
