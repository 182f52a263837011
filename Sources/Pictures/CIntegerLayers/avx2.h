// What the kernels of this module share.
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

// The size of a tile of a product. Its sums fill twelve of the 16 vector registers.
enum { ROWS = 6, COLUMNS = 16 };

static inline size_t rounded_up(size_t count, size_t unit) {
  return (count + unit - 1) / unit * unit;
}

#ifdef __x86_64__

#include <immintrin.h>

#define AVX2 __attribute__((target("avx2,fma")))
#define AVX512 __attribute__((target("avx2,fma,avx512f,avx512bw")))
#define VNNI __attribute__((target("avx2,fma,avx512f,avx512bw,avx512vnni")))
#define ALWAYS_INLINE static inline __attribute__((always_inline))
#define INLINE AVX2 ALWAYS_INLINE
#define UNROLLED _Pragma("clang loop unroll(full)")
// Computes a value at this place. The compiler would reorder additions, and run out of registers.
#define KEEP_ORDER(value) __asm__ volatile("" : "+v"(value))

// The least value of an integer of 1. Squares of much smaller values would underflow.
#define LEAST_UNIT 1e-15f

static inline bool has_avx2(void) {
  return __builtin_cpu_supports("avx2") && __builtin_cpu_supports("fma");
}

INLINE __m256i load(const void *at) { return _mm256_loadu_si256(at); }
INLINE void store(void *at, __m256i v) { _mm256_storeu_si256(at, v); }

static inline int32_t four_bytes(const void *at) {
  int32_t four;
  memcpy(&four, at, sizeof four);
  return four;
}

// Returns four bytes in all lanes.
INLINE __m256i broadcast(const void *at) { return _mm256_set1_epi32(four_bytes(at)); }

INLINE __m256 neighbours(__m256 v) { return _mm256_permute_ps(v, 0xB1); }
INLINE __m256 other_pairs(__m256 v) { return _mm256_permute_ps(v, 0x4E); }
INLINE __m256 other_halves(__m256 v) { return _mm256_permute2f128_ps(v, v, 1); }
INLINE __m256 magnitudes(__m256 v) { return _mm256_andnot_ps(_mm256_set1_ps(-0.0f), v); }

INLINE float greatest(__m256 v) {
  v = _mm256_max_ps(v, other_halves(v));
  v = _mm256_max_ps(v, other_pairs(v));
  return _mm256_max_ps(v, neighbours(v))[0];
}

INLINE float total(__m256 v) {
  v += other_halves(v);
  v += other_pairs(v);
  return (v + neighbours(v))[0];
}

#endif
