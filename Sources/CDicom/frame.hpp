#pragma once

#include "structure.hpp"

#include <vector>

// Decoders for one compressed frame. Each compares the header of the code stream with the data set
// before a library allocates memory for it.

namespace sfmedir {

enum class Layout { gray, palette, rgb, ybr_full, ybr_full_422 };

/// The compressed bytes of a frame.
struct CodeStream {
    std::vector<uint8_t> bytes;

    /// A big endian number of up to four bytes. Fails if the stream ends before it.
    uint32_t number(size_t offset, size_t length) const;
    /// The end of the marker segment at `offset`. Fails if the stream ends before it.
    size_t segment_end(size_t offset) const;
};

/// Decoded samples: pixel by pixel, little endian, in whole bytes.
class Frame {
  public:
    Frame(const SfmedirDicomInformation &information, Layout layout)
        : information(information), layout(layout),
          pixels(size_t(information.rows) * information.columns),
          sample_bytes((information.bits_allocated + 7) / 8) {}

    /// Allocates the samples. Fails if the code stream describes another picture than the data set.
    void allocate(uint32_t columns, uint32_t rows, uint32_t components, uint32_t precision);

    /// Stores a sample. The data set decides whether its highest bit is a sign, because code
    /// streams often get this wrong.
    void put(size_t index, uint32_t sample) {
        const uint32_t value = (((sample & mask_) ^ sign_) - sign_) << shift_;
        for (size_t i = 0; i < sample_bytes; i++)
            bytes[index * sample_bytes + i] = uint8_t(value >> 8 * i);
    }

    const SfmedirDicomInformation &information;
    /// A decoder changes it if the code stream has another colour space than the data set says.
    Layout layout;
    const size_t pixels, sample_bytes;
    std::vector<uint8_t> bytes;

  private:
    uint32_t mask_ = 0, sign_ = 0, shift_ = 0;
};

using FrameDecoder = void (*)(const CodeStream &, Frame &);

void decode_rle(const CodeStream &stream, Frame &frame);
void decode_jpeg(const CodeStream &stream, Frame &frame);
void decode_jpeg_ls(const CodeStream &stream, Frame &frame);
void decode_jpeg_2000(const CodeStream &stream, Frame &frame);

/// NULL if the transfer syntax does not compress frames, or is not supported.
FrameDecoder frame_decoder(const std::string &transfer_syntax_uid);

/// The items of each frame in encapsulated pixel data (PS3.5 A.4).
std::vector<Range> locate_frames(
    const Structure &structure, const Element &pixel_data, uint32_t count, FrameDecoder decoder);

/// Concatenates the fragments in the items of a frame.
CodeStream join_fragments(const Structure &structure, Range items);

}  // namespace sfmedir
