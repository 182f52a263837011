#include "frame.hpp"

#include <openjpeg-2.5/openjpeg.h>

#include <algorithm>
#include <cstring>
#include <memory>

// JPEG 2000 (ITU-T T.800) and HTJ2K (T.814).

namespace sfmedir {

namespace {

namespace markers {
constexpr uint32_t coding_style = 0xFF52, component_style = 0xFF53, tile_part = 0xFF90,
                   data = 0xFF93, end = 0xFFD9;
/// CAP, TLM, PLM, PLT, CPF, QCD, QCC, RGN, POC, PPM, PPT, CRG and COM.
constexpr uint32_t others[] = {0xFF50, 0xFF55, 0xFF57, 0xFF58, 0xFF59, 0xFF5C, 0xFF5D,
                               0xFF5E, 0xFF5F, 0xFF60, 0xFF61, 0xFF63, 0xFF64};
}  // namespace markers

[[noreturn]] void fail_header() { fail_corrupt("the header of a JPEG 2000 frame is invalid"); }

[[noreturn]] void fail_too_fine() {
    throw Failure{SFMEDIR_DICOM_UNSUPPORTED, "JPEG 2000 with too many tiles, blocks or layers"};
}

uint64_t parts(uint64_t length, uint64_t part) { return (length + part - 1) / part; }

/// Skips the boxes of a JP2 file. DICOM forbids them, but some writers use them.
size_t code_stream_offset(const CodeStream &stream) {
    constexpr uint32_t signature = 0xFF4FFF51, code_stream_box = 0x6A703263;
    size_t at = 0;
    while (stream.number(at, 4) != signature) {
        const size_t skip = stream.number(at + 4, 4) == code_stream_box ? 8 : stream.number(at, 4);
        if (skip < 8) fail_header();
        at += skip;
    }
    return at;
}

/// Checks all headers of a code stream. OpenJPEG allocates memory for each tile, precinct, block
/// and packet that they declare, so a hundred bytes could take gigabytes.
class Headers {
  public:
    Headers(const CodeStream &stream, size_t start, Frame &frame) : stream_(stream), frame_(frame) {
        read_size(start + 2);
        size_t at = read_segments(stream.segment_end(start + 2), markers::tile_part);
        std::vector<bool> is_present(tiles_);
        while (at + 2 <= stream.bytes.size() && stream.number(at, 2) == markers::tile_part) {
            const size_t tile = stream.number(at + 4, 2), length = stream.number(at + 6, 4);
            // The last part may have the length 0, and then reaches to the end marker.
            const size_t next = length == 0 ? end_marker() : at + length;
            if (tile >= tiles_ || read_segments(at + 12, markers::data) + 2 > next) fail_header();
            is_present[tile] = true;
            at = next;
        }
        // OpenJPEG would leave a missing tile black.
        if (at > stream.bytes.size() || std::count(is_present.begin(), is_present.end(), false) > 0)
            fail_truncated();
        end = at;
    }

    /// The offset after the last tile part.
    size_t end;

  private:
    size_t end_marker() const {
        size_t at = stream_.bytes.size() - 2;
        if (stream_.number(at, 2) != markers::end) at--;
        if (stream_.number(at, 2) != markers::end) fail_truncated();
        return at;
    }

    void read_size(size_t at) {
        constexpr uint64_t maximum_tiles = 4096;
        for (size_t axis = 0; axis < 2; axis++) {
            const size_t field = at + 6 + 4 * axis;
            const uint32_t last = stream_.number(field, 4), first = stream_.number(field + 8, 4),
                           tile = stream_.number(field + 16, 4),
                           first_tile = stream_.number(field + 24, 4);
            if (last > INT32_MAX || first >= last || first_tile > first || tile == 0) fail_header();
            sides_[axis] = last - first;
            tile_sides_[axis] = std::min(tile, last - first);
            tiles_ *= parts(last - first_tile, tile);
        }
        const uint32_t count = stream_.number(at + 38, 2), depth = stream_.number(at + 40, 1);
        frame_.prepare(sides_[0], sides_[1], count, (depth & 0x7F) + 1);
        if (tiles_ > std::min<uint64_t>(maximum_tiles, 16 + frame_.pixels / 256)) fail_too_fine();
        for (size_t i = 0; i < count; i++)
            if (stream_.number(at + 40 + 3 * i, 3) != (depth << 16 | 0x0101))
                throw Failure{SFMEDIR_DICOM_UNSUPPORTED, "JPEG 2000 with unequal components"};
    }

    /// Returns the offset of the marker `until`.
    size_t read_segments(size_t at, uint32_t until) {
        for (;; at = stream_.segment_end(at)) {
            const uint32_t marker = stream_.number(at, 2);
            if (marker == until) return at;
            if (marker == markers::coding_style) {
                layers_ = std::max<uint64_t>(layers_, stream_.number(at + 6, 2));
                // OpenJPEG reverses the colour transform.
                if (stream_.number(at + 8, 1) != 0) frame_.information.is_ybr = false;
                check_partition(at + 9, stream_.number(at + 4, 1) & 1);
            } else if (marker == markers::component_style) {
                check_partition(at + 6, stream_.number(at + 5, 1) & 1);
            } else if (!std::count(markers::others, std::end(markers::others), marker)) {
                // OpenJPEG searches an unknown segment for markers, which were not checked here.
                fail_header();
            }
        }
    }

