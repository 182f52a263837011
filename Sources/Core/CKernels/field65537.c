#include "field65537.h"

#include <string.h>

#if __BYTE_ORDER__ != __ORDER_LITTLE_ENDIAN__
#error "the words of a block are loaded as they lie: a little-endian machine is assumed"
#endif

#if defined(__x86_64__)
#define CLONES __attribute__((target_clones("default", "arch=x86-64-v3", "arch=x86-64-v4")))
#else
#define CLONES
#endif
#define INLINE static inline __attribute__((always_inline))

enum {
  PRIME = FIELD65537_PRIME,
  LANES = 16,
  MAXIMUM_RANK = FIELD65537_MAXIMUM_RANK,
  HALF = PRIME / 2,
};

typedef int32_t vec __attribute__((vector_size(64), aligned(4), may_alias));
typedef uint32_t uvec __attribute__((vector_size(64)));
typedef uint16_t words __attribute__((vector_size(32)));

// Elements have three forms:
// - canonical: 0...65536;
// - centred: -32768...32768, so that a product of two is at most 2^30 and fits into 32 bits;
// - loose: any congruent number that is small enough for the next step.

// Congruent to x, because 2^16 = -1. Loose: within 65535 + |x| / 2^16 of zero, and never below -|x|
// / 2^16 - 1.
#define FOLD(x) (((x) & 0xFFFF) - ((x) >> 16))

// From a loose -32768...98305 to centred.
#define CENTRE(x) ((x) - (((x) > HALF) & PRIME))

// From a loose -65537...131073 to canonical. As unsigned numbers, the wrong choice is always the
// greater one.
#define CANONICAL(x)                                                      \
  ({                                                                      \
    uvec loose_ = (uvec)(x);                                              \
    loose_ = __builtin_elementwise_min(loose_, loose_ + (uint32_t)PRIME); \
    (vec) __builtin_elementwise_min(loose_, loose_ - (uint32_t)PRIME);    \
  })

// The centred product of two centred elements.
#define MULTIPLY(a, b)            \
  ({                              \
    vec product_ = (a) * (b);     \
    vec folded_ = FOLD(product_); \
    CENTRE(folded_);              \
  })

// A sum of products is stored as the sum modulo 2^32 and the sum of the upper halves. The sum of
// the lower halves follows from both, because it is below 2^32 for fewer than 2^16 terms. So one
// reduction is enough for all terms.
#define ACCUMULATE(low, high, a, b) \
  do {                              \
    vec product_ = (a) * (b);       \
    (low) += (uvec)product_;        \
    (high) += product_ >> 16;       \
  } while (0)

// Loose, within terms * 2^17 of zero.
#define COLLECT(low, high) ((vec)((low) - ((uvec)(high) << 16)) - (high))

// From any 32-bit number to centred.
#define REDUCE(x)             \
  ({                          \
    vec whole_ = (x);         \
    vec rest_ = FOLD(whole_); \
    CENTRE(rest_);            \
  })

// Whether one of the canonical elements that were or-ed together is 65536.
#define HAS_65536(seen) (__builtin_reduce_or(seen) >> 16)

// The sixteen elements of a column from this row on.
#define AT(column, row) (*(vec *)((column) + (row)))

// x^(p - 2), where p - 2 = 2^16 - 1. Each step doubles the run of ones in the exponent.
#define INVERT(x)                                                                \
  ({                                                                             \
    vec power_ = (x);                                                            \
    for (int run_ = 1; run_ < 16; run_ *= 2) {                                   \
      vec shifted_ = power_;                                                     \
      for (int k_ = 0; k_ < run_; k_++) shifted_ = MULTIPLY(shifted_, shifted_); \
      power_ = MULTIPLY(shifted_, power_);                                       \
    }                                                                            \
    power_;                                                                      \
  })

