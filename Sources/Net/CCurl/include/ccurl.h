// One HTTP request with libcurl.
#ifndef SFM_CURL_H
#define SFM_CURL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { SFM_CURL_PROBLEM_BYTES = 256 };

/// Sends GET, or POST if there is a form. Follows no redirect, and blocks for at most `seconds`.
///
/// `authorization` is a whole header line. `direct` ignores the machine's proxies. `size` is the
/// room in `body` before the call, and the size of the answer after it.
/// Returns the HTTP status, or 0 with a text in `problem`.
long sfm_curl_fetch(
    const char *_Nonnull url, const char *_Nullable form, const char *_Nullable authorization,
    bool direct, long seconds, uint8_t *_Nonnull body, size_t *_Nonnull size,
    char *_Nonnull problem);

#endif
