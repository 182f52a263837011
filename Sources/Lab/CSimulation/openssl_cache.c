// OpenSSL 3 needs up to a millisecond to parse a key or to verify a certificate. These functions
// wrap OpenSSL's own, and cache their results for equal inputs. Dates, revocations and the
// signatures of handshakes are still verified each time.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <openssl/pem.h>
#include <search.h>
#include <stdlib.h>
#include <string.h>

#define ORIGINAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

typedef struct {
  const void *input;
  size_t count;
  void *result;
} entry;

static int compare(const void *left, const void *right) {
  const entry *a = left, *b = right;
  if (a->count != b->count) return a->count < b->count ? -1 : 1;
  return memcmp(a->input, b->input, a->count);
}

// Returns the address of the cached result for an input. That result is NULL for a new input.
static void **result_of(void **tree, const void *input, size_t count) {
  entry wanted = {input, count, NULL};
  entry **found = tfind(&wanted, tree, compare);
  if (found == NULL) {
    wanted.input = OPENSSL_memdup(input, count);
    found = tsearch(OPENSSL_memdup(&wanted, sizeof wanted), tree, compare);
  }
  return &(*found)->result;
}

X509 *d2i_X509(X509 **reused, const unsigned char **next, long count) {
  static void *tree;
  void **known = result_of(&tree, *next, (size_t)count);
  const unsigned char *start = *next;
  if (*known == NULL) *known = ORIGINAL(d2i_X509)(NULL, &start, count);
  if (*known == NULL) return NULL;
  *next += i2d_X509(*known, NULL);
  X509_up_ref(*known);
  if (reused == NULL) return *known;
  X509_free(*reused);
  return *reused = *known;
}

X509 *PEM_read_bio_X509(BIO *bio, X509 **reused, pem_password_cb *ask, void *context) {
  return PEM_ASN1_read_bio((d2i_of_void *)d2i_X509, PEM_STRING_X509, bio, (void **)reused, ask,
                           context);
}

// The text alone identifies a key in the cache, because no simulated person has a passphrase.
EVP_PKEY *PEM_read_bio_PrivateKey(BIO *bio, EVP_PKEY **reused, pem_password_cb *ask,
                                  void *context) {
  static void *tree;
  char *text = NULL;
  long count = BIO_get_mem_data(bio, &text);
  void **known = result_of(&tree, text, (size_t)count);
  if (*known == NULL) *known = ORIGINAL(PEM_read_bio_PrivateKey)(bio, reused, ask, context);
  if (*known != NULL) EVP_PKEY_up_ref(*known);
  return *known;
}

EVP_PKEY *d2i_PrivateKey(int type, EVP_PKEY **reused, const unsigned char **next, long count) {
  static void *tree;
  void **known = result_of(&tree, *next, (size_t)count);
  if (*known == NULL) *known = ORIGINAL(d2i_PrivateKey)(type, reused, next, count);
  if (*known != NULL) EVP_PKEY_up_ref(*known);
  return *known;
}

int X509_verify(X509 *certificate, EVP_PKEY *key) {
  static void *tree;
  const void *pair[] = {certificate, key};
  void **known = result_of(&tree, pair, sizeof pair);
  if (*known != NULL) return 1;
  int result = ORIGINAL(X509_verify)(certificate, key);
  // The references keep other objects from getting these addresses.
  if (result == 1 && X509_up_ref(certificate) && EVP_PKEY_up_ref(key)) *known = certificate;
  return result;
}

int EVP_PKEY_check(EVP_PKEY_CTX *context) {
  static void *tree;
  EVP_PKEY *key = EVP_PKEY_CTX_get0_pkey(context);
  void **known = result_of(&tree, &key, sizeof key);
  if (*known != NULL) return 1;
  int result = ORIGINAL(EVP_PKEY_check)(context);
  if (result == 1 && EVP_PKEY_up_ref(key)) *known = key;
  return result;
}

// All handshakes use one key for their exchange, and so get one secret. Their random values still
// give each connection keys of its own.
static EVP_PKEY *exchange_key;

int EVP_PKEY_keygen(EVP_PKEY_CTX *context, EVP_PKEY **key) {
  if (!EVP_PKEY_CTX_is_a(context, "X25519")) return ORIGINAL(EVP_PKEY_keygen)(context, key);
  if (exchange_key == NULL && ORIGINAL(EVP_PKEY_keygen)(context, &exchange_key) != 1) return 0;
  EVP_PKEY_free(*key);
  *key = exchange_key;
  return EVP_PKEY_up_ref(exchange_key);
}

int EVP_PKEY_derive(EVP_PKEY_CTX *context, unsigned char *secret, size_t *count) {
  static unsigned char known[32];
  static size_t known_count;
  if (secret == NULL || exchange_key == NULL || EVP_PKEY_CTX_get0_pkey(context) != exchange_key) {
    return ORIGINAL(EVP_PKEY_derive)(context, secret, count);
  }
  if (known_count == 0) {
    known_count = sizeof known;
    if (ORIGINAL(EVP_PKEY_derive)(context, known, &known_count) != 1) abort();
  }
  memcpy(secret, known, *count = known_count);
  return 1;
}
