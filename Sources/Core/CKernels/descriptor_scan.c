#include "descriptor_scan.h"

#include "function_clones.h"

enum {
  BLOCK = SFMEDIR_DESCRIPTOR_BLOCK,
  VIEWED_PAIRS = SFMEDIR_DESCRIPTOR_VIEWED_VALUES / 2,
  ALL_PAIRS = SFMEDIR_DESCRIPTOR_VALUES / 2,
  // The number of views that are compared at once. Each pair of values is loaded once for all of
  // them.
  GROUP = 4,
  MAXIMUM_VIEWS = SFMEDIR_DESCRIPTOR_MAXIMUM_VIEWS,
};
_Static_assert(MAXIMUM_VIEWS % GROUP == 0, "the last group of views has room");

typedef int8_t byte_pairs __attribute__((vector_size(2 * BLOCK), aligned(1)));
typedef int16_t short_pairs __attribute__((vector_size(4 * BLOCK)));
typedef int32_t word_pairs __attribute__((vector_size(8 * BLOCK)));
typedef int32_t words __attribute__((vector_size(4 * BLOCK)));

static int32_t squared_length(const int8_t *values, int count) {
  int32_t sum = 0;
  for (int i = 0; i < count; i++) sum += values[i] * values[i];
  return sum;
}

// Returns two values of a query as one word, which is compared with all descriptors of a block.
static int32_t pair(const int8_t *values) {
  return (int32_t)((uint32_t)(uint16_t)values[0] | (uint32_t)(uint16_t)values[1] << 16);
}

// The same pair for every descriptor of a block. These are macros, because vectors as arguments
// would depend on the clone.
#define REPEATED(pair) ((short_pairs)((pair) - (words){0}))
#define PRODUCTS(left, right) \
  (__builtin_convertvector(left, word_pairs) * __builtin_convertvector(right, word_pairs))

// Adds both products of each pair to a sum. Processors have one instruction for this (pmaddwd).
#define ADD_PRODUCTS(sum, left, right)                                                          \
  do {                                                                                          \
    const word_pairs both = PRODUCTS(left, right);                                              \
    (sum) += __builtin_shufflevector(both, both, 0, 2, 4, 6, 8, 10, 12, 14, 16, 18, 20, 22, 24, \
                                     26, 28, 30) +                                              \
             __builtin_shufflevector(both, both, 1, 3, 5, 7, 9, 11, 13, 15, 17, 19, 21, 23, 25, \
                                     27, 29, 31);                                               \
  } while (0)

SFMEDIR_VECTOR_CLONES
void sfmedir_descriptor_distances(const int8_t *blocks, size_t block_count, const int8_t *views,
                                  size_t view_count, const int8_t *rest, uint32_t *distances) {
  const int32_t rest_length = squared_length(rest, 2 * (ALL_PAIRS - VIEWED_PAIRS));
  int32_t view_lengths[MAXIMUM_VIEWS], pairs[MAXIMUM_VIEWS][VIEWED_PAIRS];
  const size_t group_count = (view_count + GROUP - 1) / GROUP;
  for (size_t view = 0; view < group_count * GROUP; view++) {
    // The last group is filled with the last view.
    const int8_t *values = views + (view < view_count ? view : view_count - 1) * 2 * VIEWED_PAIRS;
    view_lengths[view] = squared_length(values, 2 * VIEWED_PAIRS);
    for (int i = 0; i < VIEWED_PAIRS; i++) pairs[view][i] = pair(values + 2 * i);
  }
  for (size_t block = 0; block < block_count;
       block++, blocks += 2 * BLOCK * ALL_PAIRS, distances += BLOCK) {
    short_pairs values[ALL_PAIRS];
    for (int i = 0; i < ALL_PAIRS; i++)
      values[i] =
          __builtin_convertvector(*(const byte_pairs *)(blocks + 2 * BLOCK * i), short_pairs);
    words length = {0}, other_length = {0}, product = {0};
    for (int i = 0; i < VIEWED_PAIRS; i++) ADD_PRODUCTS(length, values[i], values[i]);
    for (int i = VIEWED_PAIRS; i < ALL_PAIRS; i++) {
      ADD_PRODUCTS(other_length, values[i], values[i]);
      ADD_PRODUCTS(product, values[i], REPEATED(pair(rest + 2 * (i - VIEWED_PAIRS))));
    }
    words least = INT32_MAX - (words){0};
    for (size_t view = 0; view < group_count * GROUP; view += GROUP) {
      words viewed[GROUP] = {0};
#pragma clang loop unroll(full)
      for (int i = 0; i < VIEWED_PAIRS; i++)
#pragma clang loop unroll(full)
        for (int v = 0; v < GROUP; v++)
          ADD_PRODUCTS(viewed[v], values[i], REPEATED(pairs[view + v][i]));
      for (int v = 0; v < GROUP; v++)
        least = __builtin_elementwise_min(least, view_lengths[view + v] - 2 * viewed[v]);
    }
    const words appearance = length + least, content = other_length - 2 * product + rest_length;
    const words all = appearance + __builtin_elementwise_min(content, 2 * appearance);
    for (int i = 0; i < BLOCK; i++) distances[i] = (uint32_t)all[i];
  }
}

