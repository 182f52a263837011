#include "internal.h"

#include <png.h>
#include <stdlib.h>
#include <string.h>

// This uses the low-level interface of libpng. The simplified one converts gamma, which would
// change the values of grey files.

/// Gives libpng only the chunks that affect the picture. Texts and profiles may be large or damaged
/// without any effect on the pixels. A missing end marker is harmless, too.
typedef struct {
    const uint8_t *bytes;
    size_t size;
    /// Offset of the next chunk.
    size_t offset;
    /// The rest of the current chunk.
    const uint8_t *next;
    size_t left;
    int has_pixels;
    /// Whether the file has no more chunks.
    int ran_out;
    uint32_t orientation;
    SfmedirImageMessage *message;
} PngSource;

typedef struct {
    /// Size of the whole chunk: length (4), name (4), content, CRC (4).
    size_t size;
    const uint8_t *name;
    const uint8_t *content;
    size_t content_size;
} PngChunk;

static uint32_t big_endian_32(const uint8_t *p) {
    return (uint32_t)p[0] << 24 | (uint32_t)p[1] << 16 | (uint32_t)p[2] << 8 | p[3];
}

static int is_named(const PngChunk *chunk, const char *name) {
    return memcmp(chunk->name, name, 4) == 0;
}

/// Reads the chunk at an offset. Returns 0 if the file ends before the chunk does.
static int chunk_at(const uint8_t *bytes, size_t size, size_t offset, PngChunk *chunk) {
    if (size - offset < 12) return 0;
    const size_t content_size = big_endian_32(bytes + offset);
    if (content_size > size - offset - 12) return 0;
    const uint8_t *name = bytes + offset + 4;
    *chunk = (PngChunk){content_size + 12, name, name + 4, content_size};
    return 1;
}

static void serve_next_chunk(png_structp png, PngSource *source) {
    static const uint8_t end[12] = {0, 0, 0, 0, 'I', 'E', 'N', 'D', 0xAE, 0x42, 0x60, 0x82};
    PngChunk chunk;
    while (chunk_at(source->bytes, source->size, source->offset, &chunk)) {
        const uint8_t *begin = source->bytes + source->offset;
        source->offset += chunk.size;
        if (is_named(&chunk, "IEND")) {
            source->next = end;
            source->left = sizeof end;
            return;
        }
        if (is_named(&chunk, "eXIf"))
            source->orientation = image_exif_orientation(chunk.content, chunk.content_size);
        const int is_pixels = is_named(&chunk, "IDAT");
        // Chunks with a capital first letter are critical: a reader must understand them. libpng
        // refuses unknown ones. After the pixels they have no effect.
        const int is_critical = (chunk.name[0] & 0x20) == 0 && !source->has_pixels;
        if (is_pixels || is_critical || (is_named(&chunk, "tRNS") && !source->has_pixels)) {
            source->has_pixels |= is_pixels;
            source->next = begin;
            source->left = chunk.size;
            return;
        }
    }
    source->ran_out = 1;
    if (!source->has_pixels) png_error(png, "the file ends before its picture does");
    // libpng detects missing pixels itself.
    source->next = end;
    source->left = sizeof end;
}

static void read_from_memory(png_structp png, png_bytep into, size_t count) {
    PngSource *source = png_get_io_ptr(png);
    while (count > 0) {
        if (source->left == 0) serve_next_chunk(png, source);
        const size_t part = count < source->left ? count : source->left;
        memcpy(into, source->next, part);
        into += part;
        count -= part;
        source->next += part;
        source->left -= part;
    }
}

static void on_error(png_structp png, png_const_charp text) {
    PngSource *source = png_get_error_ptr(png);
    image_fail(source->message, SFMEDIR_IMAGE_CORRUPT, text);
    png_longjmp(png, 1);
}

static void on_warning(png_structp png, png_const_charp text) {
    (void)png;
    (void)text;
}

enum { signature_bytes = 8 };

static uint32_t has_transparent_colors(const uint8_t *bytes, size_t size) {
    PngChunk chunk;
    for (size_t at = signature_bytes; chunk_at(bytes, size, at, &chunk); at += chunk.size) {
        if (is_named(&chunk, "tRNS")) return 1;
        if (is_named(&chunk, "IDAT")) return 0;
    }
    return 0;
}

SfmedirImageStatus sfmedir_png_header(
    const uint8_t *bytes, size_t size, SfmedirImageLimits limits, SfmedirImageHeader *header,
    SfmedirImageMessage *message) {
    // The signature, then the IHDR chunk with 13 bytes of content.
    if (size < signature_bytes + 25)
        return image_fail(message, SFMEDIR_IMAGE_TRUNCATED, "the file ends within its header");
    if (png_sig_cmp(bytes, 0, signature_bytes) != 0 || big_endian_32(bytes + 8) != 13
        || memcmp(bytes + 12, "IHDR", 4) != 0)
        return image_fail(
            message, SFMEDIR_IMAGE_CORRUPT, "the file does not start with an image header");
    header->width = big_endian_32(bytes + 16);
    header->height = big_endian_32(bytes + 20);
    header->bits_per_sample = bytes[24] == 16 ? 16 : 8;
    header->channels = (bytes[25] & PNG_COLOR_MASK_COLOR) != 0 ? 3 : 1;
    header->has_alpha =
        (bytes[25] & PNG_COLOR_MASK_ALPHA) != 0 || has_transparent_colors(bytes, size);
    return image_check_size(*header, limits, message);
}

typedef struct {
    uint32_t width;
    uint32_t channels;
    uint32_t bits;
} PngRow;

static uint16_t sample_at(const uint8_t *row, PngRow shape, size_t at) {
    return shape.bits == 16 ? (uint16_t)(row[2 * at] << 8 | row[2 * at + 1]) : row[at];
}

