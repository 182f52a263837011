#include "sfm_crypto.h"

#include <errno.h>
#include <limits.h>
#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

struct sfm_digest {
  EVP_MD_CTX *context;
};

// Fetches the method once, because a fetch takes longer than hashing a short message.
static EVP_MD *sha256_method(void) {
  static EVP_MD *method;
  EVP_MD *found = __atomic_load_n(&method, __ATOMIC_ACQUIRE);
  if (found) return found;
  found = EVP_MD_fetch(NULL, "SHA256", NULL);
  EVP_MD *expected = NULL;
  if (found && !__atomic_compare_exchange_n(&method, &expected, found, 0, __ATOMIC_ACQ_REL,
                                            __ATOMIC_ACQUIRE)) {
    EVP_MD_free(found);
    found = expected;
  }
  return found;
}

static EVP_CIPHER *cipher_method(EVP_CIPHER **slot, const char *name) {
  EVP_CIPHER *found = __atomic_load_n(slot, __ATOMIC_ACQUIRE);
  if (found) return found;
  found = EVP_CIPHER_fetch(NULL, name, NULL);
  EVP_CIPHER *expected = NULL;
  if (found && !__atomic_compare_exchange_n(slot, &expected, found, 0, __ATOMIC_ACQ_REL,
                                            __ATOMIC_ACQUIRE)) {
    EVP_CIPHER_free(found);
    found = expected;
  }
  return found;
}

static sfm_digest *digest_new(const EVP_MD *method) {
  sfm_digest *self = malloc(sizeof *self);
  if (!self) return NULL;
  self->context = EVP_MD_CTX_new();
  if (!self->context || !method || EVP_DigestInit_ex2(self->context, method, NULL) != 1) {
    sfm_digest_free(self);
    return NULL;
  }
  return self;
}

sfm_digest *sfm_sha256_new(void) { return digest_new(sha256_method()); }

sfm_digest *sfm_md5_new(void) { return digest_new(EVP_md5()); }

int sfm_digest_update(sfm_digest *self, const void *bytes, size_t count) {
  return count == 0 || EVP_DigestUpdate(self->context, bytes, count) == 1;
}

int sfm_digest_final(sfm_digest *self, uint8_t *digest32) {
  int ok = EVP_DigestFinal_ex(self->context, digest32, NULL) == 1;
  sfm_digest_free(self);
  return ok;
}

void sfm_digest_free(sfm_digest *self) {
  if (!self) return;
  EVP_MD_CTX_free(self->context);
  free(self);
}

struct sfm_hmac {
  EVP_MAC_CTX *context;
};

// A context without a key. A copy of it is faster than two fetches by name.
static EVP_MAC_CTX *hmac_template(void) {
  static EVP_MAC_CTX *slot;
  EVP_MAC_CTX *found = __atomic_load_n(&slot, __ATOMIC_ACQUIRE);
  if (found) return found;
  EVP_MAC *mac = EVP_MAC_fetch(NULL, "HMAC", NULL);
  found = mac ? EVP_MAC_CTX_new(mac) : NULL;
  EVP_MAC_free(mac);
  char name[] = "SHA256";
  OSSL_PARAM parameters[] = {OSSL_PARAM_construct_utf8_string(OSSL_MAC_PARAM_DIGEST, name, 0),
                             OSSL_PARAM_END};
  EVP_MAC_CTX *other = NULL;
  if (found && EVP_MAC_CTX_set_params(found, parameters) == 1 &&
      __atomic_compare_exchange_n(&slot, &other, found, 0, __ATOMIC_ACQ_REL, __ATOMIC_ACQUIRE))
    return found;
  EVP_MAC_CTX_free(found);
  return other;
}

sfm_hmac *sfm_hmac_new(const void *key, size_t key_count) {
  EVP_MAC_CTX *template = hmac_template();
  sfm_hmac *self = template ? malloc(sizeof *self) : NULL;
  if (!self) return NULL;
  self->context = EVP_MAC_CTX_dup(template);
  // EVP_MAC_init keeps the old key if the pointer is NULL, so an empty key needs a valid pointer.
  static const uint8_t empty_key;
  const void *start = key_count ? key : &empty_key;
  if (!self->context || EVP_MAC_init(self->context, start, key_count, NULL) != 1) {
    sfm_hmac_free(self);
    return NULL;
  }
  return self;
}

int sfm_hmac_update(sfm_hmac *self, const void *bytes, size_t count) {
  return count == 0 || EVP_MAC_update(self->context, bytes, count) == 1;
}

