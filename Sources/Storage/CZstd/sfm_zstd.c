#include "sfm_zstd.h"

#include <stdlib.h>
#include <string.h>
// For the parameter ZSTD_c_literalCompressionMode. No function of that part is called.
#define ZSTD_STATIC_LINKING_ONLY
#include <zstd.h>

int sfm_has_planes(const uint8_t *bytes, size_t count) {
  // The upper byte of a sample often equals that of the next one, and seldom its neighbours.
  size_t samples = 0, neighbours = 0, next_but_one = 0;
  for (size_t at = 0; at + 2 < count; at += 61) {
    samples++;
    neighbours += bytes[at] == bytes[at + 1];
    next_but_one += bytes[at] == bytes[at + 2];
  }
  return next_but_one > neighbours + samples / 32;
}

static uint16_t sample(const uint8_t *bytes, size_t n) {
  uint16_t value;
  memcpy(&value, bytes + 2 * n, sizeof value);
  return value;
}

static uint16_t code(uint16_t difference) {
  return (uint16_t)(difference << 1 ^ -(difference >> 15));
}

static void split_planes(const uint8_t *restrict bytes, size_t count, uint8_t *restrict planes) {
  const size_t even = (count + 1) / 2;
  if (count % 2) planes[even - 1] = bytes[count - 1];
  if (count < 2) return;
  planes[0] = (uint8_t)code(sample(bytes, 0));
  planes[even] = (uint8_t)(code(sample(bytes, 0)) >> 8);
  for (size_t n = 1; n < count / 2; n++) {
    const uint16_t zigzag = code((uint16_t)(sample(bytes, n) - sample(bytes, n - 1)));
    planes[n] = (uint8_t)zigzag;
    planes[even + n] = (uint8_t)(zigzag >> 8);
  }
}

// Planes are mostly noise, so the Huffman codes gain much and the search for matches little. A
// coarser search takes a third less time, for half a percent more bytes.
static void search_coarsely(ZSTD_CCtx *context) {
  ZSTD_CCtx_setParameter(context, ZSTD_c_hashLog, 11);
  // A larger step would otherwise turn the Huffman codes off.
  if (ZSTD_isError(ZSTD_CCtx_setParameter(context, ZSTD_c_literalCompressionMode, 1))) return;
  ZSTD_CCtx_setParameter(context, ZSTD_c_targetLength, 4);
}

size_t sfm_compress(const uint8_t *bytes, size_t count, int planes, uint8_t *target,
                    size_t capacity) {
  uint8_t *sorted = planes ? malloc(count) : NULL;
  ZSTD_CCtx *context = ZSTD_createCCtx();
  size_t length = 0;
  if (context && (sorted || !planes)) {
    ZSTD_CCtx_setParameter(context, ZSTD_c_compressionLevel, 1);
    if (planes) {
      split_planes(bytes, count, sorted);
      search_coarsely(context);
    }
    length = ZSTD_compress2(context, target, capacity, planes ? sorted : bytes, count);
  }
  ZSTD_freeCCtx(context);
  free(sorted);
  return ZSTD_isError(length) ? 0 : length;
}

typedef uint8_t Bytes __attribute__((vector_size(8)));
typedef uint16_t Words __attribute__((vector_size(16)));
_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "samples are stored as words");

// Adds up the differences of eight samples at a time. Returns the number of samples that are done.
static size_t join_planes(const uint8_t *lower, const uint8_t *upper, size_t samples,
                          uint8_t *target) {
  const Words zero = {0};
  Words last = zero;
  size_t n = 0;
  for (; n + 8 <= samples; n += 8) {
    Bytes low, high;
    memcpy(&low, lower + n, sizeof low);
    memcpy(&high, upper + n, sizeof high);
    Words zigzag = __builtin_convertvector(low, Words) | __builtin_convertvector(high, Words) << 8;
    Words sums = zigzag >> 1 ^ -(zigzag & 1);
    sums += __builtin_shufflevector(zero, sums, 7, 8, 9, 10, 11, 12, 13, 14);
    sums += __builtin_shufflevector(zero, sums, 6, 7, 8, 9, 10, 11, 12, 13);
    sums += __builtin_shufflevector(zero, sums, 4, 5, 6, 7, 8, 9, 10, 11) + last;
    memcpy(target + 2 * n, &sums, sizeof sums);
    last = __builtin_shufflevector(sums, sums, 7, 7, 7, 7, 7, 7, 7, 7);
  }
  return n;
}

int sfm_expand(const uint8_t *packed, size_t packed_count, int planes, uint8_t *target,
               size_t count) {
  // The library also has decoders for formats from before its version 0.8.
  if (packed_count < 4 || packed[0] != (ZSTD_MAGICNUMBER & 0xFF) ||
      ZSTD_findFrameCompressedSize(packed, packed_count) != packed_count)
    return 0;
  if (!planes) return ZSTD_decompress(target, count, packed, packed_count) == count;
  uint8_t *restrict sorted = malloc(count);
  int is_exact = sorted && ZSTD_decompress(sorted, count, packed, packed_count) == count;
  if (is_exact) {
    size_t even = (count + 1) / 2;
    size_t done = join_planes(sorted, sorted + even, count / 2, target);
    uint16_t value = done ? sample(target, done - 1) : 0;
    for (size_t n = done; n < count / 2; n++) {
      uint16_t zigzag = (uint16_t)(sorted[n] | sorted[even + n] << 8);
      value += (uint16_t)(zigzag >> 1 ^ -(zigzag & 1));
      target[2 * n] = (uint8_t)value;
      target[2 * n + 1] = (uint8_t)(value >> 8);
    }
    if (count % 2) target[count - 1] = sorted[even - 1];
  }
  free(sorted);
  return is_exact;
}
