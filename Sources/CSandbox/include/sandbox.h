// Confines the trainer, which parses pictures under the same user as a daemon that holds keys.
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

/// Landlock: allows two folders, and reading of the system's shared files.
int sfm_sandbox_limit_files(const char *readable, const char *writable);

/// Seccomp: allows files, memory and threads. Sockets, programs and other processes give EPERM.
int sfm_sandbox_limit_calls(void);

#endif
