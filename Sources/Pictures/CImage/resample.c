// Weighted sums of lines of samples, for scaling pictures.
#include "cimage.h"

// The loader selects a clone before a sanitizer has started, so sanitized builds have only the
// plain functions.
#if defined(__x86_64__) && !__has_feature(thread_sanitizer) && !__has_feature(address_sanitizer)
#define CLONES __attribute__((target_clones("default", "arch=x86-64-v3", "arch=x86-64-v4")))
#else
#define CLONES
#endif

enum { FRACTION_BITS = 22, COLUMNS = 64 };

#define CLAMPED(sum, white)                                                                        \
  ((sum) < 0 ? 0                                                                                   \
   : (sum) >> FRACTION_BITS > (white) ? (white)                                                    \
                                      : (uint16_t)((sum) >> FRACTION_BITS))

// Sums of 8-bit samples fit into 32 bits: for every filter, the absolute weights sum to at most
// 1.5.
#define ACROSS(name, sum_type)                                                                     \
  CLONES static void name(                                                                         \
      const uint16_t *in, size_t width, size_t lines, const SfmedirTaps *taps, size_t count,       \
      uint16_t white, uint16_t *out) {                                                             \
    for (size_t line = 0; line < lines; line++) {                                                  \
      for (size_t column = 0; column < count; column++) {                                          \
        const SfmedirTaps source = taps[column];                                                   \
        const uint16_t *samples = in + line * width + source.first;                                \
        sum_type sum = 1 << (FRACTION_BITS - 1);                                                   \
        for (size_t tap = 0; tap < source.count; tap++)                                            \
          sum += (sum_type)source.weights[tap] * samples[tap];                                     \
        out[line * count + column] = CLAMPED(sum, white);                                          \
      }                                                                                            \
    }                                                                                              \
  }

#define DOWN(name, sum_type)                                                                       \
  CLONES static void name(                                                                         \
      const uint16_t *in, size_t width, const SfmedirTaps *taps, size_t count, uint16_t white,     \
      uint16_t *out) {                                                                             \
    for (size_t row = 0; row < count; row++) {                                                     \
      for (size_t left = 0; left < width; left += COLUMNS) {                                       \
        size_t columns = width - left < COLUMNS ? width - left : COLUMNS;                          \
        sum_type sums[COLUMNS];                                                                    \
        for (size_t x = 0; x < columns; x++) sums[x] = 1 << (FRACTION_BITS - 1);                   \
        for (size_t tap = 0; tap < taps[row].count; tap++) {                                       \
          const uint16_t *samples = in + (taps[row].first + tap) * width + left;                   \
          sum_type weight = taps[row].weights[tap];                                                \
          for (size_t x = 0; x < columns; x++) sums[x] += weight * samples[x];                     \
        }                                                                                          \
        for (size_t x = 0; x < columns; x++)                                                       \
          out[row * width + left + x] = CLAMPED(sums[x], white);                                   \
      }                                                                                            \
    }                                                                                              \
  }

ACROSS(across_8, int32_t)
ACROSS(across_16, int64_t)
DOWN(down_8, int32_t)
DOWN(down_16, int64_t)

// With few taps, the loop over them costs more than their products. So four lines share it.
static void across_four_lines(
    const uint16_t *in, size_t width, const SfmedirTaps *taps, size_t count, uint16_t white,
    uint16_t *out) {
  for (size_t column = 0; column < count; column++) {
    const SfmedirTaps source = taps[column];
    const int64_t half = 1 << (FRACTION_BITS - 1);
    int64_t sums[4] = {half, half, half, half};
    for (size_t tap = 0; tap < source.count; tap++)
      for (size_t line = 0; line < 4; line++)
        sums[line] += (int64_t)source.weights[tap] * in[line * width + source.first + tap];
    for (size_t line = 0; line < 4; line++) out[line * count + column] = CLAMPED(sums[line], white);
  }
}

void sfmedir_scale_across(
    const uint16_t *in, size_t width, size_t lines, const SfmedirTaps *taps, size_t count,
    uint16_t white, uint16_t *out) {
  for (; lines >= 4 && width < 4 * count; lines -= 4, in += 4 * width, out += 4 * count)
    across_four_lines(in, width, taps, count, white, out);
  (white <= 255 ? across_8 : across_16)(in, width, lines, taps, count, white, out);
}

void sfmedir_scale_down(
    const uint16_t *in, size_t width, const SfmedirTaps *taps, size_t count, uint16_t white,
    uint16_t *out) {
  (white <= 255 ? down_8 : down_16)(in, width, taps, count, white, out);
}
