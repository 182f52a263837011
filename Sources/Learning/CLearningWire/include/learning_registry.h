// The messages and methods of training. registry.h describes these functions.
#ifndef SFM_LEARNING_REGISTRY_H
#define SFM_LEARNING_REGISTRY_H

#include "registry.h"

extern const size_t sfm_learning_registered_message_count;
const sfm_registered_message *_Nonnull sfm_learning_registered_message_at(size_t index);
extern const size_t sfm_learning_registered_method_count;
const sfm_registered_method *_Nonnull sfm_learning_registered_method_at(size_t index);
const char *_Nullable sfm_learning_oneof_name(
    const ProtobufCMessageDescriptor *_Nonnull message,
    const ProtobufCFieldDescriptor *_Nonnull field);

#endif
