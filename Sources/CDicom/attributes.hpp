#pragma once

#include "structure.hpp"

#include <map>

namespace sfmedir {

/// The attributes that describe the pixels, the patient and the study.
namespace tags {
constexpr uint32_t modality = 0x00080060, body_part = 0x00180015, patient_id = 0x00100020,
                   patient_id_issuer = 0x00100021, study = 0x0020000D,
                   samples_per_pixel = 0x00280002,
                   photometric = 0x00280004, planar = 0x00280006, frames = 0x00280008,
                   rows = 0x00280010, columns = 0x00280011, bits_allocated = 0x00280100,
                   bits_stored = 0x00280101, high_bit = 0x00280102, is_signed = 0x00280103,
                   padding = 0x00280120, padding_limit = 0x00280121, window_center = 0x00281050,
                   window_width = 0x00281051, intercept = 0x00281052, slope = 0x00281053,
                   window_function = 0x00281056, palette_descriptors = 0x00281101,
                   palettes = 0x00281201, segmented_palettes = 0x00281221,
                   modality_tables = 0x00283000,
                   table_descriptor = 0x00283002, table = 0x00283006, voi_tables = 0x00283010,
                   pixel_transformations = 0x00289145, frame_windows = 0x00289132,
                   shared_groups = 0x52009229, frame_groups = 0x52009230;
}  // namespace tags

/// Finds and interprets attributes in a run of elements, in any order. Nothing is copied, so the
/// file cannot cause allocations.
class Attributes {
  public:
    Attributes() = default;
    /// Stops at the pixel data if the rows are already known.
    Attributes(const Structure &structure, Range range);

    /// NULL if absent.
    const Element *find(uint32_t tag) const;
    /// The pixel data as integers, floats or doubles. NULL if there are none.
    const Element *pixel_data() const;
    /// False if absent or empty. If there are several values, as for windows, the first one counts.
    bool number(uint32_t tag, double &value) const;
    /// Like `number`, for attributes that the standard defines as 16-bit integers.
    bool unsigned16(uint32_t tag, uint32_t &value) const;
    /// Without leading and trailing spaces, and with at most `room` - 1 characters.
    void text(uint32_t tag, char *into, size_t room) const;
    /// Like `text`, but with the bytes of the file, so that two patients never get the same value.
    void identifier(uint32_t tag, char *into, size_t room) const;

  private:
    std::string first_text(const Element &element) const;
    double parse(const Element &element) const;

    const Structure *structure_ = nullptr;
    std::map<uint32_t, Element> elements_;
};

}  // namespace sfmedir
