#include "byte_product.h"

#include "avx2.h"

enum {
  // The channels that one rotation mixes.
  ROTATED = 128,
  // The channels whose products are summed in 16 bits: in two lanes, so 16 in each.
  RUN = 32,
  // The widest layer of an encoder.
  MAXIMUM_INNER = 8 * 1536,
  LINE_FLOATS = 16,
  // The rows of a tile with VNNI. With two panels, its sums fill 24 of the 32 vector registers.
  WIDE_ROWS = 2 * ROWS,
};

// The weights of 16 columns for 32 channels.
struct run {
  int8_t weights[RUN / 4][COLUMNS][4];
  // Inputs have 128 added, because vpmaddubsw takes them without a sign. That adds these values to
  // the sums, modulo 2^16.
  int16_t offsets[COLUMNS][2];
};

struct panel {
  float scales[COLUMNS];
  // The offsets of all runs together, for sums in 32 bits.
  int32_t offsets[COLUMNS];
  struct run runs[];
};

static size_t panel_floats(size_t inner) {
  return (sizeof(struct panel) + inner / RUN * sizeof(struct run)) / sizeof(float);
}

size_t sfmedir_byte_panel_floats(size_t inner, size_t columns) {
  return columns / COLUMNS * panel_floats(inner);
}

size_t sfmedir_byte_scratch_floats(size_t rows, size_t inner) {
  return rounded_up(rows, WIDE_ROWS) * (1 + inner / sizeof(float));
}

#ifdef __x86_64__

// The greatest Euclidean lengths of the 16 inputs and the 16 weights of one lane of a run. By the
// Cauchy-Schwarz inequality, their product bounds the lane's sum: 192 * 170 < 2^15. So no picture
// can make a sum overflow.
enum { INPUT_LENGTH = 192, WEIGHT_LENGTH = 170 };

sfmedir_units sfmedir_best_units(void) {
  if (!__builtin_cpu_supports("avx512bw")) return sfmedir_units_avx2;
  return __builtin_cpu_supports("avx512vnni") ? sfmedir_units_vnni : sfmedir_units_avx512;
}

bool sfmedir_has_byte_product(size_t inner, size_t columns) {
  return inner % ROTATED == 0 && inner <= MAXIMUM_INNER && columns % COLUMNS == 0 && has_avx2();
}

// Random signs. Without them, the rotation would gather a row's mean in one channel.
#define SIGN(bits, at) ((bits) >> (at) & 1 ? -1.0f : 1.0f)
#define SIGNS4(bits, at) SIGN(bits, at), SIGN(bits, at + 1), SIGN(bits, at + 2), SIGN(bits, at + 3)
#define SIGNS(bits) SIGNS4(bits, 0), SIGNS4(bits, 4), SIGNS4(bits, 8), SIGNS4(bits, 12)
static const float signs[ROTATED] = {SIGNS(0x243F), SIGNS(0x6A88), SIGNS(0x85A3), SIGNS(0x08D3),
                                     SIGNS(0x1319), SIGNS(0x8A2E), SIGNS(0x0370), SIGNS(0x7344)};

// The Walsh-Hadamard transform of 128 values with random signs. It makes them sqrt(128) times as
// long.
INLINE void rotate(const float *in, __m256 out[ROTATED / 8]) {
  UNROLLED for (size_t i = 0; i < ROTATED / 8; i++) {
    __m256 v = _mm256_loadu_ps(in + 8 * i) * _mm256_loadu_ps(signs + 8 * i);
    v = _mm256_fmadd_ps(v, _mm256_setr_ps(1, -1, 1, -1, 1, -1, 1, -1), neighbours(v));
    v = _mm256_fmadd_ps(v, _mm256_setr_ps(1, 1, -1, -1, 1, 1, -1, -1), other_pairs(v));
    out[i] = _mm256_fmadd_ps(v, _mm256_setr_ps(1, 1, 1, 1, -1, -1, -1, -1), other_halves(v));
  }
  UNROLLED for (size_t step = 1; step < ROTATED / 8; step *= 2) {
    UNROLLED for (size_t i = 0; i < ROTATED / 8; i++) {
      if (i & step) continue;
      const __m256 sum = out[i] + out[i + step];
      out[i + step] = out[i] - out[i + step];
      out[i] = sum;
    }
  }
}

