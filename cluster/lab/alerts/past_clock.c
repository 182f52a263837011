// Sets the wall clock back by $PAST_CLOCK_DAYS in a program that preloads this library.
//
// libfaketime does not work here: Swift programs that preload it see no arguments.
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *now) {
  if (syscall(SYS_clock_gettime, clock, now) != 0) return -1;
  const char *days = clock == CLOCK_REALTIME ? getenv("PAST_CLOCK_DAYS") : NULL;
  if (days) now->tv_sec -= atol(days) * 86400;
  return 0;
}

// OpenSSL checks certificates with this function.
time_t time(time_t *seconds) {
  struct timespec now;
  if (clock_gettime(CLOCK_REALTIME, &now) != 0) return -1;
  if (seconds) *seconds = now.tv_sec;
  return now.tv_sec;
}
