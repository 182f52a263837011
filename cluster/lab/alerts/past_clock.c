// Sets the wall clock back by $PAST_CLOCK_DAYS in a program that preloads this library. It adds
// the seconds in $CLOCK_SHIFT_FILE, a binary number that may change while the program runs.
//
// libfaketime does not work here: Swift programs that preload it see no arguments.
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static volatile long *shift = MAP_FAILED;

__attribute__((constructor)) static void map_shift(void) {
  const char *path = getenv("CLOCK_SHIFT_FILE");
  if (!path) return;
  int file = open(path, O_RDONLY);
  shift = mmap(NULL, sizeof *shift, PROT_READ, MAP_SHARED, file, 0);
  close(file);
}

int clock_gettime(clockid_t clock, struct timespec *now) {
  if (syscall(SYS_clock_gettime, clock, now) != 0) return -1;
  const char *days = clock == CLOCK_REALTIME ? getenv("PAST_CLOCK_DAYS") : NULL;
  if (days) now->tv_sec -= atol(days) * 86400;
  if (clock == CLOCK_REALTIME && shift != MAP_FAILED) now->tv_sec += *shift;
  return 0;
}

// OpenSSL checks certificates with this function.
time_t time(time_t *seconds) {
  struct timespec now;
  if (clock_gettime(CLOCK_REALTIME, &now) != 0) return -1;
  if (seconds) *seconds = now.tv_sec;
  return now.tv_sec;
}
