#include "frame.hpp"

#include "dcmtk/config/osconfig.h"

#include "dcmtk/dcmjpeg/djcparam.h"
#include "dcmtk/dcmjpeg/djdijg12.h"
#include "dcmtk/dcmjpeg/djdijg16.h"
#include "dcmtk/dcmjpeg/djdijg8.h"
#include "dcmtk/oflog/appender.h"
#include "dcmtk/oflog/spi/logevent.h"

#include <algorithm>
#include <cstdio>

// Baseline, extended and lossless JPEG (ITU-T T.81). Debian's libjpeg has neither 12 bits nor the
// lossless process, so this uses DCMTK's builds of the IJG library. They trust parts of the header,
// and get only segments that were checked here.

namespace sfmedir {

namespace {

namespace markers {
constexpr uint32_t baseline = 0xC0, extended = 0xC1, lossless = 0xC3, huffman_tables = 0xC4,
                   first_restart = 0xD0, last_restart = 0xD7, end = 0xD9, scan = 0xDA,
                   quantization_tables = 0xDB, restart_interval = 0xDD, jfif = 0xE0;
}

/// The segments of a stream that make up the picture.
class CheckedStream {
  public:
    CheckedStream(const CodeStream &stream, Frame &frame) : stream_(stream), frame_(frame) {
        if (stream.number(0, 2) != 0xFFD8) fail_corrupt("a frame is not JPEG");
        for (size_t at = next_marker(2); precision == 0 || !unscanned_.empty();)
            at = next_marker(read_segment(at));
        bytes.insert(bytes.end(), {0xFF, markers::end});
    }

    std::vector<uint8_t> bytes{0xFF, 0xD8};
    /// The bits of a sample, or 0 before the frame header.
    uint32_t precision = 0;

  private:
    /// Skips entropy-coded data and padding. Returns the size of the stream if no marker follows.
    size_t next_marker(size_t at) const {
        for (; at + 1 < stream_.bytes.size(); at++) {
            const uint8_t code = stream_.bytes[at + 1];
            if (stream_.bytes[at] == 0xFF && code != 0 && code != 0xFF
                && (code < markers::first_restart || code > markers::last_restart))
                return at;
        }
        return stream_.bytes.size();
    }

    /// Returns the offset after the segment.
    size_t read_segment(size_t at) {
        const uint32_t marker = stream_.number(at + 1, 1);
        if (marker == markers::end) fail_truncated();
        size_t end = stream_.segment_end(at);
        switch (marker) {
        case markers::baseline:
        case markers::extended:
        case markers::lossless: read_frame_header(at, marker == markers::lossless); break;
        case markers::huffman_tables: check_huffman_tables(at, end); break;
        case markers::quantization_tables:
        case markers::restart_interval: break;
        case markers::scan:
            check_scan_header(at);
            end = next_marker(end);
            break;
        case markers::jfif: is_jfif_ = true; return end;
        default:
            if (marker > markers::jfif) return end;
            throw Failure{
                SFMEDIR_DICOM_UNSUPPORTED, "JPEG that is not baseline, extended or lossless"};
        }
        bytes.insert(bytes.end(), stream_.bytes.data() + at, stream_.bytes.data() + end);
        return end;
    }

    void read_frame_header(size_t at, bool is_lossless) {
        if (precision != 0) fail_corrupt("a JPEG frame has two headers");
        precision = stream_.number(at + 4, 1);
        if (is_lossless ? precision < 2 || precision > 16 : precision != 8 && precision != 12)
            fail_corrupt("a JPEG frame has an invalid precision");
        const uint32_t count = stream_.number(at + 9, 1);
        frame_.prepare(stream_.number(at + 7, 2), stream_.number(at + 5, 2), count, precision);
        for (size_t i = 0; i < count; i++) unscanned_ += char(stream_.number(at + 10 + 3 * i, 1));
        if (count == 1 || is_lossless) return;
        // Some writers keep the colour space that the data set had before compression.
        const bool is_subsampled = stream_.number(at + 11, 1) != stream_.number(at + 14, 1);
        if (unscanned_ == "RGB" || unscanned_ == "rgb")
            frame_.information.is_ybr = false;
        else if (is_jfif_ || is_subsampled)
            frame_.information.is_ybr = true;
    }

