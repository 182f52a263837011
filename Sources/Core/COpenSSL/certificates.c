#include "sfm_certificates.h"

#include <openssl/core_names.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/pkcs12.h>
#include <openssl/x509v3.h>
#include <string.h>
#include <time.h>

enum {
  // SFMedIR's certificates have less than 1 KiB.
  maximum_bytes = 64 << 10,
  scalar_bytes = 32,
  signature_bytes = 72,
  // RFC 5280 allows 20 bytes, and the first bit is the sign.
  serial_bits = 159,
  // OWASP's recommendation for PBKDF2-HMAC-SHA256.
  passphrase_iterations = 600000,
};

// 9999-12-31 23:59:59, the latest date that X.509 can express.
static const int64_t latest_date = 253402300799;

void sfm_bytes_free(uint8_t *bytes, size_t count) { OPENSSL_clear_free(bytes, count); }

typedef struct {
  const uint8_t *bytes;
  size_t count;
} passphrase_text;

// Also prevents OpenSSL from asking at the terminal.
static int passphrase_of(char *buffer, int capacity, int writing, void *context) {
  (void)writing;
  const passphrase_text *given = context;
  if (!given || given->count == 0 || given->count > (size_t)capacity) return -1;
  memcpy(buffer, given->bytes, given->count);
  return (int)given->count;
}

static BIO *reading(const char *text) {
  size_t count = strnlen(text, maximum_bytes + 1);
  return count > 0 && count <= maximum_bytes ? BIO_new_mem_buf(text, (int)count) : NULL;
}

// Returns a copy of what was written, without the final line feed; NULL if `ok` is 0. Frees `bio`,
// which also wipes it.
static uint8_t *written(BIO *bio, int ok, size_t *count) {
  char *text = NULL;
  long length = ok ? BIO_get_mem_data(bio, &text) : 0;
  if (length > 0 && text[length - 1] == '\n') length--;
  uint8_t *copy = length > 0 ? OPENSSL_memdup(text, (size_t)length) : NULL;
  *count = copy ? (size_t)length : 0;
  BIO_free(bio);
  ERR_clear_error();
  return copy;
}

// MARK: keys

static int is_p256(const EVP_PKEY *key) {
  // TLS peers refuse a certificate whose key has explicit curve parameters instead of a name.
  static const char *const wanted[][2] = {
      {OSSL_PKEY_PARAM_GROUP_NAME, SN_X9_62_prime256v1},
      {OSSL_PKEY_PARAM_EC_ENCODING, OSSL_PKEY_EC_ENCODING_GROUP},
      {OSSL_PKEY_PARAM_EC_POINT_CONVERSION_FORMAT, "uncompressed"},
  };
  if (!EVP_PKEY_is_a(key, "EC")) return 0;
  for (size_t i = 0; i < sizeof wanted / sizeof *wanted; i++) {
    char value[32];
    if (EVP_PKEY_get_utf8_string_param(key, wanted[i][0], value, sizeof value, NULL) != 1 ||
        strcmp(value, wanted[i][1]) != 0)
      return 0;
  }
  return 1;
}

sfm_key *sfm_key_new(void) {
  EVP_PKEY *key = EVP_EC_gen(SN_X9_62_prime256v1);
  ERR_clear_error();
  return key;
}

// Returns the key if it is a valid P-256 key pair. Otherwise frees it and returns NULL.
static EVP_PKEY *checked(EVP_PKEY *key) {
  EVP_PKEY_CTX *context = key && is_p256(key) ? EVP_PKEY_CTX_new_from_pkey(NULL, key, NULL) : NULL;
  if (!context || EVP_PKEY_check(context) != 1) {
    EVP_PKEY_free(key);
    key = NULL;
  }
  EVP_PKEY_CTX_free(context);
  ERR_clear_error();
  return key;
}

sfm_key *sfm_key_from_scalar(const uint8_t *scalar32) {
  // ECPrivateKey (RFC 5915) without the public key, which OpenSSL computes.
  static const uint8_t before[] = {0x30, 0x31, 0x02, 0x01, 0x01, 0x04, scalar_bytes};
  static const uint8_t after[] = {0xa0, 0x0a, 0x06, 0x08, 0x2a, 0x86,
                                  0x48, 0xce, 0x3d, 0x03, 0x01, 0x07};
  uint8_t der[sizeof before + scalar_bytes + sizeof after];
  memcpy(der, before, sizeof before);
  memcpy(der + sizeof before, scalar32, scalar_bytes);
  memcpy(der + sizeof before + scalar_bytes, after, sizeof after);
  const uint8_t *next = der;
  EVP_PKEY *key = d2i_PrivateKey(EVP_PKEY_EC, NULL, &next, sizeof der);
  OPENSSL_cleanse(der, sizeof der);
  return checked(key);
}

