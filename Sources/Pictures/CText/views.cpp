#include "views.hpp"

#include <opencv2/imgproc.hpp>

namespace {

/// The side of a cell of `Detail` in pixels.
constexpr int cell = 8;
constexpr double gain = 2;
/// The least ratio of corners to edges in drawn letters.
constexpr double sharpness = 0.45;
/// The fewest cells along which three small letters extend.
constexpr int least_cells = 3;
/// How often the energies of a word's cells double, in all. A faint word has about 10.
constexpr double least_doublings = 7;

cv::Mat with_three_channels(cv::Mat picture) {
    if (picture.channels() == 1) cv::cvtColor(picture, picture, cv::COLOR_GRAY2BGR);
    return picture;
}

cv::Mat sum_of_channels(const cv::Mat &values) {
    if (values.channels() == 1) return values;
    cv::Mat sum;
    cv::transform(values, sum, cv::Matx13f(1, 1, 1));
    return sum;
}

cv::Mat cell_means(const cv::Mat &values) {
    const auto missing = [](int side) { return (cell - side % cell) % cell; };
    cv::Mat whole, means;
    cv::copyMakeBorder(
        values, whole, 0, missing(values.rows), 0, missing(values.cols), cv::BORDER_REPLICATE);
    cv::resize(whole, means, whole.size() / cell, 0, 0, cv::INTER_AREA);
    return sum_of_channels(means);
}

} // namespace

cv::Mat plain_view(const cv::Mat &values) {
    cv::Mat view;
    cv::normalize(values.clone().reshape(1), view, 0, 255, cv::NORM_MINMAX, CV_8U);
    return with_three_channels(view.reshape(values.channels()));
}

cv::Mat stroke_view(const cv::Mat &values) {
    // These filters remove thin shapes, and keep the edges of wide ones.
    const cv::Mat square = cv::Mat::ones(7, 7, CV_8U);
    cv::Mat dark, light, strokes, spread, view;
    cv::morphologyEx(values, dark, cv::MORPH_OPEN, square);
    cv::morphologyEx(dark, dark, cv::MORPH_CLOSE, square);
    cv::morphologyEx(values, light, cv::MORPH_CLOSE, square);
    cv::morphologyEx(light, light, cv::MORPH_OPEN, square);
    // Dense letters merge in one of the two. The background is the one that is more even.
    const auto roughness = [](const cv::Mat &background) {
        cv::Mat edges;
        cv::morphologyEx(background, edges, cv::MORPH_GRADIENT, cv::Mat());
        edges.convertTo(edges, CV_32F);
        cv::blur(edges, edges, {25, 25});
        return edges.reshape(1);
    };
    cv::Mat background = dark.reshape(1);
    light.reshape(1).copyTo(background, roughness(light) < roughness(dark));
    cv::subtract(values, background.reshape(values.channels()), strokes, cv::noArray(), CV_32F);
    cv::blur(cv::abs(strokes), spread, {25, 25});
    cv::divide(strokes, spread + cv::Scalar::all(0.5), strokes);
    strokes.convertTo(view, CV_8U, 28, 128);
    return with_three_channels(view);
}

cv::Mat ink_view(const cv::Mat &values, const cv::Rect &line) {
    cv::Mat grey, sorted, view;
    values.convertTo(grey, CV_32F);
    grey = sum_of_channels(grey);
    cv::sort(grey(line).clone().reshape(1, 1), sorted, cv::SORT_ASCENDING);
    const auto quantile = [&](double share) { return sorted.at<float>(int(share * sorted.cols)); };
    const float background = quantile(0.5), low = quantile(0.03), high = quantile(0.97);
    const float ink = high - background > background - low ? high : low;
    cv::absdiff(grey, ink, grey);
    grey.convertTo(view, CV_8U, 255 / std::max(0.7 * std::abs(ink - background), 1.0));
    return with_three_channels(view);
}

