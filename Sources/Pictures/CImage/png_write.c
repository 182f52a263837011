#include "internal.h"

#include <png.h>
#include <stdlib.h>
#include <string.h>

typedef struct {
    uint8_t *bytes;
    size_t size;
    size_t capacity;
    SfmedirImageMessage *message;
} PngSink;

static void append(png_structp png, png_bytep from, size_t count) {
    PngSink *sink = png_get_io_ptr(png);
    if (count > sink->capacity - sink->size) {
        size_t capacity = sink->capacity * 2 + count + 4096;
        uint8_t *grown = realloc(sink->bytes, capacity);
        if (grown == NULL) png_error(png, "not enough memory for the file");
        sink->bytes = grown;
        sink->capacity = capacity;
    }
    memcpy(sink->bytes + sink->size, from, count);
    sink->size += count;
}

static void flush(png_structp png) { (void)png; }

static void on_error(png_structp png, png_const_charp text) {
    PngSink *sink = png_get_error_ptr(png);
    image_fail(sink->message, SFMEDIR_IMAGE_OUT_OF_MEMORY, text);
    png_longjmp(png, 1);
}

static void on_warning(png_structp png, png_const_charp text) {
    (void)png;
    (void)text;
}

typedef struct {
    const uint8_t *samples;
    uint32_t width;
    uint32_t height;
    uint32_t channels;
    int bits;
} PngPicture;

static void write_rows(png_structp png, png_infop info, PngSink *sink, const PngPicture *picture) {
    png_set_write_fn(png, sink, append, flush);
    png_set_IHDR(
        png, info, picture->width, picture->height, picture->bits,
        picture->channels == 3 ? PNG_COLOR_TYPE_RGB : PNG_COLOR_TYPE_GRAY, PNG_INTERLACE_NONE,
        PNG_COMPRESSION_TYPE_DEFAULT, PNG_FILTER_TYPE_DEFAULT);
    png_write_info(png, info);
#if __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__
    if (picture->bits == 16) png_set_swap(png);
#endif
    const size_t row_bytes =
        (size_t)picture->width * picture->channels * (size_t)(picture->bits / 8);
    for (uint32_t y = 0; y < picture->height; y++)
        png_write_row(png, picture->samples + y * row_bytes);
    png_write_end(png, NULL);
}

static SfmedirImageStatus encode(
    const PngPicture *picture, uint8_t **out, size_t *out_size, SfmedirImageMessage *message) {
    PngSink sink = {.message = message};
    PngSink *volatile state = &sink;
    png_structp png = png_create_write_struct(PNG_LIBPNG_VER_STRING, &sink, on_error, on_warning);
    png_infop info = png != NULL ? png_create_info_struct(png) : NULL;
    if (info == NULL) {
        png_destroy_write_struct(&png, &info);
        return image_fail(message, SFMEDIR_IMAGE_OUT_OF_MEMORY, "libpng cannot be started");
    }
    volatile SfmedirImageStatus status = SFMEDIR_IMAGE_OUT_OF_MEMORY;
    if (setjmp(png_jmpbuf(png)) == 0) {
        write_rows(png, info, &sink, picture);
        status = SFMEDIR_IMAGE_OK;
    }
    png_destroy_write_struct(&png, &info);
    if (status != SFMEDIR_IMAGE_OK) {
        free(state->bytes);
        return status;
    }
    *out = state->bytes;
    *out_size = state->size;
    return status;
}

SfmedirImageStatus sfmedir_png_encode_8(
    const uint8_t *samples, uint32_t width, uint32_t height, uint32_t channels, uint8_t **out,
    size_t *out_size, SfmedirImageMessage *message) {
    const PngPicture picture = {samples, width, height, channels, 8};
    return encode(&picture, out, out_size, message);
}

SfmedirImageStatus sfmedir_png_encode_gray16(
    const uint16_t *samples, uint32_t width, uint32_t height, uint8_t **out, size_t *out_size,
    SfmedirImageMessage *message) {
    const PngPicture picture = {(const uint8_t *)samples, width, height, 1, 16};
    return encode(&picture, out, out_size, message);
}

typedef struct {
    const uint8_t *next;
    size_t left;
} PngInput;

static void take(png_structp png, png_bytep into, size_t count) {
    PngInput *input = png_get_io_ptr(png);
    if (count > input->left) png_error(png, "the file ends before its picture does");
    memcpy(into, input->next, count);
    input->next += count;
    input->left -= count;
}

/// Makes an area opaque black, or gives it the first colour of the palette.
static void fill(png_structp png, png_infop info, SfmedirImageArea area) {
    const size_t depth = png_get_bit_depth(png, info);
    const size_t bits = depth * png_get_channels(png, info);
    const size_t alpha_bytes = png_get_color_type(png, info) & PNG_COLOR_MASK_ALPHA ? depth / 8 : 0;
    for (size_t y = area.top; y < area.bottom; y++)
        for (size_t x = area.left; x < area.right; x++) {
            uint8_t *pixel = png_get_rows(png, info)[y] + x * bits / 8;
            if (bits < 8) {
                *pixel &= (uint8_t) ~(((1u << bits) - 1) << (8 - bits - x * bits % 8));
                continue;
            }
            memset(pixel, 0, bits / 8 - alpha_bytes);
            memset(pixel + bits / 8 - alpha_bytes, 255, alpha_bytes);
        }
}

SfmedirImageStatus sfmedir_png_paint(
    const uint8_t *bytes, size_t size, const SfmedirImageArea *areas, size_t count, uint8_t **out,
    size_t *out_size, SfmedirImageMessage *message) {
    PngSink sink = {.message = message};
    PngSink *volatile state = &sink;
    PngInput input = {bytes, size};
    png_structp reader = png_create_read_struct(PNG_LIBPNG_VER_STRING, &sink, on_error, on_warning);
    png_structp png = png_create_write_struct(PNG_LIBPNG_VER_STRING, &sink, on_error, on_warning);
    png_infop info = reader != NULL && png != NULL ? png_create_info_struct(reader) : NULL;
    volatile SfmedirImageStatus status = SFMEDIR_IMAGE_CORRUPT;
    if (info == NULL) {
        status = image_fail(message, SFMEDIR_IMAGE_OUT_OF_MEMORY, "libpng cannot be started");
    } else if (setjmp(png_jmpbuf(reader)) == 0) {
        if (setjmp(png_jmpbuf(png)) == 0) {
            png_set_read_fn(reader, &input, take);
            png_read_png(reader, info, PNG_TRANSFORM_IDENTITY, NULL);
            for (size_t at = 0; at < count; at++) fill(reader, info, areas[at]);
            png_set_write_fn(png, &sink, append, flush);
            png_write_png(png, info, PNG_TRANSFORM_IDENTITY, NULL);
            status = SFMEDIR_IMAGE_OK;
        }
    }
    png_destroy_write_struct(&png, NULL);
    png_destroy_read_struct(&reader, &info, NULL);
    if (status != SFMEDIR_IMAGE_OK) {
        free(state->bytes);
        return status;
    }
    *out = state->bytes;
    *out_size = state->size;
    return status;
}

void sfmedir_image_free(uint8_t *bytes) { free(bytes); }
