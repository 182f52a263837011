#include "include/ctext.h"

#include "search.hpp"

#include <opencv2/core/ocl.hpp>
#include <opencv2/imgproc.hpp>

#include <map>

namespace {

thread_local std::string failure;

/// An area with text, and its pixels in the layer in which the networks have found it.
struct Text {
    cv::Rect box;
    cv::Mat pixels;
};

/// What the finder remembers of the last layer of a stack.
struct Former {
    cv::Mat values;
    Detail seen;
    std::vector<Text> texts;
};

/// Whether a picture has several lines of text, and little else than an even background.
bool is_document(const cv::Mat &values, const std::vector<cv::Rect> &boxes) {
    if (boxes.size() < 5) return false;
    cv::Mat grey, rest(values.size(), CV_8U, cv::Scalar(255));
    cv::cvtColor(plain_view(values), grey, cv::COLOR_BGR2GRAY);
    for (const cv::Rect &box : boxes) rest(box) = 0;
    // This removes the lines of tables, and handwriting.
    cv::medianBlur(grey, grey, 9);
    const int count = cv::countNonZero(rest);
    cv::Mat distance;
    cv::absdiff(grey, cv::mean(grey, rest), distance);
    // Scanned paper is less even than a screen, and an ultrasound picture can be nearly black.
    const bool is_paper = cv::mean(grey, rest)[0] > 150;
    const int others = cv::countNonZero((distance > (is_paper ? 32 : 8)) & rest);
    return others <= count / (is_paper ? 12 : 200);
}

bool are_equal(const cv::Mat &one, const cv::Mat &other) {
    return one.size() == other.size() && one.type() == other.type()
           && cv::norm(one, other, cv::NORM_INF) == 0;
}

/// Returns the correlation of the fine shapes of two pictures. One text before two slices has a
/// high one.
double likeness_of_strokes(const cv::Mat &one, const cv::Mat &other) {
    if (are_equal(one, other)) return 1;
    cv::Mat first, second;
    cv::Laplacian(one.clone(), first, CV_32F);
    cv::Laplacian(other.clone(), second, CV_32F);
    return first.dot(second) / std::max(cv::norm(first) * cv::norm(second), 1.0);
}

/// Looks at what differs from the former layer. Returns the former texts that are still there.
std::vector<Text> look_at_changes(Search &search, const cv::Mat &values, Former &former) {
    std::vector<cv::Rect> areas = search.detail.gains(former.seen);
    std::vector<Text> kept;
    for (const Text &text : former.texts) {
        const double likeness = likeness_of_strokes(values(text.box), text.pixels);
        // A text must not be lost because the networks miss it once: it would add no detail later.
        if (likeness > 0.5) kept.push_back(text);
        if (likeness < 0.9) areas.push_back(widened(text.box, 16, 16, values.size()));
    }
    for (const Text &text : kept) search.boxes.push_back(text.box);
    for (const cv::Rect &area : joined(areas)) search.look_at_change(area);
    return kept;
}

} // namespace

struct SfmedirTextFinder {
    Networks networks;
    std::map<int32_t, Former> stacks;
    std::vector<SfmedirTextBox> result;

    /// Makes `former` describe this layer.
    void advance(Former &former, const cv::Mat &values, bool continues) {
        if (are_equal(values, former.values)) return;
        Search search(networks, values);
        std::vector<Text> texts;
        if (continues && values.type() == former.values.type()
            && search.detail.resembles(former.seen)) {
            texts = look_at_changes(search, values, former);
        } else {
            double least, greatest;
            cv::minMaxLoc(values.reshape(1), &least, &greatest);
            if (least < greatest) search.look_everywhere();
            former.seen = search.detail;
        }
        search.complete_lines();
        // The search only appends to the boxes that it was given.
        for (size_t at = texts.size(); at < search.boxes.size(); at++)
            texts.push_back({search.boxes[at], values(search.boxes[at]).clone()});
        former.values = values.clone();
        former.texts = texts;
    }

    /// Weights that load but find nothing would let every picture pass.
    void try_sample() {
        cv::Mat sample(64, 256, CV_8UC3, cv::Scalar::all(0));
        const cv::Scalar white = cv::Scalar::all(255);
        cv::putText(sample, "Sample 2468", {20, 40}, cv::FONT_HERSHEY_SIMPLEX, 0.9, white, 2);
        const std::vector<Line> lines = networks.detect(sample, 1);
        if (lines.empty() || networks.letters(sample, lines[0].shape, 4) < 4)
            throw std::runtime_error("the networks do not find the text of a sample");
    }
};

void sfmedir_text_prepare(void) {
    cv::setNumThreads(0);
    cv::ocl::setUseOpenCL(false);
}

const char *sfmedir_text_failure(void) { return failure.c_str(); }

SfmedirTextFinder *sfmedir_text_create(
    const uint8_t *detector, size_t detector_size, const uint8_t *recognizer,
    size_t recognizer_size) try {
    std::unique_ptr<SfmedirTextFinder> finder(new SfmedirTextFinder{
        Networks(
            {reinterpret_cast<const char *>(detector), detector_size},
            {reinterpret_cast<const char *>(recognizer), recognizer_size}),
        {}, {}});
    finder->try_sample();
    return finder.release();
} catch (const std::exception &error) {
    failure = error.what();
    return nullptr;
}

void sfmedir_text_destroy(SfmedirTextFinder *finder) { delete finder; }

bool sfmedir_text_find(
    SfmedirTextFinder *finder, SfmedirTextLayer layer, int32_t stack, bool continues,
    SfmedirTextResult *result) try {
    const cv::Mat values(
        layer.height, layer.width, CV_16UC(layer.channels), const_cast<uint16_t *>(layer.samples));
    Former &former = finder->stacks[stack];
    finder->advance(former, values, continues);
    std::vector<cv::Rect> boxes;
    for (const Text &text : former.texts) boxes.push_back(text.box);
    finder->result.clear();
    for (const cv::Rect &box : boxes)
        finder->result.push_back({box.x, box.y, box.width, box.height});
    *result = {finder->result.data(), finder->result.size(), is_document(values, boxes)};
    return true;
} catch (const std::exception &error) {
    finder->stacks.clear();
    failure = error.what();
    return false;
}
