#include "dicom_file.hpp"

namespace sfmedir {

namespace {

/// Reads the samples of one frame, for any size, byte order and compression.
class Samples {
  public:
    Samples(const SfmedirDicomFile &file, uint32_t frame)
        : file_(file), frame_(file.information, file.layout), structure_(file.structure),
          start_(file.pixels_offset), first_(size_t(frame) * file.frame_samples),
          allocated_(file.information.bits_allocated), flip_(file.swapped_pairs ? 1 : 0) {
        if (file.decoder == nullptr) return;
        file.decoder(join_fragments(file.structure, file.frames[frame]), frame_);
        structure_ = Structure(frame_.bytes.data(), frame_.bytes.size(), {false, false});
        start_ = first_ = 0;
        allocated_ = uint32_t(8 * frame_.sample_bytes);
    }

    const Frame &frame() const { return frame_; }

    int64_t integer(size_t pixel, size_t component) const {
        return sample_value(file_.information, raw(first_ + index(pixel, component)));
    }

    /// The bits of a float or a double.
    uint64_t real_bits(size_t pixel) const {
        const size_t at = first_ + pixel;
        if (allocated_ == 32) return raw(at);
        const uint64_t first = raw(2 * at), second = raw(2 * at + 1);
        return structure_.encoding().big_endian ? first << 32 | second : second << 32 | first;
    }

    float real(size_t pixel) const {
        const uint64_t bits = real_bits(pixel);
        return allocated_ == 32 ? __builtin_bit_cast(float, uint32_t(bits))
                                : float(__builtin_bit_cast(double, bits));
    }

  private:
    size_t index(size_t pixel, size_t component) const {
        // Two pixels share four samples: Y1 Y2 Cb Cr.
        if (frame_.layout == Layout::ybr_full_422)
            return pixel / 2 * 4 + (component == 0 ? pixel % 2 : 1 + component);
        return file_.planar ? component * frame_.pixels + pixel
                            : pixel * file_.information.samples_per_pixel + component;
    }

    uint32_t raw(size_t at) const {
        const uint8_t *base = structure_.bytes() + start_;
        switch (allocated_) {
        case 1: return base[(at / 8) ^ flip_] >> (at % 8);
        case 8: return base[at ^ flip_];
        case 16: return structure_.read16(start_ + 2 * at);
        default: return structure_.read32(start_ + 4 * at);
        }
    }

    const SfmedirDicomFile &file_;
    Frame frame_;
    Structure structure_;
    size_t start_, first_;
    uint32_t allocated_;
    size_t flip_;
};

}  // namespace

int64_t sample_value(const SfmedirDicomInformation &information, uint32_t raw) {
    const uint32_t stored = information.bits_stored;
    const uint32_t mask = uint32_t((uint64_t(1) << stored) - 1);
    const uint32_t sign = information.is_signed ? uint32_t(1) << (stored - 1) : 0;
    raw = raw >> (information.high_bit + 1 - stored) & mask;
    return int64_t(raw ^ sign) - int64_t(sign);
}

void read_stored_values(const SfmedirDicomFile &file, uint32_t frame, float *values) {
    const Samples samples(file, frame);
    const size_t count = samples.frame().pixels;
    if (samples.frame().layout != Layout::rgb) {
        for (size_t i = 0; i < count; i++)
            values[i] = file.is_real ? samples.real(i) : float(samples.integer(i, 0));
        return;
    }
    for (size_t i = 0; i < count; i++) {
        const int64_t red = samples.integer(i, 0), green = samples.integer(i, 1),
                      blue = samples.integer(i, 2);
        // ITU-R BT.601 with the same weights as for PNG and JPEG.
        values[i] = float((19595 * red + 38470 * green + 7471 * blue + 32768) >> 16);
    }
}

void read_samples(const SfmedirDicomFile &file, uint32_t frame, uint8_t *bytes) {
    const Samples samples(file, frame);
    const size_t count = samples.frame().pixels, width = samples.frame().sample_bytes;
    for (size_t i = 0; i < count; i++)
        for (size_t component = 0; component < file.information.samples_per_pixel; component++) {
            const uint64_t value =
                file.is_real ? samples.real_bits(i) : uint64_t(samples.integer(i, component));
            for (size_t byte = 0; byte < width; byte++) *bytes++ = uint8_t(value >> 8 * byte);
        }
}

}  // namespace sfmedir
