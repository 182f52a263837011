#include "networks.hpp"

#include "onnx_file.hpp"

#include <opencv2/imgproc.hpp>

#include <sstream>

namespace {

/// The detector halves a picture five times.
constexpr int side_unit = 32;
constexpr float text_probability = 0.3f;
constexpr float least_score = 0.5f;
/// The recognizer's input. It has an output for each 8 columns.
const cv::Size strip_size(192, 48);
constexpr int strip_steps = 24;
constexpr float least_confidence = 0.6f;

cv::dnn::Net imported(const std::string &file) {
    cv::dnn::Net network = cv::dnn::readNetFromONNX(file.data(), file.size());
    // OpenCV 4.6 scales fused weights again whenever the size of the input changes.
    network.enableFusion(false);
    return network;
}

cv::Mat outputs(cv::dnn::Net &network, const cv::Mat &picture) {
    network.setInput(cv::dnn::blobFromImage(picture, 1 / 127.5, {}, cv::Scalar::all(127.5)));
    return network.forward();
}

/// The detector marks the core of a line. This is the inverse of the shrinking in its training.
cv::RotatedRect whole_line(cv::RotatedRect core, double scale) {
    cv::Size2f size = core.size + cv::Size2f(1, 1);
    const float margin = 1.6f * size.area() / (size.width + size.height);
    size = (size + cv::Size2f(margin, margin)) / float(scale);
    const cv::Point2f centre = (core.center + cv::Point2f(0.5f, 0.5f)) / scale;
    if (size.width >= size.height) return {centre, size, core.angle};
    return {centre, {size.height, size.width}, core.angle - 90};
}

} // namespace

Networks::Networks(std::string_view detector_file, std::string_view recognizer_file)
    : detector(imported(importable(detector_file, {1, 3, 256, 256}, 0))),
      recognizer(imported(
          importable(recognizer_file, {1, 3, strip_size.height, strip_size.width}, strip_steps))) {
    // The first output is no character, and the last one is a space.
    weights.push_back(0);
    std::istringstream characters(metadata(recognizer_file, "character"));
    for (std::string character; std::getline(characters, character);) {
        const unsigned char first = character.empty() ? 0 : character[0];
        // A Chinese name may have only two characters. These first bytes of UTF-8 are theirs.
        const bool is_ideograph = first >= 0xE4 && first <= 0xE9;
        const bool is_letter = first < 128 ? std::isalnum(first) : first >= 0xC3 && first <= 0xD3;
        weights.push_back(is_ideograph ? 1.5f : is_letter ? 1 : 0);
    }
    if (weights.size() == 1) throw std::runtime_error("the recognizer lists no characters");
    weights.push_back(0);
}

std::vector<Line> Networks::detect(const cv::Mat &picture, double scale) {
    cv::Mat scaled;
    cv::resize(picture, scaled, {}, scale, scale, scale < 1 ? cv::INTER_AREA : cv::INTER_CUBIC);
    const auto missing = [](int side) { return (side_unit - side % side_unit) % side_unit; };
    cv::copyMakeBorder(
        scaled, scaled, 0, missing(scaled.rows), 0, missing(scaled.cols), cv::BORDER_REPLICATE);
    const cv::Mat map = outputs(detector, scaled).reshape(1, scaled.rows);
    if (map.size() != scaled.size() || !cv::checkRange(map))
        throw std::runtime_error("the detector gives no valid map");
    cv::Mat labels, bounds, centres, cores = map > text_probability;
    const int count = cv::connectedComponentsWithStats(cores, labels, bounds, centres);
    std::vector<Line> lines;
    for (int label = 1; label < count; label++) {
        const int *bound = bounds.ptr<int>(label);
        const cv::Rect area(bound[0], bound[1], bound[2], bound[3]);
        const cv::Mat core = labels(area) == label;
        const float score = float(cv::mean(map(area), core)[0]);
        if (score < least_score || bound[cv::CC_STAT_AREA] < 16) continue;
        std::vector<cv::Point> points;
        cv::findNonZero(core, points);
        cv::RotatedRect shape = cv::minAreaRect(points);
        shape.center += cv::Point2f(area.tl());
        lines.push_back({whole_line(shape, scale), score});
    }
    return lines;
}

int Networks::letters(const cv::Mat &picture, const cv::RotatedRect &line, int enough) {
    // A long line is read in pieces. Letters stay readable at two thirds of their width.
    const float length = line.size.width * strip_size.height / line.size.height;
    const int pieces = cvCeil(length / (1.5 * strip_size.width));
    const int width = std::min(cvRound(length), pieces * strip_size.width);
    cv::Point2f corners[4];
    // With an angle from -90 to 90 degrees, the first try has level text upright.
    cv::RotatedRect(line.center, line.size, std::remainder(line.angle, 180.f)).points(corners);
    const cv::Point2f targets[] = {{0, float(strip_size.height)}, {0, 0}, {float(width), 0}};
    cv::Mat level;
    cv::warpAffine(
        picture, level, cv::getAffineTransform(corners, targets), {width, strip_size.height},
        cv::INTER_CUBIC, cv::BORDER_REPLICATE);
    int most = 0;
    // Upright, upside down, and both in a mirror, as on a film that was scanned from its back.
    for (int flip : {2, -1, 1, 0}) {
        cv::Mat turned = level.clone();
        if (flip != 2) cv::flip(level, turned, flip);
        int count = 0;
        for (int x = 0; x < std::min(width, 3 * strip_size.width); x += strip_size.width) {
            count += letters_in_strip(turned.colRange(x, std::min(width, x + strip_size.width)));
            if (count >= enough) return enough;
        }
        most = std::max(most, count);
        // Some letters look alike in a mirror, so a line without any is no text.
        if (flip == -1 && most == 0) break;
    }
    return most;
}

int Networks::letters_in_strip(const cv::Mat &strip) {
    cv::Mat input(strip_size, CV_8UC3, cv::Scalar::all(128));
    strip.copyTo(input.colRange(0, strip.cols));
    const cv::Mat steps = outputs(recognizer, input).reshape(1, strip_steps);
    if (size_t(steps.cols) != weights.size())
        throw std::runtime_error("the recognizer's outputs do not match its characters");
    float count = 0;
    long previous = 0;
    for (int step = 0; step < strip_steps; step++) {
        const float *row = steps.ptr<float>(step);
        const long best = std::max_element(row, row + steps.cols) - row;
        if (best != previous && row[best] >= least_confidence) count += weights[size_t(best)];
        previous = best;
    }
    return int(count);
}
