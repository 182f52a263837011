#include "ccurl.h"

#include <curl/curl.h>
#include <stdio.h>
#include <string.h>

_Static_assert(SFM_CURL_PROBLEM_BYTES >= CURL_ERROR_SIZE, "libcurl writes longer texts");

typedef struct {
    uint8_t *bytes;
    size_t size, room;
} Answer;

static size_t append(char *piece, size_t unit, size_t count, void *context) {
    Answer *answer = context;
    size_t size = unit * count;
    if (size > answer->room - answer->size) return 0;
    memcpy(answer->bytes + answer->size, piece, size);
    answer->size += size;
    return size;
}

long sfm_curl_fetch(
    const char *url, const char *form, const char *authorization, bool direct, long seconds,
    uint8_t *body, size_t *size, char *problem) {
    Answer answer = {body, 0, *size};
    struct curl_slist *fields = authorization ? curl_slist_append(NULL, authorization) : NULL;
    CURL *curl = curl_easy_init();
    CURLcode code = CURLE_OUT_OF_MEMORY;
    long status = 0;
    problem[0] = 0;
    if (curl) {
        curl_easy_setopt(curl, CURLOPT_URL, url);
        curl_easy_setopt(curl, CURLOPT_PROTOCOLS_STR, "http,https");
        curl_easy_setopt(curl, CURLOPT_TIMEOUT, seconds);
        curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
        curl_easy_setopt(curl, CURLOPT_ERRORBUFFER, problem);
        curl_easy_setopt(curl, CURLOPT_HTTPHEADER, fields);
        curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, append);
        curl_easy_setopt(curl, CURLOPT_WRITEDATA, &answer);
        if (direct) curl_easy_setopt(curl, CURLOPT_NOPROXY, "*");
        if (form) curl_easy_setopt(curl, CURLOPT_POSTFIELDS, form);
        code = curl_easy_perform(curl);
        if (code == CURLE_OK) curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
    }
    if (code != CURLE_OK && !problem[0]) {
        snprintf(problem, SFM_CURL_PROBLEM_BYTES, "%s", curl_easy_strerror(code));
    }
    curl_easy_cleanup(curl);
    curl_slist_free_all(fields);
    *size = answer.size;
    return status;
}
