#pragma once

#include "networks.hpp"
#include "views.hpp"

/// The search for text in one layer.
class Search {
  public:
    Search(Networks &networks, const cv::Mat &values)
        : detail(values), networks(networks), values(values) {}

    const Detail detail;
    /// The areas with text that were found so far.
    std::vector<cv::Rect> boxes;

    void look_everywhere();

    /// Looks at an area that differs from the neighbouring slice.
    void look_at_change(const cv::Rect &area);

    /// Adds to each line its short, faint or unreadable parts. Call it last.
    void complete_lines();

  private:
    /// The fewest letters and digits of a line. A side marker has fewer.
    static constexpr int usual_letters = 3;

    void look_closely(const cv::Rect &area);
    void look(const cv::Mat &view, double scale, const cv::Rect &area);
    bool is_text(const Line &line, const cv::Mat &view, bool is_sharp);
    cv::RotatedRect followed(const cv::RotatedRect &line);
    cv::Rect box_around(cv::RotatedRect line) const;

    Networks &networks;
    const cv::Mat &values;
    int least_letters = usual_letters;
    /// The lines of text, and what else the detector has marked.
    std::vector<cv::RotatedRect> lines;
    std::vector<cv::Rect> pieces;
};
