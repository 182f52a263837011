// BUILD_OPTIONS puts this before each C++ file of a debug build. The files of swift-crypto's
// BoringSSL spend most of their time on the same headers. As a module, clang parses them once.
#if __has_include(<CCryptoBoringSSL_x509.h>)
#include "boringssl.hpp"
#endif
