// Reed-Solomon over GF(2^8) with the polynomial 0x11D, computed by Intel's ISA-L.
//
// Shard i < k of a group is data shard i. Shard i >= k has the coefficient 1 / (i xor d) for data
// shard d. Every selection of k rows has an inverse for up to 256 shards, so any k shards determine
// all others.
#ifndef SFM_REED_SOLOMON_H
#define SFM_REED_SOLOMON_H

#include <stddef.h>
#include <stdint.h>

#if defined(__cplusplus)
extern "C" {
#endif

enum {
  /// The greatest number of data shards.
  SFM_RS_MAXIMUM_DATA_SHARDS = 32,
  /// The size of the prepared tables for each coefficient.
  SFM_RS_TABLE_BYTES = 32,
};

/// Computes the coefficients (rows x data_count, row by row) that turn the shards `available`
/// (data_count different ones) into the shards `wanted`. Returns 0 if the shard numbers are not
/// different or out of range.
int sfm_rs_coefficients(size_t data_count, const uint8_t *_Nonnull available, size_t wanted_count,
                        const uint8_t *_Nonnull wanted, uint8_t *_Nonnull coefficients);

/// Prepares tables of 32 bytes for each coefficient.
void sfm_rs_prepare(size_t data_count, size_t wanted_count, const uint8_t *_Nonnull coefficients,
                    uint8_t *_Nonnull tables);

/// Computes `byte_count` bytes of each wanted shard from the same bytes of the available ones.
void sfm_rs_apply(size_t data_count, size_t wanted_count, const uint8_t *_Nonnull tables,
                  size_t byte_count, const uint8_t *_Nonnull const *_Nonnull sources,
                  uint8_t *_Nonnull const *_Nonnull destinations);

#if defined(__cplusplus)
}
#endif
#endif
