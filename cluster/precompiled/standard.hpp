// Each of the C++ files in swift-crypto includes most of these headers. Parsing them takes more
// than half of its time, so BUILD_OPTIONS lets clang parse them once, as a module.
#include <algorithm>
#include <array>
#include <atomic>
#include <iterator>
#include <memory>
#include <string_view>
#include <type_traits>
#include <utility>