// Rotates a row and rounds it to bytes, and returns the value of a byte of 1. The order of the
// bytes within a run is that of the packing instructions, for inputs and weights alike.
INLINE float round_row(const float *row, size_t inner, const bool is_weight, int8_t *bytes) {
  __m256 rotated[MAXIMUM_INNER / 8];
  __m256 peaks = _mm256_setzero_ps(), squares = peaks;
  for (size_t first = 0; first < inner; first += ROTATED) {
    rotate(row + first, rotated + first / 8);
    UNROLLED for (size_t run = 0; run < ROTATED; run += RUN) {
      __m256 sums = _mm256_setzero_ps(), most = sums;
      UNROLLED for (size_t i = 0; i < RUN / 8; i++) {
        const __m256 v = rotated[(first + run) / 8 + i];
        sums = _mm256_fmadd_ps(v, v, sums);
        most = _mm256_max_ps(most, magnitudes(v));
        // vpmaddubsw saturates the sum of two products, unless the two weights sum to at most 128.
        if (is_weight) most = _mm256_max_ps(most, magnitudes(v + neighbours(v)));
      }
      sums += neighbours(sums);
      squares = _mm256_max_ps(squares, sums + other_halves(sums));
      peaks = _mm256_max_ps(peaks, most);
    }
  }
  // Rounding adds at most 2 to a length, and 1 to the sum of two weights.
  const float length = (is_weight ? WEIGHT_LENGTH : INPUT_LENGTH) - 2;
  const __m256 units = _mm256_max_ps(_mm256_sqrt_ps(squares) * (1 / length), peaks * (1.0f / 127));
  const float unit = greatest(_mm256_max_ps(units, _mm256_set1_ps(LEAST_UNIT)));
  const float factor = 1 / unit;
  for (const __m256 *v = rotated; v < rotated + inner / 8; v += RUN / 8, bytes += RUN) {
    __m256i whole[RUN / 8];
    UNROLLED for (size_t i = 0; i < RUN / 8; i++) whole[i] = _mm256_cvtps_epi32(v[i] * factor);
    const __m256i packed = _mm256_packs_epi16(_mm256_packs_epi32(whole[0], whole[1]),
                                              _mm256_packs_epi32(whole[2], whole[3]));
    store(bytes, is_weight ? packed : packed ^ _mm256_set1_epi8(-128));
  }
  return unit;
}

AVX2 void sfmedir_make_byte_panels(const float *matrix, float *restrict panels, size_t inner,
                                   size_t columns) {
  int8_t bytes[MAXIMUM_INNER];
  memset(panels, 0, sfmedir_byte_panel_floats(inner, columns) * sizeof(float));
  for (size_t column = 0; column < columns; column++) {
    struct panel *panel = (struct panel *)(panels + column / COLUMNS * panel_floats(inner));
    const size_t c = column % COLUMNS;
    panel->scales[c] = round_row(matrix + column * inner, inner, true, bytes) / ROTATED;
    for (size_t i = 0; i < inner; i += 4) {
      struct run *run = panel->runs + i / RUN;
      memcpy(run->weights[i % RUN / 4][c], bytes + i, 4);
      run->offsets[c][0] += 128 * (bytes[i] + bytes[i + 1]);
      run->offsets[c][1] += 128 * (bytes[i + 2] + bytes[i + 3]);
      panel->offsets[c] += 128 * (bytes[i] + bytes[i + 1] + bytes[i + 2] + bytes[i + 3]);
    }
  }
}

// Sums the products of six rows and a panel. Sums of 16 bits need one multiplication for 32
// products; widening each product at once would need two.
INLINE void tile(const int8_t *in, size_t inner, const struct run *run, __m256i totals[ROWS][2]) {
  UNROLLED for (size_t r = 0; r < ROWS; r++) totals[r][0] = totals[r][1] = _mm256_setzero_si256();
  for (const int8_t *end = in + inner; in < end; in += RUN, run++) {
    __m256i sums[ROWS][2];
    UNROLLED for (size_t step = 0; step < RUN / 4; step++) {
      const __m256i weights[2] = {load(run->weights[step][0]), load(run->weights[step][8])};
      UNROLLED for (size_t r = 0; r < ROWS; r++) {
        const __m256i row = broadcast(in + r * inner + 4 * step);
        __m256i products[2] = {_mm256_maddubs_epi16(row, weights[0]),
                               _mm256_maddubs_epi16(row, weights[1])};
        // Both multiplications come first, so that the processor spreads the additions better.
        KEEP_ORDER(products[0]);
        KEEP_ORDER(products[1]);
        UNROLLED for (size_t half = 0; half < 2; half++) {
          sums[r][half] = step ? _mm256_add_epi16(sums[r][half], products[half]) : products[half];
          KEEP_ORDER(sums[r][half]);
        }
      }
    }
    UNROLLED for (size_t half = 0; half < 2; half++) {
      UNROLLED for (size_t r = 0; r < ROWS; r++) {
        const __m256i sum = _mm256_sub_epi16(sums[r][half], load(run->offsets[8 * half]));
        const __m256i wide = _mm256_madd_epi16(sum, _mm256_set1_epi16(1));
        totals[r][half] = _mm256_add_epi32(totals[r][half], wide);
        // The totals stay in memory, because the registers are full.
        __asm__ volatile("" : "+m"(totals[r][half]));
      }
    }
  }
}