typedef float floats __attribute__((vector_size(4 * BLOCK), aligned(4)));
typedef uint32_t keys __attribute__((vector_size(4 * BLOCK), aligned(4)));
typedef uint8_t block_marks __attribute__((vector_size(BLOCK), aligned(1)));

// These scans wait for memory, and the processor does not prefetch across pages.
enum { AHEAD = 6 };

SFMEDIR_VECTOR_CLONES
void sfmedir_descriptor_estimates(const int8_t *blocks, size_t block_count, const int8_t *views,
                                  size_t pair_count, uint32_t *distances) {
  int32_t view_lengths[GROUP], pairs[VIEWED_PAIRS][GROUP];
  for (int v = 0; v < GROUP; v++, views += 2 * VIEWED_PAIRS) {
    view_lengths[v] = squared_length(views, 2 * (int)pair_count);
    for (size_t i = 0; i < pair_count; i++) pairs[i][v] = pair(views + 2 * i);
  }
  const size_t size = 2 * BLOCK * ALL_PAIRS;
  for (size_t block = 0; block < block_count; block++, blocks += size, distances += BLOCK) {
    const int8_t *ahead = block + AHEAD < block_count ? blocks + AHEAD * size : blocks;
    words length = {0}, viewed[GROUP] = {0};
    for (size_t i = 0; i < pair_count; i++) {
      __builtin_prefetch(ahead + 2 * BLOCK * i, 0, 1);
      const short_pairs values =
          __builtin_convertvector(*(const byte_pairs *)(blocks + 2 * BLOCK * i), short_pairs);
      ADD_PRODUCTS(length, values, values);
#pragma clang loop unroll(full)
      for (int v = 0; v < GROUP; v++) ADD_PRODUCTS(viewed[v], values, REPEATED(pairs[i][v]));
    }
    words least = INT32_MAX - (words){0};
    for (int v = 0; v < GROUP; v++)
      least = __builtin_elementwise_min(least, view_lengths[v] - 2 * viewed[v]);
    *(keys *)distances = (keys)(length + least);
  }
}

SFMEDIR_VECTOR_CLONES
void sfmedir_sketch_distances(const int8_t *blocks, size_t block_count, size_t pair_count,
                              const float *squares, const int16_t *weights, float scale,
                              float offset, float *distances) {
  int32_t pairs[ALL_PAIRS];
  __builtin_memcpy(pairs, weights, pair_count * sizeof pairs[0]);
  const size_t size = 2 * BLOCK * pair_count;
  for (size_t block = 0; block < block_count; block++, blocks += size) {
    const int8_t *ahead = block + AHEAD < block_count ? blocks + AHEAD * size : blocks;
    words product = {0};
    for (size_t i = 0; i < pair_count; i++) {
      __builtin_prefetch(ahead + 2 * BLOCK * i, 0, 1);
      const short_pairs values =
          __builtin_convertvector(*(const byte_pairs *)(blocks + 2 * BLOCK * i), short_pairs);
      ADD_PRODUCTS(product, values, REPEATED(pairs[i]));
    }
    const floats sum = ((const floats *)squares)[block] + offset +
                       scale * __builtin_convertvector(product, floats);
    ((keys *)distances)[block] = (keys)sum & (keys)(sum > 0);
  }
}

SFMEDIR_VECTOR_CLONES
void sfmedir_block_minima(const uint32_t *p, const float *e, const uint8_t *marks,
                          size_t block_count, uint16_t *minima) {
  for (size_t block = 0; block < block_count; block++, minima += 3) {
    const words mark = __builtin_convertvector(((const block_marks *)marks)[block], words);
    const keys excluded = (keys)(mark == SFMEDIR_PICTURE_EXCLUDED);
    const keys penalised = (keys)(mark != SFMEDIR_PICTURE_ADMITTED);
    const floats descriptors = __builtin_convertvector((words)((const keys *)p)[block], floats);
    const floats embeddings = ((const floats *)e)[block];
    // The bits of a positive float rise with its value.
    const keys fused = (keys)(embeddings * embeddings * (descriptors + 20));
    minima[0] = (uint16_t)(__builtin_reduce_min((keys)descriptors | excluded) >> 16);
    minima[1] = (uint16_t)(__builtin_reduce_min(fused | excluded) >> 16);
    minima[2] = (uint16_t)(__builtin_reduce_min((keys)embeddings | penalised) >> 16);
  }
}