int sfm_hmac_final(sfm_hmac *self, uint8_t *mac32) {
  size_t written = 0;
  int ok = EVP_MAC_final(self->context, mac32, &written, 32) == 1 && written == 32;
  sfm_hmac_free(self);
  return ok;
}

// Prepares the key once. That takes several times as long as a block.
int sfm_hkdf_expand(const void *key, size_t key_count, const void *info, size_t info_count,
                    uint8_t *output, size_t count) {
  sfm_hmac *self = sfm_hmac_new(key, key_count);
  uint8_t block[32], number = 1;
  int ok = self != NULL && count <= 255 * sizeof block;
  for (size_t done = 0, written = 0; ok && done < count; done += sizeof block, number++) {
    ok = (done == 0 || EVP_MAC_init(self->context, NULL, 0, NULL) == 1) &&
         sfm_hmac_update(self, block, written) && sfm_hmac_update(self, info, info_count) &&
         sfm_hmac_update(self, &number, 1) &&
         EVP_MAC_final(self->context, block, &written, sizeof block) == 1;
    if (ok) memcpy(output + done, block, count - done < written ? count - done : written);
  }
  OPENSSL_cleanse(block, sizeof block);
  sfm_hmac_free(self);
  return ok;
}

void sfm_hmac_free(sfm_hmac *self) {
  if (!self) return;
  EVP_MAC_CTX_free(self->context);
  free(self);
}

static EVP_CIPHER *gcm_slot;
static EVP_CIPHER *ctr_slot;

// EVP's sizes are of type int, so long inputs are processed in pieces.
static int update_all(EVP_CIPHER_CTX *context, uint8_t *output, const uint8_t *input,
                      size_t count) {
  while (count > 0) {
    int piece = count > (1u << 30) ? (1 << 30) : (int)count;
    int written = 0;
    if (EVP_CipherUpdate(context, output, &written, input, piece) != 1) return 0;
    input += piece;
    if (output) output += piece;
    count -= (size_t)piece;
  }
  return 1;
}

static EVP_CIPHER_CTX *gcm_start(const uint8_t *key32, const uint8_t *nonce12, const void *aad,
                                 size_t aad_count, int encrypting) {
  EVP_CIPHER *method = cipher_method(&gcm_slot, "AES-256-GCM");
  EVP_CIPHER_CTX *context = EVP_CIPHER_CTX_new();
  if (!context || !method) goto failed;
  if (EVP_CipherInit_ex2(context, method, key32, nonce12, encrypting, NULL) != 1) goto failed;
  if (aad_count && !update_all(context, NULL, aad, aad_count)) goto failed;
  return context;
failed:
  EVP_CIPHER_CTX_free(context);
  return NULL;
}

int sfm_aes256gcm_seal(const uint8_t *key32, const uint8_t *nonce12, const void *aad,
                       size_t aad_count, const void *input, size_t count, void *output,
                       uint8_t *mac16) {
  EVP_CIPHER_CTX *context = gcm_start(key32, nonce12, aad, aad_count, 1);
  if (!context) return 0;
  uint8_t rest[16];
  int written = 0;
  int ok = update_all(context, output, input, count) &&
           EVP_CipherFinal_ex(context, rest, &written) == 1 &&
           EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_GET_TAG, 16, mac16) == 1;
  EVP_CIPHER_CTX_free(context);
  return ok;
}

// Decrypts and authenticates one message. The context has its key, nonce and additional data.
static int gcm_open(EVP_CIPHER_CTX *context, const void *input, size_t count, void *output,
                    const uint8_t *mac16) {
  uint8_t rest[16];
  int written = 0;
  int ok = update_all(context, output, input, count) &&
           EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_SET_TAG, 16, (void *)mac16) == 1 &&
           EVP_CipherFinal_ex(context, rest, &written) == 1;
  // Never return plain text that is not authenticated.
  if (!ok && count) OPENSSL_cleanse(output, count);
  return ok;
}

int sfm_aes256gcm_open(const uint8_t *key32, const uint8_t *nonce12, const void *aad,
                       size_t aad_count, const void *input, size_t count, void *output,
                       const uint8_t *mac16) {
  EVP_CIPHER_CTX *context = gcm_start(key32, nonce12, aad, aad_count, 0);
  if (!context) return 0;
  int ok = gcm_open(context, input, count, output, mac16);
  EVP_CIPHER_CTX_free(context);
  return ok;
}

struct sfm_gcm {
  EVP_CIPHER_CTX *context;
};

