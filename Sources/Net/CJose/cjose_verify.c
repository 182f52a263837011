#include "cjose_verify.h"

#include <cjose/cjose.h>
#include <string.h>

bool sfm_jws_verify(const char *token, const char *key) {
    cjose_err error;
    cjose_jwk_t *jwk = cjose_jwk_import(key, strlen(key), &error);
    if (!jwk) return false;
    cjose_jwk_kty_t type = cjose_jwk_get_kty(jwk, &error);
    bool is_strong = type == CJOSE_JWK_KTY_EC ||
                     (type == CJOSE_JWK_KTY_RSA && cjose_jwk_get_keysize(jwk, &error) >= 2048);
    cjose_jws_t *jws = is_strong ? cjose_jws_import(token, strlen(token), &error) : NULL;
    bool is_valid = jws && cjose_jws_verify(jws, jwk, &error);
    if (jws) cjose_jws_release(jws);
    cjose_jwk_release(jwk);
    return is_valid;
}
