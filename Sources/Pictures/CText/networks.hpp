#pragma once

#include <opencv2/dnn.hpp>

#include <string_view>
#include <vector>

/// An area that may be a line of text. Invariant: the shape's width is its longer side.
struct Line {
    cv::RotatedRect shape;
    /// The detector's mean probability.
    float score;
};

/// PP-OCR's two networks. Their pictures have three channels of 8 bits.
class Networks {
  public:
    Networks(std::string_view detector_file, std::string_view recognizer_file);

    /// Returns the lines that the detector sees if the picture is enlarged by `scale`.
    std::vector<Line> detect(const cv::Mat &picture, double scale);

    /// Counts the letters and digits that the recognizer reads in a line, up to `enough`.
    int letters(const cv::Mat &picture, const cv::RotatedRect &line, int enough);

  private:
    int letters_in_strip(const cv::Mat &strip);

    cv::dnn::Net detector, recognizer;
    /// How many letters each output of the recognizer counts for.
    std::vector<float> weights;
};