    /// Estimates the blocks of a component as if all tiles had this coding style.
    void check_partition(size_t at, bool has_precincts) {
        const uint32_t levels = stream_.number(at, 1);
        if (levels > 32) fail_header();
        uint64_t blocks = 0;
        for (uint32_t resolution = 0; resolution <= levels; resolution++) {
            const uint32_t precinct = has_precincts ? stream_.number(at + 5 + resolution, 1) : 0xFF;
            uint64_t count = tiles_;
            for (size_t axis = 0; axis < 2; axis++) {
                const uint32_t exponent =
                    std::min(stream_.number(at + 1 + axis, 1) + 2, precinct >> 4 * axis & 15);
                count *= parts(tile_sides_[axis], uint64_t(1) << (exponent + levels - resolution));
            }
            blocks += count;
        }
        blocks_ = std::max(blocks_, blocks);
        // Usual blocks have 1,024 or 4,096 pixels, and usual streams at most 20 layers.
        const uint64_t limit = 1024 + frame_.pixels / 128;
        if (blocks_ > limit || blocks_ * layers_ > 16 * limit) fail_too_fine();
    }

    const CodeStream &stream_;
    Frame &frame_;
    uint32_t sides_[2], tile_sides_[2];
    uint64_t tiles_ = 1, layers_ = 1, blocks_ = 0;
};

struct Source {
    std::vector<uint8_t> bytes;
    size_t offset = 0;

    static OPJ_SIZE_T read(void *into, OPJ_SIZE_T count, void *context) {
        Source &source = *static_cast<Source *>(context);
        count = std::min(count, source.bytes.size() - source.offset);
        if (count == 0) return OPJ_SIZE_T(-1);
        memcpy(into, source.bytes.data() + source.offset, count);
        source.offset += count;
        return count;
    }

    static OPJ_BOOL seek(OPJ_OFF_T offset, void *context) {
        Source &source = *static_cast<Source *>(context);
        if (size_t(offset) > source.bytes.size()) return OPJ_FALSE;
        source.offset = size_t(offset);
        return OPJ_TRUE;
    }

    static OPJ_OFF_T skip(OPJ_OFF_T count, void *context) {
        const OPJ_OFF_T offset = OPJ_OFF_T(static_cast<Source *>(context)->offset);
        return seek(offset + count, context) ? count : -1;
    }
};

template <typename Value>
using Owned = std::unique_ptr<Value, void (*)(Value *)>;

Owned<opj_image_t> decode(Source &source) {
    const Owned<opj_stream_t> input(opj_stream_create(65536, OPJ_TRUE), opj_stream_destroy);
    const Owned<opj_codec_t> codec(opj_create_decompress(OPJ_CODEC_J2K), opj_destroy_codec);
    if (!input || !codec) throw std::bad_alloc();
    opj_stream_set_user_data(input.get(), &source, nullptr);
    opj_stream_set_user_data_length(input.get(), source.bytes.size());
    opj_stream_set_read_function(input.get(), Source::read);
    opj_stream_set_seek_function(input.get(), Source::seek);
    opj_stream_set_skip_function(input.get(), Source::skip);
    opj_dparameters_t parameters;
    opj_set_default_decoder_parameters(&parameters);
    opj_image_t *header = nullptr;
    const bool has_header = opj_setup_decoder(codec.get(), &parameters)
                            && opj_decoder_set_strict_mode(codec.get(), OPJ_TRUE)
                            && opj_read_header(input.get(), codec.get(), &header);
    Owned<opj_image_t> image(header, opj_image_destroy);
    if (!has_header) fail_header();
    if (!opj_decode(codec.get(), input.get(), image.get()))
        fail_corrupt("a JPEG 2000 frame cannot be decoded");
    return image;
}

}  // namespace

void decode_jpeg_2000(const CodeStream &stream, Frame &frame) {
    const size_t start = code_stream_offset(stream), end = Headers(stream, start, frame).end;
    Source source{{stream.bytes.data() + start, stream.bytes.data() + end}};
    source.bytes.insert(source.bytes.end(), {0xFF, markers::end & 0xFF});
    const Owned<opj_image_t> image = decode(source);
    const size_t count = frame.information.samples_per_pixel;
    if (image->numcomps != count) fail_header();
    for (size_t i = 0; i < count; i++) {
        const opj_image_comp_t &component = image->comps[i];
        if (component.data == nullptr || size_t(component.w) * component.h != frame.pixels)
            fail_truncated();
        for (size_t pixel = 0; pixel < frame.pixels; pixel++)
            frame.put(pixel * count + i, uint32_t(component.data[pixel]));
    }
}

}  // namespace sfmedir
