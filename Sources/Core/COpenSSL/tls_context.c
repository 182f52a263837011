#include "tls_context.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <stdlib.h>

enum { session_seconds = 3600 };

void tls_explain(char *text, size_t capacity, const char *fallback) {
  unsigned long code = ERR_peek_last_error();
  if (code == 0) {
    snprintf(text, capacity, "%s", fallback);
  } else {
    const char *reason = ERR_reason_error_string(code);
    snprintf(text, capacity, "%s", reason ? reason : fallback);
  }
  ERR_clear_error();
}

static int use_certificate_chain(SSL_CTX *context, const char *pem) {
  BIO *bio = BIO_new_mem_buf(pem, -1);
  if (!bio) return 0;
  X509 *leaf = PEM_read_bio_X509(bio, NULL, NULL, NULL);
  int ok = leaf && SSL_CTX_use_certificate(context, leaf) == 1;
  X509_free(leaf);
  X509 *next;
  while (ok && (next = PEM_read_bio_X509(bio, NULL, NULL, NULL))) {
    // On success the context owns the certificate.
    if (SSL_CTX_add0_chain_cert(context, next) != 1) {
      X509_free(next);
      ok = 0;
    }
  }
  BIO_free(bio);
  ERR_clear_error();
  return ok;
}

static int use_key(SSL_CTX *context, const char *pem) {
  BIO *bio = BIO_new_mem_buf(pem, -1);
  if (!bio) return 0;
  EVP_PKEY *key = PEM_read_bio_PrivateKey(bio, NULL, NULL, NULL);
  int ok = key && SSL_CTX_use_PrivateKey(context, key) == 1 &&
           SSL_CTX_check_private_key(context) == 1;
  EVP_PKEY_free(key);
  BIO_free(bio);
  return ok;
}

static int trust(SSL_CTX *context, const char *pem, int server) {
  BIO *bio = BIO_new_mem_buf(pem, -1);
  if (!bio) return 0;
  X509_STORE *store = SSL_CTX_get_cert_store(context);
  int count = 0;
  X509 *authority;
  while ((authority = PEM_read_bio_X509(bio, NULL, NULL, NULL))) {
    if (X509_STORE_add_cert(store, authority) == 1) count++;
    if (server) SSL_CTX_add_client_CA(context, authority);
    X509_free(authority);
  }
  BIO_free(bio);
  ERR_clear_error();
  return count > 0;
}

// After a long downtime a member knows only an authority that has expired. The member needs it to
// recognize the successor, and to get a new certificate. All other certificates must be valid.
static int accept_expired_anchor(int is_valid, X509_STORE_CTX *store) {
  int depth = X509_STORE_CTX_get_error_depth(store);
  if (is_valid || X509_STORE_CTX_get_error(store) != X509_V_ERR_CERT_HAS_EXPIRED || depth != 2 ||
      depth < X509_STORE_CTX_get_num_untrusted(store)) {
    return is_valid;
  }
  X509_STORE_CTX_set_error(store, X509_V_OK);
  return 1;
}

sfm_tls_context *sfm_tls_context_new(int server, const char *certificate_pem, const char *key_pem,
                                     const char *authority_pem, int verify, char *error,
                                     size_t error_capacity) {
  tls_set_up();
  ERR_clear_error();
  sfm_tls_context *self = calloc(1, sizeof *self);
  SSL_CTX *context = SSL_CTX_new(server ? TLS_server_method() : TLS_client_method());
  if (!self || !context) {
    snprintf(error, error_capacity, "out of memory");
    goto failed;
  }
  self->context = context;
  static uint64_t last_number;
  self->number = __atomic_add_fetch(&last_number, 1, __ATOMIC_RELAXED);
  if (!SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION) ||
      !SSL_CTX_set_ciphersuites(context, "TLS_AES_256_GCM_SHA384:TLS_AES_128_GCM_SHA256")) {
    tls_explain(error, error_capacity, "TLS 1.3 is not available");
    goto failed;
  }
  if (certificate_pem && !use_certificate_chain(context, certificate_pem)) {
    tls_explain(error, error_capacity, "the certificate cannot be read");
    goto failed;
  }
  if (key_pem && !use_key(context, key_pem)) {
    tls_explain(error, error_capacity,
            "the private key cannot be read or does not fit the certificate");
    goto failed;
  }
  if (!trust(context, authority_pem, server)) {
    tls_explain(error, error_capacity, "the certificate authority's certificate cannot be read");
    goto failed;
  }
  int mode = SSL_VERIFY_PEER;
  if (server && verify == SFM_TLS_VERIFY_REQUIRED) mode |= SSL_VERIFY_FAIL_IF_NO_PEER_CERT;
  SSL_CTX_set_verify(context, mode, server || certificate_pem ? NULL : accept_expired_anchor);
  SSL_CTX_set_verify_depth(context, 2);
  // socket_write keeps what the socket does not accept, so no write is partial.
  SSL_CTX_set_mode(context, SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER | SSL_MODE_RELEASE_BUFFERS);
  SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION);
  SSL_CTX_set_timeout(context, session_seconds);
  if (server) {
    // Tickets contain the session, encrypted with keys of this context. New certificates or
    // authorities need a new context, which cannot decrypt older tickets.
    static const unsigned char name[] = "sfmedir";
    SSL_CTX_set_session_id_context(context, name, sizeof name - 1);
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_num_tickets(context, 1);
  } else {
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_CLIENT | SSL_SESS_CACHE_NO_INTERNAL);
    SSL_CTX_sess_set_new_cb(context, tls_keep_session);
  }
  ERR_clear_error();
  return self;
failed:
  if (self) self->context = context;
  if (!self) SSL_CTX_free(context);
  sfm_tls_context_free(self);
  return NULL;
}

int sfm_tls_context_allow_foreign(sfm_tls_context *self) {
  SSL_CTX_set_verify_depth(self->context, 6);
  SSL_CTX_set_options(self->context, SSL_OP_NO_TICKET);
  SSL_CTX_set_num_tickets(self->context, 0);
  SSL_CTX_set_session_cache_mode(self->context, SSL_SESS_CACHE_OFF);
  return SSL_CTX_set_min_proto_version(self->context, TLS1_2_VERSION) &&
         SSL_CTX_set_cipher_list(self->context, "ECDHE+AESGCM");
}

void sfm_tls_context_free(sfm_tls_context *self) {
  if (!self) return;
  SSL_CTX_free(self->context);
  free(self);
}
