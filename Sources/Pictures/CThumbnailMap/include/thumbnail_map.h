// The map of the descriptor format (docs/formats/descriptor.md).
#ifndef SFM_THUMBNAIL_MAP_H
#define SFM_THUMBNAIL_MAP_H

#include <stddef.h>

/// Returns the bytes of map.bin, which `sfmedir-lab model fit-map` writes, and sets their count.
const unsigned char *sfm_thumbnail_map(size_t *count);

#endif
