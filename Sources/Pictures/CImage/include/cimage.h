#ifndef SFMEDIR_CIMAGE_H
#define SFMEDIR_CIMAGE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

// Decodes PNG, JPEG, TIFF and the header of NIfTI, and encodes samples. Every setjmp and longjmp
// stays inside these functions, so no frame of a caller is skipped. No file is read, and nothing is
// printed.

typedef enum {
    SFMEDIR_IMAGE_OK = 0,
    SFMEDIR_IMAGE_TRUNCATED = 1,
    SFMEDIR_IMAGE_CORRUPT = 2,
    SFMEDIR_IMAGE_UNSUPPORTED = 3,
    SFMEDIR_IMAGE_TOO_LARGE = 4,
    SFMEDIR_IMAGE_NO_PIXELS = 5,
    SFMEDIR_IMAGE_OUT_OF_MEMORY = 6,
} SfmedirImageStatus;

typedef struct {
    uint32_t width;
    uint32_t height;
    /// The depth of a sample: 16 if the file has 16-bit samples, otherwise 8.
    uint32_t bits_per_sample;
    /// The number of channels: 1 for grey, 3 for red, green and blue.
    uint32_t channels;
    /// Whether the picture has an alpha channel or transparent colours (1) or not (0).
    uint32_t has_alpha;
} SfmedirImageHeader;

/// The orientation (1 to 8) in the TIFF structure of EXIF, or 1 if there is none.
uint32_t image_exif_orientation(const uint8_t *tiff, size_t size);

/// The destination of decoded pixels.
typedef struct {
    /// The width * height * channels values, row by row, without regard to alpha.
    uint16_t *samples;
    /// The opacity of each pixel, from 0 (transparent) to 255 or 65535. NULL unless the header has
    /// alpha.
    uint16_t *alpha;
    /// EXIF orientation, 1 to 8. The samples are not rotated.
    uint32_t orientation;
} SfmedirImagePixels;

typedef struct {
    uint32_t maximum_side;
    uint64_t maximum_pixels;
} SfmedirImageLimits;

/// An error message, as a NUL-terminated sentence. It is set whenever the status is not OK.
typedef struct {
    char text[200];
} SfmedirImageMessage;

/// Reads only the header and checks it against the limits, before memory is allocated for the
/// picture. The header is also set for SFMEDIR_IMAGE_TOO_LARGE.
SfmedirImageStatus sfmedir_png_header(
    const uint8_t *bytes, size_t size, SfmedirImageLimits limits, SfmedirImageHeader *header,
    SfmedirImageMessage *message);
SfmedirImageStatus sfmedir_jpeg_header(
    const uint8_t *bytes, size_t size, SfmedirImageLimits limits, SfmedirImageHeader *header,
    SfmedirImageMessage *message);

/// Decodes the pixels of a picture. `header` must be the result of the header function for the same
/// bytes. Set its channels to 1 to get the luma of a colour picture.
SfmedirImageStatus sfmedir_png_decode(
    const uint8_t *bytes, size_t size, SfmedirImageHeader header, SfmedirImagePixels *pixels,
    SfmedirImageMessage *message);
SfmedirImageStatus sfmedir_jpeg_decode(
    const uint8_t *bytes, size_t size, SfmedirImageHeader header, SfmedirImagePixels *pixels,
    SfmedirImageMessage *message);

typedef enum {
    SFMEDIR_SAMPLE_UNSIGNED,
    SFMEDIR_SAMPLE_SIGNED,
    SFMEDIR_SAMPLE_REAL,
} SfmedirSampleKind;

/// A page of a TIFF file, as `sfmedir_tiff_decode` returns it.
typedef struct {
    /// The position of the page's directory in the file.
    uint64_t offset;
    uint32_t width;
    uint32_t height;
    /// The number of channels: 1 or 3. Alpha and other extra samples are dropped.
    uint32_t channels;
    /// The size of a sample: 1, 2, 4 or 8.
    uint32_t sample_bytes;
    SfmedirSampleKind kind;
    /// The orientation, from 1 to 8 as in EXIF.
    uint32_t orientation;
    /// The height of a pixel divided by its width. Any value may occur.
    double pixel_shape;
    /// Whether the smallest value is white.
    bool is_inverted;
} SfmedirTiffPage;

/// Lists the pages, without thumbnails and transparency masks. Reads at most `capacity`
/// directories.
SfmedirImageStatus sfmedir_tiff_pages(
    const uint8_t *bytes, size_t size, SfmedirTiffPage *pages, size_t capacity, size_t *count,
    SfmedirImageMessage *message);

