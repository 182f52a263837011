// The headers that most files of BoringSSL include.
#include <algorithm>
#include <array>
#include <atomic>
#include <iterator>
#include <memory>
#include <string_view>
#include <type_traits>
#include <utility>

// This header includes most of the others.
#include <CCryptoBoringSSL_x509.h>
