#include "frame.hpp"

#include <algorithm>

// Run-length encoding (PS3.5 annex G). Each segment has one byte of every pixel.

namespace sfmedir {

namespace {

/// Writes `count` bytes that are `stride` apart. Ignores padding after them.
void expand(const uint8_t *in, const uint8_t *end, uint8_t *out, size_t count, size_t stride) {
    for (size_t done = 0; done < count;) {
        if (in == end) fail_truncated();
        const size_t control = *in++;
        if (control == 128) continue;
        const bool repeats = control > 128;
        const size_t run = std::min(repeats ? 257 - control : control + 1, count - done);
        const size_t consumed = repeats ? 1 : run;
        if (size_t(end - in) < consumed) fail_truncated();
        for (size_t i = 0; i < run; i++) out[(done + i) * stride] = in[repeats ? 0 : i];
        in += consumed;
        done += run;
    }
}

}  // namespace

void decode_rle(const CodeStream &stream, Frame &frame) {
    constexpr size_t header_size = 64;
    const std::vector<uint8_t> &data = stream.bytes;
    const auto number = [&](size_t at) { return __builtin_bswap32(stream.number(at, 4)); };
    if (data.size() < header_size) fail_truncated();
    const SfmedirDicomInformation &information = frame.information;
    const size_t width = frame.sample_bytes, segments = width * information.samples_per_pixel;
    if (number(0) != segments) fail_corrupt("an RLE frame has a wrong number of segments");
    frame.prepare(
        information.columns, information.rows, information.samples_per_pixel, uint32_t(8 * width));
    for (size_t segment = 0; segment < segments; segment++) {
        const size_t begin = number(4 + 4 * segment);
        const size_t end = segment + 1 == segments ? data.size() : number(8 + 4 * segment);
        if (begin < header_size || begin > end || end > data.size())
            fail_corrupt("an RLE segment is outside its frame");
        // The most significant byte of a sample comes first. The width is a power of two.
        uint8_t *out = frame.bytes + (segment ^ (width - 1));
        expand(data.data() + begin, data.data() + end, out, frame.pixels, segments);
    }
}

}  // namespace sfmedir