size_t field65537_draw(field65537_block *block, const uint8_t *bytes, size_t byte_count) {
  size_t count = block->order * block->rank, n = 0, at = 0;
  // Reads four bytes for each three, so the last candidate needs one more byte than it has.
  size_t last = byte_count < 4 ? 0 : byte_count - 3;
  // About half of all candidates are rejected at random. A branch would be mispredicted half of the
  // time.
  while (n < count && at < last) {
    uint32_t candidate;
    memcpy(&candidate, bytes + at, 4);
    candidate &= 0x1FFFF;
    block->drawn[n] = (int32_t)candidate;
    n += candidate < PRIME;
    at += 3;
  }
  if (n < count) return 0;
  for (size_t k = 0, rank = block->rank, order = block->order; k < rank; k++) {
    for (size_t row = 0; row < order; row++) block->matrix[k][row] = block->drawn[row * rank + k];
  }
  return at;
}

CLONES void field65537_load(field65537_block *block, const uint8_t *const *vectors, size_t offset) {
  for (size_t k = 0; k < block->rank; k++) {
    for (size_t row = 0; row < block->order; row += LANES) {
      words loaded;
      memcpy(&loaded, vectors[k] + offset + 2 * row, sizeof loaded);
      AT(block->matrix[k], row) = __builtin_convertvector(loaded, vec);
    }
  }
}

// The centred inner product of two centred columns.
INLINE int32_t dot(const int32_t *a, const int32_t *b, size_t order) {
  uvec low = {0};
  vec high = {0};
  for (size_t row = 0; row < order; row += LANES) ACCUMULATE(low, high, AT(a, row), AT(b, row));
  int32_t sum = __builtin_reduce_add(COLLECT(low, high));
  sum = FOLD(sum);
  return sum - (sum > HALF) * PRIME;
}

// Gauss-Jordan elimination without divisions, so that one inversion serves all rows. Each vector is
// a row of (G | I), and becomes that of (I | G^-1). Returns 0 if G has no inverse.
INLINE int eliminate(vec *rows, size_t rank) {
  for (size_t column = 0; column < rank; column++) {
    size_t found = column;
    while (found < rank && rows[found][column] == 0) found++;
    if (found == rank) return 0;
    vec pivot = rows[found];
    rows[found] = rows[column];
    for (size_t j = 0; j < rank; j++)
      rows[j] = REDUCE(MULTIPLY(rows[j], pivot[column]) - MULTIPLY(pivot, rows[j][column]));
    rows[column] = pivot;
  }
  vec diagonal = {0};
  for (size_t j = 0; j < rank; j++) diagonal[j] = rows[j][j];
  diagonal = INVERT(diagonal);
  for (size_t j = 0; j < rank; j++) rows[j] = MULTIPLY(rows[j], diagonal[j]);
  return 1;
}

CLONES int field65537_project(field65537_block *block) {
  size_t order = block->order, rank = block->rank;
  vec *rows = (vec *)block->elimination;
  memset(block->elimination, 0, sizeof block->elimination);
  for (size_t j = 0; j < rank; j++) {
    for (size_t row = 0; row < order; row += LANES)
      AT(block->right[j], row) = CENTRE(AT(block->matrix[j], row));
    for (size_t k = 0; k <= j; k++) {
      block->elimination[j][k] = block->elimination[k][j] =
          dot(block->right[j], block->right[k], order);
    }
    block->elimination[j][MAXIMUM_RANK + j] = 1;
  }
  if (!eliminate(rows, rank)) return 0;
  int32_t trace = 0;
  for (size_t k = 0; k < rank; k++) {
    for (size_t row = 0; row < order; row += LANES) {
      uvec low = {0};
      vec high = {0};
      for (size_t j = 0; j < rank; j++)
        ACCUMULATE(low, high, AT(block->right[j], row), block->elimination[j][MAXIMUM_RANK + k]);
      AT(block->left[k], row) = REDUCE(COLLECT(low, high));
    }
    trace += dot(block->left[k], block->right[k], order);
  }
  return (trace - (int32_t)rank) % PRIME == 0;
}

// Sixteen loose elements of a row of the projection.
#define PROJECTION(block, rank, row, column)                                          \
  ({                                                                                  \
    uvec low_ = {0};                                                                  \
    vec high_ = {0};                                                                  \
    for (size_t k_ = 0; k_ < (rank); k_++)                                            \
      ACCUMULATE(low_, high_, AT((block)->right[k_], column), (block)->left[k_][row]); \
    COLLECT(low_, high_);                                                             \
  })

