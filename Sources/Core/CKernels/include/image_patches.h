// Strided convolutions without overlap as matrix products: gathers the window of each kernel into
// one row.
#pragma once

#include <stddef.h>

// Gathers and normalizes 4 x 4 windows with stride 4 of planar images.
//
// images: [count][channels][height][width]; patches: [count][height / 4][width /
// 4][channels][4][4]. Every value becomes (value - mean) * scale. Ignores rows and columns after
// the last whole window.
void sfmedir_gather_4x4_planar(const float *images, float mean, float scale, float *patches,
                               size_t count, size_t channels, size_t height, size_t width);

// Gathers 2 x 2 windows with stride 2 of interleaved images.
//
// images: [count][height][width][channels]; patches: [count][height / 2][width /
// 2][2][2][channels]. Ignores an odd last row or column.
void sfmedir_gather_2x2(const float *images, float *patches, size_t count, size_t height,
                        size_t width, size_t channels);

// Returns the gradients of gathered windows to the places of their values. Values outside of all
// windows become zero. `scale` is the one that was used to gather them.
void sfmedir_scatter_4x4_planar(const float *patches, float scale, float *images, size_t count,
                                size_t channels, size_t height, size_t width);
void sfmedir_scatter_2x2(const float *patches, float *images, size_t count, size_t height,
                         size_t width, size_t channels);
