// All messages and methods of Protos/*.proto, for the generator.
#ifndef SFM_REGISTRY_H
#define SFM_REGISTRY_H

#include <protobuf-c/protobuf-c.h>
#include <stddef.h>

typedef struct {
  /// The name of the .proto file without its extension.
  const char *_Nonnull file;
  const ProtobufCMessageDescriptor *_Nonnull descriptor;
} sfm_registered_message;

typedef struct {
  const char *_Nonnull file;
  const ProtobufCServiceDescriptor *_Nonnull service;
  const char *_Nonnull method;
  int client_streams;
  int server_streams;
  /// IdempotencyLevel of google.protobuf: 0 unknown, 1 no side effects, 2 idempotent.
  int idempotency;
} sfm_registered_method;

extern const size_t sfm_registered_message_count;
/// `index` is below the count.
const sfm_registered_message *_Nonnull sfm_registered_message_at(size_t index);
extern const size_t sfm_registered_method_count;
/// `index` is below the count.
const sfm_registered_method *_Nonnull sfm_registered_method_at(size_t index);

/// Returns the name of the oneof that contains the field; NULL if there is none.
const char *_Nullable sfm_oneof_name(
    const ProtobufCMessageDescriptor *_Nonnull message,
    const ProtobufCFieldDescriptor *_Nonnull field);

#endif
