#include "internal.h"

#include <nifti2_io.h>

__attribute__((constructor)) static void silence_nifti(void) { nifti_set_debug_level(0); }

static bool read_type(int type, SfmedirNiftiHeader *header) {
    switch (type) {
    case DT_UINT8: case DT_UINT16: case DT_UINT32: case DT_UINT64: case DT_RGB24: case DT_RGBA32:
        header->kind = SFMEDIR_SAMPLE_UNSIGNED;
        break;
    case DT_INT8: case DT_INT16: case DT_INT32: case DT_INT64:
        header->kind = SFMEDIR_SAMPLE_SIGNED;
        break;
    case DT_FLOAT32: case DT_FLOAT64: header->kind = SFMEDIR_SAMPLE_REAL; break;
    default: return false;
    }
    int voxel_bytes = 0;
    nifti_datatype_sizes(type, &voxel_bytes, NULL);
    header->channels = type == DT_RGB24 ? 3 : type == DT_RGBA32 ? 4 : 1;
    header->sample_bytes = (uint32_t)voxel_bytes / header->channels;
    return true;
}

static void read_image(const nifti_image *image, const int64_t *dim, SfmedirNiftiHeader *header) {
    int to[3] = {0, 0, 0};
    if (image->sform_code > 0)
        nifti_dmat44_to_orientation(image->sto_xyz, &to[0], &to[1], &to[2]);
    if (to[0] == 0 && image->qform_code > 0)
        nifti_dmat44_to_orientation(image->qto_xyz, &to[0], &to[1], &to[2]);
    SfmedirNiftiAxis *axes[3] = {&header->i, &header->j, &header->k};
    for (int n = 1; n <= 3; n++)
        *axes[n - 1] =
            (SfmedirNiftiAxis){n <= dim[0] ? dim[n] : 1, fabs(image->pixdim[n]), to[n - 1]};
    header->volumes = 1;
    for (int n = 4; n <= dim[0]; n++) header->volumes *= (double)dim[n];
    header->intent = image->intent_code;
    // The library has replaced values that are not finite with 0.
    header->slope = image->scl_slope == 0 ? 1 : image->scl_slope;
    header->intercept = image->scl_slope == 0 ? 0 : image->scl_inter;
    header->black = image->cal_min;
    header->white = image->cal_max;
}

SfmedirImageStatus sfmedir_nifti_header(
    const uint8_t *bytes, size_t size, SfmedirNiftiHeader *header, SfmedirImageMessage *message) {
    union {
        nifti_1_header one;
        nifti_2_header two;
    } raw = {0};
    memcpy(&raw, bytes, size < sizeof raw ? size : sizeof raw);
    const uint32_t stated = (uint32_t)raw.one.sizeof_hdr;
    header->is_swapped = stated > 0xFFFF;
    const uint32_t length = header->is_swapped ? __builtin_bswap32(stated) : stated;
    const bool is_one = length == sizeof raw.one;
    if (size < length) return image_fail(message, SFMEDIR_IMAGE_TRUNCATED, "the header is cut");
    if (header->is_swapped) swap_nifti_header(&raw, is_one ? 1 : 2);
    // The library prints these defects, so find them first.
    int64_t dim[8];
    for (int n = 0; n < 8; n++) dim[n] = is_one ? raw.one.dim[n] : raw.two.dim[n];
    bool is_valid = dim[0] >= 1 && dim[0] <= 7;
    for (int n = 1; is_valid && n <= dim[0]; n++) is_valid = dim[n] >= 1;
    if (!is_valid)
        return image_fail(message, SFMEDIR_IMAGE_CORRUPT, "the NIfTI dimensions are invalid");
    if (!read_type(is_one ? raw.one.datatype : raw.two.datatype, header))
        return image_fail(
            message, SFMEDIR_IMAGE_UNSUPPORTED, "NIfTI voxels that are not real numbers or RGB");
    // Some writers leave the offset at 0. Four bytes for extensions follow the header.
    header->offset = is_one ? raw.one.vox_offset : (double)raw.two.vox_offset;
    if (header->offset >= 0 && header->offset < length) header->offset = length + 4;
    nifti_image *image =
        is_one ? nifti_convert_n1hdr2nim(raw.one, NULL) : nifti_convert_n2hdr2nim(raw.two, NULL);
    if (image == NULL)
        return image_fail(message, SFMEDIR_IMAGE_CORRUPT, "the NIfTI header is invalid");
    read_image(image, dim, header);
    const int unit = image->xyz_units;
    header->unit_millimetres = unit == NIFTI_UNITS_METER    ? 1000
                               : unit == NIFTI_UNITS_MM     ? 1
                               : unit == NIFTI_UNITS_MICRON ? 0.001
                                                            : 0;
    // The library has replaced a spacing that is 0 or not finite with 1.
    for (int n = 1; n <= 3 && n <= dim[0]; n++) {
        const double spacing = is_one ? raw.one.pixdim[n] : raw.two.pixdim[n];
        if (dim[n] > 1 && !isnormal(spacing)) header->unit_millimetres = 0;
    }
    nifti_image_free(image);
    return SFMEDIR_IMAGE_OK;
}
