// The vector instructions that multiply the integers of a layer. All give the same results.
// A processor that has one kind also has those before it.
#pragma once

typedef enum {
  sfmedir_units_avx2,
  // AVX-512 with the instructions for bytes and words.
  sfmedir_units_avx512,
  // AVX-512 with VNNI, which multiplies and adds in one instruction.
  sfmedir_units_vnni,
} sfmedir_units;

// Returns the fastest instructions that this processor has, if it has AVX2 at all.
sfmedir_units sfmedir_best_units(void);
