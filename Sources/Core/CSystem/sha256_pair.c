// SHA-256 (FIPS 180-4) of two messages at once. Each round waits for the one before it, so one
// message leaves the processor's SHA unit idle half of the time. OpenSSL has no call for two.
#include <string.h>

#include "csystem.h"

#if defined(__x86_64__)

#include <immintrin.h>

#define SHA __attribute__((target("sha,sse4.1")))
#define UNROLLED _Pragma("clang loop unroll(full)")

enum { BLOCK_BYTES = 64 };

static const uint32_t constants[64] = {
    0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5,
    0xd807aa98, 0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174,
    0xe49b69c1, 0xefbe4786, 0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da,
    0x983e5152, 0xa831c66d, 0xb00327c8, 0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967,
    0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13, 0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85,
    0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819, 0xd6990624, 0xf40e3585, 0x106aa070,
    0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a, 0x5b9cca4f, 0x682e6ff3,
    0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7, 0xc67178f2,
};

// The state of one message. The instructions take its words as f, e, b, a and h, g, d, c.
typedef struct {
  __m128i abef, cdgh;
} state;

SHA static void compress(state states[2], const uint8_t *first, const uint8_t *second,
                         size_t blocks) {
  const __m128i big_endian = _mm_set_epi64x(0x0c0d0e0f08090a0b, 0x0405060700010203);
  for (size_t at = 0; at < blocks * BLOCK_BYTES; at += BLOCK_BYTES) {
    state now[2] = {states[0], states[1]};
    // The last 16 words of each schedule.
    __m128i schedules[2][4];
    UNROLLED for (int step = 0; step < 16; step++) {
      UNROLLED for (int lane = 0; lane < 2; lane++) {
        __m128i *words = schedules[lane], next;
        if (step < 4) {
          memcpy(&next, (lane ? second : first) + at + 16 * step, sizeof next);
          next = _mm_shuffle_epi8(next, big_endian);
        } else {
          const __m128i last = words[(step + 3) % 4];
          next = _mm_sha256msg1_epu32(words[step % 4], words[(step + 1) % 4]);
          next = _mm_add_epi32(next, _mm_alignr_epi8(last, words[(step + 2) % 4], 4));
          next = _mm_sha256msg2_epu32(next, last);
        }
        words[step % 4] = next;
        const __m128i added = _mm_loadu_si128((const void *)(constants + 4 * step));
        const __m128i sums = _mm_add_epi32(next, added);
        state *own = &now[lane];
        own->cdgh = _mm_sha256rnds2_epu32(own->cdgh, own->abef, sums);
        own->abef = _mm_sha256rnds2_epu32(own->abef, own->cdgh, _mm_shuffle_epi32(sums, 0x0E));
      }
    }
    UNROLLED for (int lane = 0; lane < 2; lane++) {
      states[lane].abef = _mm_add_epi32(states[lane].abef, now[lane].abef);
      states[lane].cdgh = _mm_add_epi32(states[lane].cdgh, now[lane].cdgh);
    }
  }
}

// Ends a message of which `done` bytes, whole blocks, are in its state. Both lanes do the same.
SHA static void finish(state begun, const uint8_t *bytes, size_t done, size_t count,
                       uint8_t *digest) {
  state states[2] = {begun, begun};
  const size_t rest = count % BLOCK_BYTES;
  compress(states, bytes + done, bytes + done, (count - done) / BLOCK_BYTES);
  uint8_t end[2 * BLOCK_BYTES] = {0};
  memcpy(end, bytes + count - rest, rest);
  end[rest] = 0x80;
  const uint64_t bits = __builtin_bswap64(8 * (uint64_t)count);
  const size_t blocks = rest + 1 + sizeof bits <= BLOCK_BYTES ? 1 : 2;
  memcpy(end + blocks * BLOCK_BYTES - sizeof bits, &bits, sizeof bits);
  compress(states, end, end, blocks);
  static const int places[8] = {3, 2, 7, 6, 1, 0, 5, 4};
  uint32_t words[8];
  memcpy(words, &states[0], sizeof words);
  for (int at = 0; at < 8; at++) {
    const uint32_t word = __builtin_bswap32(words[places[at]]);
    memcpy(digest + 4 * at, &word, sizeof word);
  }
}

int sfm_sha256_pair(const uint8_t *first, size_t first_count, const uint8_t *second,
                    size_t second_count, uint8_t *digests) {
  if (!__builtin_cpu_supports("sha") || !__builtin_cpu_supports("sse4.1")) return 0;
  static const uint32_t start[8] = {0x9b05688c, 0x510e527f, 0xbb67ae85, 0x6a09e667,
                                    0x5be0cd19, 0x1f83d9ab, 0xa54ff53a, 0x3c6ef372};
  state states[2];
  memcpy(&states[0], start, sizeof start);
  states[1] = states[0];
  const size_t blocks = (first_count < second_count ? first_count : second_count) / BLOCK_BYTES;
  compress(states, first, second, blocks);
  finish(states[0], first, blocks * BLOCK_BYTES, first_count, digests);
  finish(states[1], second, blocks * BLOCK_BYTES, second_count, digests + 32);
  return 1;
}

#else

int sfm_sha256_pair(const uint8_t *first, size_t first_count, const uint8_t *second,
                    size_t second_count, uint8_t *digests) {
  return 0;
}

#endif
