#pragma once

#include "attributes.hpp"
#include "frame.hpp"

#include <vector>

// The state between sfmedir_dicom_open and sfmedir_dicom_close.

struct SfmedirDicomFile {
    std::vector<uint8_t> inflated;
    sfmedir::Structure structure{nullptr, 0, {true, false}};
    sfmedir::Attributes attributes;
    SfmedirDicomInformation information{};
    SfmedirDicomFrame common{};
    /// 1 if the three samples of a colour pixel are in separate planes.
    uint32_t planar = 0;
    size_t pixels_offset = 0;
    /// Number of samples in a frame. Less than three per pixel if colour is subsampled.
    size_t frame_samples = 0;
    /// Whether the samples are floats or doubles.
    bool is_real = false;
    /// Whether bytes are swapped in pairs: an 8-bit picture written as 16-bit words in big endian
    /// order.
    bool swapped_pairs = false;
    sfmedir::Layout layout = sfmedir::Layout::gray;
    /// NULL if the frames are not compressed.
    sfmedir::FrameDecoder decoder = nullptr;
    /// The items of each compressed frame.
    std::vector<sfmedir::Range> frames;
};

namespace sfmedir {

/// The stored values of one frame, for `sfmedir_dicom_stored_values`.
void read_stored_values(const SfmedirDicomFile &file, uint32_t frame, float *values);

/// The samples of one frame, for `sfmedir_dicom_samples`.
void read_samples(const SfmedirDicomFile &file, uint32_t frame, uint8_t *bytes);

/// Interprets the bits of a sample. Only the stored bits count, and the highest may be a sign.
int64_t sample_value(const SfmedirDicomInformation &information, uint32_t raw);

}  // namespace sfmedir