sfm_key *sfm_key_from_pem(const char *pem, const uint8_t *passphrase, size_t passphrase_count) {
  passphrase_text given = {passphrase, passphrase_count};
  BIO *bio = reading(pem);
  EVP_PKEY *key = bio ? PEM_read_bio_PrivateKey(bio, NULL, passphrase_of, &given) : NULL;
  BIO_free(bio);
  return checked(key);
}

void sfm_key_free(sfm_key *key) { EVP_PKEY_free(key); }

int sfm_key_scalar(sfm_key *key, uint8_t *scalar32) {
  BIGNUM *scalar = NULL;
  int ok = EVP_PKEY_get_bn_param(key, OSSL_PKEY_PARAM_PRIV_KEY, &scalar) == 1 &&
           BN_bn2binpad(scalar, scalar32, scalar_bytes) == scalar_bytes;
  BN_clear_free(scalar);
  ERR_clear_error();
  return ok;
}

uint8_t *sfm_key_pem(sfm_key *key, size_t *count) {
  BIO *bio = BIO_new(BIO_s_mem());
  int ok = bio && PEM_write_bio_PrivateKey(bio, key, NULL, NULL, 0, NULL, NULL) == 1;
  return written(bio, ok, count);
}

uint8_t *sfm_key_encrypted_pem(sfm_key *key, const uint8_t *passphrase, size_t passphrase_count,
                               size_t *count) {
  BIO *bio = BIO_new(BIO_s_mem());
  PKCS8_PRIV_KEY_INFO *plain = EVP_PKEY2PKCS8(key);
  X509_SIG *encrypted = NULL;
  if (plain)
    encrypted = PKCS8_encrypt(-1, EVP_aes_256_cbc(), (const char *)passphrase,
                              (int)passphrase_count, NULL, 16, passphrase_iterations, plain);
  int ok = bio && encrypted && PEM_write_bio_PKCS8(bio, encrypted) == 1;
  X509_SIG_free(encrypted);
  PKCS8_PRIV_KEY_INFO_free(plain);
  return written(bio, ok, count);
}

int sfm_key_digest(sfm_key *key, uint8_t *digest32) {
  uint8_t *point = NULL;
  size_t count = EVP_PKEY_get1_encoded_public_key(key, &point);
  int ok = count > 0 && EVP_Digest(point, count, digest32, NULL, EVP_sha256(), NULL) == 1;
  OPENSSL_free(point);
  ERR_clear_error();
  return ok;
}

int sfm_key_equal(sfm_key *left, sfm_key *right) {
  int equal = EVP_PKEY_eq(left, right) == 1;
  ERR_clear_error();
  return equal;
}

size_t sfm_key_sign(sfm_key *key, const void *bytes, size_t count, uint8_t *signature72) {
  EVP_MD_CTX *context = EVP_MD_CTX_new();
  size_t length = signature_bytes;
  int ok = context && EVP_DigestSignInit(context, NULL, EVP_sha256(), NULL, key) == 1 &&
           EVP_DigestSign(context, signature72, &length, bytes, count) == 1;
  EVP_MD_CTX_free(context);
  ERR_clear_error();
  return ok ? length : 0;
}

int sfm_key_verify(sfm_key *key, const void *bytes, size_t count, const uint8_t *signature,
                   size_t signature_count) {
  EVP_MD_CTX *context = EVP_MD_CTX_new();
  int ok = context && signature_count > 0 && signature_count <= signature_bytes &&
           EVP_DigestVerifyInit(context, NULL, EVP_sha256(), NULL, key) == 1 &&
           EVP_DigestVerify(context, signature, signature_count, bytes, count) == 1;
  EVP_MD_CTX_free(context);
  ERR_clear_error();
  return ok;
}

// MARK: names

static int is_ecdsa_with_sha2(int algorithm) {
  return algorithm == NID_ecdsa_with_SHA256 || algorithm == NID_ecdsa_with_SHA384 ||
         algorithm == NID_ecdsa_with_SHA512;
}

static int only_uri(const GENERAL_NAMES *names, char *uri, size_t capacity, int *others) {
  int length = 0, uris = 0, count = names ? sk_GENERAL_NAME_num(names) : 0;
  for (int i = 0; i < count; i++) {
    const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
    if (name->type != GEN_URI) continue;
    uris++;
    const ASN1_IA5STRING *text = name->d.uniformResourceIdentifier;
    int bytes = ASN1_STRING_length(text);
    const unsigned char *start = ASN1_STRING_get0_data(text);
    if (bytes <= 0 || (size_t)bytes >= capacity || memchr(start, 0, (size_t)bytes)) continue;
    memcpy(uri, start, (size_t)bytes);
    uri[bytes] = 0;
    length = bytes;
  }
  if (others) *others = count - uris;
  return uris == 1 ? length : 0;
}

