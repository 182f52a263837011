#include "dicom_file.hpp"
#include "file_start.hpp"

#include "dcmtk/config/osconfig.h"

#include "dcmtk/dcmdata/dcuid.h"
#include "dcmtk/dcmdata/dcxfer.h"

#include <algorithm>
#include <cmath>
#include <cstdio>
#include <cstring>
#include <new>

using namespace sfmedir;

namespace {

[[noreturn]] void fail(SfmedirDicomStatus status, const std::string &text) {
    throw Failure{status, text};
}

/// Runs `body` and converts exceptions to a status and a message.
template <typename Body>
SfmedirDicomStatus guarded(SfmedirDicomMessage *message, Body body) noexcept {
    const auto report = [&](SfmedirDicomStatus status, const char *text) {
        snprintf(message->text, sizeof message->text, "%s", text);
        return status;
    };
    try {
        body();
        return SFMEDIR_DICOM_OK;
    } catch (const Failure &failure) {
        return report(failure.status, failure.text.c_str());
    } catch (const std::bad_alloc &) {
        return report(SFMEDIR_DICOM_OUT_OF_MEMORY, "not enough memory for the picture");
    } catch (...) {
        return report(SFMEDIR_DICOM_CORRUPT, "the file cannot be parsed");
    }
}

/// A window that cannot be read or has no width is ignored.
void read_window(const Attributes &attributes, SfmedirDicomFrame &frame) {
    double center = 0, width = 0;
    try {
        if (!attributes.number(tags::window_center, center)
            || !attributes.number(tags::window_width, width))
            return;
    } catch (const Failure &) {
        return;
    }
    char function[17];
    attributes.text(tags::window_function, function, sizeof function);
    frame.window_function =
        strcmp(function, "LINEAR_EXACT") == 0 ? 1 : strcmp(function, "SIGMOID") == 0 ? 2 : 0;
    frame.window_center = center;
    frame.window_width = width;
    frame.has_window = frame.window_function == 0 ? width >= 1 : width > 0;
}

/// Replaces the parts of a mapping that the attributes contain.
void read_value_attributes(const Attributes &attributes, SfmedirDicomFrame &frame) {
    attributes.number(tags::slope, frame.slope);
    attributes.number(tags::intercept, frame.intercept);
    // A slope of 0 would make all values equal. Writers use it for "no rescale".
    if (frame.slope == 0) frame.slope = 1;
    read_window(attributes, frame);
}

Encoding read_transfer_syntax(const std::string &uid, SfmedirDicomInformation &information) {
    const DcmXfer transfer_syntax(uid.c_str());
    snprintf(
        information.transfer_syntax_uid, sizeof information.transfer_syntax_uid, "%s", uid.c_str());
    if (frame_decoder(uid) != nullptr) return {true, false};
    const bool known = transfer_syntax.getXfer() != EXS_Unknown;
    const char *name = known ? transfer_syntax.getXferName() : "unknown";
    switch (transfer_syntax.getXfer()) {
    case EXS_LittleEndianImplicit: return {false, false};
    case EXS_LittleEndianExplicit:
    case EXS_DeflatedLittleEndianExplicit: return {true, false};
    case EXS_BigEndianExplicit: return {true, true};
    default:
        fail(
            SFMEDIR_DICOM_UNSUPPORTED,
            std::string("transfer syntax ") + name + " (" + uid + ")");
    }
}

/// Finds the data set and its encoding, and inflates it if necessary.
void open_data_set(
    SfmedirDicomFile &file, const uint8_t *bytes, size_t size, const SfmedirDicomLimits &limits) {
    const FileStart start = read_file_start(bytes, size);
    Range range{start.data_set_offset, size};
    std::string uid = start.transfer_syntax_uid;
    if (uid.empty()) {
        const Encoding found = actual_encoding(bytes, range, nullptr);
        uid = found.big_endian    ? UID_BigEndianExplicitTransferSyntax
              : found.explicit_vr ? UID_LittleEndianExplicitTransferSyntax
                                  : UID_LittleEndianImplicitTransferSyntax;
    }
    const Encoding encoding = read_transfer_syntax(uid, file.information);
    if (uid == UID_DeflatedExplicitVRLittleEndianTransferSyntax) {
        file.inflated = inflate_data_set(
            bytes + range.begin, range.end - range.begin, limits.maximum_inflated_bytes);
        bytes = file.inflated.data();
        range = {0, file.inflated.size()};
    }
    file.structure = Structure(bytes, range.end, actual_encoding(bytes, range, &encoding));
    file.attributes = Attributes(file.structure, range);
}

void read_information(SfmedirDicomFile &file) {
    const Attributes &attributes = file.attributes;
    SfmedirDicomInformation &information = file.information;
    attributes.text(tags::modality, information.modality, sizeof information.modality);
    attributes.text(tags::body_part, information.body_part, sizeof information.body_part);
    attributes.identifier(tags::patient_id, information.patient_id, sizeof information.patient_id);
    attributes.identifier(
        tags::patient_id_issuer, information.patient_id_issuer,
        sizeof information.patient_id_issuer);
    attributes.identifier(tags::study, information.study_uid, sizeof information.study_uid);
    if (!attributes.unsigned16(tags::rows, information.rows)
        || !attributes.unsigned16(tags::columns, information.columns)
        || !attributes.unsigned16(tags::bits_allocated, information.bits_allocated))
        fail(SFMEDIR_DICOM_CORRUPT, "the size of the picture is missing");
    char *photometric = information.photometric_interpretation;
    const size_t room = sizeof information.photometric_interpretation;
    attributes.text(tags::photometric, photometric, room);
    for (char *c = photometric; *c != '\0'; c++)
        if (*c >= 'a' && *c <= 'z') *c = char(*c - 'a' + 'A');
    const bool is_color =
        strncmp(photometric, "RGB", 3) == 0 || strncmp(photometric, "YBR", 3) == 0;
    information.samples_per_pixel = is_color ? 3 : 1;
    attributes.unsigned16(tags::samples_per_pixel, information.samples_per_pixel);
    if (*photometric == '\0')
        snprintf(
            photometric, room, "%s", information.samples_per_pixel == 3 ? "RGB" : "MONOCHROME2");
    information.bits_stored = information.bits_allocated;
    if (!file.is_real) attributes.unsigned16(tags::bits_stored, information.bits_stored);
    information.high_bit = information.bits_stored - 1;
    if (!file.is_real) attributes.unsigned16(tags::high_bit, information.high_bit);
    // Other readers ignore the high bit, so impossible values occur.
    if (information.high_bit >= information.bits_allocated
        || information.high_bit + 1 < information.bits_stored)
        information.high_bit = information.bits_stored - 1;
    attributes.unsigned16(tags::is_signed, information.is_signed);
    // Decoders return interleaved samples, whatever the attribute says.
    if (information.samples_per_pixel > 1 && file.decoder == nullptr)
        attributes.unsigned16(tags::planar, file.planar);
    double frames = 1;
    attributes.number(tags::frames, frames);
    if (!(frames >= 0 && frames <= 1e9 && frames == std::floor(frames)))
        fail(SFMEDIR_DICOM_CORRUPT, "the number of frames is invalid");
    // Some writers use 0 for single pictures.
    information.frames = std::max(uint32_t(frames), uint32_t(1));
}

void read_layout(SfmedirDicomFile &file) {
    const SfmedirDicomInformation &information = file.information;
    const std::string photometric = information.photometric_interpretation;
    if (photometric == "MONOCHROME1" || photometric == "MONOCHROME2")
        file.layout = Layout::gray;
    else if (photometric == "PALETTE COLOR")
        file.layout = Layout::palette;
    else if (photometric == "RGB" || photometric == "YBR_RCT" || photometric == "YBR_ICT")
        file.layout = Layout::rgb;
    else if (photometric == "YBR_FULL")
        file.layout = Layout::ybr_full;
    else if (photometric == "YBR_FULL_422")
        file.layout = file.decoder == nullptr ? Layout::ybr_full_422 : Layout::ybr_full;
    else
        fail(SFMEDIR_DICOM_UNSUPPORTED, "photometric interpretation \"" + photometric + "\"");
    const bool is_color = file.layout != Layout::gray && file.layout != Layout::palette;
    if (information.samples_per_pixel != (is_color ? 3 : 1) || information.is_signed > 1
        || file.planar > 1)
        fail(SFMEDIR_DICOM_CORRUPT, "the attributes of the picture contradict each other");
    const uint32_t allocated = information.bits_allocated, stored = information.bits_stored;
    const bool is_supported = file.is_real
                                  ? allocated == 32 || allocated == 64
                                  : allocated == 8 || allocated == 16 || allocated == 32
                                        || (!is_color && allocated == 1);
    if (!is_supported || (file.is_real && file.layout != Layout::gray))
        fail(
            SFMEDIR_DICOM_UNSUPPORTED,
            std::to_string(allocated) + " bits allocated per sample of this kind");
    if (stored < 1 || stored > allocated)
        fail(SFMEDIR_DICOM_CORRUPT, "there are more bits stored than allocated");
    if (is_color && (information.is_signed || information.high_bit + 1 != stored))
        fail(SFMEDIR_DICOM_UNSUPPORTED, "colour samples that are signed or shifted");
    if (file.layout == Layout::ybr_full_422 && (information.columns % 2 != 0 || file.planar != 0))
        fail(
            SFMEDIR_DICOM_CORRUPT,
            "subsampled colour needs an even width and interleaved samples");
}

void check_size(SfmedirDicomFile &file, const SfmedirDicomLimits &limits) {
    const SfmedirDicomInformation &information = file.information;
    if (information.rows == 0 || information.columns == 0)
        fail(SFMEDIR_DICOM_NO_PIXELS, "the picture has no pixels");
    // Sides have 16 bits, there are at most 1e9 frames and three samples per pixel: below 2^64.
    const uint64_t pixels = uint64_t(information.rows) * information.columns;
    if (information.rows > limits.maximum_side || information.columns > limits.maximum_side
        || pixels > limits.maximum_pixels
        || pixels * information.frames > limits.maximum_total_pixels)
        fail(SFMEDIR_DICOM_TOO_LARGE, "the picture is larger than the limit");
    const uint32_t samples =
        file.layout == Layout::ybr_full_422 ? 2 : information.samples_per_pixel;
    file.frame_samples = pixels * samples;
}

void locate_pixels(SfmedirDicomFile &file, const Element &pixel_data) {
    if (file.decoder != nullptr) {
        file.frames =
            locate_frames(file.structure, pixel_data, file.information.frames, file.decoder);
        return;
    }
    if (pixel_data.undefined_length)
        fail(
            SFMEDIR_DICOM_CORRUPT,
            "the pixels are encapsulated although the transfer syntax is uncompressed");
    const SfmedirDicomInformation &information = file.information;
    // Frames with one bit per pixel are packed without gaps, so count bits.
    const uint64_t samples = uint64_t(file.frame_samples) * information.frames;
    if (samples > uint64_t(pixel_data.length) * 8 / information.bits_allocated)
        fail(
            SFMEDIR_DICOM_TRUNCATED,
            "the pixel data are too short for the size of the picture");
    file.pixels_offset = pixel_data.value_offset;
    file.swapped_pairs = file.structure.encoding().big_endian && information.bits_allocated <= 8
                         && pixel_data.has_vr("OW");
    if (file.swapped_pairs && pixel_data.length % 2 != 0)
        fail(SFMEDIR_DICOM_CORRUPT, "an odd number of bytes is written as words");
}

/// Padding is compared with stored values, so it must be decoded in the same way.
void read_padding(SfmedirDicomFile &file) {
    SfmedirDicomInformation &information = file.information;
    uint32_t value = 0, limit = 0;
    if (file.is_real || !file.attributes.unsigned16(tags::padding, value)) return;
    if (!file.attributes.unsigned16(tags::padding_limit, limit)) limit = value;
    const auto stored = [&](uint32_t raw) {
        // The attribute always has 16 bits, even if samples have fewer.
        if (information.bits_stored <= 16) return sample_value(information, raw);
        return information.is_signed ? int64_t(int16_t(raw)) : int64_t(raw);
    };
    information.has_padding = 1;
    information.padding_least = double(std::min(stored(value), stored(limit)));
    information.padding_greatest = double(std::max(stored(value), stored(limit)));
}

void open_file(
    SfmedirDicomFile &file, const uint8_t *bytes, size_t size, const SfmedirDicomLimits &limits) {
    open_data_set(file, bytes, size, limits);
    const Element *pixel_data = file.attributes.pixel_data();
    if (pixel_data == nullptr) fail(SFMEDIR_DICOM_NO_PIXELS, "the file contains no picture");
    file.is_real = pixel_data->tag != 0x7FE00010;
    // Some converters decompress the pixels and do not update the transfer syntax.
    if (!file.is_real
        && (pixel_data->undefined_length || file.structure.starts_item(pixel_data->value_offset)))
        file.decoder = frame_decoder(file.information.transfer_syntax_uid);
    read_information(file);
    read_layout(file);
    check_size(file, limits);
    locate_pixels(file, *pixel_data);
    read_padding(file);
    file.common = {1, 0, 0, 0, 0, 0};
    read_value_attributes(file.attributes, file.common);
}

/// The attributes in item `index` of a sequence. False if there is no such item.
bool read_item(
    const SfmedirDicomFile &file, const Attributes &attributes, uint32_t sequence_tag,
    uint32_t index, Attributes &found) {
    const Element *sequence = attributes.find(sequence_tag);
    Range range{};
    if (sequence == nullptr
        || !file.structure.item(*sequence, index, file.structure.size(), range))
        return false;
    found = Attributes(file.structure, range);
    return true;
}

/// Enhanced multi-frame files have rescale and window in functional groups (PS3.3 C.7.6.16).
SfmedirDicomFrame describe_frame(const SfmedirDicomFile &file, uint32_t frame) {
    SfmedirDicomFrame description = file.common;
    Attributes group, values;
    const struct {
        uint32_t tag, item;
    } places[] = {{tags::shared_groups, 0}, {tags::frame_groups, frame}};
    for (const auto &place : places) {
        if (!read_item(file, file.attributes, place.tag, place.item, group)) continue;
        for (const uint32_t inner : {tags::pixel_transformations, tags::frame_windows})
            if (read_item(file, group, inner, 0, values))
                read_value_attributes(values, description);
    }
    return description;
}

/// Expands the discrete and linear segments of a palette (PS3.3 C.7.9.2).
void expand_segments(
    const Structure &structure, const Element &data, bool is_wide, uint32_t count,
    uint16_t *entries) {
    const size_t width = is_wide ? 2 : 1;
    size_t used = 0;
    const auto next = [&]() -> uint16_t {
        const size_t at = data.value_offset + used;
        used += width;
        if (used > data.length) fail_corrupt("a lookup table is too short");
        return is_wide ? structure.read16(at) : structure.bytes()[at];
    };
    for (uint32_t done = 0; done < count;) {
        const uint32_t kind = next(), length = next();
        if (kind > 1) fail(SFMEDIR_DICOM_UNSUPPORTED, "a palette with indirect segments");
        const bool is_linear = kind == 1;
        if (is_linear && done == 0) fail_corrupt("a lookup table is malformed");
        const double from = is_linear ? entries[done - 1] : 0, to = is_linear ? next() : 0;
        for (uint32_t i = 1; i <= length && done < count; i++)
            entries[done++] = is_linear ? uint16_t(from + (to - from) * i / length + 0.5) : next();
    }
}

/// The descriptor of a lookup table: number of entries, first mapped value, bits per entry (PS3.3
/// C.11.1.1.1).
void read_table(
    const SfmedirDicomFile &file, const Element *descriptor, const Element *data,
    SfmedirDicomTable &table, uint16_t *entries) {
    if (descriptor == nullptr || data == nullptr)
        fail(SFMEDIR_DICOM_CORRUPT, "a lookup table is missing");
    if (descriptor->undefined_length || descriptor->length < 6 || data->undefined_length)
        fail(SFMEDIR_DICOM_CORRUPT, "a lookup table is malformed");
    const Structure &structure = file.structure;
    const uint32_t said = structure.read16(descriptor->value_offset);
    const uint32_t count = said == 0 ? uint32_t(SFMEDIR_DICOM_MAXIMUM_ENTRIES) : said;
    const uint32_t first = structure.read16(descriptor->value_offset + 2);
    const bool is_signed = descriptor->has_vr("SS") || file.information.is_signed != 0
                           || file.common.intercept < 0;
    table = {count, is_signed ? int16_t(first) : int32_t(first)};
    if (data->tag >= tags::segmented_palettes && data->tag < tags::segmented_palettes + 3) {
        const uint32_t bits = structure.read16(descriptor->value_offset + 4);
        return expand_segments(structure, *data, bits > 8, count, entries);
    }
    if (data->length < count) fail(SFMEDIR_DICOM_CORRUPT, "a lookup table is too short");
    // 8-bit entries may be packed.
    const bool is_wide = data->length >= 2 * count;
    for (uint32_t i = 0; i < count; i++)
        entries[i] = is_wide ? structure.read16(data->value_offset + 2 * i)
                             : structure.bytes()[data->value_offset + i];
}

void find_table(
    const SfmedirDicomFile &file, SfmedirDicomTableKind kind, SfmedirDicomTable &table,
    uint16_t *entries) {
    table = {0, 0};
    const bool is_palette = kind >= SFMEDIR_DICOM_RED;
    if (is_palette != (file.layout == Layout::palette)) return;
    if (is_palette) {
        const uint32_t color = uint32_t(kind - SFMEDIR_DICOM_RED);
        const Element *data = file.attributes.find(tags::palettes + color);
        if (data == nullptr) data = file.attributes.find(tags::segmented_palettes + color);
        read_table(
            file, file.attributes.find(tags::palette_descriptors + color), data, table, entries);
        return;
    }
    const uint32_t sequence =
        kind == SFMEDIR_DICOM_MODALITY ? tags::modality_tables : tags::voi_tables;
    Attributes item;
    if (read_item(file, file.attributes, sequence, 0, item))
        read_table(file, item.find(tags::table_descriptor), item.find(tags::table), table, entries);
}

}  // namespace

