// CRC32C, and Linux system calls that Swift's Glibc module does not have.
#ifndef SFM_CSYSTEM_H
#define SFM_CSYSTEM_H

#include <stddef.h>
#include <stdint.h>

/// Returns the commit that this program was built from; empty unless it comes from a package.
const char *sfm_build_commit(void);

/// Returns the CRC32C (Castagnoli, RFC 3720, appendix B.4) of `count` bytes after bytes with the
/// checksum `crc`; 0 to begin. Uses the SSE4.2 instruction if the processor has it, else tables.
uint32_t sfm_crc32c(uint32_t crc, const void *bytes, size_t count);

/// Always uses tables. Tests compare both.
uint32_t sfm_crc32c_portable(uint32_t crc, const void *bytes, size_t count);

/// memmem(3), but faster for a short needle in many bytes.
const void *sfm_find_bytes(const void *bytes, size_t count, const void *needle, size_t length);

/// Takes an exclusive advisory lock (flock) on an open file without waiting. Returns 0 or an errno,
/// which is EWOULDBLOCK if another open file description holds the lock.
int sfm_flock_exclusive(int descriptor);

/// Releases the lock, also for copies of the descriptor in other processes.
void sfm_flock_release(int descriptor);

/// Renames a file atomically. Returns 0 or an errno: EEXIST if `to` exists, EINVAL if the file
/// system does not support this.
int sfm_rename_without_replacing(const char *from, const char *to);

/// Adds the closing of all descriptors from `first` on to `actions`, which points to a
/// posix_spawn_file_actions_t. Returns 0 or an errno.
int sfm_spawn_close_from(void *actions, int first);

/// Protects the memory of this process from others: no core files, no debugger of the same user,
/// and default actions for fatal signals, because the Swift runtime's handler prints registers and
/// memory. Returns 0 or an errno.
int sfm_protect_process(void);

/// Returns 1 for the main thread, and for threads that `sfm_thread_set_may_block` has marked.
int sfm_thread_may_block(void);

/// Sets the mark of the calling thread, and returns its former value.
int sfm_thread_set_may_block(int may_block);

/// Prints the message and the calling functions on standard error, and traps. Daemons have no
/// other stack trace, because `sfm_protect_process` removes Swift's.
void sfm_trap(const char *message);

/// Returns 0 if other processes of the same user cannot read this one's memory. For tests.
int sfm_is_dumpable(void);

#endif
