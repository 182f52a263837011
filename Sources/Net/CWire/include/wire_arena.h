// A bump allocator for protobuf-c. Decoding allocates from it, and all memory is freed together.
// `limit` bounds the memory that a malicious message can use. Not thread-safe.
#ifndef SFM_WIRE_ARENA_H
#define SFM_WIRE_ARENA_H

#include <protobuf-c/protobuf-c.h>
#include <stddef.h>
#include <stdint.h>

typedef struct sfm_arena_chunk sfm_arena_chunk;

typedef struct sfm_arena {
  ProtobufCAllocator allocator;
  uint8_t *_Nullable cursor;
  uint8_t *_Nullable end;
  sfm_arena_chunk *_Nullable chunks;
  size_t used;
  size_t limit;
  size_t next_chunk;
  /// 1 if an allocation has exceeded the limit.
  int exhausted;
} sfm_arena;

/// Begins an arena for one message. Reuses one that the thread has kept.
sfm_arena *_Nonnull sfm_arena_begin(size_t limit);
/// Frees everything that was allocated from the arena.
void sfm_arena_end(sfm_arena *_Nonnull arena);
void *_Nullable sfm_arena_allocate(sfm_arena *_Nonnull arena, size_t count);

#endif