sfm_gcm *sfm_gcm_new(const uint8_t *key32) {
  static const uint8_t no_nonce[12];
  sfm_gcm *gcm = malloc(sizeof *gcm);
  if (gcm && !(gcm->context = gcm_start(key32, no_nonce, NULL, 0, 0))) {
    free(gcm);
    return NULL;
  }
  return gcm;
}

int sfm_gcm_open(sfm_gcm *gcm, const uint8_t *nonce12, const void *aad, size_t aad_count,
                 const void *input, size_t count, void *output, const uint8_t *mac16) {
  if (EVP_DecryptInit_ex(gcm->context, NULL, NULL, NULL, nonce12) != 1 ||
      (aad_count && !update_all(gcm->context, NULL, aad, aad_count))) {
    if (count) OPENSSL_cleanse(output, count);
    return 0;
  }
  return gcm_open(gcm->context, input, count, output, mac16);
}

void sfm_gcm_free(sfm_gcm *gcm) {
  if (gcm) EVP_CIPHER_CTX_free(gcm->context);
  free(gcm);
}

struct sfm_gmac {
  EVP_CIPHER_CTX *context;
};

sfm_gmac *sfm_gmac_new(const uint8_t *key32, const uint8_t *nonce12) {
  sfm_gmac *self = malloc(sizeof *self);
  if (self && !(self->context = gcm_start(key32, nonce12, NULL, 0, 1))) {
    free(self);
    return NULL;
  }
  return self;
}

int sfm_gmac_update(sfm_gmac *self, const void *bytes, size_t count) {
  return update_all(self->context, NULL, bytes, count);
}

int sfm_gmac_final(sfm_gmac *self, uint8_t *mac16) {
  uint8_t rest[16];
  int written = 0;
  int ok = EVP_CipherFinal_ex(self->context, rest, &written) == 1 &&
           EVP_CIPHER_CTX_ctrl(self->context, EVP_CTRL_AEAD_GET_TAG, 16, mac16) == 1;
  sfm_gmac_free(self);
  return ok;
}

void sfm_gmac_free(sfm_gmac *self) {
  if (!self) return;
  EVP_CIPHER_CTX_free(self->context);
  free(self);
}

int sfm_aes256ctr(const uint8_t *key32, const uint8_t *counter16, const void *input, size_t count,
                  void *output) {
  EVP_CIPHER *method = cipher_method(&ctr_slot, "AES-256-CTR");
  EVP_CIPHER_CTX *context = EVP_CIPHER_CTX_new();
  int ok = context && method &&
           EVP_CipherInit_ex2(context, method, key32, counter16, 1, NULL) == 1 &&
           update_all(context, output, input, count);
  EVP_CIPHER_CTX_free(context);
  return ok;
}

int sfm_equal(const void *left, const void *right, size_t count) {
  return count == 0 || CRYPTO_memcmp(left, right, count) == 0;
}

// The keys of a cluster need a few kilobytes. Keys of images exist only for moments.
enum { SECRET_ARENA_BYTES = 1 << 20, SMALLEST_SECRET_BYTES = 32 };
static pthread_once_t secrets_once = PTHREAD_ONCE_INIT;
static int secrets_are_locked;

// Allocates memory that is locked and excluded from core files. If the process may not lock memory,
// OpenSSL returns 2 and secrets are kept in memory that is not locked.
static void begin_secrets(void) {
  secrets_are_locked = CRYPTO_secure_malloc_init(SECRET_ARENA_BYTES, SMALLEST_SECRET_BYTES) == 1;
}

int sfm_secrets_are_locked(void) {
  pthread_once(&secrets_once, begin_secrets);
  return secrets_are_locked;
}

void *sfm_secret_new(size_t count) {
  pthread_once(&secrets_once, begin_secrets);
  void *bytes = OPENSSL_secure_malloc(count > 0 ? count : 1);
  // If the arena is full, use ordinary memory.
  return bytes != NULL ? bytes : OPENSSL_malloc(count > 0 ? count : 1);
}

void sfm_secret_free(void *bytes, size_t count) { OPENSSL_secure_clear_free(bytes, count); }

void sfm_zero(void *bytes, size_t count) {
  // OPENSSL_cleanse writes only eight bytes at a time.
  if (count) explicit_bzero(bytes, count);
}

void sfm_random(void *bytes, size_t count) {
  uint8_t *next = bytes;
  while (count > 0) {
    ssize_t got = getrandom(next, count > 256 ? 256 : count, 0);
    if (got < 0) {
      if (errno == EINTR) continue;
      abort();
    }
    next += got;
    count -= (size_t)got;
  }
}
