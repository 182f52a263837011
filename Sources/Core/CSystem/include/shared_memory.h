// Memory that two processes on one machine share, for the Swift module Transport
// (docs/design/rpc.md#shared-memory). Functions return -errno on failure.
#ifndef SFM_SHARED_MEMORY_H
#define SFM_SHARED_MEMORY_H

#include <stddef.h>
#include <stdint.h>

enum { SFM_MAILBOX_NAME_BYTES = 16, SFM_MAILBOX_TOKEN_BYTES = 16 };

/// Returns the number of a socket's network namespace, which is unique until the machine restarts.
/// Returns 0 if the kernel does not tell it.
uint64_t sfm_network_number(int descriptor);
/// Returns the time at which the machine has started, in nanoseconds since 1970.
int64_t sfm_boot_nanoseconds(void);

/// Opens a datagram socket with an abstract name, and returns its descriptor.
int sfm_mailbox_open(const uint8_t *_Nonnull name);
/// Creates memory of a fixed size, sends it with the token to a mailbox, and maps it. Returns NULL
/// on failure.
void *_Nullable sfm_memory_send(const uint8_t *_Nonnull name, const uint8_t *_Nonnull token,
                                size_t size);
/// Maps the memory that waits in a mailbox with this token. Returns NULL if there is none.
void *_Nullable sfm_memory_receive(int mailbox, const uint8_t *_Nonnull token, size_t size);
/// Gives pages back to the kernel. They then read as zeros in both processes.
void sfm_memory_discard(void *_Nonnull start, size_t size);

static inline uint64_t sfm_counter_load(const void *_Nonnull counter) {
  return __atomic_load_n((const uint64_t *)counter, __ATOMIC_ACQUIRE);
}
static inline void sfm_counter_store(void *_Nonnull counter, uint64_t value) {
  __atomic_store_n((uint64_t *)counter, value, __ATOMIC_RELEASE);
}

#endif