// The rounded inputs of a product, and its outputs.
struct product {
  const int8_t *bytes;
  const float *units, *panels, *bias;
  float *out;
  size_t rows, inner, columns;
  bool adds;
};

INLINE const struct panel *panel_of(const struct product p, size_t column) {
  return (const struct panel *)(p.panels + column / COLUMNS * panel_floats(p.inner));
}

// Writes the outputs of one row and one panel.
AVX512 ALWAYS_INLINE void put(const struct product p, size_t row, size_t column, __m512i sums) {
  if (row >= p.rows) return;
  float *at = p.out + row * p.columns + column;
  __m512 start = _mm512_loadu_ps(p.bias + column);
  if (p.adds) start += _mm512_loadu_ps(at);
  const __m512 scales = _mm512_loadu_ps(panel_of(p, column)->scales) * p.units[row];
  _mm512_storeu_ps(at, _mm512_fmadd_ps(_mm512_cvtepi32_ps(sums), scales, start));
}

// Computes all rows of `count` panels, which is 1 or 2, from this column on, as tile() does.
AVX512 ALWAYS_INLINE void avx512_tiles(const struct product p, size_t column, const size_t count) {
  const struct panel *own[2] = {panel_of(p, column), panel_of(p, column + COLUMNS)};
  for (size_t first = 0; first < p.rows; first += ROWS) {
    __m512i totals[ROWS][2] = {0};
    const int8_t *in = p.bytes + first * p.inner;
    for (size_t run = 0; run < p.inner / RUN; run++) {
      __m512i sums[ROWS][2];
      UNROLLED for (size_t step = 0; step < RUN / 4; step++, in += 4) {
        __m512i weights[2];
        UNROLLED for (size_t k = 0; k < count; k++)
          weights[k] = _mm512_loadu_si512(own[k]->runs[run].weights[step]);
        UNROLLED for (size_t r = 0; r < ROWS; r++) {
          const __m512i row = _mm512_set1_epi32(four_bytes(in + r * p.inner));
          UNROLLED for (size_t k = 0; k < count; k++) {
            const __m512i products = _mm512_maddubs_epi16(row, weights[k]);
            sums[r][k] = step ? _mm512_add_epi16(sums[r][k], products) : products;
            KEEP_ORDER(sums[r][k]);
          }
        }
      }
      UNROLLED for (size_t k = 0; k < count; k++) {
        const __m512i offsets = _mm512_loadu_si512(own[k]->runs[run].offsets);
        UNROLLED for (size_t r = 0; r < ROWS; r++) {
          const __m512i sum = _mm512_sub_epi16(sums[r][k], offsets);
          totals[r][k] =
              _mm512_add_epi32(totals[r][k], _mm512_madd_epi16(sum, _mm512_set1_epi16(1)));
        }
      }
    }
    UNROLLED for (size_t r = 0; r < ROWS; r++) {
      UNROLLED for (size_t k = 0; k < count; k++)
        put(p, first + r, column + k * COLUMNS, totals[r][k]);
    }
  }
}

