#include "internal.h"

static uint32_t read16(const uint8_t *p, int big_endian) {
    return big_endian ? (uint32_t)p[0] << 8 | p[1] : (uint32_t)p[1] << 8 | p[0];
}

static uint32_t read32(const uint8_t *p, int big_endian) {
    const uint32_t first = read16(p, big_endian), second = read16(p + 2, big_endian);
    return big_endian ? first << 16 | second : second << 16 | first;
}

uint32_t image_exif_orientation(const uint8_t *tiff, size_t size) {
    enum { orientation_tag = 0x0112, long_type = 4, entry_bytes = 12 };
    if (size < 8 || tiff[0] != tiff[1] || (tiff[0] != 'I' && tiff[0] != 'M')) return 1;
    const int big = tiff[0] == 'M';
    size_t offset = read32(tiff + 4, big);
    if (offset > size - 2) return 1;
    const uint32_t count = read16(tiff + offset, big);
    offset += 2;
    for (uint32_t i = 0; i < count && size - offset >= entry_bytes; i++, offset += entry_bytes) {
        const uint8_t *entry = tiff + offset;
        if (read16(entry, big) != orientation_tag) continue;
        const int is_long = read16(entry + 2, big) == long_type;
        const uint32_t value = is_long ? read32(entry + 8, big) : read16(entry + 8, big);
        return value >= 1 && value <= 8 ? value : 1;
    }
    return 1;
}
