// libcurl, whose variadic functions Swift cannot call.
#ifndef SFM_CURL_H
#define SFM_CURL_H

#include <curl/curl.h>

CURLcode sfm_curl_set_text(CURL *curl, CURLoption option, const char *text);
CURLcode sfm_curl_set_number(CURL *curl, CURLoption option, long number);
CURLcode sfm_curl_set_pointer(CURL *curl, CURLoption option, void *pointer);

/// Sets the functions that move bytes and that may abort. Each gets the context.
void sfm_curl_set_callbacks(CURL *curl, void *context, curl_read_callback read,
                            curl_write_callback write, curl_xferinfo_callback progress);

/// The HTTP status of the running or last request; 0 without one.
long sfm_curl_status(CURL *curl);

#endif
