#include "internal.h"

#include <stdlib.h>
#include <string.h>
#include <tiffio.h>

/// The limit for a table in a directory.
enum { maximum_table_bytes = 64 << 20 };

typedef struct {
    const uint8_t *bytes;
    uint64_t size;
    uint64_t offset;
    SfmedirImageMessage *message;
    /// Whether the library has reported an error, or has invented pixels.
    bool is_damaged;
} TiffSource;

/// Turns off libtiff's global messages, which do not go to the handlers of a file.
__attribute__((constructor)) static void silence_tiff(void) {
    TIFFSetErrorHandler(NULL);
    TIFFSetWarningHandler(NULL);
}

static tmsize_t on_read(thandle_t handle, void *into, tmsize_t count) {
    TiffSource *source = handle;
    if (count < 0 || source->offset >= source->size) return 0;
    const uint64_t left = source->size - source->offset;
    if ((uint64_t)count > left) count = (tmsize_t)left;
    memcpy(into, source->bytes + source->offset, (size_t)count);
    source->offset += (uint64_t)count;
    return count;
}

static toff_t on_seek(thandle_t handle, toff_t offset, int origin) {
    TiffSource *source = handle;
    if (origin != SEEK_CUR) source->offset = origin == SEEK_SET ? 0 : source->size;
    return source->offset += offset;
}

static tmsize_t on_write(thandle_t handle, void *from, tmsize_t count) { return -1; }
static int on_close(thandle_t handle) { return 0; }
static toff_t on_size(thandle_t handle) { return ((TiffSource *)handle)->size; }

/// Notes an error. The library's texts may quote the file, so they are not passed on.
static int on_error(TIFF *tiff, void *source, const char *part, const char *text, va_list list) {
    ((TiffSource *)source)->is_damaged = true;
    return 1;
}

/// Notes a warning as damage if it comes from a decoder that fills damaged parts and only warns.
static int on_warning(TIFF *tiff, void *source, const char *part, const char *text, va_list list) {
    if (part != NULL && (strcmp(part, "JPEGLib") == 0 || strncmp(part, "Fax", 3) == 0))
        ((TiffSource *)source)->is_damaged = true;
    return 1;
}

static TIFF *open_tiff(TiffSource *source, size_t maximum_bytes) {
    TIFFOpenOptions *options = TIFFOpenOptionsAlloc();
    if (options == NULL) return NULL;
    TIFFOpenOptionsSetMaxSingleMemAlloc(options, (tmsize_t)maximum_bytes);
    TIFFOpenOptionsSetErrorHandlerExtR(options, on_error, source);
    TIFFOpenOptionsSetWarningHandlerExtR(options, on_warning, source);
    // "O" loads the tables of strips on demand.
    TIFF *tiff = TIFFClientOpenExt(
        "", "rmO", source, on_read, on_write, on_seek, on_close, on_size, NULL, NULL, options);
    TIFFOpenOptionsFree(options);
    return tiff;
}

static uint16_t field(TIFF *tiff, uint32_t tag, uint16_t absent) {
    TIFFGetField(tiff, tag, &absent);
    return absent;
}

/// How the samples of the current page are stored.
typedef struct {
    uint32_t bits, samples;
    /// False if the library must convert the page to RGB: palettes, few bits, CMYK, YCbCr.
    bool is_plain;
    SfmedirTiffPage page;
} TiffLayout;

