// P-256 keys, X.509 certificates and PKCS #10 requests for the Swift module Enrollment.
#ifndef SFM_CERTIFICATES_H
#define SFM_CERTIFICATES_H

#include <stddef.h>
#include <stdint.h>

/// OpenSSL's own types. They are immutable once they are created, so threads may share them.
typedef struct evp_pkey_st sfm_key;
typedef struct x509_st sfm_certificate;

/// Wipes and frees bytes that a function below returned together with their count.
void sfm_bytes_free(uint8_t *_Nullable bytes, size_t count);

// Keys. A key is a pair, or only a public key, for instance that of a certificate request.

/// Creates a key pair. Returns NULL if there is no memory or entropy.
sfm_key *_Nullable sfm_key_new(void);
/// Returns the key pair with this private scalar; NULL if P-256 has no such key.
sfm_key *_Nullable sfm_key_from_scalar(const uint8_t *_Nonnull scalar32);
/// Returns NULL if the text has no P-256 private key, or if the passphrase does not open it.
sfm_key *_Nullable sfm_key_from_pem(const char *_Nonnull pem, const uint8_t *_Nullable passphrase,
                                    size_t passphrase_count);
void sfm_key_free(sfm_key *_Nullable key);
/// Returns 0 if the key has no private part.
int sfm_key_scalar(sfm_key *_Nonnull key, uint8_t *_Nonnull scalar32);
/// Returns the private key as PKCS #8 in PEM, without a final line feed or zero byte.
uint8_t *_Nullable sfm_key_pem(sfm_key *_Nonnull key, size_t *_Nonnull count);
/// The same, encrypted with AES-256 under a key from PBKDF2-HMAC-SHA256 (RFC 8018).
uint8_t *_Nullable sfm_key_encrypted_pem(sfm_key *_Nonnull key, const uint8_t *_Nonnull passphrase,
                                         size_t passphrase_count, size_t *_Nonnull count);
/// Writes the SHA-256 of the public key, an uncompressed point. Returns 0 on failure.
int sfm_key_digest(sfm_key *_Nonnull key, uint8_t *_Nonnull digest32);
/// Returns the uncompressed public point. Free it with sfm_bytes_free.
uint8_t *_Nullable sfm_key_point(sfm_key *_Nonnull key, size_t *_Nonnull count);
/// Returns 1 if the public keys are equal.
int sfm_key_equal(sfm_key *_Nonnull left, sfm_key *_Nonnull right);
/// Signs with ECDSA and SHA-256. Returns the size of the DER signature, at most 72 bytes; 0 on
/// failure.
size_t sfm_key_sign(sfm_key *_Nonnull key, const void *_Nullable bytes, size_t count,
                    uint8_t *_Nonnull signature72);
/// Returns 1 if this key made `signature` for `bytes`.
int sfm_key_verify(sfm_key *_Nonnull key, const void *_Nullable bytes, size_t count,
                   const uint8_t *_Nullable signature, size_t signature_count);

// Certificates. Times are seconds since 1970.

/// Returns NULL if the bytes are not exactly one certificate.
sfm_certificate *_Nullable sfm_certificate_from_der(const uint8_t *_Nullable der, size_t count);
/// Returns NULL if the text is not exactly one PEM block with a certificate.
sfm_certificate *_Nullable sfm_certificate_from_pem(const char *_Nonnull pem);
/// Creates the self-signed certificate of an authority that signs leaves and its successor.
/// Returns NULL on failure.
sfm_certificate *_Nullable sfm_certificate_new_authority(sfm_key *_Nonnull key,
                                                         const char *_Nonnull organization,
                                                         const char *_Nonnull name, int64_t starts,
                                                         int64_t ends);
/// Creates a certificate with the successor's name and key, signed with the authority's key.
/// Returns NULL on failure.
sfm_certificate *_Nullable sfm_certificate_new_endorsement(sfm_certificate *_Nonnull authority,
                                                           sfm_key *_Nonnull authority_key,
                                                           sfm_certificate *_Nonnull successor);
/// Creates a leaf certificate for TLS clients and servers, signed with the authority's key. Returns
/// NULL on failure.
sfm_certificate *_Nullable sfm_certificate_new_leaf(sfm_certificate *_Nonnull authority,
                                                    sfm_key *_Nonnull authority_key,
                                                    sfm_key *_Nonnull key,
                                                    const char *_Nonnull name,
                                                    const char *_Nonnull uri, int64_t starts,
                                                    int64_t ends);
void sfm_certificate_free(sfm_certificate *_Nullable certificate);
uint8_t *_Nullable sfm_certificate_der(sfm_certificate *_Nonnull certificate,
                                       size_t *_Nonnull count);
/// Returns PEM without a final line feed or zero byte.
uint8_t *_Nullable sfm_certificate_pem(sfm_certificate *_Nonnull certificate,
                                       size_t *_Nonnull count);
/// Returns the public key, which the caller frees; NULL if it cannot be read.
sfm_key *_Nullable sfm_certificate_key(sfm_certificate *_Nonnull certificate);
/// Returns the serial number, big-endian. The certificate owns the bytes.
const uint8_t *_Nullable sfm_certificate_serial(sfm_certificate *_Nonnull certificate,
                                                size_t *_Nonnull count);
/// Returns 0 if the dates cannot be read.
int sfm_certificate_dates(sfm_certificate *_Nonnull certificate, int64_t *_Nonnull starts,
                          int64_t *_Nonnull ends);
/// Returns 1 if the basic constraints mark an authority.
int sfm_certificate_is_authority(sfm_certificate *_Nonnull certificate);
/// Returns 1 if the certificate belongs to the public key of `key`.
int sfm_certificate_has_key(sfm_certificate *_Nonnull certificate, sfm_key *_Nonnull key);
/// Returns 1 if the key of `authority` signed it with ECDSA and SHA-2.
int sfm_certificate_is_signed_by(sfm_certificate *_Nonnull certificate,
                                 sfm_certificate *_Nonnull authority);
/// Copies the URI in the subject alternative names, with a final zero byte. Returns its length; 0
/// if there is not exactly one URI, if it contains a zero byte, or if it does not fit. `others` is
/// set to the number of other names.
int sfm_certificate_uri(sfm_certificate *_Nonnull certificate, char *_Nonnull uri, size_t capacity,
                        int *_Nullable others);

// Certificate requests.

enum {
  SFM_REQUEST_GOOD = 0,
  /// Not PKCS #10, version 1, or with a key that OpenSSL cannot read.
  SFM_REQUEST_UNREADABLE = 1,
  SFM_REQUEST_NOT_P256 = 2,
  /// It is not signed by its own key with ECDSA and SHA-2.
  SFM_REQUEST_WRONG_SIGNATURE = 3,
  /// `sfm_certificate_uri` would return 0.
  SFM_REQUEST_NO_URI = 4,
};

/// Creates a request for one URI, in DER and signed with `key`. Returns NULL on failure.
uint8_t *_Nullable sfm_request_new(sfm_key *_Nonnull key, const char *_Nonnull name,
                                   const char *_Nonnull uri, size_t *_Nonnull count);
/// Reads an untrusted request. If it returns SFM_REQUEST_GOOD, `key` is the request's public key,
/// which the caller frees.
int sfm_request_read(const uint8_t *_Nullable der, size_t count, sfm_key *_Nullable *_Nonnull key,
                     char *_Nonnull uri, size_t capacity);

#endif
