#include "word_attention.h"

#include "avx2.h"

// vpmaddwd multiplies pairs of words. Of each 16 channels or tokens, i and i + 8 are a pair.
typedef int32_t pair;

// More tokens would leave too few bits for each value.
enum { MAXIMUM_TOKENS = 1024 };

size_t sfmedir_word_attention_scratch_floats(size_t tokens, size_t head_width) {
  const size_t padded = rounded_up(tokens, COLUMNS);
  return padded * head_width + head_width + ROWS * (head_width / 2 + padded + padded / 2);
}

#ifdef __x86_64__

bool sfmedir_has_word_attention(size_t tokens, size_t head_width) {
  return tokens <= MAXIMUM_TOKENS && head_width % COLUMNS == 0 && has_avx2();
}

// One head, with its parts of the scratch.
struct head {
  // `padded` is the tokens in whole tiles, and `stride` the floats of a token in qkv.
  size_t tokens, padded, width, stride;
  sfmedir_units with;
  // [padded / 16][width / 2][16], and [width / 16][padded / 2][16].
  pair *keys, *values;
  // The value of a word of 1: for all keys, and for each channel of the values.
  float key_unit, *value_units;
  // For six queries: [6][width / 2], [6][padded], and [6][padded / 2].
  pair *queries;
  float *scores;
  pair *weights;
};

INLINE __m256i paired(__m256 first, __m256 second) {
  return _mm256_blend_epi16(_mm256_cvtps_epi32(first),
                            _mm256_slli_epi32(_mm256_cvtps_epi32(second), 16), 0xAA);
}

INLINE __m256i paired_at(const float *values, float factor) {
  return paired(_mm256_loadu_ps(values) * factor, _mm256_loadu_ps(values + 8) * factor);
}

// Returns the unit that gives a query or key the Euclidean length 32,000. The product of two such
// vectors fits into 32 bits.
INLINE float unit_of(const float *vector, size_t width) {
  __m256 squares = _mm256_setzero_ps();
  for (size_t i = 0; i < width; i += 8) {
    const __m256 v = _mm256_loadu_ps(vector + i);
    squares = _mm256_fmadd_ps(v, v, squares);
  }
  return __builtin_elementwise_sqrt(total(squares)) * (1.0f / 32000) + LEAST_UNIT;
}

INLINE void round_keys(struct head *h, const float *keys) {
  h->key_unit = 0;
  for (size_t t = 0; t < h->tokens; t++) {
    const float unit = unit_of(keys + t * h->stride, h->width);
    if (unit > h->key_unit) h->key_unit = unit;
  }
  const float factor = 1 / h->key_unit;
  for (size_t t = 0; t < h->padded; t++) {
    pair *to = h->keys + t / COLUMNS * COLUMNS * h->width / 2 + t % COLUMNS;
    for (size_t c = 0; c < h->width; c += COLUMNS) {
      pair pairs[8] = {0};
      if (t < h->tokens) store(pairs, paired_at(keys + t * h->stride + c, factor));
      UNROLLED for (size_t i = 0; i < 8; i++) to[(c / 2 + i) * COLUMNS] = pairs[i];
    }
  }
}

// The magnitudes of a channel's words sum to less than 2^16, and weights are below 2^15. So their
// product fits into 32 bits.
INLINE void round_values(struct head *h, const float *values) {
  const __m256 zero = _mm256_setzero_ps();
  for (size_t c = 0; c < h->width; c += 8) {
    __m256 sums = zero, peaks = _mm256_set1_ps(LEAST_UNIT);
    for (size_t t = 0; t < h->tokens; t++) {
      const __m256 v = magnitudes(_mm256_loadu_ps(values + t * h->stride + c));
      sums += v;
      peaks = _mm256_max_ps(peaks, v);
    }
    const __m256 units = _mm256_max_ps(sums * (1.0f / 64000), peaks * (1.0f / 32000));
    const __m256 factors = 1.0f / units;
    _mm256_storeu_ps(h->value_units + c, units);
    pair *to = h->values + c / COLUMNS * COLUMNS * h->padded / 2 + c % COLUMNS;
    for (size_t i = 0; i < h->padded / 2; i++, to += COLUMNS) {
      const size_t t = i / 8 * COLUMNS + i % 8;
      const __m256 first = t < h->tokens ? _mm256_loadu_ps(values + t * h->stride + c) : zero;
      const __m256 second =
          t + 8 < h->tokens ? _mm256_loadu_ps(values + (t + 8) * h->stride + c) : zero;
      store(to, paired(first * factors, second * factors));
    }
  }
}