static X509_EXTENSION *uri_extension(const char *uri) {
  GENERAL_NAMES *names = GENERAL_NAMES_new();
  GENERAL_NAME *name = GENERAL_NAME_new();
  ASN1_IA5STRING *text = ASN1_IA5STRING_new();
  X509_EXTENSION *extension = NULL;
  if (names && name && text && ASN1_STRING_set(text, uri, -1) == 1) {
    GENERAL_NAME_set0_value(name, GEN_URI, text);
    text = NULL;
    if (sk_GENERAL_NAME_push(names, name) > 0) {
      name = NULL;
      extension = X509V3_EXT_i2d(NID_subject_alt_name, 0, names);
    }
  }
  ASN1_IA5STRING_free(text);
  GENERAL_NAME_free(name);
  GENERAL_NAMES_free(names);
  return extension;
}

static int add_name(X509_NAME *to, const char *field, const char *value) {
  return X509_NAME_add_entry_by_txt(to, field, V_ASN1_UTF8STRING, (const unsigned char *)value, -1,
                                    -1, 0) == 1;
}

// MARK: certificates

sfm_certificate *sfm_certificate_from_der(const uint8_t *der, size_t count) {
  if (!der || count == 0 || count > maximum_bytes) return NULL;
  const uint8_t *next = der;
  X509 *certificate = d2i_X509(NULL, &next, (long)count);
  if (certificate && next != der + count) {
    X509_free(certificate);
    certificate = NULL;
  }
  ERR_clear_error();
  return certificate;
}

sfm_certificate *sfm_certificate_from_pem(const char *pem) {
  static const char begin[] = "-----BEGIN ";
  const char *first = strstr(pem, begin);
  if (!first || strstr(first + 1, begin)) return NULL;
  BIO *bio = reading(pem);
  uint8_t *der = NULL;
  long count = 0;
  X509 *certificate = NULL;
  if (bio && PEM_bytes_read_bio(&der, &count, NULL, PEM_STRING_X509, bio, passphrase_of, NULL) == 1)
    certificate = sfm_certificate_from_der(der, (size_t)count);
  OPENSSL_free(der);
  BIO_free(bio);
  ERR_clear_error();
  return certificate;
}

void sfm_certificate_free(sfm_certificate *certificate) { X509_free(certificate); }

// Creates a certificate with key, serial number and dates. The caller adds names and extensions and
// signs it.
static X509 *new_certificate(EVP_PKEY *key, int64_t starts, int64_t ends) {
  X509 *certificate = X509_new();
  BIGNUM *serial = BN_new();
  int ok = certificate && serial && starts <= latest_date && ends <= latest_date &&
           BN_rand(serial, serial_bits, BN_RAND_TOP_ANY, BN_RAND_BOTTOM_ANY) == 1 &&
           BN_to_ASN1_INTEGER(serial, X509_get_serialNumber(certificate)) &&
           X509_set_version(certificate, X509_VERSION_3) == 1 &&
           X509_set_pubkey(certificate, key) == 1 &&
           ASN1_TIME_set(X509_getm_notBefore(certificate), (time_t)starts) &&
           ASN1_TIME_set(X509_getm_notAfter(certificate), (time_t)ends);
  BN_free(serial);
  if (ok) return certificate;
  X509_free(certificate);
  return NULL;
}

typedef struct {
  int kind;
  const char *value;
} extension_text;

// `next` ends with an element without a value.
static int add_extensions(X509 *certificate, X509 *issuer, const extension_text *next) {
  X509V3_CTX context = {0};
  X509V3_set_ctx(&context, issuer, certificate, NULL, NULL, 0);
  for (; next->value; next++) {
    X509_EXTENSION *extension = X509V3_EXT_nconf_nid(NULL, &context, next->kind, next->value);
    int ok = extension && X509_add_ext(certificate, extension, -1) == 1;
    X509_EXTENSION_free(extension);
    if (!ok) return 0;
  }
  return 1;
}

static X509 *sign(X509 *certificate, EVP_PKEY *key, int ok) {
  if (ok && X509_sign(certificate, key, EVP_sha256()) <= 0) ok = 0;
  ERR_clear_error();
  if (ok) return certificate;
  X509_free(certificate);
  return NULL;
}

