// Projection matrices over the field with p = 65537 elements, one block at a time.
//
// Only the search for a pivot branches on a value. The reduction uses 2^16 = -1 (mod p).
#ifndef FIELD65537_H
#define FIELD65537_H

#include <stddef.h>
#include <stdint.h>

#if defined(__cplusplus)
extern "C" {
#endif

enum {
  FIELD65537_PRIME = 65537,
  FIELD65537_MAXIMUM_ORDER = 64,
  FIELD65537_MAXIMUM_RANK = 8,
};

/// The state of one block. Matrices are stored column by column. Clear it after use: only r shadows
/// together may reveal its content.
typedef struct {
  /// m, the number of rows and columns of the block: a multiple of 16. The caller sets it.
  size_t order;
  /// r, at least 2. The caller sets it.
  size_t rank;
  /// A (split) or B (join), order x rank, elements 0...65536.
  int32_t matrix[FIELD65537_MAXIMUM_RANK][FIELD65537_MAXIMUM_ORDER];
  /// A (A^T A)^-1 and A, so that the projection is P = left right^T.
  int32_t left[FIELD65537_MAXIMUM_RANK][FIELD65537_MAXIMUM_ORDER];
  int32_t right[FIELD65537_MAXIMUM_RANK][FIELD65537_MAXIMUM_ORDER];
  int32_t elimination[FIELD65537_MAXIMUM_RANK][2 * FIELD65537_MAXIMUM_RANK];
  int32_t drawn[FIELD65537_MAXIMUM_RANK * FIELD65537_MAXIMUM_ORDER];
  uint32_t triangle[FIELD65537_MAXIMUM_ORDER * (FIELD65537_MAXIMUM_ORDER + 1) / 2];
} field65537_block;

/// Fills `matrix` with uniform elements. Three bytes, little-endian, masked to 17 bits, are an
/// element if they are below p, and are skipped otherwise. Rows come in order. Returns the number
/// of bytes used, or 0 if they are too few.
size_t field65537_draw(field65537_block *_Nonnull block, const uint8_t *_Nonnull bytes,
                       size_t byte_count);

/// Fills `matrix` with `rank` share vectors, whose little-endian words start at `offset`.
void field65537_load(field65537_block *_Nonnull block,
                     const uint8_t *_Nonnull const *_Nonnull vectors, size_t offset);

/// Computes the projection P = A (A^T A)^-1 A^T of `matrix`. Returns 0 if A^T A has no inverse, or
/// if the trace of P is not the rank.
int field65537_project(field65537_block *_Nonnull block);

/// output = input + sign * P, with a sign of 1 or -1. Both are order x order words, and may be the
/// same memory. Returns 1 if a result is 65536, which does not fit into a word.
int field65537_shift(const field65537_block *_Nonnull block, int32_t sign,
                     const uint8_t *_Nonnull input, uint8_t *_Nonnull output);

/// Writes the share vector A (1, x, x^2, ...)^T for x in 1...255. Returns 1 if an element is 65536.
int field65537_share(const field65537_block *_Nonnull block, uint32_t x, uint8_t *_Nonnull vector);

/// Returns the elements on and above the diagonal of P, row by row. They are in the block.
const uint32_t *_Nonnull field65537_triangle(field65537_block *_Nonnull block);

/// words[k] = sum over j of coefficients[j] * sources[j][k]. All words are little-endian and have
/// 16 bits; count <= 8, word_count >= 16. Returns 1 if a sum is 65536, which does not fit into a
/// word.
int field65537_combine(size_t count, const uint32_t *_Nonnull coefficients,
                       const uint8_t *_Nonnull const *_Nonnull sources, size_t word_count,
                       uint8_t *_Nonnull words);

/// Returns the inverse in the field, or 0 for 0.
uint32_t field65537_invert(uint32_t value);

/// Computes the projection of one block of any order as in textbooks: P = A (A^T A)^-1 A^T
/// with Gauss-Jordan elimination and row exchange. `matrix` is order x rank and `projection` order
/// x order, both row by row, with elements 0...65536. Returns 0 if A^T A has no inverse.
int field65537_project_one(size_t order, size_t rank, const uint32_t *_Nonnull matrix,
                           uint32_t *_Nonnull projection);

#if defined(__cplusplus)
}
#endif
#endif