// Defines a function that does the work of tile(). `count` is even, and two sets of sums hide the
// multiplier's latency.
#define WIDE_TILE(TARGET, name, add_products)                                                   \
  TARGET static void name(const pair *rows, const pair *panel, size_t count, __m256i out[][2]) { \
    __m512i sums[ROWS][2] = {0};                                                                \
    for (size_t i = 0; i < count; i += 2) {                                                     \
      UNROLLED for (size_t k = 0; k < 2; k++) {                                                 \
        const __m512i columns = _mm512_loadu_si512(panel + (i + k) * COLUMNS);                  \
        UNROLLED for (size_t r = 0; r < ROWS; r++) {                                            \
          const __m512i row = _mm512_set1_epi32(four_bytes(rows + r * count + i + k));          \
          sums[r][k] = add_products(sums[r][k], columns, row);                                  \
        }                                                                                       \
      }                                                                                         \
    }                                                                                           \
    UNROLLED for (size_t r = 0; r < ROWS; r++)                                                  \
      _mm512_storeu_si512(out[r], _mm512_add_epi32(sums[r][0], sums[r][1]));                    \
  }

#define MULTIPLY_THEN_ADD(sums, a, b) _mm512_add_epi32(sums, _mm512_madd_epi16(a, b))
WIDE_TILE(AVX512, avx512_tile, MULTIPLY_THEN_ADD)
WIDE_TILE(VNNI, vnni_tile, _mm512_dpwssd_epi32)

// Multiplies rows [6][count] by a panel [count][16].
INLINE void tile(const pair *rows, const pair *panel, size_t count, sfmedir_units with,
                 __m256i sums[ROWS][2]) {
  if (with != sfmedir_units_avx2) {
    __m256i wide[ROWS][2];
    (with == sfmedir_units_vnni ? vnni_tile : avx512_tile)(rows, panel, count, wide);
    UNROLLED for (size_t i = 0; i < 2 * ROWS; i++) sums[i / 2][i % 2] = wide[i / 2][i % 2];
    return;
  }
  UNROLLED for (size_t r = 0; r < ROWS; r++) sums[r][0] = sums[r][1] = _mm256_setzero_si256();
#pragma clang loop unroll_count(2)
  for (size_t i = 0; i < count; i++, panel += COLUMNS) {
    const __m256i columns[2] = {load(panel), load(panel + 8)};
    UNROLLED for (size_t r = 0; r < ROWS; r++) {
      const __m256i row = broadcast(rows + r * count + i);
      UNROLLED for (size_t half = 0; half < 2; half++) {
        sums[r][half] = _mm256_add_epi32(sums[r][half], _mm256_madd_epi16(row, columns[half]));
        KEEP_ORDER(sums[r][half]);
      }
    }
  }
}

// 32,000 * 2^x for x <= 0, with a relative error of 1e-4.
INLINE __m256 weight_of(__m256 x) {
  x = _mm256_max_ps(x, _mm256_set1_ps(-20));
  const float magic = 12582912.0f;  // 1.5 * 2^23: adding it rounds to an integer in the low bits
  const __m256 shifted = x + magic, r = x - (shifted - magic);
  const __m256 power = ((1765.493f * r + 7763.556f) * r + 22184.35f) * r + 31997.70f;
  return (__m256)_mm256_add_epi32((__m256i)power, _mm256_slli_epi32((__m256i)shifted, 23));
}

