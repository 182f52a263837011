// A TLS client for a syslog receiver (RFC 5425), which is no member of the cluster.
#ifndef SFM_SYSLOG_H
#define SFM_SYSLOG_H

#include <stddef.h>

/// Connects, sends the bytes and closes the connection. Blocks; SIGPIPE must be ignored.
///
/// Returns 1 if the receiver took all bytes and closed its side only after this one. Otherwise
/// returns 0 and writes the reason. `certificate_file` and `key_file` may both be NULL.
int sfm_syslog_send(const char *host, const char *port, const char *server_name,
                    const char *authority_file, const char *certificate_file, const char *key_file,
                    const void *bytes, size_t count, int timeout_milliseconds, char *reason,
                    size_t capacity);

#endif
