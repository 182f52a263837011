#include "include/cpoppler.h"

#include <poppler/cpp/poppler-document.h>
#include <poppler/cpp/poppler-page.h>

#include <algorithm>
#include <climits>
#include <iconv.h>
#include <memory>

void sfmedir_pdf_prepare(void) {
    // The converter stays open, and so its library stays loaded.
    iconv_open("UTF-16LE", "UTF-8");
}

size_t sfmedir_pdf_text(const uint8_t *file, size_t size, uint16_t *text, size_t capacity) try {
    if (size > INT_MAX) return 0;
    poppler::set_debug_error_function([](const std::string &, void *) {}, nullptr);
    const std::unique_ptr<poppler::document> document(
        poppler::document::load_from_raw_data(reinterpret_cast<const char *>(file), int(size)));
    if (!document || document->is_locked()) return 0;
    size_t written = 0;
    for (int at = 0; at < document->pages() && written < capacity; at++) {
        const std::unique_ptr<poppler::page> page(document->create_page(at));
        if (!page) continue;
        const poppler::ustring letters =
            page->text(poppler::rectf(), poppler::page::non_raw_non_physical_layout);
        const size_t count = std::min(letters.size(), capacity - written);
        std::copy_n(letters.data(), count, text + written);
        written += count;
    }
    return written;
} catch (...) {
    return 0;
}
