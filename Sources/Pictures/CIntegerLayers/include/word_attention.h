// The attention of self_attention.h in CKernels, with both products in 16-bit integers.
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include "integer_units.h"

// Whether this processor has the attention for these sizes. If not, the other functions must not be
// called.
bool sfmedir_has_word_attention(size_t tokens, size_t head_width);

// Returns the number of floats that the attention needs as scratch.
size_t sfmedir_word_attention_scratch_floats(size_t tokens, size_t head_width);

// For each head, out = softmax(q k^T / sqrt(head_width)) v. qkv is [tokens][3][heads][head_width],
// and out is [tokens][heads][head_width].
void sfmedir_word_attention(const float *qkv, float *restrict out, float *restrict scratch,
                            size_t tokens, size_t heads, size_t head_width, sfmedir_units with);
