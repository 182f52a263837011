#include "search.hpp"

#include <opencv2/imgproc.hpp>

namespace {

/// The enlargement at which the detector sees letters that are 7 pixels high.
constexpr double fine_scale = 1.5;
/// The longest side of the detector's input.
constexpr int longest_side = 960;
/// The most lines that are followed to their ends. A picture with more is a screen or a page, whose
/// text is clear.
constexpr size_t most_followed = 24;

bool is_covered(const cv::Rect &area, const std::vector<cv::Rect> &boxes) {
    return std::any_of(boxes.begin(), boxes.end(), [&](const cv::Rect &box) {
        return (box & area).area() >= 0.9 * area.area();
    });
}

} // namespace

void Search::look_everywhere() {
    const int side = std::max(values.cols, values.rows);
    const double scale = std::min(double(longest_side) / side, side < 256 ? 2.5 : fine_scale);
    const double reduction = std::min(scale, 1.0);
    const cv::Size size(cvCeil(values.cols * reduction), cvCeil(values.rows * reduction));
    cv::Mat reduced;
    cv::resize(values, reduced, size, 0, 0, cv::INTER_AREA);
    for (auto view : {plain_view, stroke_view})
        look(view(reduced), scale / reduction, cv::Rect({}, values.size()));
    if (scale > 0.9 * fine_scale) return;
    // In a large picture, the detector has not seen the smallest letters.
    for (const cv::Rect &area : detail.peaks())
        if (!is_covered(widened(area, -12, -12, values.size()), boxes)) look_closely(area);
}

/// Looks at an area in the contrast of its own values.
void Search::look_closely(const cv::Rect &area) {
    const int side = int(longest_side / fine_scale), overlap = 64;
    for (int y = 0; y == 0 || y + overlap < area.height; y += side - overlap)
        for (int x = 0; x == 0 || x + overlap < area.width; x += side - overlap) {
            const cv::Rect tile = cv::Rect(area.x + x, area.y + y, side, side) & area;
            const size_t before = boxes.size();
            look(plain_view(values(tile)), fine_scale, tile);
            if (boxes.size() > before || std::max(tile.width, tile.height) < 72) continue;
            look(stroke_view(values(tile).clone()), fine_scale, tile);
            // The detector takes very large letters for single signs.
            if (boxes.size() == before && tile.height >= 48 && tile.width >= 112)
                look(plain_view(values(tile)), fine_scale / 3, tile);
        }
}

void Search::look_at_change(const cv::Rect &area) {
    // Anatomy hardly ever gains sharp detail along such a length.
    const bool is_evident = area.width >= 80 && area.height <= 64;
    least_letters = is_evident ? usual_letters - 1 : usual_letters;
    look_closely(area);
}

void Search::complete_lines() {
    for (size_t at = 0; at < lines.size() && lines.size() <= most_followed; at++) {
        const cv::Rect known = box_around(lines[at]);
        cv::RotatedRect line = lines[at];
        for (int round = 0; round < 4; round++) {
            const float before = line.size.width;
            line = followed(line);
            if (line.size.width < before + line.size.height) break;
        }
        std::replace(boxes.begin(), boxes.end(), known, box_around(line) | known);
    }
    for (size_t at = 0; at < boxes.size(); at++) {
        const cv::Rect box = boxes[at];
        const int height = std::min(box.width, box.height);
        const bool is_level = box.width >= box.height;
        const cv::Rect reach =
            widened(box, is_level ? height : 0, is_level ? 0 : height, values.size());
        for (cv::Rect &piece : pieces) {
            if ((piece & reach).empty() || std::min(piece.width, piece.height) > 2 * height)
                continue;
            if (!is_covered(piece, boxes)) boxes.push_back(piece);
            piece = {};
        }
    }
}

