#include "frame.hpp"

#include <cstdio>
#include <new>

namespace sfmedir {

void fail_truncated() { throw Failure{SFMEDIR_DICOM_TRUNCATED, ""}; }

void fail_corrupt(const char *text) { throw Failure{SFMEDIR_DICOM_CORRUPT, text}; }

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

void Frame::prepare(uint32_t columns, uint32_t rows, uint32_t components, uint32_t precision) {
    if (columns != information.columns || rows != information.rows
        || components != information.samples_per_pixel || precision == 0
        || precision > 8 * sample_bytes)
        fail_corrupt("a compressed frame does not have the size of the picture");
    mask_ = uint32_t((uint64_t(1) << precision) - 1);
    sign_ = information.is_signed ? uint32_t(1) << (precision - 1) : 0;
    // A stream that has only the stored bits does not have the unused ones below them.
    if (precision <= information.bits_stored)
        shift_ = information.high_bit + 1 - information.bits_stored;
}

}  // namespace sfmedir

SfmedirDicomStatus sfmedir_dicom_decode(
    SfmedirDicomCodec codec, const uint8_t *stream, size_t size,
    SfmedirDicomInformation *information, uint8_t *samples, SfmedirDicomMessage *message) {
    using namespace sfmedir;
    const auto report = [&](SfmedirDicomStatus status, const char *text) {
        snprintf(message->text, sizeof message->text, "%s", text);
        return status;
    };
    try {
        const CodeStream code{{stream, stream + size}};
        Frame frame(*information, samples);
        switch (codec) {
        case SFMEDIR_DICOM_RLE: decode_rle(code, frame); break;
        case SFMEDIR_DICOM_JPEG: decode_jpeg(code, frame); break;
        case SFMEDIR_DICOM_JPEG_LS: decode_jpeg_ls(code, frame); break;
        case SFMEDIR_DICOM_JPEG_2000: decode_jpeg_2000(code, frame); break;
        }
        return SFMEDIR_DICOM_OK;
    } catch (const Failure &failure) {
        return report(failure.status, failure.text.c_str());
    } catch (const std::bad_alloc &) {
        return report(SFMEDIR_DICOM_OUT_OF_MEMORY, "");
    } catch (...) {
        return report(SFMEDIR_DICOM_CORRUPT, "a compressed frame cannot be decoded");
    }
}