sfm_certificate *sfm_certificate_new_authority(sfm_key *key, const char *organization,
                                               const char *name, int64_t starts, int64_t ends) {
  static const extension_text extensions[] = {
      {NID_basic_constraints, "critical,CA:TRUE,pathlen:1"},
      {NID_key_usage, "critical,keyCertSign,digitalSignature"},
      {NID_subject_key_identifier, "hash"},
      {0, NULL},
  };
  X509 *certificate = new_certificate(key, starts, ends);
  X509_NAME *subject = certificate ? X509_get_subject_name(certificate) : NULL;
  int ok = subject && add_name(subject, "O", organization) && add_name(subject, "CN", name) &&
           X509_set_issuer_name(certificate, subject) == 1 &&
           add_extensions(certificate, certificate, extensions);
  return sign(certificate, key, ok);
}

sfm_certificate *sfm_certificate_new_endorsement(sfm_certificate *authority, sfm_key *authority_key,
                                                 sfm_certificate *successor) {
  static const extension_text extensions[] = {
      {NID_basic_constraints, "critical,CA:TRUE,pathlen:0"},
      {NID_key_usage, "critical,keyCertSign"},
      {NID_subject_key_identifier, "hash"},
      {NID_authority_key_identifier, "keyid:always"},
      {0, NULL},
  };
  int64_t starts, ends;
  if (!sfm_certificate_dates(successor, &starts, &ends)) return NULL;
  X509 *certificate = new_certificate(X509_get0_pubkey(successor), starts, ends);
  int ok = certificate &&
           X509_set_subject_name(certificate, X509_get_subject_name(successor)) == 1 &&
           X509_set_issuer_name(certificate, X509_get_subject_name(authority)) == 1 &&
           add_extensions(certificate, authority, extensions);
  return sign(certificate, authority_key, ok);
}

sfm_certificate *sfm_certificate_new_leaf(sfm_certificate *authority, sfm_key *authority_key,
                                          sfm_key *key, const char *name, const char *uri,
                                          int64_t starts, int64_t ends) {
  static const extension_text extensions[] = {
      {NID_basic_constraints, "critical,CA:FALSE"},
      {NID_key_usage, "critical,digitalSignature"},
      {NID_ext_key_usage, "serverAuth,clientAuth"},
      // Strict verifiers, such as Python's, require both identifiers.
      {NID_subject_key_identifier, "hash"},
      {NID_authority_key_identifier, "keyid:always"},
      {0, NULL},
  };
  X509 *certificate = new_certificate(key, starts, ends);
  X509_EXTENSION *names = uri_extension(uri);
  int ok = certificate && names && add_name(X509_get_subject_name(certificate), "CN", name) &&
           X509_set_issuer_name(certificate, X509_get_subject_name(authority)) == 1 &&
           X509_add_ext(certificate, names, -1) == 1 &&
           add_extensions(certificate, authority, extensions);
  X509_EXTENSION_free(names);
  return sign(certificate, authority_key, ok);
}

uint8_t *sfm_certificate_der(sfm_certificate *certificate, size_t *count) {
  uint8_t *der = NULL;
  int length = i2d_X509(certificate, &der);
  *count = length > 0 ? (size_t)length : 0;
  ERR_clear_error();
  return length > 0 ? der : NULL;
}

uint8_t *sfm_certificate_pem(sfm_certificate *certificate, size_t *count) {
  BIO *bio = BIO_new(BIO_s_mem());
  return written(bio, bio && PEM_write_bio_X509(bio, certificate) == 1, count);
}

sfm_key *sfm_certificate_key(sfm_certificate *certificate) {
  EVP_PKEY *key = X509_get_pubkey(certificate);
  ERR_clear_error();
  return key;
}

const uint8_t *sfm_certificate_serial(sfm_certificate *certificate, size_t *count) {
  const ASN1_INTEGER *serial = X509_get0_serialNumber(certificate);
  *count = (size_t)ASN1_STRING_length(serial);
  return ASN1_STRING_get0_data(serial);
}

static int seconds_of(const ASN1_TIME *time, int64_t *seconds) {
  struct tm parts;
  if (ASN1_TIME_to_tm(time, &parts) != 1) return 0;
  *seconds = (int64_t)timegm(&parts);
  return 1;
}

int sfm_certificate_dates(sfm_certificate *certificate, int64_t *starts, int64_t *ends) {
  int ok = seconds_of(X509_get0_notBefore(certificate), starts) &&
           seconds_of(X509_get0_notAfter(certificate), ends);
  ERR_clear_error();
  return ok;
}