static void store_row(
    const uint8_t *row, PngRow shape, size_t wanted, uint16_t *samples, uint16_t *alpha) {
    const size_t channels = shape.channels, colors = channels >= 3 ? 3 : 1;
    if (channels == wanted)
        for (size_t i = 0; i < shape.width * wanted; i++) samples[i] = sample_at(row, shape, i);
    else if (colors == wanted)
        for (size_t x = 0; x < shape.width; x++)
            for (size_t c = 0; c < colors; c++)
                samples[x * colors + c] = sample_at(row, shape, x * channels + c);
    else
        for (size_t x = 0, at = 0; x < shape.width; x++, at += channels)
            samples[x] = image_luma(
                sample_at(row, shape, at), sample_at(row, shape, at + 1),
                sample_at(row, shape, at + 2));
    if (alpha == NULL) return;
    // libpng drops a damaged tRNS chunk. The picture has no alpha then.
    const uint16_t opaque = shape.bits == 16 ? 65535 : 255;
    for (size_t x = 0; x < shape.width; x++)
        alpha[x] = channels == colors ? opaque : sample_at(row, shape, x * channels + colors);
}

typedef struct {
    png_structp png;
    png_infop info;
    uint8_t *rows;
    PngSource source;
} PngReader;

/// Configures libpng to return whole bytes: grey or colour, with alpha if the file has
/// transparency.
static PngRow start_rows(PngReader *reader, SfmedirImageHeader header, int *passes) {
    png_structp png = reader->png;
    png_set_read_fn(png, &reader->source, read_from_memory);
    png_set_crc_action(png, PNG_CRC_ERROR_QUIT, PNG_CRC_WARN_DISCARD);
    png_set_user_limits(png, header.width, header.height);
    png_read_info(png, reader->info);
    if (png_get_image_width(png, reader->info) != header.width
        || png_get_image_height(png, reader->info) != header.height)
        png_error(png, "the size differs between two reads");
    const int color = png_get_color_type(png, reader->info);
    if (color == PNG_COLOR_TYPE_PALETTE) png_set_palette_to_rgb(png);
    if (color == PNG_COLOR_TYPE_GRAY && png_get_bit_depth(png, reader->info) < 8)
        png_set_expand_gray_1_2_4_to_8(png);
    if (png_get_valid(png, reader->info, PNG_INFO_tRNS)) png_set_tRNS_to_alpha(png);
    *passes = png_set_interlace_handling(png);
    png_read_update_info(png, reader->info);
    const PngRow shape = {
        header.width, png_get_channels(png, reader->info), png_get_bit_depth(png, reader->info)};
    const size_t row_bytes = (size_t)shape.width * shape.channels * (shape.bits / 8);
    if (shape.bits != header.bits_per_sample || shape.channels < header.channels
        || png_get_rowbytes(png, reader->info) != row_bytes)
        png_error(png, "the length of the rows does not match the header");
    return shape;
}

/// Everything that may call longjmp. All state is in `reader`, outside this frame.
static SfmedirImageStatus decode_rows(
    PngReader *reader, SfmedirImageHeader header, SfmedirImagePixels *pixels) {
    int passes = 1;
    const PngRow shape = start_rows(reader, header, &passes);
    const size_t row_bytes = png_get_rowbytes(reader->png, reader->info);
    // An interlaced picture is complete only after the last pass. Otherwise one row is enough.
    reader->rows = calloc(passes > 1 ? header.height : 1, row_bytes);
    if (reader->rows == NULL)
        return image_fail(
            reader->source.message, SFMEDIR_IMAGE_OUT_OF_MEMORY,
            "not enough memory for the picture");
    for (int pass = 0; pass < passes; pass++)
        for (uint32_t y = 0; y < header.height; y++) {
            uint8_t *row = reader->rows + (passes > 1 ? y * row_bytes : 0);
            png_read_row(reader->png, row, NULL);
            if (pass < passes - 1) continue;
            const size_t first = (size_t)y * header.width;
            store_row(
                row, shape, header.channels, pixels->samples + first * header.channels,
                pixels->alpha == NULL ? NULL : pixels->alpha + first);
        }
    // Continue reading to detect damage after the last row and to find an eXIf chunk there.
    png_read_end(reader->png, NULL);
    pixels->orientation = reader->source.orientation;
    return SFMEDIR_IMAGE_OK;
}

SfmedirImageStatus sfmedir_png_decode(
    const uint8_t *bytes, size_t size, SfmedirImageHeader header, SfmedirImagePixels *pixels,
    SfmedirImageMessage *message) {
    PngReader reader = {
        .source = {
            .bytes = bytes, .size = size, .offset = signature_bytes, .next = bytes,
            .left = signature_bytes, .orientation = 1, .message = message}};
    PngReader *volatile state = &reader;
    reader.png =
        png_create_read_struct(PNG_LIBPNG_VER_STRING, &reader.source, on_error, on_warning);
    if (reader.png != NULL) reader.info = png_create_info_struct(reader.png);
    if (reader.info == NULL) {
        png_destroy_read_struct(&reader.png, &reader.info, NULL);
        return image_fail(message, SFMEDIR_IMAGE_OUT_OF_MEMORY, "libpng cannot be started");
    }
    volatile SfmedirImageStatus status;
    if (setjmp(png_jmpbuf(reader.png)) == 0)
        status = decode_rows(&reader, header, pixels);
    else
        status = state->source.ran_out ? SFMEDIR_IMAGE_TRUNCATED : SFMEDIR_IMAGE_CORRUPT;
    png_destroy_read_struct(&state->png, &state->info, NULL);
    free(state->rows);
    return status;
}
