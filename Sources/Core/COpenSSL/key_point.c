// The form of a public key that the members of a federation exchange.
#include <openssl/err.h>
#include <openssl/evp.h>

#include "sfm_certificates.h"

uint8_t *sfm_key_point(sfm_key *key, size_t *count) {
  uint8_t *point = NULL;
  *count = EVP_PKEY_get1_encoded_public_key(key, &point);
  ERR_clear_error();
  return point;
}
