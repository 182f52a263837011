#ifndef SFMEDIR_CDICOM_H
#define SFMEDIR_CDICOM_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

// Reads and writes DICOM files in memory. No C++ exception leaves these functions, and nothing is
// printed.
//
// Reading uses our own code, which is bounded and not recursive. DCMTK's reader recurses for each
// nested sequence and allocates whatever length an element claims, so a malicious file can crash
// it. DCMTK is used for the names of transfer syntaxes, for JPEG and for writing.

typedef enum {
    SFMEDIR_DICOM_OK = 0,
    SFMEDIR_DICOM_TRUNCATED = 1,
    SFMEDIR_DICOM_CORRUPT = 2,
    SFMEDIR_DICOM_UNSUPPORTED = 3,
    SFMEDIR_DICOM_TOO_LARGE = 4,
    SFMEDIR_DICOM_NO_PIXELS = 5,
    SFMEDIR_DICOM_OUT_OF_MEMORY = 6,
    SFMEDIR_DICOM_NOT_DICOM = 7,
} SfmedirDicomStatus;

/// A NUL-terminated sentence. It is set whenever the status is not OK.
typedef struct {
    char text[256];
} SfmedirDicomMessage;

typedef struct {
    uint32_t maximum_side;
    uint64_t maximum_pixels;
    /// Rows x columns x frames.
    uint64_t maximum_total_pixels;
    /// Size limit of a deflated data set after inflation.
    uint64_t maximum_inflated_bytes;
} SfmedirDicomLimits;

/// Strings are NUL-terminated ASCII. An absent attribute is the empty string.
typedef struct {
    uint32_t rows;
    uint32_t columns;
    uint32_t frames;
    uint32_t bits_allocated;
    uint32_t bits_stored;
    uint32_t high_bit;
    uint32_t samples_per_pixel;
    uint32_t is_signed;
    char modality[17];
    char body_part[17];
    /// 64 characters of up to four bytes.
    char patient_id[257];
    char patient_id_issuer[257];
    char study_uid[65];
    char photometric_interpretation[17];
    char transfer_syntax_uid[65];
    /// 1 if stored values from `padding_least` to `padding_greatest` do not belong to the picture.
    uint32_t has_padding;
    double padding_least;
    double padding_greatest;
} SfmedirDicomInformation;

/// How the stored values of a frame are displayed. In multi-frame files this can differ by frame.
typedef struct {
    /// Never 0.
    double slope;
    double intercept;
    /// 0 if the file has no window, or one without width.
    uint32_t has_window;
    double window_center;
    double window_width;
    /// 0 LINEAR, 1 LINEAR_EXACT, 2 SIGMOID (PS3.3 C.11.2.1).
    uint32_t window_function;
} SfmedirDicomFrame;

typedef struct SfmedirDicomFile SfmedirDicomFile;

/// Whether the content is DICOM, with or without preamble and meta information.
int sfmedir_dicom_recognises(const uint8_t *bytes, size_t size);

/// Parses a file. `bytes` must stay valid until sfmedir_dicom_close. On failure `*file` is NULL,
/// and `information` contains what was already read (rows and columns for TOO_LARGE).
SfmedirDicomStatus sfmedir_dicom_open(
    const uint8_t *bytes, size_t size, SfmedirDicomLimits limits, SfmedirDicomFile **file,
    SfmedirDicomInformation *information, SfmedirDicomMessage *message);

void sfmedir_dicom_close(SfmedirDicomFile *file);

/// `frame` starts at 0 and must be less than `information.frames`, here and below.
SfmedirDicomStatus sfmedir_dicom_frame(
    const SfmedirDicomFile *file, uint32_t frame, SfmedirDicomFrame *description,
    SfmedirDicomMessage *message);

/// rows * columns stored values, exact up to 24 bits. Luma for colour pictures.
SfmedirDicomStatus sfmedir_dicom_stored_values(
    const SfmedirDicomFile *file, uint32_t frame, float *values, SfmedirDicomMessage *message);

/// The samples of a frame in a form that does not depend on the transfer syntax: pixel by pixel,
/// little endian, without unused bits. `bytes` must have space for rows * columns *
/// samples_per_pixel samples of bits_allocated, rounded up to whole bytes.
SfmedirDicomStatus sfmedir_dicom_samples(
    const SfmedirDicomFile *file, uint32_t frame, uint8_t *bytes, SfmedirDicomMessage *message);

/// Lookup tables: from stored values to those of the modality, from these to grey, and from palette
/// indices to colour.
typedef enum {
    SFMEDIR_DICOM_MODALITY = 0,
    SFMEDIR_DICOM_VOI = 1,
    SFMEDIR_DICOM_RED = 2,
    SFMEDIR_DICOM_GREEN = 3,
    SFMEDIR_DICOM_BLUE = 4,
} SfmedirDicomTableKind;

enum { SFMEDIR_DICOM_MAXIMUM_ENTRIES = 65536 };

typedef struct {
    /// 0 if the file does not have the table.
    uint32_t count;
    /// The value that the first entry maps. Smaller values map to the first entry, and values
    /// beyond the last entry to the last.
    int32_t first;
} SfmedirDicomTable;

/// `entries` must have space for SFMEDIR_DICOM_MAXIMUM_ENTRIES.
SfmedirDicomStatus sfmedir_dicom_table(
    const SfmedirDicomFile *file, SfmedirDicomTableKind kind, SfmedirDicomTable *table,
    uint16_t *entries, SfmedirDicomMessage *message);

/// The content of an MR image to write. Strings are ASCII and fit their value representations.
typedef struct {
    const uint16_t *pixels;
    uint32_t rows;
    uint32_t columns;
    uint32_t bits_stored;
    double window_center;
    double window_width;
    double pixel_spacing_millimetres;
    uint32_t instance_number;
    const char *patient_name;
    const char *patient_id;
    const char *study_uid;
    const char *series_uid;
    const char *instance_uid;
    const char *frame_of_reference_uid;
    const char *series_description;
    const char *comments;
} SfmedirDicomPicture;

/// Writes a Part 10 file: MR Image Storage, MONOCHROME2, 16 bits allocated, Explicit VR Little
/// Endian. The same picture gives the same bytes. Release `*out` with sfmedir_dicom_free.
SfmedirDicomStatus sfmedir_dicom_write(
    const SfmedirDicomPicture *picture, uint8_t **out, size_t *out_size,
    SfmedirDicomMessage *message);

void sfmedir_dicom_free(uint8_t *bytes);

#ifdef __cplusplus
}
#endif

#endif
