// Compiles a function for several processors. The loader selects the clone for this machine.
#pragma once

// The loader makes its choice before a sanitizer has started, and the sanitizer's code in it would
// crash. So sanitized builds have only the plain function.
#if defined(__x86_64__) && !__has_feature(thread_sanitizer) && !__has_feature(address_sanitizer)
#define SFMEDIR_CLONES(...) __attribute__((target_clones(__VA_ARGS__)))
#else
#define SFMEDIR_CLONES(...)
#endif

// Vectors of 16, 32 and 64 bytes.
#define SFMEDIR_VECTOR_CLONES SFMEDIR_CLONES("default", "arch=x86-64-v3", "arch=x86-64-v4")
