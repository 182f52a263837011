// The messages and methods of a site's daemons. registry.h describes these functions.
#ifndef SFM_SITE_REGISTRY_H
#define SFM_SITE_REGISTRY_H

#include "registry.h"

extern const size_t sfm_site_registered_message_count;
const sfm_registered_message *_Nonnull sfm_site_registered_message_at(size_t index);
extern const size_t sfm_site_registered_method_count;
const sfm_registered_method *_Nonnull sfm_site_registered_method_at(size_t index);
const char *_Nullable sfm_site_oneof_name(
    const ProtobufCMessageDescriptor *_Nonnull message,
    const ProtobufCFieldDescriptor *_Nonnull field);

#endif
