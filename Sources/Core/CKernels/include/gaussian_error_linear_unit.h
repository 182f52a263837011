// The exact Gaussian error linear unit (Hendrycks and Gimpel, 2016), not its tanh approximation.
#pragma once

#include <stddef.h>

// out[r][c] = x/2 (1 + erf(x / sqrt 2)) for x = in[r][c] + bias[c]. in and out may be the same
// memory. The error is at most 2e-7 max(1, |x|) for all finite float32 values.
void sfmedir_gelu(const float *in, const float *bias, float *out, size_t rows, size_t channels);

// Computes the same times `factor`, with a small relative error also far below 0. Replaces the
// input by the derivative times `factor`. out must be other memory.
void sfmedir_gelu_with_derivative(float *in, const float *bias, float factor, float *out,
                                  size_t rows, size_t channels);
