#define _GNU_SOURCE
#include "csystem.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/resource.h>

static uint32_t tables[8][256];

// Runs before main, so no thread can see incomplete tables.
__attribute__((constructor)) static void fill_tables(void) {
  for (uint32_t byte = 0; byte < 256; byte++) {
    uint32_t value = byte;
    for (int bit = 0; bit < 8; bit++) value = (value >> 1) ^ ((value & 1) ? 0x82F63B78u : 0);
    tables[0][byte] = value;
  }
  for (uint32_t byte = 0; byte < 256; byte++)
    for (int slice = 1; slice < 8; slice++)
      tables[slice][byte] =
          (tables[slice - 1][byte] >> 8) ^ tables[0][tables[slice - 1][byte] & 0xFF];
}

uint32_t sfm_crc32c_portable(uint32_t crc, const void *bytes, size_t count) {
  const uint8_t *next = bytes;
  uint32_t value = ~crc;
  while (count >= 8) {
    uint32_t low = value ^ ((uint32_t)next[0] | (uint32_t)next[1] << 8 | (uint32_t)next[2] << 16 |
                            (uint32_t)next[3] << 24);
    value = tables[7][low & 0xFF] ^ tables[6][(low >> 8) & 0xFF] ^ tables[5][(low >> 16) & 0xFF] ^
            tables[4][low >> 24] ^ tables[3][next[4]] ^ tables[2][next[5]] ^ tables[1][next[6]] ^
            tables[0][next[7]];
    next += 8;
    count -= 8;
  }
  while (count--) value = (value >> 8) ^ tables[0][(value ^ *next++) & 0xFF];
  return ~value;
}

#if defined(__x86_64__)
__attribute__((target("sse4.2"))) static uint32_t crc32c_sse42(uint32_t crc, const void *bytes,
                                                               size_t count) {
  const uint8_t *next = bytes;
  uint64_t value = ~crc;
  while (count >= 8) {
    uint64_t word;
    memcpy(&word, next, 8);
    value = __builtin_ia32_crc32di(value, word);
    next += 8;
    count -= 8;
  }
  uint32_t narrow = (uint32_t)value;
  while (count--) narrow = __builtin_ia32_crc32qi(narrow, *next++);
  return ~narrow;
}
#endif

uint32_t sfm_crc32c(uint32_t crc, const void *bytes, size_t count) {
#if defined(__x86_64__)
  if (__builtin_cpu_supports("sse4.2")) return crc32c_sse42(crc, bytes, count);
#endif
  return sfm_crc32c_portable(crc, bytes, count);
}

int sfm_flock_exclusive(int descriptor) {
  int result;
  do result = flock(descriptor, LOCK_EX | LOCK_NB);
  while (result != 0 && errno == EINTR);
  return result == 0 ? 0 : errno;
}

void sfm_flock_release(int descriptor) {
  int result;
  do result = flock(descriptor, LOCK_UN);
  while (result != 0 && errno == EINTR);
}

int sfm_rename_without_replacing(const char *from, const char *to) {
  return renameat2(AT_FDCWD, from, AT_FDCWD, to, RENAME_NOREPLACE) == 0 ? 0 : errno;
}

int sfm_spawn_close_from(void *actions, int first) {
  return posix_spawn_file_actions_addclosefrom_np(actions, first);
}

int sfm_protect_process(void) {
  static const int fatal[] = {SIGQUIT, SIGILL, SIGTRAP, SIGABRT, SIGBUS, SIGFPE, SIGSEGV};
  for (size_t i = 0; i < sizeof fatal / sizeof *fatal; i++)
    if (signal(fatal[i], SIG_DFL) == SIG_ERR) return errno;
  const struct rlimit none = {0, 0};
  if (setrlimit(RLIMIT_CORE, &none) != 0) return errno;
  return prctl(PR_SET_DUMPABLE, 0, 0, 0, 0) == 0 ? 0 : errno;
}

int sfm_is_dumpable(void) { return prctl(PR_GET_DUMPABLE, 0, 0, 0, 0); }

// cluster/packaging/link.py overrides this. A compiler option would rebuild all modules after each
// commit.
__attribute__((weak)) const char sfm_commit[] = "";

const char *sfm_build_commit(void) { return sfm_commit; }

const void *sfm_find_bytes(const void *bytes, size_t count, const void *needle, size_t length) {
  const uint8_t *text = bytes, *wanted = needle;
  size_t at = 0;
#if defined(__x86_64__)
  // Compares three bytes of the needle at 32 places at once. memmem takes over after many false
  // hits, so the time stays linear.
  typedef uint8_t lanes __attribute__((vector_size(16), aligned(1), may_alias));
  typedef char signs __attribute__((vector_size(16)));
  const size_t middle = length / 2, last = length - 1;
  for (size_t hits = 0; length > 0 && at + last + 32 <= count && hits < 256; at += 32) {
    lanes any = {0};
    for (const uint8_t *from = text + at; from < text + at + 32; from += sizeof any)
      any |= (*(const lanes *)from == wanted[0]) & (*(const lanes *)(from + last) == wanted[last]) &
             (*(const lanes *)(from + middle) == wanted[middle]);
    if (!__builtin_ia32_pmovmskb128((signs)any)) continue;
    const void *found = memmem(text + at, last + 32, needle, length);
    if (found) return found;
    hits++;
  }
#endif
  return memmem(text + at, count - at, needle, length);
}