INLINE int shift(const field65537_block *restrict block, const size_t rank, int32_t sign,
                 const uint8_t *input, uint8_t *output) {
  size_t order = block->order;
  int32_t flip = sign < 0 ? -1 : 0;
  vec seen = {0};
  for (size_t row = 0; row < order; row++) {
    for (size_t column = 0; column < order; column += LANES) {
      size_t offset = 2 * (row * order + column);
      words loaded;
      memcpy(&loaded, input + offset, sizeof loaded);
      vec value = (PROJECTION(block, rank, row, column) ^ flip) - flip;
      value += __builtin_convertvector(loaded, vec);
      value = CANONICAL(FOLD(value));
      seen |= value;
      words stored = __builtin_convertvector(value, words);
      memcpy(output + offset, &stored, sizeof stored);
    }
  }
  return HAS_65536(seen);
}

CLONES int field65537_shift(const field65537_block *block, int32_t sign, const uint8_t *input,
                            uint8_t *output) {
  // The rank is a constant in each case, so that the compiler unrolls the innermost loop.
#define CASE(rank) \
  case rank:       \
    return shift(block, rank, sign, input, output)
  switch (block->rank) {
    CASE(2);
    CASE(3);
    CASE(4);
    CASE(5);
    CASE(6);
    CASE(7);
    CASE(8);
    default:
      __builtin_trap();
  }
}

CLONES int field65537_share(const field65537_block *block, uint32_t x, uint8_t *vector) {
  vec seen = {0};
  for (size_t row = 0; row < block->order; row += LANES) {
    // Horner's rule. x <= 255 keeps every step far below 2^31.
    vec value = AT(block->matrix[block->rank - 1], row);
    for (size_t k = block->rank - 1; k-- > 0;) {
      value = value * (int32_t)x + AT(block->matrix[k], row);
      value = FOLD(value);
    }
    value = CANONICAL(value);
    seen |= value;
    words stored = __builtin_convertvector(value, words);
    memcpy(vector + 2 * row, &stored, sizeof stored);
  }
  return HAS_65536(seen);
}

CLONES const uint32_t *field65537_triangle(field65537_block *block) {
  uint32_t *target = block->triangle;
  for (size_t row = 0; row < block->order; row++) {
    // `drawn` is free, and is cleared with the block.
    for (size_t column = row / LANES * LANES; column < block->order; column += LANES) {
      vec value = PROJECTION(block, block->rank, row, column);
      AT(block->drawn, column) = CANONICAL(FOLD(value));
    }
    memcpy(target, block->drawn + row, 4 * (block->order - row));
    target += block->order - row;
  }
  return block->triangle;
}

CLONES int field65537_combine(size_t count, const uint32_t *coefficients,
                              const uint8_t *const *sources, size_t word_count, uint8_t *output) {
  int32_t centred[MAXIMUM_RANK];
  for (size_t j = 0; j < count; j++)
    centred[j] = (int32_t)coefficients[j] - (coefficients[j] > HALF ? PRIME : 0);
  vec seen = {0};
  size_t at = 0;
  // The last vector may overlap the one before, which does not change the result.
  while (at < word_count) {
    if (at > word_count - LANES) at = word_count - LANES;
    uvec low = {0};
    vec high = {0};
    for (size_t j = 0; j < count; j++) {
      words loaded;
      memcpy(&loaded, sources[j] + 2 * at, sizeof loaded);
      vec value = __builtin_convertvector(loaded, vec);
      value = CENTRE(value);
      ACCUMULATE(low, high, value, centred[j]);
    }
    vec value = COLLECT(low, high);
    value = FOLD(value);
    value = CANONICAL(value);
    seen |= value;
    words stored = __builtin_convertvector(value, words);
    memcpy(output + 2 * at, &stored, sizeof stored);
    at += LANES;
  }
  return HAS_65536(seen);
}
