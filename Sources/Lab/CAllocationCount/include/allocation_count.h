// Counts the allocations of a thread. In a program that links this module it replaces malloc and
// related functions, also for Swift. While counting is off it costs one branch.
#ifndef SFM_ALLOCATION_COUNT_H
#define SFM_ALLOCATION_COUNT_H

#include <stdint.h>

/// Turns counting on (1) or off (0) for all threads.
void sfm_allocation_counting(int on);
/// Returns the number of allocations of the calling thread while counting was on.
uint64_t sfm_allocations_of_this_thread(void);
/// Returns the bytes that the process has allocated and not freed.
uint64_t sfm_heap_in_use(void);
/// Returns the allocator's free pages to the kernel.
void sfm_release_free_pages(void);

#endif
