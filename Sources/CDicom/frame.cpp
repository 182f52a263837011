#include "frame.hpp"

#include <cstring>

namespace sfmedir {

namespace {

/// Each frame costs the start of a decoder, however small it is.
constexpr uint32_t maximum_frames = 65536;

/// Whether a fragment starts with the signature of JPEG, JPEG-LS, JPEG 2000 or a JP2 file.
bool starts_code_stream(const uint8_t *bytes, size_t size) {
    return size >= 8
           && (memcmp(bytes, "\xFF\xD8\xFF", 3) == 0 || memcmp(bytes, "\xFF\x4F\xFF\x51", 4) == 0
               || memcmp(bytes, "\0\0\0\x0CjP  ", 8) == 0);
}

}  // namespace

uint32_t CodeStream::number(size_t offset, size_t length) const {
    if (offset + length > bytes.size()) fail_truncated();
    uint32_t value = 0;
    for (size_t i = 0; i < length; i++) value = value << 8 | bytes[offset + i];
    return value;
}

size_t CodeStream::segment_end(size_t offset) const {
    const size_t length = number(offset + 2, 2);
    if (length < 2) fail_corrupt("a segment of a compressed frame has no length");
    if (offset + 2 + length > bytes.size()) fail_truncated();
    return offset + 2 + length;
}

void Frame::allocate(uint32_t columns, uint32_t rows, uint32_t components, uint32_t precision) {
    if (columns != information.columns || rows != information.rows
        || components != information.samples_per_pixel || precision == 0
        || precision > 8 * sample_bytes)
        fail_corrupt("a compressed frame does not have the size of the picture");
    mask_ = uint32_t((uint64_t(1) << precision) - 1);
    sign_ = information.is_signed ? uint32_t(1) << (precision - 1) : 0;
    // A stream that has only the stored bits does not have the unused ones below them.
    if (precision <= information.bits_stored)
        shift_ = information.high_bit + 1 - information.bits_stored;
    bytes.resize(pixels * components * sample_bytes);
}

FrameDecoder frame_decoder(const std::string &transfer_syntax_uid) {
    const struct {
        const char *ending;
        FrameDecoder decoder;
    } syntaxes[] = {
        {"4.50", decode_jpeg},       {"4.51", decode_jpeg},       {"4.57", decode_jpeg},
        {"4.70", decode_jpeg},       {"4.80", decode_jpeg_ls},    {"4.81", decode_jpeg_ls},
        {"4.90", decode_jpeg_2000},  {"4.91", decode_jpeg_2000},  {"4.201", decode_jpeg_2000},
        {"4.202", decode_jpeg_2000}, {"4.203", decode_jpeg_2000}, {"5", decode_rle}};
    for (const auto &syntax : syntaxes)
        if (transfer_syntax_uid == std::string("1.2.840.10008.1.2.") + syntax.ending)
            return syntax.decoder;
    return nullptr;
}

std::vector<Range> locate_frames(
    const Structure &structure, const Element &pixel_data, uint32_t count, FrameDecoder decoder) {
    if (count > maximum_frames) throw Failure{SFMEDIR_DICOM_TOO_LARGE, "too many frames"};
    std::vector<Range> frames;
    // Some files end without the delimiter.
    for (size_t offset = pixel_data.value_offset; structure.starts_item(offset);) {
        const Element item = structure.element_at(offset, structure.size());
        if (item.undefined_length) fail_corrupt("a fragment of the pixel data has no length");
        offset = item.value_offset + item.length;
        const bool has_signature =
            starts_code_stream(structure.bytes() + item.value_offset, item.length);
        // Skip the offset table: it is often empty or wrong, and the signatures say the same.
        if (item.header_offset == pixel_data.value_offset && !has_signature) continue;
        // RLE has no signature, but one fragment for each frame.
        if (frames.empty() || (count > 1 && (has_signature || decoder == decode_rle))) {
            if (frames.size() == count) break;
            frames.push_back({item.header_offset, offset});
        }
        frames.back().end = offset;
    }
    if (frames.size() < count) fail_truncated();
    return frames;
}

CodeStream join_fragments(const Structure &structure, Range items) {
    CodeStream stream;
    stream.bytes.reserve(items.end - items.begin);
    for (size_t offset = items.begin; offset < items.end;) {
        const Element item = structure.element_at(offset, items.end);
        offset = item.value_offset + item.length;
        stream.bytes.insert(
            stream.bytes.end(), structure.bytes() + item.value_offset, structure.bytes() + offset);
    }
    return stream;
}

}  // namespace sfmedir