/// Decodes a page into width * height * channels samples in the machine's byte order. `page` must
/// be a result of `sfmedir_tiff_pages` for the same bytes. No buffer exceeds `maximum_bytes`.
SfmedirImageStatus sfmedir_tiff_decode(
    const uint8_t *bytes, size_t size, SfmedirTiffPage page, size_t maximum_bytes, uint8_t *samples,
    SfmedirImageMessage *message);

/// An axis of a NIfTI volume.
typedef struct {
    /// The number of voxels along the axis, at least 1.
    int64_t count;
    /// The distance between voxels, as the file states it. Any value may occur.
    double spacing;
    /// The direction in which the index grows: 1 right, 2 left, 3 anterior, 4 posterior, 5
    /// superior, 6 inferior. 0 if the file does not say.
    int32_t direction;
} SfmedirNiftiAxis;

typedef struct {
    SfmedirNiftiAxis i, j, k;
    /// The millimetres in a unit of the spacings. 0 if the file lacks the unit or a spacing.
    double unit_millimetres;
    /// The product of all further dimensions. A double cannot overflow.
    double volumes;
    /// The position of the first voxel in the file. Any value may occur.
    double offset;
    /// The number of channels: 1 for grey, 3 for RGB, 4 for RGBA.
    uint32_t channels;
    uint32_t sample_bytes;
    SfmedirSampleKind kind;
    bool is_swapped;
    int32_t intent;
    /// The linear map from stored to real values. Both are finite, and the slope is never 0.
    double slope, intercept;
    /// The values for black and white. They are equal if the file has none.
    double black, white;
} SfmedirNiftiHeader;

/// Interprets the header of a NIfTI-1 or NIfTI-2 file.
SfmedirImageStatus sfmedir_nifti_header(
    const uint8_t *bytes, size_t size, SfmedirNiftiHeader *header, SfmedirImageMessage *message);

/// Encodes rows of 8-bit samples (1 channel: grey, 3: RGB). Release `*out` with sfmedir_image_free.
SfmedirImageStatus sfmedir_png_encode_8(
    const uint8_t *samples, uint32_t width, uint32_t height, uint32_t channels, uint8_t **out,
    size_t *out_size, SfmedirImageMessage *message);

/// Encodes rows of 16-bit grey samples in the machine's byte order.
SfmedirImageStatus sfmedir_png_encode_gray16(
    const uint16_t *samples, uint32_t width, uint32_t height, uint8_t **out, size_t *out_size,
    SfmedirImageMessage *message);

/// Encodes rows of 8-bit samples with 1 or 3 channels. Quality is 1 to 100.
SfmedirImageStatus sfmedir_jpeg_encode(
    const uint8_t *samples, uint32_t width, uint32_t height, int channels, int quality,
    uint8_t **out, size_t *out_size, SfmedirImageMessage *message);

/// A rectangle of stored pixels: the first column and row, and those after the last.
typedef struct {
    uint32_t left, top, right, bottom;
} SfmedirImageArea;

/// Copies a file that can be decoded, with each area in one colour. All areas must be within the
/// picture. In a JPEG file they grow to whole blocks. Release `*out` with sfmedir_image_free.
SfmedirImageStatus sfmedir_png_paint(
    const uint8_t *bytes, size_t size, const SfmedirImageArea *areas, size_t count, uint8_t **out,
    size_t *out_size, SfmedirImageMessage *message);
SfmedirImageStatus sfmedir_jpeg_paint(
    const uint8_t *bytes, size_t size, const SfmedirImageArea *areas, size_t count, uint8_t **out,
    size_t *out_size, SfmedirImageMessage *message);

void sfmedir_image_free(uint8_t *bytes);

/// The source of one output sample: `count` samples of the input line, starting from `first`.
typedef struct {
    size_t first;
    size_t count;
    /// The weight of each input sample, with 22 fractional bits.
    const int32_t *weights;
} SfmedirTaps;

/// Scales each of `lines` rows from `width` to `count` samples. Rounds and clamps to 0...white.
void sfmedir_scale_across(
    const uint16_t *in, size_t width, size_t lines, const SfmedirTaps *taps, size_t count,
    uint16_t white, uint16_t *out);

/// Scales the columns of rows of `width` samples to `count` rows.
void sfmedir_scale_down(
    const uint16_t *in, size_t width, const SfmedirTaps *taps, size_t count, uint16_t white,
    uint16_t *out);

#endif
