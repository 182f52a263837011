// Gives the C libraries of a simulated cluster the simulation's time and random bytes.
#ifndef SFM_SIMULATION_H
#define SFM_SIMULATION_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/// Seeds the random bytes of SFMedIR, OpenSSL and swift-crypto. They are not secret.
void sfm_simulation_seed(uint64_t seed);

/// Sets the monotonic clock and the date of the machine whose job runs next.
void sfm_simulation_set_time(uint64_t monotonic_nanoseconds, int64_t seconds_since_1970);

/// Returns the offset of the first occurrence of `needle` in `bytes`, or -1. Swift does not import
/// memmem(3).
ssize_t sfm_simulation_find(const void *_Nonnull needle, size_t needle_count,
                            const void *_Nonnull bytes, size_t count);

/// Calls fork(2), which Swift does not import. In a build for coverage, the child writes a profile
/// of its own.
pid_t sfm_simulation_fork(void);

/// Calls the real write(2), which the simulator otherwise replaces.
ssize_t sfm_simulation_write(int descriptor, const void *_Nonnull bytes, size_t count);

#endif
