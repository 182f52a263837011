#include "include/cpoppler.h"

#include <poppler/cpp/poppler-document.h>
#include <poppler/cpp/poppler-image.h>
#include <poppler/cpp/poppler-page-renderer.h>
#include <poppler/cpp/poppler-page.h>

#include <algorithm>
#include <climits>
#include <iconv.h>
#include <memory>
#include <string>
#include <vector>

namespace {

using Words = std::vector<poppler::text_box>;

// Later pages count as unread only if they have no words. This bounds the time for drawing.
constexpr int drawn_pages = 40;
// The width in pixels at which a page is drawn.
constexpr double drawn_width = 600;

void append(std::u16string &output, const std::string &text) {
    output.append(text.begin(), text.end());
}

// A glyph without Unicode comes as its number, which must not pass for a line break.
void append_word(std::u16string &output, const poppler::ustring &word) {
    for (const auto unit : word) output.push_back(unit < 0x20 ? 0xFFFD : unit);
}

// Whether the words can be put into rows: most are upright, and none runs from right to left.
bool has_rows(const Words &words) {
    size_t turned = 0;
    for (const auto &word : words) {
        turned += word.rotation() != 0;
        for (const auto unit : word.text()) {
            if ((unit >= 0x590 && unit < 0x900) || (unit >= 0xFB1D && unit < 0xFEFF)) return false;
        }
    }
    return 2 * turned <= words.size();
}

void append_lines(std::u16string &output, const poppler::ustring &text) {
    append(output, "\nline ");
    for (const auto unit : text) {
        if (unit == '\n' || unit == '\f') {
            append(output, "\nline ");
        } else {
            output.push_back(unit < 0x20 ? 0xFFFD : unit);
        }
    }
}

void append_words(std::u16string &output, const Words &words) {
    bool follows_turned = false;
    for (const auto &word : words) {
        const poppler::rectf box = word.bbox();
        if (word.rotation() != 0) {
            append(output, follows_turned ? " " : "\nline ");
        } else {
            append(output, "\nword ");
            for (const double edge : {box.left(), box.top(), box.right(), box.bottom()}) {
                append(output, std::to_string(int(std::clamp(edge * 10, 0.0, 1e6))) + " ");
            }
        }
        append_word(output, word.text());
        follows_turned = word.rotation() != 0;
    }
}

// Whether the page shows print or a large picture that its words do not explain. Rules of tables,
// signatures, and logos in the head or the foot do not count.
bool has_unread_ink(const poppler::page &page, const Words &words) {
    const poppler::rectf size = page.page_rect();
    const double shorter = std::min(size.width(), size.height());
    if (!(shorter >= 1 && std::max(size.width(), size.height()) <= 8 * shorter)) return true;
    const double scale = drawn_width / shorter;
    poppler::page_renderer renderer;
    renderer.set_image_format(poppler::image::format_gray8);
    poppler::image picture = renderer.render_page(&page, 72 * scale, 72 * scale);
    if (!picture.is_valid()) return true;
    const int width = picture.width(), height = picture.height();
    char *const pixels = picture.data();
    const auto row = [&](int y) {
        return reinterpret_cast<unsigned char *>(pixels) + size_t(y) * picture.bytes_per_row();
    };
    const auto place = [&](double edge, int margin, int limit) {
        return int(std::clamp(edge * scale + margin, 0.0, double(limit)));
    };
    for (const auto &word : words) {
        const poppler::rectf box = word.bbox();
        const int left = place(box.left(), -3, width), right = place(box.right(), 4, width);
        for (int y = place(box.top(), -2, height); y < place(box.bottom(), 3, height); y++) {
            if (left < right) std::fill(row(y) + left, row(y) + right, 255);
        }
    }
    const int margin = words.empty() ? 0 : height / 8;
    int printed_rows = 0, dark_rows = 0;
    for (int y = margin; y < height - margin; y++) {
        const unsigned char *const line = row(y);
        int strokes = 0, dark = 0;
        for (int x = 1; x < width; x++) {
            dark += line[x] < 190;
            strokes += line[x] < 190 && line[x - 1] >= 190;
        }
        printed_rows = strokes >= (words.empty() ? 4 : 16) ? printed_rows + 1 : 0;
        dark_rows = 4 * dark >= width ? dark_rows + 1 : 0;
        if (printed_rows >= 4 || dark_rows >= 80) return true;
    }
    return false;
}

}  // namespace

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
    std::u16string output;
    bool is_partial = false;
    for (int at = 0; at < document->pages() && output.size() < capacity; at++) {
        const std::unique_ptr<poppler::page> page(document->create_page(at));
        if (!page) {
            is_partial = true;
            continue;
        }
        const Words words = page->text_list();
        append(output, "\npage");
        if (has_rows(words)) {
            append_words(output, words);
        } else {
            append_lines(output, page->text({}, poppler::page::non_raw_non_physical_layout));
        }
        if (!is_partial) {
            is_partial = at < drawn_pages ? has_unread_ink(*page, words) : words.empty();
        }
    }
    if (is_partial || output.size() + 8 > capacity) output.insert(0, u"partial");
    const size_t count = std::min(output.size(), capacity);
    std::copy_n(output.data(), count, text);
    return count;
} catch (...) {
    return 0;
}
