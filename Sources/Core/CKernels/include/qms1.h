// The hot loops of the image cipher QMS1: its two chaotic maps, and the chaos layer of one segment.
// docs/formats/qms1.md defines the formats and the order of the steps. All arithmetic is on
// integers, so that every machine computes the same bytes.
#ifndef SFM_QMS1_H
#define SFM_QMS1_H

#include <stddef.h>
#include <stdint.h>

#if defined(__cplusplus)
extern "C" {
#endif

enum {
  SFM_QMS1_BLOCK_BYTES = 64,
  SFM_QMS1_SEGMENT_BYTES = 65536,
  SFM_QMS1_QUANTUM_SEED_BYTES = 512,
  SFM_QMS1_HYBRID_SEED_BYTES = 384,
  SFM_QMS1_SEED_BYTES = 896,
  SFM_QMS1_LANES = 16,
  SFM_QMS1_WORDS = 8,
};

/// Returns the number of variants of the segment functions that this processor can run, at least 1.
/// Variant 0 runs everywhere; a higher number uses wider vectors. All variants give the same bytes.
int sfm_qms1_builds(void);

/// Applies the chaos layer to `blocks` (1 to 1024) blocks in place, with the 896 seed bytes of the
/// segment. `build` is below `sfm_qms1_builds()`.
void sfm_qms1_encrypt_segment(const uint8_t *_Nonnull seeds, uint8_t *_Nonnull segment,
                              size_t blocks, int build);
/// Reverses `sfm_qms1_encrypt_segment`.
void sfm_qms1_decrypt_segment(const uint8_t *_Nonnull seeds, uint8_t *_Nonnull segment,
                              size_t blocks, int build);

/// Advances 16 lanes of the three-dimensional quantum logistic map by `steps` steps. Each array
/// contains one coordinate of every lane (x, y, minus z, Weyl counter) as unsigned fractions of
/// 2^64.
void sfm_qms1_quantum_advance(uint64_t *_Nonnull x, uint64_t *_Nonnull y, uint64_t *_Nonnull z,
                              uint64_t *_Nonnull w, size_t steps);
/// Does the same for the hybrid logistic-tent map (x, the parameter R as Q2.62, Weyl counter).
void sfm_qms1_hybrid_advance(uint64_t *_Nonnull x, const uint64_t *_Nonnull r, uint64_t *_Nonnull w,
                             size_t steps);
/// Returns the first eight words of both generators after their burn-in, as the segment functions
/// use them.
void sfm_qms1_first_words(const uint8_t *_Nonnull seeds, uint64_t *_Nonnull quantum,
                          uint64_t *_Nonnull hybrid);

#if defined(__cplusplus)
}
#endif
#endif
