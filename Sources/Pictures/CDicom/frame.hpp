#pragma once

#include "include/cdicom.h"

#include <cstring>
#include <string>
#include <vector>

// Decoders for one compressed frame. Each compares the header of the code stream with the data set
// before a library allocates memory for it.

namespace sfmedir {

/// An error of a decoder. It is only thrown inside this target; `sfmedir_dicom_decode` converts it
/// to a status.
struct Failure {
    SfmedirDicomStatus status;
    std::string text;
};

[[noreturn]] void fail_truncated();
[[noreturn]] void fail_corrupt(const char *text);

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
    Frame(SfmedirDicomInformation &information, uint8_t *bytes)
        : information(information), pixels(size_t(information.rows) * information.columns),
          sample_bytes(information.sample_bytes), bytes(bytes) {}

    /// Fails if the code stream describes another picture than the data set.
    void prepare(uint32_t columns, uint32_t rows, uint32_t components, uint32_t precision);

    /// Stores a sample. The data set decides whether its highest bit is a sign, because code
    /// streams often get this wrong.
    void put(size_t index, uint32_t sample) {
        const uint32_t value = (((sample & mask_) ^ sign_) - sign_) << shift_;
        static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__);
        if (sample_bytes == 1)
            bytes[index] = uint8_t(value);
        else if (sample_bytes == 2)
            memcpy(bytes + 2 * index, &value, 2);
        else
            memcpy(bytes + 4 * index, &value, 4);
    }

    SfmedirDicomInformation &information;
    const size_t pixels, sample_bytes;
    uint8_t *const bytes;

  private:
    uint32_t mask_ = 0, sign_ = 0, shift_ = 0;
};

void decode_rle(const CodeStream &stream, Frame &frame);
void decode_jpeg(const CodeStream &stream, Frame &frame);
void decode_jpeg_ls(const CodeStream &stream, Frame &frame);
void decode_jpeg_2000(const CodeStream &stream, Frame &frame);

}  // namespace sfmedir
