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
