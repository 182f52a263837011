#ifndef SFMEDIR_CTEXT_H
#define SFMEDIR_CTEXT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

// Finds text in pictures with PP-OCR's networks, which OpenCV runs
// (docs/use/review.md#the-check-of-pixels). No file is read, no thread starts, and no exception
// leaves these functions.

#ifdef __cplusplus
extern "C" {
#endif

typedef struct SfmedirTextFinder SfmedirTextFinder;

/// The values of a frame, or of a part of its pixels that viewers hide.
typedef struct {
    /// The channels of each pixel, row by row.
    const uint16_t *samples;
    int32_t width, height;
    /// The number of channels: 1 or 3.
    int32_t channels;
} SfmedirTextLayer;

typedef struct {
    int32_t x, y, width, height;
} SfmedirTextBox;

typedef struct {
    /// The areas with text. They stay valid until the next call.
    const SfmedirTextBox *boxes;
    size_t count;
    /// Whether the layer shows little else than lines of text.
    bool is_document;
} SfmedirTextResult;

/// Makes OpenCV use neither threads nor a GPU. Call it before the process confines itself.
void sfmedir_text_prepare(void);

/// The reason for the last failure.
const char *sfmedir_text_failure(void);

/// Loads two ONNX files, and tries them on a sample. Returns NULL if they fail.
SfmedirTextFinder *sfmedir_text_create(
    const uint8_t *detector, size_t detector_size, const uint8_t *recognizer,
    size_t recognizer_size);

void sfmedir_text_destroy(SfmedirTextFinder *finder);

/// Looks for text in a layer. Returns false after a failure.
///
/// The finder remembers the last layer for each `stack`. If `continues` is set and that layer is
/// similar, the networks get only the parts that have text or new detail.
bool sfmedir_text_find(
    SfmedirTextFinder *finder, SfmedirTextLayer layer, int32_t stack, bool continues,
    SfmedirTextResult *result);

#ifdef __cplusplus
}
#endif

#endif
