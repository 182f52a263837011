// Confines trainer and reader, which parse pictures under the same user as a daemon with keys.
// Call these functions before the process starts a thread. They return 0 or an errno value.
#ifndef SFMEDIR_SANDBOX_H
#define SFMEDIR_SANDBOX_H

#include <stdint.h>

/// Closes inherited descriptors above 2, and has the kernel kill the process with its parent.
int sfm_sandbox_follow_parent(void);

/// Moves the process into the idle classes of processor and disk.
int sfm_sandbox_become_idle(void);

/// Makes the process the first one that the kernel kills when memory runs out.
int sfm_sandbox_raise_oom_score(void);

/// Limits writable memory, and forbids core files.
int sfm_sandbox_limit_memory(uint64_t bytes);

/// Limits all mappings, also shared ones.
int sfm_sandbox_limit_address_space(uint64_t bytes);

/// Lets malloc keep up to 32 MiB of freed memory.
void sfm_sandbox_keep_freed_memory(void);

/// Landlock: allows two folders, and reading of the system's shared files. NULL allows nothing.
int sfm_sandbox_limit_files(const char *readable, const char *writable);

/// Seccomp: allows files, memory and threads. Sockets, programs and other processes give EPERM.
int sfm_sandbox_limit_calls(void);

/// Seccomp: allows memory and the open descriptors. Files and threads give EPERM too.
int sfm_sandbox_allow_only_computing(void);

#endif
