// Distances between the descriptors of pictures.
#pragma once

#include <stddef.h>
#include <stdint.h>

enum {
  SFMEDIR_DESCRIPTOR_VALUES = 64,
  // The number of first values, which a query has in several views.
  SFMEDIR_DESCRIPTOR_VIEWED_VALUES = 48,
  // The number of descriptors that are interleaved in memory.
  SFMEDIR_DESCRIPTOR_BLOCK = 16,
  SFMEDIR_DESCRIPTOR_MAXIMUM_VIEWS = 64,
};

// Computes the distance of each descriptor from the nearest view of a query: a + min(b, 2a). a is
// the squared Euclidean distance of the first 48 values, b that of the others.
//
// blocks: [block][pair of values][descriptor][2], all values from -127 to 127. views: [view][48], 1
// to 64 of them. rest: the last 16 values of the query, which all views share. distances: 16 for
// each block.
void sfmedir_descriptor_distances(const int8_t *blocks, size_t block_count, const int8_t *views,
                                  size_t view_count, const int8_t *rest, uint32_t *distances);

// The squared Euclidean distance of the first `pair_count` pairs of each descriptor from the
// nearest of exactly four views. blocks, views and distances are as above.
void sfmedir_descriptor_estimates(const int8_t *blocks, size_t block_count, const int8_t *views,
                                  size_t pair_count, uint32_t *distances);

// distances[i] = max(0, squares[i] + offset + scale * the product of sketch i and weights).
//
// blocks: [block][pair_count][sketch][2], with at most 32 pairs. weights: [2 pair_count].
void sfmedir_sketch_distances(const int8_t *blocks, size_t block_count, size_t pair_count,
                              const float *squares, const int16_t *weights, float scale,
                              float offset, float *distances);

enum { SFMEDIR_PICTURE_EXCLUDED = 0, SFMEDIR_PICTURE_PENALISED = 1, SFMEDIR_PICTURE_ADMITTED = 2 };

// Writes three minima for each block of 16 pictures: p, e^2 (p + 20), and the e of those that are
// not penalised. Each is the upper half of a float, or 0xFFFF if no picture counts.
void sfmedir_block_minima(const uint32_t *p, const float *e, const uint8_t *marks,
                          size_t block_count, uint16_t *minima);
