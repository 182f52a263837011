#include "thumbnail_map.h"

#pragma clang diagnostic ignored "-Wc23-extensions"

static const unsigned char map[] = {
#embed "map.bin"
};

const unsigned char *sfm_thumbnail_map(size_t *count) {
  *count = sizeof map;
  return map;
}
