#include "internal.h"

#include <setjmp.h>
#include <stdlib.h>

#include <jpeglib.h>

typedef struct {
    struct jpeg_compress_struct encoder;
    struct jpeg_error_mgr errors;
    jmp_buf back;
    SfmedirImageMessage *message;
} JpegWriter;

static void on_error(j_common_ptr common) {
    JpegWriter *writer = common->client_data;
    char text[JMSG_LENGTH_MAX];
    common->err->format_message(common, text);
    // With valid pixels, only a lack of memory can cause a failure.
    image_fail(writer->message, SFMEDIR_IMAGE_OUT_OF_MEMORY, text);
    longjmp(writer->back, 1);
}

SfmedirImageStatus sfmedir_jpeg_encode(
    const uint8_t *samples, uint32_t width, uint32_t height, int channels, int quality,
    uint8_t **out, size_t *out_size, SfmedirImageMessage *message) {
    JpegWriter writer = {.message = message};
    // libjpeg uses unsigned long for sizes.
    unsigned char *bytes = NULL;
    unsigned long size = 0;
    writer.encoder.err = jpeg_std_error(&writer.errors);
    writer.errors.error_exit = on_error;
    writer.encoder.client_data = &writer;
    if (setjmp(writer.back)) {
        jpeg_destroy_compress(&writer.encoder);
        return SFMEDIR_IMAGE_OUT_OF_MEMORY;
    }
    jpeg_create_compress(&writer.encoder);
    jpeg_mem_dest(&writer.encoder, &bytes, &size);
    writer.encoder.image_width = width;
    writer.encoder.image_height = height;
    writer.encoder.input_components = channels;
    writer.encoder.in_color_space = channels == 3 ? JCS_RGB : JCS_GRAYSCALE;
    jpeg_set_defaults(&writer.encoder);
    jpeg_set_quality(&writer.encoder, quality, TRUE);
    jpeg_start_compress(&writer.encoder, TRUE);
    while (writer.encoder.next_scanline < height) {
        size_t start = (size_t)writer.encoder.next_scanline * width * (size_t)channels;
        JSAMPROW row = (JSAMPROW)(samples + start);
        jpeg_write_scanlines(&writer.encoder, &row, 1);
    }
    jpeg_finish_compress(&writer.encoder);
    jpeg_destroy_compress(&writer.encoder);
    *out = bytes;
    *out_size = size;
    return SFMEDIR_IMAGE_OK;
}
