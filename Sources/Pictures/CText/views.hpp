#pragma once

#include <opencv2/core.hpp>

#include <vector>

// The functions take the values of a layer: one or three channels of 16 bits.

/// Shows all values, from the least to the greatest, in three channels of 8 bits.
cv::Mat plain_view(const cv::Mat &values);

/// Shows how thin shapes differ from their background, with the same contrast everywhere.
cv::Mat stroke_view(const cv::Mat &values);

/// Shows the pixels that have the value of the letters in the area `line`, whatever is around them.
cv::Mat ink_view(const cv::Mat &values, const cv::Rect &line);

/// A coarse map of a layer's fine detail. Drawn letters have much more of it than anatomy, which
/// every scanner blurs.
class Detail {
  public:
    Detail() = default;
    explicit Detail(const cv::Mat &values);

    /// Whether the layers could be neighbours in a volume or a film.
    bool resembles(const Detail &other) const;

    /// Returns the areas that have clearly more detail than `seen`, and lowers `seen` elsewhere. So
    /// text that fades in over many frames is returned too.
    std::vector<cv::Rect> gains(Detail &seen) const;

    /// Returns the areas that have clearly more detail than their surroundings.
    std::vector<cv::Rect> peaks() const;

    /// Whether the edges in an area are as sharp as those of drawn letters.
    bool is_sharp(const cv::Rect &area) const;

  private:
    std::vector<cv::Rect> areas(const cv::Mat &cells, const cv::Mat &usual) const;

    cv::Size size;
    /// For each cell: the mean strength of corners and of edges, and the mean value.
    cv::Mat energy, slope, brightness;
};

/// Replaces rectangles that overlap by their union.
std::vector<cv::Rect> joined(std::vector<cv::Rect> areas);

/// Adds margins to a rectangle, within a picture of this size.
cv::Rect widened(cv::Rect area, int across, int down, cv::Size size);
