#include "internal.h"

#include <setjmp.h>
#include <stdlib.h>
#include <string.h>

#include <jpeglib.h>

#include <jerror.h>

// A progressive file can declare thousands of scans, and each takes a pass over the whole picture.
// Real files have about ten.
enum { maximum_scans = 100 };

typedef struct {
    struct jpeg_decompress_struct decoder;
    struct jpeg_error_mgr errors;
    struct jpeg_progress_mgr progress;
    jmp_buf back;
    const uint8_t *bytes;
    size_t size;
    /// Whether the file has no end marker.
    int ran_out;
    /// The EXIF orientation, or 0 until EXIF data have been read.
    uint32_t orientation;
    SfmedirImageStatus status;
    SfmedirImageMessage *message;
    uint8_t *row;
} JpegReader;

static _Noreturn void leave(JpegReader *reader, SfmedirImageStatus status, const char *text) {
    reader->status = image_fail(reader->message, status, text);
    longjmp(reader->back, 1);
}

static _Noreturn void leave_with_library_text(j_common_ptr common, SfmedirImageStatus status) {
    char text[JMSG_LENGTH_MAX];
    common->err->format_message(common, text);
    leave(common->client_data, status, text);
}

static void on_error(j_common_ptr common) {
    SfmedirImageStatus status = SFMEDIR_IMAGE_CORRUPT;
    switch (common->err->msg_code) {
    case JERR_OUT_OF_MEMORY: status = SFMEDIR_IMAGE_OUT_OF_MEMORY; break;
    case JERR_INPUT_EMPTY:
    case JERR_INPUT_EOF: status = SFMEDIR_IMAGE_TRUNCATED; break;
    case JERR_BAD_PRECISION:
    case JERR_ARITH_NOTIMPL:
    case JERR_SOF_UNSUPPORTED:
    case JERR_CONVERSION_NOTIMPL:
    case JERR_FRACT_SAMPLE_NOTIMPL: status = SFMEDIR_IMAGE_UNSUPPORTED; break;
    case JERR_IMAGE_TOO_BIG: status = SFMEDIR_IMAGE_TOO_LARGE; break;
    case JERR_EMPTY_IMAGE: status = SFMEDIR_IMAGE_NO_PIXELS; break;
    default: break;
    }
    // libjpeg inserts an end marker and then reports missing data before it.
    const JpegReader *reader = common->client_data;
    if (reader->ran_out && status == SFMEDIR_IMAGE_CORRUPT) status = SFMEDIR_IMAGE_TRUNCATED;
    leave_with_library_text(common, status);
}

/// Whether the `count` bytes before the current marker are all equal, as in padding. Otherwise they
/// are pixels that the decoder skipped because of damage before them.
static int is_padding(const JpegReader *reader, size_t count) {
    const uint8_t *end = reader->decoder.src->next_input_byte;
    // At the end of the file, the source manager inserts a marker.
    if (reader->ran_out) end = reader->bytes + reader->size;
    if (count > (size_t)(end - reader->bytes)) return 0;
    for (size_t i = 1; i < count; i++)
        if (end[-1 - (ptrdiff_t)i] != end[-1]) return 0;
    return 1;
}

/// libjpeg fills missing parts with grey and only warns. A medical picture must not contain
/// invented pixels, so warnings are errors unless they do not affect any pixel.
static void on_message(j_common_ptr common, int level) {
    if (level >= 0) return;
    JpegReader *reader = common->client_data;
    const int in_header = reader->decoder.input_scan_number == 0;
    switch (common->err->msg_code) {
    case JWRN_JFIF_MAJOR:
    case JWRN_NOT_SEQUENTIAL:
    case JWRN_ADOBE_XFORM: return;
    case JWRN_EXTRANEOUS_DATA:
        if (in_header || is_padding(reader, (size_t)common->err->msg_parm.i[0])) return;
        break;
    case JWRN_JPEG_EOF:
        reader->ran_out = 1;
        if (!in_header) return;
        break;
    default: break;
    }
    leave_with_library_text(
        common, reader->ran_out ? SFMEDIR_IMAGE_TRUNCATED : SFMEDIR_IMAGE_CORRUPT);
}

static void on_output(j_common_ptr common) { (void)common; }

static void on_progress(j_common_ptr common) {
    const j_decompress_ptr decoder = (j_decompress_ptr)common;
    if (decoder->input_scan_number > maximum_scans)
        leave(
            common->client_data, SFMEDIR_IMAGE_UNSUPPORTED,
            "the file has too many progressive scans");
}

/// Reads the orientation from an APP1 segment and skips the segment.
static boolean read_exif(j_decompress_ptr decoder) {
    JpegReader *reader = decoder->client_data;
    struct jpeg_source_mgr *source = decoder->src;
    // The source contains the whole file, so the segment is either complete or truncated.
    const uint8_t *segment = source->next_input_byte;
    const size_t left = source->bytes_in_buffer;
    const size_t size = left < 2 ? 2 : (size_t)segment[0] << 8 | segment[1];
    if (size > left)
        leave(reader, SFMEDIR_IMAGE_TRUNCATED, "the file ends before its picture does");
    if (size < 2) leave(reader, SFMEDIR_IMAGE_CORRUPT, "a segment has no length");
    if (reader->orientation == 0 && size >= 8 && memcmp(segment + 2, "Exif\0", 5) == 0)
        reader->orientation = image_exif_orientation(segment + 8, size - 8);
    source->next_input_byte += size;
    source->bytes_in_buffer -= size;
    return TRUE;
}

