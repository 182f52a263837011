// Products with a matrix that was arranged in panels before, such as the weights of a layer. A
// library's product would rearrange it at every call.
#pragma once

#include <stddef.h>

// The number of columns of a panel.
enum { SFMEDIR_PANEL_COLUMNS = 16 };

// Returns the number of floats in the panels of a matrix with this size.
static inline size_t sfmedir_panel_floats(size_t inner, size_t columns) {
  return (columns + SFMEDIR_PANEL_COLUMNS - 1) / SFMEDIR_PANEL_COLUMNS * SFMEDIR_PANEL_COLUMNS *
         inner;
}

// Arranges a matrix in panels: [columns / 16][inner][16], with zeros for missing columns of the
// last panel. The first function takes a matrix [columns][inner], as the weights of a linear layer
// are stored, the second one [inner][columns].
void sfmedir_make_panels_of_columns(const float *matrix, float *restrict panels, size_t inner,
                                    size_t columns);
void sfmedir_make_panels_of_rows(const float *matrix, float *restrict panels, size_t inner,
                                 size_t columns);

// out[r][c] = sum over i of in[r][i] * matrix[i][c]. If `adds` is not 0, adds this to out. in is
// [rows][inner], out is [rows][columns] and must not overlap the others.
void sfmedir_panel_product(const float *in, const float *panels, float *restrict out, size_t rows,
                           size_t inner, size_t columns, int adds);
