#ifndef SFMEDIR_CDICOM_H
#define SFMEDIR_CDICOM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

// Decodes the compressed frames of DICOM files. No C++ exception leaves this function, no file is
// read, and nothing is printed.

typedef enum {
    SFMEDIR_DICOM_OK,
    SFMEDIR_DICOM_TRUNCATED,
    SFMEDIR_DICOM_CORRUPT,
    SFMEDIR_DICOM_UNSUPPORTED,
    SFMEDIR_DICOM_OUT_OF_MEMORY,
} SfmedirDicomStatus;

typedef enum {
    SFMEDIR_DICOM_RLE,
    SFMEDIR_DICOM_JPEG,
    SFMEDIR_DICOM_JPEG_LS,
    SFMEDIR_DICOM_JPEG_2000,
} SfmedirDicomCodec;

/// An error message, as a NUL-terminated sentence. It is set if the status is CORRUPT or
/// UNSUPPORTED.
typedef struct {
    char text[256];
} SfmedirDicomMessage;

/// The format of a frame, as the DICOM data set describes it.
typedef struct {
    uint32_t rows;
    uint32_t columns;
    uint32_t samples_per_pixel;
    /// The size of a sample: 1, 2 or 4.
    uint32_t sample_bytes;
    uint32_t bits_stored;
    uint32_t high_bit;
    bool is_signed;
    /// Whether the colours are YBR. The decoder changes it if the code stream has another colour
    /// space.
    bool is_ybr;
} SfmedirDicomInformation;

/// Decodes one compressed frame. Writes rows * columns * samples_per_pixel samples: pixel by pixel,
/// little endian.
SfmedirDicomStatus sfmedir_dicom_decode(
    SfmedirDicomCodec codec, const uint8_t *stream, size_t size,
    SfmedirDicomInformation *information, uint8_t *samples, SfmedirDicomMessage *message);

// DCMTK's dictionary, which it reads from its files at the first use.

/// Returns the two letters of an attribute's value representation; "xs" if it is US or SS like the
/// pixels; 0 if it is unknown.
uint16_t sfmedir_dicom_type(uint32_t tag);

/// Returns the tag (group and element) of the attribute with this keyword, or 0 if it is unknown.
uint32_t sfmedir_dicom_tag(const char *keyword);

#ifdef __cplusplus
}
#endif

#endif