static TiffLayout read_layout(TIFF *tiff) {
    TiffLayout layout = {
        field(tiff, TIFFTAG_BITSPERSAMPLE, 1), field(tiff, TIFFTAG_SAMPLESPERPIXEL, 1), false,
        {.offset = TIFFCurrentDirOffset(tiff), .channels = 3, .sample_bytes = 1,
         .orientation = field(tiff, TIFFTAG_ORIENTATION, 1), .pixel_shape = 1}};
    SfmedirTiffPage *page = &layout.page;
    TIFFGetField(tiff, TIFFTAG_IMAGEWIDTH, &page->width);
    TIFFGetField(tiff, TIFFTAG_IMAGELENGTH, &page->height);
    float across = 0, down = 0;
    if (TIFFGetField(tiff, TIFFTAG_XRESOLUTION, &across)
        && TIFFGetField(tiff, TIFFTAG_YRESOLUTION, &down))
        page->pixel_shape = (double)across / down;
    const uint16_t colors = field(tiff, TIFFTAG_PHOTOMETRIC, PHOTOMETRIC_MINISBLACK);
    const uint16_t format = field(tiff, TIFFTAG_SAMPLEFORMAT, SAMPLEFORMAT_UINT);
    const bool is_gray = colors == PHOTOMETRIC_MINISBLACK || colors == PHOTOMETRIC_MINISWHITE;
    const bool is_wide = layout.bits == 32 || layout.bits == 64;
    const bool has_type = format == SAMPLEFORMAT_IEEEFP ? is_wide
                          : format == SAMPLEFORMAT_INT
                              ? is_wide || layout.bits == 8 || layout.bits == 16
                              : format <= SAMPLEFORMAT_VOID
                                    && (is_wide || (layout.bits >= 8 && layout.bits <= 16));
    if (is_gray) page->channels = 1;
    layout.is_plain =
        has_type && (is_gray || colors == PHOTOMETRIC_RGB) && layout.samples >= page->channels;
    if (!layout.is_plain) return layout;
    page->sample_bytes = (layout.bits + 7) / 8;
    page->is_inverted = colors == PHOTOMETRIC_MINISWHITE;
    page->kind = format == SAMPLEFORMAT_IEEEFP ? SFMEDIR_SAMPLE_REAL
                 : format == SAMPLEFORMAT_INT  ? SFMEDIR_SAMPLE_SIGNED
                                               : SFMEDIR_SAMPLE_UNSIGNED;
    return layout;
}

SfmedirImageStatus sfmedir_tiff_pages(
    const uint8_t *bytes, size_t size, SfmedirTiffPage *pages, size_t capacity, size_t *count,
    SfmedirImageMessage *message) {
    static const char damaged[] = "a TIFF directory cannot be read";
    TiffSource source = {bytes, size, 0, message, false};
    TIFF *tiff = open_tiff(&source, maximum_table_bytes);
    *count = 0;
    if (tiff == NULL) return image_fail(message, SFMEDIR_IMAGE_CORRUPT, damaged);
    SfmedirImageStatus status = SFMEDIR_IMAGE_OK;
    for (size_t seen = 1; status == SFMEDIR_IMAGE_OK; seen++) {
        uint32_t type = 0;
        TIFFGetField(tiff, TIFFTAG_SUBFILETYPE, &type);
        if ((type & (FILETYPE_REDUCEDIMAGE | FILETYPE_MASK)) == 0)
            pages[(*count)++] = read_layout(tiff).page;
        if (TIFFLastDirectory(tiff)) break;
        if (seen == capacity)
            status = image_fail(message, SFMEDIR_IMAGE_UNSUPPORTED, "too many TIFF pages");
        else if (!TIFFReadDirectory(tiff))
            status = image_fail(message, SFMEDIR_IMAGE_CORRUPT, damaged);
    }
    // A file that has only a thumbnail shows it.
    if (status == SFMEDIR_IMAGE_OK && *count == 0) pages[(*count)++] = read_layout(tiff).page;
    TIFFClose(tiff);
    return status;
}

/// Copies `count` pixels from a row of a strip or tile, which has `stride` samples for each pixel.
static void copy_row(
    const uint8_t *in, size_t stride, size_t channels, size_t count, TiffLayout layout,
    uint8_t *out) {
    const size_t width = layout.page.sample_bytes, step = layout.page.channels * width;
    if (layout.bits % 8 == 0 && stride == layout.page.channels && channels == stride) {
        memcpy(out, in, count * step);
        return;
    }
    for (size_t x = 0; x < count; x++)
        for (size_t c = 0; c < channels; c++) {
            const size_t first = (x * stride + c) * layout.bits;
            uint16_t packed = 0;
            for (size_t bit = first; layout.bits % 8 != 0 && bit < first + layout.bits; bit++)
                packed = (uint16_t)(packed << 1 | (in[bit / 8] >> (7 - bit % 8) & 1));
            const void *from = layout.bits % 8 == 0 ? in + first / 8 : (const void *)&packed;
            memcpy(out + x * step + c * width, from, width);
        }
}

