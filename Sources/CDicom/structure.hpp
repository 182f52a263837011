#pragma once

#include "include/cdicom.h"

#include <cstddef>
#include <cstdint>
#include <string>

// The structure of a data set: where each element is (PS3.5 section 7). Iterative and bounded.

namespace sfmedir {

/// Only thrown inside this target. Every extern "C" function converts it to a status.
struct Failure {
    SfmedirDicomStatus status;
    std::string text;
};

[[noreturn]] void fail_truncated();
[[noreturn]] void fail_corrupt(const char *text);

struct Encoding {
    bool explicit_vr;
    bool big_endian;
};

struct Element {
    uint32_t tag;  // group << 16 | element
    char vr[2];    // zeros if the encoding has none
    uint32_t length;
    bool undefined_length;
    size_t header_offset;
    size_t value_offset;

    bool has_vr(const char *name) const { return vr[0] == name[0] && vr[1] == name[1]; }
    /// Whether the standard defines the value representation.
    bool has_known_vr() const;
    /// Whether the value is the pixel data: integers, floats or doubles.
    bool is_pixel_data() const { return tag >= 0x7FE00008 && tag <= 0x7FE00010; }
};

/// A part of the data set: a run of elements or items.
struct Range {
    size_t begin;
    size_t end;
};

constexpr uint32_t item_tag = 0xFFFEE000, item_end_tag = 0xFFFEE00D, sequence_end_tag = 0xFFFEE0DD;

class Structure {
  public:
    Structure(const uint8_t *bytes, size_t size, Encoding encoding)
        : bytes_(bytes), size_(size), encoding_(encoding) {}

    const uint8_t *bytes() const { return bytes_; }
    size_t size() const { return size_; }
    Encoding encoding() const { return encoding_; }

    uint16_t read16(size_t offset) const { return read16(offset, encoding_.big_endian); }
    uint32_t read32(size_t offset) const { return read32(offset, encoding_.big_endian); }

    /// The element whose header starts at `offset`. The header ends before `end`, and so does the
    /// value if its length is defined.
    Element element_at(size_t offset, size_t end) const {
        return element_at(offset, end, encoding_);
    }
    /// Whether the header of an item is at `offset`.
    bool starts_item(size_t offset) const {
        return size_ - offset >= 8
               && (uint32_t(read16(offset)) << 16 | read16(offset + 2)) == item_tag;
    }
    /// The offset after the element, including nested items.
    size_t after(const Element &element, size_t end) const;
    /// The elements of item `index` of a sequence. False if there is no such item.
    bool item(const Element &sequence, uint32_t index, size_t end, Range &found) const;

  private:
    Element element_at(size_t offset, size_t end, Encoding encoding) const;
    bool has_long_header(const Element &element, size_t end, Encoding encoding) const;
    /// Skips from inside a sequence or item of undefined length to the end of its delimiter.
    size_t skip_undefined(
        size_t offset, size_t end, bool starts_in_item, Encoding encoding) const;

    uint16_t read16(size_t offset, bool big_endian) const {
        const uint8_t *p = bytes_ + offset;
        return big_endian ? uint16_t(p[0] << 8 | p[1]) : uint16_t(p[1] << 8 | p[0]);
    }
    uint32_t read32(size_t offset, bool big_endian) const {
        const uint32_t first = read16(offset, big_endian), second = read16(offset + 2, big_endian);
        return big_endian ? first << 16 | second : second << 16 | first;
    }

    const uint8_t *bytes_;
    size_t size_;
    Encoding encoding_;
};

}  // namespace sfmedir
