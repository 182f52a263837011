// Wraps OpenSSL 3's EVP functions for the Swift module Base.
// Functions that return int return 1 on success and 0 on failure. The caller owns all buffers.
#ifndef SFM_CRYPTO_H
#define SFM_CRYPTO_H

#include <stddef.h>
#include <stdint.h>

#if defined(__cplusplus)
extern "C" {
#endif

/// Incremental SHA-256, or MD5 for the checksums of S3. `sfm_digest_final` also frees the context.
typedef struct sfm_digest sfm_digest;
sfm_digest *_Nullable sfm_sha256_new(void);
sfm_digest *_Nullable sfm_md5_new(void);
int sfm_digest_update(sfm_digest *_Nonnull context, const void *_Nullable bytes, size_t count);
int sfm_digest_final(sfm_digest *_Nonnull context, uint8_t *_Nonnull digest32);
void sfm_digest_free(sfm_digest *_Nullable context);

/// Incremental HMAC-SHA256. `sfm_hmac_final` also frees the context.
typedef struct sfm_hmac sfm_hmac;
sfm_hmac *_Nullable sfm_hmac_new(const void *_Nullable key, size_t key_count);
int sfm_hmac_update(sfm_hmac *_Nonnull context, const void *_Nullable bytes, size_t count);
int sfm_hmac_final(sfm_hmac *_Nonnull context, uint8_t *_Nonnull mac32);
void sfm_hmac_free(sfm_hmac *_Nullable context);

/// HKDF-Expand with SHA-256 (RFC 5869), for at most 8160 bytes.
int sfm_hkdf_expand(const void *_Nullable key, size_t key_count, const void *_Nullable info,
                    size_t info_count, uint8_t *_Nullable output, size_t count);

/// Encrypts with AES-256-GCM, a 12-byte nonce and a 16-byte MAC. `input` and `output` may be the
/// same buffer.
int sfm_aes256gcm_seal(const uint8_t *_Nonnull key32, const uint8_t *_Nonnull nonce12,
                       const void *_Nullable aad, size_t aad_count, const void *_Nullable input,
                       size_t count, void *_Nullable output, uint8_t *_Nonnull mac16);
/// Returns 0 and fills `output` with zeros if the MAC is wrong.
int sfm_aes256gcm_open(const uint8_t *_Nonnull key32, const uint8_t *_Nonnull nonce12,
                       const void *_Nullable aad, size_t aad_count, const void *_Nullable input,
                       size_t count, void *_Nullable output, const uint8_t *_Nonnull mac16);
/// AES-256-GCM decryption of many messages with one key, which is expanded only once. Not
/// thread-safe.
typedef struct sfm_gcm sfm_gcm;
/// Returns NULL if there is no memory.
sfm_gcm *_Nullable sfm_gcm_new(const uint8_t *_Nonnull key32);
/// See `sfm_aes256gcm_open`.
int sfm_gcm_open(sfm_gcm *_Nonnull context, const uint8_t *_Nonnull nonce12,
                 const void *_Nullable aad, size_t aad_count, const void *_Nullable input,
                 size_t count, void *_Nullable output, const uint8_t *_Nonnull mac16);
void sfm_gcm_free(sfm_gcm *_Nullable context);
/// Incremental GMAC, which is AES-256-GCM without plain text. `sfm_gmac_final` also frees the
/// context.
typedef struct sfm_gmac sfm_gmac;
sfm_gmac *_Nullable sfm_gmac_new(const uint8_t *_Nonnull key32, const uint8_t *_Nonnull nonce12);
int sfm_gmac_update(sfm_gmac *_Nonnull context, const void *_Nullable bytes, size_t count);
int sfm_gmac_final(sfm_gmac *_Nonnull context, uint8_t *_Nonnull mac16);
void sfm_gmac_free(sfm_gmac *_Nullable context);
/// Encrypts or decrypts with AES-256-CTR; the key stream starts at `counter16`.
int sfm_aes256ctr(const uint8_t *_Nonnull key32, const uint8_t *_Nonnull counter16,
                  const void *_Nullable input, size_t count, void *_Nullable output);

/// Compares in constant time. Returns 1 if the bytes are equal.
int sfm_equal(const void *_Nullable left, const void *_Nullable right, size_t count);
/// Fills with zeros. The compiler cannot optimize this away.
void sfm_zero(void *_Nullable bytes, size_t count);

/// Allocates memory for a secret. It is locked, so that it is never swapped out, and excluded from
/// core files. Returns NULL if there is no memory.
void *_Nullable sfm_secret_new(size_t count);

/// Whether the system allowed this process to lock that memory.
int sfm_secrets_are_locked(void);

/// Overwrites the bytes and frees them.
void sfm_secret_free(void *_Nullable bytes, size_t count);

/// Fills with random bytes of the kernel. Aborts if the kernel returns an error.
void sfm_random(void *_Nullable bytes, size_t count);

#if defined(__cplusplus)
}
#endif
#endif
