// Searches bytes for every run of 24 varied bytes of some secrets, at any offset in both.
//
// Each run contains an anchor: 16 bytes that begin at a multiple of 8. Only anchors are indexed.
#include <stdint.h>
#include <string.h>

enum { RUN = 24, VARIED = 12, ANCHOR = 16, STRIDE = 8, SLOT_BITS = 24, SLOTS = 1 << SLOT_BITS };

static const uint8_t *secrets;
static long secret_bytes;
// The offset of an anchor plus 1, or 0 in a free slot.
static uint32_t slots[SLOTS];

static int distinct(const uint8_t *bytes, int count) {
  uint8_t seen[256] = {0};
  int found = 0;
  for (int at = 0; at < count; at++) found += !seen[bytes[at]]++;
  return found;
}

static uint32_t slot_of(const uint8_t *anchor) {
  uint64_t words[2];
  memcpy(words, anchor, ANCHOR);
  uint64_t first = words[0] * 0x9E3779B97F4A7C15;
  return (first ^ first >> 32 ^ words[1]) * 0xBF58476D1CE4E5B9 >> (64 - SLOT_BITS);
}

// Takes `count` secrets of `length` bytes each, which the caller keeps. Returns 0 if they fit.
int index_secrets(const uint8_t *bytes, long length, long count) {
  if (length * count / STRIDE > SLOTS / 2) return -1;
  secrets = bytes;
  secret_bytes = length;
  memset(slots, 0, sizeof slots);
  for (long at = 0; at + ANCHOR <= length * count; at += STRIDE) {
    if (distinct(bytes + at, ANCHOR) < VARIED - (RUN - ANCHOR)) continue;
    uint32_t slot = slot_of(bytes + at);
    while (slots[slot]) slot = (slot + 1) % SLOTS;
    slots[slot] = at + 1;
  }
  return 0;
}

// Adds the number of matching runs of each secret to `found`.
void find_runs(const uint8_t *bytes, long count, long *found) {
  for (long at = 0; at + ANCHOR <= count; at++) {
    for (uint32_t slot = slot_of(bytes + at); slots[slot]; slot = (slot + 1) % SLOTS) {
      long anchor = slots[slot] - 1;
      if (memcmp(secrets + anchor, bytes + at, ANCHOR) != 0) continue;
      for (long back = 0; back < STRIDE && back <= at && back <= anchor; back++) {
        long start = anchor - back;
        if (at - back + RUN > count || start % secret_bytes + RUN > secret_bytes) continue;
        if (memcmp(secrets + start, bytes + at - back, RUN) != 0) continue;
        found[start / secret_bytes] += distinct(secrets + start, RUN) >= VARIED;
      }
    }
  }
}
