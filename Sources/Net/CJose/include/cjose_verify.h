// Signatures of JSON Web Tokens, with cjose.
#ifndef SFM_JOSE_H
#define SFM_JOSE_H

#include <stdbool.h>

/// Whether the key, a JWK (RFC 7517), has signed the token, a compact JWS (RFC 7515). Only EC keys
/// and RSA keys of at least 2048 bits count. The caller must check the token's algorithm.
bool sfm_jws_verify(const char *_Nonnull token, const char *_Nonnull key);

#endif
