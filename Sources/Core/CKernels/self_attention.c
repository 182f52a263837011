#include "self_attention.h"

#include "exponential.h"
#include "function_clones.h"
#include "panel_product.h"

// The scores of this many queries stay in the first-level cache.
enum { QUERIES = 24 };

SFMEDIR_VECTOR_CLONES
void sfmedir_softmax_rows(float *values, size_t rows, size_t columns) {
  for (size_t r = 0; r < rows; r++, values += columns) {
    // Compilers vectorize the maximum of integers, but not of floats. These keep the floats' order.
    int32_t key = INT32_MIN;
    for (size_t c = 0; c < columns; c++) {
      int32_t bits;
      memcpy(&bits, values + c, sizeof bits);
      bits ^= bits >> 31 & INT32_MAX;
      key = bits > key ? bits : key;
    }
    key ^= key >> 31 & INT32_MAX;
    float most, sum = 0;
    memcpy(&most, &key, sizeof most);
#pragma clang loop vectorize(enable)
    for (size_t c = 0; c < columns; c++) {
      // Smaller weights would make subnormal products, which are a hundred times slower.
      const float difference = values[c] - most;
      sum += values[c] = exponential(difference > -40.0f ? difference : -40.0f);
    }
    const float scale = 1.0f / sum;
    for (size_t c = 0; c < columns; c++) values[c] *= scale;
  }
}

size_t sfmedir_attention_scratch_floats(size_t tokens, size_t head_width) {
  return sfmedir_panel_floats(head_width, tokens) + sfmedir_panel_floats(tokens, head_width) +
         tokens * head_width + QUERIES * (tokens + head_width);
}

static void copy_rows(const float *in, size_t in_stride, float *restrict out, size_t out_stride,
                      size_t rows, size_t columns, float factor) {
  for (size_t r = 0; r < rows; r++)
    for (size_t c = 0; c < columns; c++) out[r * out_stride + c] = factor * in[r * in_stride + c];
}

void sfmedir_self_attention(const float *qkv, float *restrict out, float *restrict scratch,
                            size_t tokens, size_t heads, size_t head_width) {
  const size_t width = heads * head_width;
  float *keys = scratch, *values = keys + sfmedir_panel_floats(head_width, tokens);
  float *rows = values + sfmedir_panel_floats(tokens, head_width);
  float *scores = rows + tokens * head_width, *mixed = scores + QUERIES * tokens;
  const float scale = 1.0f / __builtin_elementwise_sqrt((float)head_width);
  for (size_t head = 0; head < heads; head++, qkv += head_width, out += head_width) {
    copy_rows(qkv + width, 3 * width, rows, head_width, tokens, head_width, 1);
    sfmedir_make_panels_of_columns(rows, keys, head_width, tokens);
    copy_rows(qkv + 2 * width, 3 * width, rows, head_width, tokens, head_width, 1);
    sfmedir_make_panels_of_rows(rows, values, tokens, head_width);
    copy_rows(qkv, 3 * width, rows, head_width, tokens, head_width, scale);
    for (size_t first = 0; first < tokens; first += QUERIES) {
      const size_t count = tokens - first < QUERIES ? tokens - first : QUERIES;
      sfmedir_panel_product(rows + first * head_width, keys, scores, count, head_width, tokens, 0);
      sfmedir_softmax_rows(scores, count, tokens);
      sfmedir_panel_product(scores, values, mixed, count, tokens, head_width, 0);
      copy_rows(mixed, head_width, out + first * width, width, count, head_width, 1);
    }
  }
}