/// Looks at a view, which shows `area` of the layer in any size.
void Search::look(const cv::Mat &view, double scale, const cv::Rect &area) {
    if (std::min(view.cols, view.rows) < 4) return;
    const float factor = float(area.width) / float(view.cols);
    for (const Line &line : networks.detect(view, scale)) {
        const cv::RotatedRect placed(
            line.shape.center * factor + cv::Point2f(area.tl()), line.shape.size * factor,
            line.shape.angle);
        const cv::Rect core = placed.boundingRect() & cv::Rect({}, values.size());
        if (core.empty() || is_covered(core, boxes)) continue;
        const bool is_line = is_text(line, view, detail.is_sharp(core));
        (is_line ? boxes : pieces).push_back(box_around(placed));
        if (is_line) lines.push_back(placed);
    }
}

/// The detector also marks ribs, teeth and side markers, in which the recognizer reads nothing. It
/// reads no Arabic or Hebrew either, so a slim line of which the detector is sure needs less.
bool Search::is_text(const Line &line, const cv::Mat &view, bool is_sharp) {
    const double length = line.shape.size.aspectRatio();
    if (length < 1.2) return false;
    const float height = line.shape.size.height;
    const bool is_sure = is_sharp && length >= 2.5 && line.score >= 0.97f && height <= 40;
    if (is_sure && length >= 3.5) return true;
    // Whole organs look like a few huge letters.
    const int needed = is_sure ? usual_letters - 1 : least_letters + (height > 64 ? 2 : 0);
    return networks.letters(view, line.shape, needed) >= needed;
}

/// Returns a line with all that continues it. A name often runs from air into tissue, where the
/// first look loses it. So this look gets a level strip with only the line's surroundings.
cv::RotatedRect Search::followed(const cv::RotatedRect &line) {
    const float height = 20, zoom = height / line.size.height, reach = 6 * height;
    const cv::Size size(std::min(cvRound(line.size.width * zoom + 2 * reach), 2048), 42);
    const cv::Point2f middle(float(size.width) / 2, float(size.height) / 2);
    const float angle = std::remainder(line.angle, 180.f);
    cv::Mat placement = cv::getRotationMatrix2D(line.center, angle, zoom), strip;
    placement.at<double>(0, 2) += middle.x - line.center.x;
    placement.at<double>(1, 2) += middle.y - line.center.y;
    cv::warpAffine(values, strip, placement, size, cv::INTER_LINEAR, cv::BORDER_REPLICATE);
    std::vector<cv::Rect2f> parts;
    float left = middle.x - line.size.width * zoom / 2, right = 2 * middle.x - left;
    const cv::Rect known = cv::Rect2f(left, middle.y - height / 3, right - left, height / 1.5f);
    for (const cv::Mat &view : {stroke_view(strip), ink_view(strip, known & cv::Rect({}, size))})
        for (const Line &part : networks.detect(view, fine_scale))
            parts.push_back(part.shape.boundingRect2f());
    for (size_t pass = 0; pass < parts.size(); pass++)
        for (const cv::Rect2f &part : parts) {
            const bool is_in_line = std::abs(part.y + part.height / 2 - middle.y) < height / 3;
            const float gap = std::max(part.x - right, left - part.x - part.width);
            if (!is_in_line || part.height > 1.6f * height || gap > 2.5f * height) continue;
            left = std::min(left, part.x);
            right = std::max(right, part.x + part.width);
        }
    const float shift = ((left + right) / 2 - middle.x) / zoom;
    const float radians = angle * float(CV_PI) / 180;
    return {
        line.center + shift * cv::Point2f(std::cos(radians), std::sin(radians)),
        {(right - left) / zoom, line.size.height}, angle};
}

cv::Rect Search::box_around(cv::RotatedRect line) const {
    // The detector often ends a line before its last letter.
    line.size += cv::Size2f(1.5f * line.size.height, 0.15f * line.size.height);
    return line.boundingRect() & cv::Rect({}, values.size());
}