/// Reads the strips or tiles of a page. A strip is a tile with the width of the page.
static bool read_plain(TIFF *tiff, TiffLayout layout, uint8_t *block, size_t size, uint8_t *out) {
    const SfmedirTiffPage page = layout.page;
    const bool is_tiled = TIFFIsTiled(tiff);
    const bool is_planar = field(tiff, TIFFTAG_PLANARCONFIG, 1) == PLANARCONFIG_SEPARATE;
    uint32_t width = page.width, height = page.height;
    if (is_tiled) TIFFGetField(tiff, TIFFTAG_TILEWIDTH, &width);
    TIFFGetField(tiff, is_tiled ? TIFFTAG_TILELENGTH : TIFFTAG_ROWSPERSTRIP, &height);
    if (width == 0 || height == 0) return false;
    const size_t stride = is_planar ? 1 : layout.samples;
    const size_t row_bytes = (width * stride * layout.bits + 7) / 8;
    for (uint16_t plane = 0; plane < (is_planar ? page.channels : 1); plane++)
        for (size_t top = 0; top < page.height; top += height)
            for (size_t left = 0; left < page.width; left += width) {
                const uint32_t x = (uint32_t)left, y = (uint32_t)top;
                const tmsize_t read =
                    is_tiled ? TIFFReadTile(tiff, block, x, y, 0, plane)
                             : TIFFReadEncodedStrip(
                                   tiff, TIFFComputeStrip(tiff, y, plane), block, (tmsize_t)size);
                const size_t rows = page.height - top < height ? page.height - top : height;
                const size_t count = page.width - left < width ? page.width - left : width;
                if (read < 0 || (size_t)read / row_bytes < rows) return false;
                for (size_t row = 0; row < rows; row++) {
                    const size_t first = ((top + row) * page.width + left) * page.channels + plane;
                    copy_row(
                        block + row * row_bytes, stride, is_planar ? 1 : page.channels, count,
                        layout, out + first * page.sample_bytes);
                }
            }
    return true;
}

static bool read_converted(TIFF *tiff, SfmedirTiffPage page, uint32_t *rgba, uint8_t *out) {
    // With the file's own orientation, the library does not turn the page.
    if (!TIFFReadRGBAImageOriented(tiff, page.width, page.height, rgba, (int)page.orientation, 1))
        return false;
    for (size_t i = 0; i < (size_t)page.width * page.height; i++)
        for (size_t c = 0; c < page.channels; c++) *out++ = (uint8_t)(rgba[i] >> 8 * c);
    return true;
}

static SfmedirImageStatus read_page(
    TIFF *tiff, TiffSource *source, SfmedirTiffPage expected, size_t maximum_bytes, uint8_t *out) {
    static const char damaged[] = "the pixels of a TIFF page cannot be decoded";
    SfmedirImageMessage *message = source->message;
    if (TIFFCurrentDirOffset(tiff) != expected.offset
        && !TIFFSetSubDirectory(tiff, expected.offset))
        return image_fail(message, SFMEDIR_IMAGE_CORRUPT, damaged);
    const TiffLayout layout = read_layout(tiff);
    const SfmedirTiffPage page = layout.page;
    if (page.width != expected.width || page.height != expected.height
        || page.channels != expected.channels || page.sample_bytes != expected.sample_bytes)
        return image_fail(message, SFMEDIR_IMAGE_CORRUPT, "the size differs between two reads");
    char reason[1024];
    if (!TIFFIsCODECConfigured(field(tiff, TIFFTAG_COMPRESSION, COMPRESSION_NONE))
        || (!layout.is_plain && !TIFFRGBAImageOK(tiff, reason)))
        return image_fail(
            message, SFMEDIR_IMAGE_UNSUPPORTED, "its kind of TIFF samples or compression");
    const uint64_t block = TIFFIsTiled(tiff) ? TIFFTileSize64(tiff) : TIFFStripSize64(tiff);
    const uint64_t size = layout.is_plain ? block : (uint64_t)page.width * page.height * 4;
    if (block > maximum_bytes || size > maximum_bytes)
        return image_fail(message, SFMEDIR_IMAGE_TOO_LARGE, "a strip or tile is too large");
    void *buffer = calloc(size + 1, 1);
    if (buffer == NULL) return image_fail(message, SFMEDIR_IMAGE_OUT_OF_MEMORY, "no memory");
    source->is_damaged = false;
    const bool is_read = layout.is_plain ? read_plain(tiff, layout, buffer, size, out)
                                         : read_converted(tiff, page, buffer, out);
    free(buffer);
    if (is_read && !source->is_damaged) return SFMEDIR_IMAGE_OK;
    return image_fail(message, SFMEDIR_IMAGE_CORRUPT, damaged);
}

SfmedirImageStatus sfmedir_tiff_decode(
    const uint8_t *bytes, size_t size, SfmedirTiffPage page, size_t maximum_bytes, uint8_t *samples,
    SfmedirImageMessage *message) {
    TiffSource source = {bytes, size, 0, message, false};
    TIFF *tiff = open_tiff(&source, maximum_bytes);
    if (tiff == NULL) return image_fail(message, SFMEDIR_IMAGE_OUT_OF_MEMORY, "no memory");
    const SfmedirImageStatus status = read_page(tiff, &source, page, maximum_bytes, samples);
    TIFFClose(tiff);
    return status;
}
