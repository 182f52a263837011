// Weighted sums of lines of samples, for scaling pictures.
#include "cimage.h"

// The loader selects a clone before a sanitizer has started, so sanitized builds have only the
// plain functions.
#if defined(__x86_64__) && !__has_feature(thread_sanitizer) && !__has_feature(address_sanitizer)
#define CLONES __attribute__((target_clones("default", "arch=x86-64-v3", "arch=x86-64-v4")))
#else
#define CLONES
#endif

enum { FRACTION_BITS = 22, COLUMNS = 64, STRIP_LINES = 8, STRIP_WIDTH = 2048 };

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

// With few taps, the loop over them costs more than their products. So a strip of lines is turned,
// and shares it.
CLONES static void across_strip(
    const uint16_t *in, size_t width, const SfmedirTaps *taps, size_t count, uint16_t white,
    uint16_t *out) {
  typedef uint16_t samples __attribute__((vector_size(2 * STRIP_LINES)));
  typedef int64_t sums __attribute__((vector_size(8 * STRIP_LINES)));
  samples turned[STRIP_WIDTH];
  for (size_t x = 0; x < width; x++) {
    samples column = {0};
    for (size_t line = 0; line < STRIP_LINES; line++) column[line] = in[line * width + x];
    turned[x] = column;
  }
  for (size_t column = 0; column < count; column++) {
    const SfmedirTaps source = taps[column];
    sums sum = (sums){0} + (1 << (FRACTION_BITS - 1));
    for (size_t tap = 0; tap < source.count; tap++)
      sum += __builtin_convertvector(turned[source.first + tap], sums) * source.weights[tap];
    sum = __builtin_elementwise_max(sum, (sums){0}) >> FRACTION_BITS;
    const samples result =
        __builtin_convertvector(__builtin_elementwise_min(sum, (sums){0} + white), samples);
    for (size_t line = 0; line < STRIP_LINES; line++) out[line * count + column] = result[line];
  }
}

void sfmedir_scale_across(
    const uint16_t *in, size_t width, size_t lines, const SfmedirTaps *taps, size_t count,
    uint16_t white, uint16_t *out) {
  for (; lines >= STRIP_LINES && width <= STRIP_WIDTH; lines -= STRIP_LINES) {
    across_strip(in, width, taps, count, white, out);
    in += STRIP_LINES * width;
    out += STRIP_LINES * count;
  }
  (white <= 255 ? across_8 : across_16)(in, width, lines, taps, count, white, out);
}

void sfmedir_scale_down(
    const uint16_t *in, size_t width, const SfmedirTaps *taps, size_t count, uint16_t white,
    uint16_t *out) {
  (white <= 255 ? down_8 : down_16)(in, width, taps, count, white, out);
}
