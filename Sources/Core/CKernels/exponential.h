#pragma once

#include <stdint.h>
#include <string.h>

// exp(x) for -87 <= x <= 0 without a call or a branch, so that the compiler can vectorize the loop
// around it.
static inline __attribute__((always_inline)) float exponential(float x) {
  const float magic = 12582912.0f;  // 1.5 * 2^23: adding it rounds to an integer in the low bits
  float shifted = x * 1.44269504f + magic;
  int32_t bits;
  memcpy(&bits, &shifted, sizeof bits);
  const float n = shifted - magic;
  // ln 2 in two parts. The first has few bits, so that the reduction is exact.
  const float r = (x - n * 0.693359375f) + n * 2.12194440e-4f;
  float p = 1.0f / 720;
  p = p * r + 1.0f / 120;
  p = p * r + 1.0f / 24;
  p = p * r + 1.0f / 6;
  p = p * r + 0.5f;
  p = p * r + 1.0f;
  p = p * r + 1.0f;
  const int32_t exponent = (bits - 0x4B400000 + 127) << 23;
  float power;
  memcpy(&power, &exponent, sizeof power);
  return p * power;
}
