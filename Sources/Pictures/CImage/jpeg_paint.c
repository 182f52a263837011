#include "internal.h"

#include <setjmp.h>
#include <stdlib.h>
#include <string.h>

#include <jpeglib.h>

// Painting replaces the coefficients of whole blocks and copies all others, so nothing is
// compressed a second time.

typedef struct {
    struct jpeg_decompress_struct decoder;
    struct jpeg_compress_struct encoder;
    struct jpeg_error_mgr errors;
    jmp_buf back;
    SfmedirImageMessage *message;
    unsigned char *bytes;
    unsigned long size;
} JpegPainter;

static void on_error(j_common_ptr common) {
    JpegPainter *painter = common->client_data;
    char text[JMSG_LENGTH_MAX];
    common->err->format_message(common, text);
    image_fail(painter->message, SFMEDIR_IMAGE_CORRUPT, text);
    longjmp(painter->back, 1);
}

static void on_output(j_common_ptr common) { (void)common; }

static void fill(j_decompress_ptr decoder, jvirt_barray_ptr *planes, SfmedirImageArea area) {
    const uint32_t across = DCTSIZE * (uint32_t)decoder->max_h_samp_factor;
    const uint32_t down = DCTSIZE * (uint32_t)decoder->max_v_samp_factor;
    // Decoders interpolate subsampled colours, so a block's edge takes a hue from its neighbour.
    const uint32_t margin = across > DCTSIZE || down > DCTSIZE ? 2 : 0;
    const uint32_t left = area.left > margin ? (area.left - margin) / across : 0;
    const uint32_t top = area.top > margin ? (area.top - margin) / down : 0;
    const uint32_t right = (area.right + margin + across - 1) / across;
    const uint32_t bottom = (area.bottom + margin + down - 1) / down;
    for (int at = 0; at < decoder->num_components; at++) {
        const jpeg_component_info *plane = &decoder->comp_info[at];
        const uint32_t columns = (uint32_t)plane->h_samp_factor;
        const uint32_t rows = (uint32_t)plane->v_samp_factor;
        const int step = plane->quant_table != NULL ? plane->quant_table->quantval[0] : 0;
        const int is_brightness = at == 0 || decoder->jpeg_color_space == JCS_RGB;
        const JCOEF black = is_brightness && step > 0 ? (JCOEF)(-1023 / step) : 0;
        for (uint32_t y = top * rows; y < bottom * rows && y < plane->height_in_blocks; y++) {
            JBLOCKROW blocks =
                decoder->mem->access_virt_barray((j_common_ptr)decoder, planes[at], y, 1, TRUE)[0];
            for (uint32_t x = left * columns; x < right * columns && x < plane->width_in_blocks;
                 x++) {
                memset(blocks[x], 0, sizeof(JBLOCK));
                blocks[x][0] = black;
            }
        }
    }
}

/// Writes the orientation in an Exif segment of a fixed size. The size of the original's segment
/// includes that of its thumbnail, which depends on what is painted out.
static void write_orientation(JpegPainter *painter) {
    for (jpeg_saved_marker_ptr kept = painter->decoder.marker_list; kept; kept = kept->next) {
        if (kept->data_length < 6 || memcmp(kept->data, "Exif\0", 5) != 0) continue;
        const JOCTET turn = (JOCTET)image_exif_orientation(kept->data + 6, kept->data_length - 6);
        const JOCTET exif[] = {'E', 'x', 'i', 'f', 0, 0, 'M', 'M', 0, 42,   0, 0, 0, 8, 0, 1,
                               1,   18,  0,   3,   0, 0, 0,   1,   0, turn, 0, 0, 0, 0, 0, 0};
        if (turn != 1) jpeg_write_marker(&painter->encoder, JPEG_APP0 + 1, exif, sizeof exif);
        return;
    }
}

SfmedirImageStatus sfmedir_jpeg_paint(
    const uint8_t *bytes, size_t size, const SfmedirImageArea *areas, size_t count, uint8_t **out,
    size_t *out_size, SfmedirImageMessage *message) {
    // On the heap, because changes to local variables after setjmp are undefined after longjmp.
    JpegPainter *painter = calloc(1, sizeof *painter);
    if (painter == NULL)
        return image_fail(message, SFMEDIR_IMAGE_OUT_OF_MEMORY, "libjpeg cannot be started");
    painter->message = message;
    painter->decoder.err = painter->encoder.err = jpeg_std_error(&painter->errors);
    painter->decoder.client_data = painter->encoder.client_data = painter;
    painter->errors.error_exit = on_error;
    painter->errors.output_message = on_output;
    volatile SfmedirImageStatus status = SFMEDIR_IMAGE_CORRUPT;
    if (setjmp(painter->back) == 0) {
        jpeg_create_decompress(&painter->decoder);
        jpeg_create_compress(&painter->encoder);
        jpeg_mem_src(&painter->decoder, bytes, size);
        // This segment has the orientation.
        jpeg_save_markers(&painter->decoder, JPEG_APP0 + 1, 0xFFFF);
        jpeg_read_header(&painter->decoder, TRUE);
        jvirt_barray_ptr *planes = jpeg_read_coefficients(&painter->decoder);
        for (size_t at = 0; at < count; at++) fill(&painter->decoder, planes, areas[at]);
        jpeg_copy_critical_parameters(&painter->decoder, &painter->encoder);
        painter->encoder.optimize_coding = TRUE;
        jpeg_mem_dest(&painter->encoder, &painter->bytes, &painter->size);
        jpeg_write_coefficients(&painter->encoder, planes);
        write_orientation(painter);
        jpeg_finish_compress(&painter->encoder);
        *out = painter->bytes;
        *out_size = painter->size;
        status = SFMEDIR_IMAGE_OK;
    }
    jpeg_destroy_compress(&painter->encoder);
    jpeg_destroy_decompress(&painter->decoder);
    free(painter);
    return status;
}
