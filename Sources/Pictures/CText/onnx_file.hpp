#pragma once

#include <string>
#include <string_view>
#include <vector>

/// Rewrites an ONNX file of PP-OCR into an equivalent one that OpenCV 4.6 can import.
///
/// `shape` becomes the fixed shape of the input. `steps` is the length of the recognizer's
/// sequences, or 0 for the detector.
std::string importable(std::string_view file, const std::vector<int> &shape, int steps);

/// Returns a value of the file's metadata, or an empty text.
std::string metadata(std::string_view file, std::string_view key);
