#ifndef SFMEDIR_CPOPPLER_H
#define SFMEDIR_CPOPPLER_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

/// Loads what poppler would load later. Call it before the process gives up its access to files.
void sfmedir_pdf_prepare(void);

/// Writes a listing of the text of a PDF in UTF-16, and returns the number of units. The result is
/// 0 if the file is damaged or needs a password. No C++ exception leaves it, and nothing is
/// printed.
///
/// The listing has these lines:
/// - `partial`: a page shows more than its text, such as a scan, or the listing is cut.
/// - `page`: a page begins.
/// - `word LEFT TOP RIGHT BOTTOM TEXT`: a word in reading order, with edges in tenths of points.
/// - `line TEXT`: text that stands in no row, because it is turned or runs from right to left.
size_t sfmedir_pdf_text(const uint8_t *file, size_t size, uint16_t *text, size_t capacity);

#ifdef __cplusplus
}
#endif

#endif