    void check_huffman_tables(size_t at, size_t end) const {
        for (at += 4; at < end;) {
            // Two classes with four tables each.
            if ((stream_.number(at, 1) & ~0x13u) != 0) fail_corrupt("a JPEG table is invalid");
            size_t symbols = 0;
            for (size_t length = 1; length <= 16; length++)
                symbols += stream_.number(at + length, 1);
            at += 17 + symbols;
        }
    }

    /// Checks that each component is in one scan. This bounds the work, and no sample stays
    /// undefined.
    void check_scan_header(size_t at) {
        const uint32_t count = stream_.number(at + 4, 1);
        for (size_t i = 0; i < count; i++) {
            const size_t found = unscanned_.find(char(stream_.number(at + 5 + 2 * i, 1)));
            const uint32_t tables = stream_.number(at + 6 + 2 * i, 1);
            if (found == std::string::npos || (tables & ~0x33u) != 0)
                fail_corrupt("a JPEG scan is invalid");
            unscanned_.erase(found, 1);
        }
    }

    const CodeStream &stream_;
    Frame &frame_;
    /// The ids of the components that no scan has had yet.
    std::string unscanned_;
    bool is_jfif_ = false;
};

/// Set if the library has invented pixels for the frame that this thread decodes.
thread_local bool is_damaged;

/// Notices the library's warnings. It fills damaged parts and only warns, and DCMTK reports
/// warnings only to its log.
class Warnings : public dcmtk::log4cplus::Appender {
  public:
    static void listen() {
        [[maybe_unused]] static const bool once = [] {
            auto logger = dcmtk::log4cplus::Logger::getInstance("dcmtk.dcmjpeg");
            logger.setAdditivity(false);
            logger.setLogLevel(dcmtk::log4cplus::WARN_LOG_LEVEL);
            logger.addAppender(dcmtk::log4cplus::SharedAppenderPtr(new Warnings));
            return true;
        }();
    }

    ~Warnings() override { destructorImpl(); }
    void close() override {}

  private:
    void append(const dcmtk::log4cplus::spi::InternalLoggingEvent &event) override {
        const OFString &text = event.getMessage();
        if (text.find("Invalid SOS parameters") == 0) return;
        // A few bytes after a scan are padding. More are pixels that the decoder has lost.
        constexpr unsigned maximum_padding = 16;
        unsigned extra = 0;
        if (sscanf(text.c_str(), "Corrupt JPEG data: %u extraneous", &extra) != 1
            || extra > maximum_padding)
            is_damaged = true;
    }
};

template <typename Decoder, typename Sample>
void decode(std::vector<uint8_t> &bytes, Frame &frame) {
    std::vector<Sample> samples(frame.pixels * frame.information.samples_per_pixel);
    const size_t size = samples.size() * sizeof(Sample);
    if (std::max(size, bytes.size()) > UINT32_MAX)
        throw Failure{SFMEDIR_DICOM_UNSUPPORTED, "a JPEG frame of 4 GiB or more"};
    Warnings::listen();
    is_damaged = false;
    const DJCodecParameter parameters(ECC_lossyYCbCr, EDC_never, EUC_never, EPC_colorByPixel);
    Decoder decoder(parameters, OFFalse);
    OFCondition result = decoder.init();
    if (result.good())
        result = decoder.decode(
            bytes.data(), Uint32(bytes.size()), reinterpret_cast<Uint8 *>(samples.data()),
            Uint32(size), OFFalse);
    if (result.bad()) fail_corrupt(result.text());
    if (is_damaged) fail_corrupt("pixels of a JPEG frame are missing");
    for (size_t i = 0; i < samples.size(); i++) frame.put(i, samples[i]);
}

}  // namespace

void decode_jpeg(const CodeStream &stream, Frame &frame) {
    CheckedStream checked(stream, frame);
    if (checked.precision <= 8)
        decode<DJDecompressIJG8Bit, uint8_t>(checked.bytes, frame);
    else if (checked.precision <= 12)
        decode<DJDecompressIJG12Bit, uint16_t>(checked.bytes, frame);
    else
        decode<DJDecompressIJG16Bit, uint16_t>(checked.bytes, frame);
}

}  // namespace sfmedir
