#include "frame.hpp"

#include <charls/charls.h>

#include <algorithm>

namespace sfmedir {

namespace {

void decode(const std::vector<uint8_t> &bytes, Frame &frame) {
    charls::jpegls_decoder decoder;
    decoder.source(bytes).read_header();
    const charls::frame_info header = decoder.frame_info();
    const size_t components = size_t(header.component_count);
    frame.prepare(
        header.width, header.height, uint32_t(components), uint32_t(header.bits_per_sample));
    const bool is_planar = decoder.interleave_mode() == charls::interleave_mode::none;
    std::vector<uint16_t> words(frame.pixels * components);
    decoder.decode(words);
    const uint8_t *narrow = reinterpret_cast<const uint8_t *>(words.data());
    for (size_t component = 0; component < components; component++)
        for (size_t pixel = 0; pixel < frame.pixels; pixel++) {
            const size_t to = pixel * components + component;
            const size_t from = is_planar ? component * frame.pixels + pixel : to;
            frame.put(to, header.bits_per_sample > 8 ? words[from] : narrow[from]);
        }
}

}  // namespace

void decode_jpeg_ls(const CodeStream &stream, Frame &frame) {
    // End the stream with exactly one end marker: some have padding after it, and some have none.
    const uint8_t marker[] = {0xFF, 0xD9};
    const auto end = std::find_end(stream.bytes.begin(), stream.bytes.end(), marker, marker + 2);
    std::vector<uint8_t> bytes(stream.bytes.begin(), end);
    bytes.insert(bytes.end(), marker, marker + 2);
    for (const bool is_retry : {false, true}) {
        try {
            return decode(bytes, frame);
        } catch (const charls::jpegls_error &error) {
            if (error.code() == charls::jpegls_errc::not_enough_memory) throw std::bad_alloc();
            // Some encoders write a zero before the end marker, which CharLS refuses.
            if (is_retry || bytes.size() < 3 || bytes.end()[-3] != 0) fail_corrupt(error.what());
            bytes.erase(bytes.end() - 3);
        }
    }
}

}  // namespace sfmedir