Detail::Detail(const cv::Mat &values) : size(values.size()) {
    const cv::Matx13f curvature(1, -2, 1);
    cv::Mat real, corners, across, down;
    values.convertTo(real, CV_32F);
    cv::sepFilter2D(real, corners, CV_32F, curvature, curvature);
    cv::Sobel(real, across, CV_32F, 1, 0, 1);
    cv::Sobel(real, down, CV_32F, 0, 1, 1);
    slope = cell_means(cv::abs(across) + cv::abs(down));
    brightness = cell_means(real);
    // Without this base, noise that is cut off at black would come and go like text.
    energy = cell_means(cv::abs(corners));
    energy += 1.5 + 0.3 * cv::mean(energy)[0];
}

bool Detail::resembles(const Detail &other) const {
    if (size != other.size) return false;
    const int changed =
        cv::countNonZero((energy > gain * other.energy) | (other.energy > gain * energy));
    cv::Scalar mean, deviation;
    cv::meanStdDev(brightness, mean, deviation);
    const double distance = cv::norm(brightness, other.brightness) / std::sqrt(energy.total());
    return size_t(changed) <= energy.total() / 4 && distance <= 0.7 * deviation[0];
}

std::vector<cv::Rect> Detail::gains(Detail &seen) const {
    // An edge of bone that moves into a cell adds detail too, but less than its contrast suggests.
    const cv::Mat is_new = (energy > gain * seen.energy) & (energy > sharpness * slope);
    const std::vector<cv::Rect> found =
        areas(is_new | (energy > 3 * gain * seen.energy), seen.energy);
    // Without the slow rise, the least value of noise would become the reference.
    cv::Mat lowest = cv::min(energy, 1.1 * seen.energy);
    for (const cv::Rect &area : found) {
        const cv::Rect cells(area.tl() / cell, area.br() / cell);
        energy(cells).copyTo(lowest(cells));
    }
    seen = *this;
    seen.energy = lowest;
    return found;
}

std::vector<cv::Rect> Detail::peaks() const {
    cv::Mat around;
    cv::morphologyEx(energy, around, cv::MORPH_OPEN, cv::Mat::ones(5, 5, CV_8U));
    return areas(energy > 2 * gain * around, around);
}

bool Detail::is_sharp(const cv::Rect &area) const {
    const cv::Rect cells(area.tl() / cell, area.br() / cell);
    return cv::sum(energy(cells))[0] > sharpness * cv::sum(slope(cells))[0];
}

/// Returns the groups of these cells that could be a word. `usual` is their energy without text.
std::vector<cv::Rect> Detail::areas(const cv::Mat &cells, const cv::Mat &usual) const {
    cv::Mat labels, bounds, centres;
    const int count = cv::connectedComponentsWithStats(cells, labels, bounds, centres);
    std::vector<double> doublings(static_cast<size_t>(count));
    for (int at = 0; at < int(labels.total()); at++)
        if (const size_t label = size_t(labels.at<int>(at)))
            doublings[label] += std::log2(energy.at<float>(at) / usual.at<float>(at));
    std::vector<cv::Rect> found;
    for (int label = 1; label < count; label++) {
        const int *bound = bounds.ptr<int>(label);
        if (std::max(bound[2], bound[3]) < least_cells) continue;
        if (doublings[size_t(label)] < least_doublings) continue;
        const cv::Rect area(bound[0] * cell, bound[1] * cell, bound[2] * cell, bound[3] * cell);
        // The words of a line in large letters are far apart.
        const int across = std::max(cell, std::min(area.height, 4 * cell) - cell);
        found.push_back(widened(area, across, cell, size));
    }
    return joined(found);
}

std::vector<cv::Rect> joined(std::vector<cv::Rect> areas) {
    std::vector<cv::Rect> result;
    for (cv::Rect area : areas) {
        for (size_t at = 0; at < result.size();) {
            if ((result[at] & area).empty()) {
                at++;
                continue;
            }
            area |= result[at];
            result.erase(result.begin() + long(at));
            at = 0;
        }
        result.push_back(area);
    }
    return result;
}

cv::Rect widened(cv::Rect area, int across, int down, cv::Size size) {
    area -= cv::Point(across, down);
    return (area + cv::Size(2 * across, 2 * down)) & cv::Rect({}, size);
}
