// The linker sends calls of NAME to __wrap_NAME (Package.swift). Shared libraries are not linked
// again, so the functions that they call are defined here under their own names.
#define _GNU_SOURCE
#define OPENSSL_SUPPRESS_DEPRECATED
#include "simulation.h"

#include <openssl/crypto.h>
#include <openssl/rand.h>
#include <stdlib.h>
#include <string.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static uint64_t random_state;
static uint64_t monotonic;
static int64_t date;

// A linear congruential generator with Knuth's constants. Its high bits are good enough.
void __wrap_sfm_random(void *bytes, size_t count) {
  for (uint8_t *next = bytes; count > 0; count--) {
    random_state = random_state * 6364136223846793005u + 1442695040888963407u;
    *next++ = (uint8_t)(random_state >> 56);
  }
}

int __wrap_CCryptoBoringSSL_RAND_bytes(void *bytes, size_t count) {
  __wrap_sfm_random(bytes, count);
  return 1;
}

void swift_stdlib_random(void *bytes, size_t count) { __wrap_sfm_random(bytes, count); }

static int openssl_bytes(unsigned char *bytes, int count) {
  __wrap_sfm_random(bytes, (size_t)count);
  return 1;
}

void sfm_simulation_seed(uint64_t seed) {
  static const RAND_METHOD method = {.bytes = openssl_bytes, .pseudorand = openssl_bytes};
  RAND_set_rand_method(&method);
  random_state = seed;
}

void sfm_simulation_set_time(uint64_t monotonic_nanoseconds, int64_t seconds_since_1970) {
  monotonic = monotonic_nanoseconds;
  date = seconds_since_1970;
}

int __wrap_clock_gettime(clockid_t clock, struct timespec *value) {
  value->tv_sec = clock == CLOCK_REALTIME ? date : (time_t)(monotonic / 1000000000);
  value->tv_nsec = (long)(monotonic % 1000000000);
  return 0;
}

time_t time(time_t *copy) {
  if (copy != NULL) *copy = date;
  return date;
}

int gettimeofday(struct timeval *restrict value, void *restrict zone) {
  (void)zone;
  *value = (struct timeval){.tv_sec = date};
  return 0;
}

// The run of a seed must not depend on the number of real processors.
long __wrap_sysconf(int name) {
  extern long __sysconf(int);
  return name == _SC_NPROCESSORS_ONLN ? 2 : __sysconf(name);
}

// The simulation has a single thread, so OpenSSL's locks do nothing.
int CRYPTO_THREAD_read_lock(CRYPTO_RWLOCK *lock) { return lock != NULL; }
int CRYPTO_THREAD_write_lock(CRYPTO_RWLOCK *lock) { return lock != NULL; }
int CRYPTO_THREAD_unlock(CRYPTO_RWLOCK *lock) { return lock != NULL; }

ssize_t sfm_simulation_find(const void *needle, size_t needle_count, const void *bytes,
                            size_t count) {
  const char *found = memmem(bytes, count, needle, needle_count);
  return found == NULL ? -1 : found - (const char *)bytes;
}

pid_t sfm_simulation_fork(void) {
  // This function exists only in a build for coverage. It replaces "%p" by the child's process id.
  extern void __llvm_profile_set_filename(const char *) __attribute__((weak));
  pid_t pid = fork();
  if (pid == 0 && __llvm_profile_set_filename != NULL) {
    __llvm_profile_set_filename(getenv("SFMEDIR_SEED_PROFILE"));
  }
  return pid;
}

ssize_t sfm_simulation_write(int descriptor, const void *bytes, size_t count) {
  extern ssize_t __real_write(int, const void *, size_t);
  return __real_write(descriptor, bytes, count);
}
