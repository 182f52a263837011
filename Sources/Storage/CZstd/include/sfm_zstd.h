// Compression of stripes with zstd (docs/formats/stripes.md).
#ifndef SFM_ZSTD_H
#define SFM_ZSTD_H

#include <stddef.h>
#include <stdint.h>

/// Whether the bytes look like 16-bit samples, whose byte planes compress better.
int sfm_has_planes(const uint8_t *_Nonnull bytes, size_t count);

/// Writes one zstd frame. With `planes`, it has the byte planes of the differences between
/// samples. Returns its length, or 0 if it does not fit.
size_t sfm_compress(const uint8_t *_Nonnull bytes, size_t count, int planes,
                    uint8_t *_Nonnull target, size_t capacity);

/// Reverses `sfm_compress`. Returns 0 unless the result has exactly `count` bytes, and never writes
/// more.
int sfm_expand(const uint8_t *_Nonnull packed, size_t packed_count, int planes,
               uint8_t *_Nonnull target, size_t count);

#endif
