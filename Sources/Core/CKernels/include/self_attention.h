// Scaled dot-product attention of a transformer (Vaswani et al., 2017), without a mask.
#pragma once

#include <stddef.h>

// Replaces each row by its softmax. values is [rows][columns]; columns > 0.
void sfmedir_softmax_rows(float *values, size_t rows, size_t columns);

// Returns the number of floats that sfmedir_self_attention needs as scratch.
size_t sfmedir_attention_scratch_floats(size_t tokens, size_t head_width);

// For each head, out = softmax(q k^T / sqrt(head_width)) v. qkv is [tokens][3][heads][head_width],
// and out is [tokens][heads][head_width].
void sfmedir_self_attention(const float *qkv, float *restrict out, float *restrict scratch,
                            size_t tokens, size_t heads, size_t head_width);
