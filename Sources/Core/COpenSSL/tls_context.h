// What the TLS streams share with their contexts.
#ifndef TLS_CONTEXT_H
#define TLS_CONTEXT_H

#include "sfm_tls.h"

#include <openssl/ssl.h>

struct sfm_tls_context {
  SSL_CTX *context;
  // Unique. The address of a freed context may be used again.
  uint64_t number;
};

/// Registers the socket method and the index of the stream. Every context needs them.
void tls_set_up(void);

/// Stores a client's new session. OpenSSL's callback for new sessions.
int tls_keep_session(SSL *ssl, SSL_SESSION *session);

/// Writes the reason of OpenSSL's last error, or `fallback` if there is none, and clears the
/// errors.
void tls_explain(char *text, size_t capacity, const char *fallback);

#endif
