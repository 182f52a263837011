// The product of a linear layer in 8-bit integers (docs/formats/encoder.md#8-bit-products).
//
// Each row of inputs or weights is rotated, and then rounded to bytes with a scale of its own. The
// rotation keeps all products, and spreads a channel with huge values over 128 channels.
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include "integer_units.h"

// Whether this processor has the product for a matrix of this size. If not, the other functions
// must not be called.
bool sfmedir_has_byte_product(size_t inner, size_t columns);

// Returns the size of a matrix in panels, in floats.
size_t sfmedir_byte_panel_floats(size_t inner, size_t columns);

// Rounds and arranges a matrix [columns][inner]. Panels that are aligned to 64 bytes are faster.
void sfmedir_make_byte_panels(const float *matrix, float *restrict panels, size_t inner,
                              size_t columns);

// Returns the number of floats that a product needs as scratch.
size_t sfmedir_byte_scratch_floats(size_t rows, size_t inner);

// out[r][c] = bias[c] + sum over i of in[r][i] * matrix[c][i]. If `adds`, adds this to out. in is
// [rows][inner], out is [rows][columns] and must not overlap the others.
//
// The error's standard deviation is about 0.013 |in[r]| |matrix[c]| / sqrt(inner).
void sfmedir_byte_product(const float *in, const float *panels, const float *bias,
                          float *restrict out, float *restrict scratch, size_t rows, size_t inner,
                          size_t columns, bool adds, sfmedir_units with);