// Turns a query's scores into weights, and returns their sum. `factor` makes the scores exponents
// of 2.
INLINE float weigh(const struct head *h, float *scores, float factor, pair *weights) {
  for (size_t t = h->tokens; t < h->padded; t++) scores[t] = -__builtin_inff();
  __m256 peaks = _mm256_loadu_ps(scores);
  for (size_t t = 0; t < h->padded; t += COLUMNS) {
    const __m256 both = _mm256_max_ps(_mm256_loadu_ps(scores + t), _mm256_loadu_ps(scores + t + 8));
    peaks = _mm256_max_ps(peaks, both);
  }
  const float peak = greatest(peaks);
  __m256i sums = _mm256_setzero_si256();
  for (size_t t = 0; t < h->padded; t += COLUMNS) {
    const __m256i words = paired(weight_of((_mm256_loadu_ps(scores + t) - peak) * factor),
                                 weight_of((_mm256_loadu_ps(scores + t + 8) - peak) * factor));
    store(weights + t / 2, words);
    sums = _mm256_add_epi32(sums, _mm256_madd_epi16(words, _mm256_set1_epi16(1)));
  }
  return total(_mm256_cvtepi32_ps(sums));
}

// Computes the outputs of up to six queries.
INLINE void attend(const struct head *h, const float *queries, size_t count, float *out) {
  const float scale = 1.44269504f * h->key_unit / __builtin_elementwise_sqrt((float)h->width);
  float factors[ROWS];
  for (size_t r = 0; r < count; r++) {
    const float *query = queries + r * h->stride, unit = unit_of(query, h->width);
    factors[r] = unit * scale;
    for (size_t c = 0; c < h->width; c += COLUMNS)
      store(h->queries + (r * h->width + c) / 2, paired_at(query + c, 1 / unit));
  }
  __m256i sums[ROWS][2];
  for (size_t t = 0; t < h->padded; t += COLUMNS) {
    tile(h->queries, h->keys + t * h->width / 2, h->width / 2, h->with, sums);
    UNROLLED for (size_t r = 0; r < ROWS; r++) {
      _mm256_storeu_ps(h->scores + r * h->padded + t, _mm256_cvtepi32_ps(sums[r][0]));
      _mm256_storeu_ps(h->scores + r * h->padded + t + 8, _mm256_cvtepi32_ps(sums[r][1]));
    }
  }
  for (size_t r = 0, at = 0; r < count; r++, at += h->padded)
    factors[r] = 1 / weigh(h, h->scores + at, factors[r], h->weights + at / 2);
  for (size_t c = 0; c < h->width; c += COLUMNS) {
    tile(h->weights, h->values + c * h->padded / 2, h->padded / 2, h->with, sums);
    UNROLLED for (size_t r = 0; r < ROWS; r++) {
      if (r >= count) continue;
      UNROLLED for (size_t half = 0; half < 2; half++) {
        const __m256 units = _mm256_loadu_ps(h->value_units + c + 8 * half) * factors[r];
        _mm256_storeu_ps(out + r * (h->stride / 3) + c + 8 * half,
                         _mm256_cvtepi32_ps(sums[r][half]) * units);
      }
    }
  }
}

AVX2 void sfmedir_word_attention(const float *qkv, float *restrict out, float *restrict scratch,
                                 size_t tokens, size_t heads, size_t head_width,
                                 sfmedir_units with) {
  const size_t width = heads * head_width, padded = rounded_up(tokens, COLUMNS);
  struct head h = {.tokens = tokens, .padded = padded, .width = head_width, .stride = 3 * width};
  h.with = with;
  h.keys = (pair *)scratch;
  h.values = h.keys + padded * head_width / 2;
  h.value_units = scratch + padded * head_width;
  h.scores = h.value_units + head_width;
  h.queries = (pair *)(h.scores + ROWS * padded);
  h.weights = h.queries + ROWS * head_width / 2;
  // A tile reads six rows even if there are fewer tokens.
  memset(h.queries, 0, ROWS * (head_width + padded) / 2 * sizeof(pair));
  for (size_t head = 0; head < heads; head++, qkv += head_width, out += head_width) {
    round_keys(&h, qkv + width);
    round_values(&h, qkv + 2 * width);
    for (size_t t = 0; t < tokens; t += ROWS)
      attend(&h, qkv + t * h.stride, tokens - t < ROWS ? tokens - t : ROWS, out + t * width);
  }
}

#else

bool sfmedir_has_word_attention(size_t tokens, size_t head_width) { return false; }

void sfmedir_word_attention(const float *qkv, float *restrict out, float *restrict scratch,
                            size_t tokens, size_t heads, size_t head_width, sfmedir_units with) {
  abort();
}

#endif