int sfmedir_dicom_recognises(const uint8_t *bytes, size_t size) { return is_dicom(bytes, size); }

SfmedirDicomStatus sfmedir_dicom_open(
    const uint8_t *bytes, size_t size, SfmedirDicomLimits limits, SfmedirDicomFile **file,
    SfmedirDicomInformation *information, SfmedirDicomMessage *message) {
    *file = nullptr;
    SfmedirDicomFile *opened = nullptr;
    const SfmedirDicomStatus status = guarded(message, [&] {
        opened = new SfmedirDicomFile;
        open_file(*opened, bytes, size, limits);
    });
    if (opened != nullptr) *information = opened->information;
    if (status == SFMEDIR_DICOM_OK)
        *file = opened;
    else
        delete opened;
    return status;
}

void sfmedir_dicom_close(SfmedirDicomFile *file) { delete file; }

SfmedirDicomStatus sfmedir_dicom_frame(
    const SfmedirDicomFile *file, uint32_t frame, SfmedirDicomFrame *description,
    SfmedirDicomMessage *message) {
    return guarded(message, [&] { *description = describe_frame(*file, frame); });
}

SfmedirDicomStatus sfmedir_dicom_stored_values(
    const SfmedirDicomFile *file, uint32_t frame, float *values, SfmedirDicomMessage *message) {
    return guarded(message, [&] { read_stored_values(*file, frame, values); });
}

SfmedirDicomStatus sfmedir_dicom_samples(
    const SfmedirDicomFile *file, uint32_t frame, uint8_t *bytes, SfmedirDicomMessage *message) {
    return guarded(message, [&] { read_samples(*file, frame, bytes); });
}

SfmedirDicomStatus sfmedir_dicom_table(
    const SfmedirDicomFile *file, SfmedirDicomTableKind kind, SfmedirDicomTable *table,
    uint16_t *entries, SfmedirDicomMessage *message) {
    return guarded(message, [&] { find_table(*file, kind, *table, entries); });
}