int sfm_certificate_is_authority(sfm_certificate *certificate) {
  uint32_t flags = X509_get_extension_flags(certificate);
  ERR_clear_error();
  return (flags & (EXFLAG_CA | EXFLAG_INVALID)) == EXFLAG_CA;
}

int sfm_certificate_has_key(sfm_certificate *certificate, sfm_key *key) {
  EVP_PKEY *own = X509_get0_pubkey(certificate);
  int equal = own && EVP_PKEY_eq(own, key) == 1;
  ERR_clear_error();
  return equal;
}

int sfm_certificate_is_signed_by(sfm_certificate *certificate, sfm_certificate *authority) {
  EVP_PKEY *key = X509_get0_pubkey(authority);
  int ok = key && is_ecdsa_with_sha2(X509_get_signature_nid(certificate)) &&
           X509_verify(certificate, key) == 1;
  ERR_clear_error();
  return ok;
}

int sfm_certificate_uri(sfm_certificate *certificate, char *uri, size_t capacity, int *others) {
  GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
  int length = only_uri(names, uri, capacity, others);
  GENERAL_NAMES_free(names);
  ERR_clear_error();
  return length;
}

// MARK: requests

uint8_t *sfm_request_new(sfm_key *key, const char *name, const char *uri, size_t *count) {
  X509_REQ *request = X509_REQ_new();
  STACK_OF(X509_EXTENSION) *extensions = sk_X509_EXTENSION_new_null();
  X509_EXTENSION *names = uri_extension(uri);
  int ok = request && extensions && names && sk_X509_EXTENSION_push(extensions, names) > 0;
  // The stack owns it now.
  if (ok) names = NULL;
  ok = ok && X509_REQ_set_version(request, X509_REQ_VERSION_1) == 1 &&
       add_name(X509_REQ_get_subject_name(request), "CN", name) &&
       X509_REQ_set_pubkey(request, key) == 1 &&
       X509_REQ_add_extensions(request, extensions) == 1 &&
       X509_REQ_sign(request, key, EVP_sha256()) > 0;
  uint8_t *der = NULL;
  int length = ok ? i2d_X509_REQ(request, &der) : 0;
  *count = length > 0 ? (size_t)length : 0;
  X509_EXTENSION_free(names);
  sk_X509_EXTENSION_pop_free(extensions, X509_EXTENSION_free);
  X509_REQ_free(request);
  ERR_clear_error();
  return length > 0 ? der : NULL;
}

// Reads the requested URI. Everything else that the request asks for is ignored.
static int requested_uri(X509_REQ *request, char *uri, size_t capacity) {
  // Otherwise OpenSSL would also accept extensions in Microsoft's own attribute.
  if (X509_REQ_get_attr_by_NID(request, NID_ext_req, -1) < 0) return 0;
  STACK_OF(X509_EXTENSION) *extensions = X509_REQ_get_extensions(request);
  GENERAL_NAMES *names = X509V3_get_d2i(extensions, NID_subject_alt_name, NULL, NULL);
  int length = only_uri(names, uri, capacity, NULL);
  GENERAL_NAMES_free(names);
  sk_X509_EXTENSION_pop_free(extensions, X509_EXTENSION_free);
  return length;
}

static int check_request(X509_REQ *request, char *uri, size_t capacity) {
  EVP_PKEY *key = X509_REQ_get0_pubkey(request);
  if (!key || X509_REQ_get_version(request) != X509_REQ_VERSION_1) return SFM_REQUEST_UNREADABLE;
  if (!is_p256(key)) return SFM_REQUEST_NOT_P256;
  if (!is_ecdsa_with_sha2(X509_REQ_get_signature_nid(request)) ||
      X509_REQ_verify(request, key) != 1)
    return SFM_REQUEST_WRONG_SIGNATURE;
  return requested_uri(request, uri, capacity) ? SFM_REQUEST_GOOD : SFM_REQUEST_NO_URI;
}

int sfm_request_read(const uint8_t *der, size_t count, sfm_key **key, char *uri, size_t capacity) {
  *key = NULL;
  if (!der || count == 0 || count > maximum_bytes) return SFM_REQUEST_UNREADABLE;
  const uint8_t *next = der;
  X509_REQ *request = d2i_X509_REQ(NULL, &next, (long)count);
  int result = request && next == der + count ? check_request(request, uri, capacity)
                                              : SFM_REQUEST_UNREADABLE;
  // Takes a reference, because the request is freed.
  if (result == SFM_REQUEST_GOOD) *key = X509_REQ_get_pubkey(request);
  X509_REQ_free(request);
  ERR_clear_error();
  return result;
}
