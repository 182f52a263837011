#include "gaussian_error_linear_unit.h"

#include "exponential.h"
#include "function_clones.h"

// exp(-a^2/2) for a >= 0. In float32 it is zero from 13.2 on.
static inline __attribute__((always_inline)) float bell(float a) {
  const float square = 0.5f * a * a;
  return exponential(square < 87.0f ? -square : -87.0f);
}

// The upper tail of the normal distribution at a >= 0 is bell(a) times this polynomial in 1 / (1 +
// 0.26 a). It was fitted for the least relative error over 0 <= a <= 13.4 (5.5e-9 before rounding
// to float32).
static inline __attribute__((always_inline)) float tail_over_bell(float a) {
  const float t = 1.0f / (1.0f + 0.26f * a);
  float p = 0.0339146554f;
  p = p * t - 0.170454234f;
  p = p * t + 0.290825129f;
  p = p * t - 0.200593203f;
  p = p * t + 0.199927717f;
  p = p * t + 0.0313149244f;
  p = p * t + 0.109442234f;
  p = p * t + 0.101724438f;
  p = p * t + 0.103905447f;
  p = p * t - 7.10160521e-06f;
  return p;
}

// The distribution function of the normal distribution at x = a or x = -a, computed from its tail.
// The derivative needs the bell anyway.
static inline __attribute__((always_inline)) float distribution_of_bell(float x, float a,
                                                                        float bell_of_a) {
  const float tail = tail_over_bell(a) * bell_of_a;
  return x < 0 ? tail : 1.0f - tail;
}

// Beyond this value, the distribution function is 0 or 1 in float32 (error 1.9e-8).
#define EDGE 5.5f

// The distribution function alone, in less than half of the time: 1/2 + x R(x^2). R is a quotient
// of two polynomials, fitted for the least absolute error up to EDGE (7.2e-9 before rounding to
// float32).
static inline __attribute__((always_inline)) float distribution(float x) {
  const float below = x < EDGE ? x : EDGE;
  const float inside = below > -EDGE ? below : -EDGE;
  const float u = inside * inside;
  float p = 2.27493611e-08f;
  p = p * u + 6.35212723e-06f;
  p = p * u + 1.68826551e-04f;
  p = p * u + 4.67726600e-03f;
  p = p * u + 3.38527284e-02f;
  p = p * u + 3.98942235e-01f;
  float q = 1.19750452e-06f;
  q = q * u + 7.36478016e-05f;
  q = q * u + 1.88444978e-03f;
  q = q * u + 2.86459193e-02f;
  q = q * u + 2.51522124e-01f;
  q = q * u + 1.0f;
  return 0.5f + inside * (p / q);
}

SFMEDIR_VECTOR_CLONES
void sfmedir_gelu(const float *in, const float *bias, float *out, size_t rows, size_t channels) {
  for (size_t r = 0; r < rows; r++, in += channels, out += channels) {
    // The loop may work in place, because each element depends only on itself. Without this pragma,
    // the compiler assumes that in and out overlap and generates a scalar loop.
#pragma clang loop vectorize(assume_safety)
    for (size_t c = 0; c < channels; c++) {
      const float x = in[c] + bias[c];
      out[c] = x <= -EDGE ? 0.0f : x * distribution(x);
    }
  }
}

SFMEDIR_VECTOR_CLONES
void sfmedir_gelu_with_derivative(float *in, const float *bias, float factor, float *out,
                                  size_t rows, size_t channels) {
  const float height = 0.398942280f;  // 1 / sqrt(2 pi)
  for (size_t r = 0; r < rows; r++, in += channels, out += channels) {
#pragma clang loop vectorize(assume_safety)
    for (size_t c = 0; c < channels; c++) {
      const float x = in[c] + bias[c];
      const float a = x < 0 ? -x : x;
      const float e = bell(a);
      const float share = distribution_of_bell(x, a, e);
      out[c] = factor * x * share;
      in[c] = factor * (share + x * height * e);
    }
  }
}