// The same with sums in 32 bits.
VNNI ALWAYS_INLINE void vnni_tiles(const struct product p, size_t column, const size_t count) {
  const struct panel *own[2] = {panel_of(p, column), panel_of(p, column + COLUMNS)};
  for (size_t first = 0; first < p.rows; first += WIDE_ROWS) {
    __m512i sums[WIDE_ROWS][2];
    UNROLLED for (size_t k = 0; k < count; k++) {
      const __m512i start =
          _mm512_sub_epi32(_mm512_setzero_si512(), _mm512_loadu_si512(own[k]->offsets));
      UNROLLED for (size_t r = 0; r < WIDE_ROWS; r++) sums[r][k] = start;
    }
    const int8_t *in = p.bytes + first * p.inner;
    for (size_t run = 0; run < p.inner / RUN; run++) {
#pragma clang loop unroll_count(2)
      for (size_t step = 0; step < RUN / 4; step++, in += 4) {
        __m512i weights[2];
        UNROLLED for (size_t k = 0; k < count; k++)
          weights[k] = _mm512_loadu_si512(own[k]->runs[run].weights[step]);
        UNROLLED for (size_t r = 0; r < WIDE_ROWS; r++) {
          const __m512i row = _mm512_set1_epi32(four_bytes(in + r * p.inner));
          UNROLLED for (size_t k = 0; k < count; k++)
            sums[r][k] = _mm512_dpbusd_epi32(sums[r][k], row, weights[k]);
        }
      }
    }
    UNROLLED for (size_t r = 0; r < WIDE_ROWS; r++) {
      UNROLLED for (size_t k = 0; k < count; k++)
        put(p, first + r, column + k * COLUMNS, sums[r][k]);
    }
  }
}

AVX512 static void avx512_product(const struct product p) {
  size_t column = 0;
  for (; column + 2 * COLUMNS <= p.columns; column += 2 * COLUMNS) avx512_tiles(p, column, 2);
  if (column < p.columns) avx512_tiles(p, column, 1);
}

VNNI static void vnni_product(const struct product p) {
  size_t column = 0;
  for (; column + 2 * COLUMNS <= p.columns; column += 2 * COLUMNS) vnni_tiles(p, column, 2);
  if (column < p.columns) vnni_tiles(p, column, 1);
}

AVX2 void sfmedir_byte_product(const float *in, const float *panels, const float *bias,
                               float *restrict out, float *restrict scratch, size_t rows,
                               size_t inner, size_t columns, bool adds, sfmedir_units with) {
  float *units = scratch;
  int8_t *bytes = (int8_t *)(scratch + rounded_up(rows, WIDE_ROWS));
  for (size_t r = 0; r < rows; r++)
    units[r] = round_row(in + r * inner, inner, false, bytes + r * inner);
  memset(bytes + rows * inner, 0, (rounded_up(rows, WIDE_ROWS) - rows) * inner);
  if (with != sfmedir_units_avx2) {
    const struct product p = {bytes, units, panels, bias, out, rows, inner, columns, adds};
    (with == sfmedir_units_vnni ? vnni_product : avx512_product)(p);
    return;
  }
  const size_t lines = 1 + panel_floats(inner) / LINE_FLOATS / (1 + rows / ROWS);
  for (size_t column = 0; column < columns; column += COLUMNS, panels += panel_floats(inner)) {
    const struct panel *panel = (const struct panel *)panels;
    const float *next = panels + panel_floats(inner);
    const float *end = column + COLUMNS < columns ? next + panel_floats(inner) : next;
    for (size_t first = 0; first < rows; first += ROWS) {
      __m256i totals[ROWS][2];
      // The outputs and the next panel are in no near cache. They arrive during the tile.
      for (size_t r = first; r < first + ROWS && r < rows; r++)
        __builtin_prefetch(out + r * columns + column + COLUMNS - 1);
      for (size_t line = 0; line < lines && next < end; line++, next += LINE_FLOATS)
        __builtin_prefetch(next, 0, 2);
      tile(bytes + first * inner, inner, panel->runs, totals);
      for (size_t r = first; r < first + ROWS && r < rows; r++) {
        UNROLLED for (size_t c = 0; c < COLUMNS; c += 8) {
          float *at = out + r * columns + column + c;
          __m256 start = _mm256_loadu_ps(bias + column + c);
          if (adds) start += _mm256_loadu_ps(at);
          const __m256 scales = _mm256_loadu_ps(panel->scales + c) * units[r];
          const __m256 sum = _mm256_cvtepi32_ps(totals[r - first][c / 8]);
          _mm256_storeu_ps(at, _mm256_fmadd_ps(sum, scales, start));
        }
      }
    }
  }
}

#else

sfmedir_units sfmedir_best_units(void) { return sfmedir_units_avx2; }

bool sfmedir_has_byte_product(size_t inner, size_t columns) { return false; }

void sfmedir_make_byte_panels(const float *matrix, float *restrict panels, size_t inner,
                              size_t columns) {
  abort();
}

void sfmedir_byte_product(const float *in, const float *panels, const float *bias,
                          float *restrict out, float *restrict scratch, size_t rows, size_t inner,
                          size_t columns, bool adds, sfmedir_units with) {
  abort();
}

#endif