static void start(JpegReader *reader) {
    jpeg_create_decompress(&reader->decoder);
    reader->progress.progress_monitor = on_progress;
    reader->decoder.progress = &reader->progress;
    jpeg_set_marker_processor(&reader->decoder, JPEG_APP0 + 1, read_exif);
    jpeg_mem_src(&reader->decoder, reader->bytes, reader->size);
    jpeg_read_header(&reader->decoder, TRUE);
    switch (reader->decoder.jpeg_color_space) {
    case JCS_GRAYSCALE: reader->decoder.out_color_space = JCS_GRAYSCALE; break;
    case JCS_YCbCr:
    case JCS_RGB: reader->decoder.out_color_space = JCS_RGB; break;
    case JCS_CMYK:
    case JCS_YCCK: leave(reader, SFMEDIR_IMAGE_UNSUPPORTED, "CMYK colours");
    default: leave(reader, SFMEDIR_IMAGE_UNSUPPORTED, "its colour space");
    }
}

/// Whether a file with several scans contains all bits of every component. A file that ends between
/// two scans gives a picture, but an incomplete one.
static int has_all_scans(const struct jpeg_decompress_struct *decoder) {
    for (int component = 0; component < decoder->num_components; component++) {
        // libjpeg allocates this table with the first scan of a component.
        if (decoder->comp_info[component].quant_table == NULL) return 0;
        if (!decoder->progressive_mode) continue;
        for (int i = 0; i < DCTSIZE2; i++)
            if (decoder->coef_bits[component][i] != 0) return 0;
    }
    return 1;
}

static void decode_rows(
    JpegReader *reader, SfmedirImageHeader header, SfmedirImagePixels *pixels) {
    static const char cut[] = "the file ends before its picture does";
    // Reads all scans if there are several.
    jpeg_start_decompress(&reader->decoder);
    if (reader->ran_out && !has_all_scans(&reader->decoder))
        leave(reader, SFMEDIR_IMAGE_TRUNCATED, cut);
    const uint32_t channels = (uint32_t)reader->decoder.output_components;
    if (reader->decoder.output_width != header.width || channels < header.channels
        || reader->decoder.output_height != header.height)
        leave(reader, SFMEDIR_IMAGE_CORRUPT, "the size differs between two reads");
    reader->row = malloc((size_t)header.width * channels);
    if (reader->row == NULL)
        leave(reader, SFMEDIR_IMAGE_OUT_OF_MEMORY, "not enough memory for the picture");
    for (uint32_t y = 0; y < header.height; y++) {
        JSAMPROW row = reader->row;
        jpeg_read_scanlines(&reader->decoder, &row, 1);
        const size_t count = (size_t)header.width * header.channels;
        uint16_t *out = pixels->samples + y * count;
        if (channels == header.channels)
            for (size_t i = 0; i < count; i++) out[i] = row[i];
        else
            for (size_t x = 0; x < count; x++)
                out[x] = image_luma(row[3 * x], row[3 * x + 1], row[3 * x + 2]);
    }
    // Read up to the end marker to detect damage after the last row.
    jpeg_finish_decompress(&reader->decoder);
    // The arithmetic decoder treats missing data as zeros without a warning.
    if (reader->ran_out && reader->decoder.arith_code) leave(reader, SFMEDIR_IMAGE_TRUNCATED, cut);
    pixels->orientation = reader->orientation == 0 ? 1 : reader->orientation;
}

/// If `pixels` is NULL, only the header is read into `header`. Otherwise `header` must be the
/// result of that first read.
static SfmedirImageStatus run(
    const uint8_t *bytes, size_t size, SfmedirImageHeader *header, SfmedirImagePixels *pixels,
    SfmedirImageMessage *message) {
    // On the heap, because changes to local variables after setjmp are undefined after longjmp.
    JpegReader *reader = calloc(1, sizeof *reader);
    if (reader == NULL)
        return image_fail(message, SFMEDIR_IMAGE_OUT_OF_MEMORY, "libjpeg cannot be started");
    reader->bytes = bytes;
    reader->size = size;
    reader->message = message;
    reader->decoder.err = jpeg_std_error(&reader->errors);
    reader->decoder.client_data = reader;
    reader->errors.error_exit = on_error;
    reader->errors.emit_message = on_message;
    reader->errors.output_message = on_output;
    if (setjmp(reader->back) == 0) {
        start(reader);
        if (pixels != NULL) decode_rows(reader, *header, pixels);
    }
    if (pixels == NULL) {
        // Set the size also after a failure: the error for pictures that are too large reports it.
        header->width = reader->decoder.image_width;
        header->height = reader->decoder.image_height;
        header->bits_per_sample = 8;
        header->channels = reader->decoder.out_color_space == JCS_GRAYSCALE ? 1 : 3;
        header->has_alpha = 0;
    }
    const SfmedirImageStatus status = reader->status;
    jpeg_destroy_decompress(&reader->decoder);
    free(reader->row);
    free(reader);
    return status;
}

SfmedirImageStatus sfmedir_jpeg_header(
    const uint8_t *bytes, size_t size, SfmedirImageLimits limits, SfmedirImageHeader *header,
    SfmedirImageMessage *message) {
    const SfmedirImageStatus status = run(bytes, size, header, NULL, message);
    return status == SFMEDIR_IMAGE_OK ? image_check_size(*header, limits, message) : status;
}

SfmedirImageStatus sfmedir_jpeg_decode(
    const uint8_t *bytes, size_t size, SfmedirImageHeader header, SfmedirImagePixels *pixels,
    SfmedirImageMessage *message) {
    return run(bytes, size, &header, pixels, message);
}
