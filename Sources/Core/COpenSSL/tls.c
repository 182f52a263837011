#include "sfm_tls.h"

#include "sfm_certificates.h"
#include "tls_context.h"

#include <openssl/crypto.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

enum {
  // One recv(2) takes many records. The buffer exists only during a read and while the connection
  // is busy.
  input_bytes = 128 << 10,
  records_a_key = 1 << 23,
  maximum_unsent_bytes = 1 << 20,
};

struct sfm_tls_session {
  SSL_SESSION *session;
  // The context of the session. A context with other certificates does not resume it.
  uint64_t context_number;
};

struct sfm_tls {
  SSL *ssl;
  int server;
  int descriptor;
  // The last recv(2) did not fill the buffer, so the socket was empty.
  int drained;
  sfm_tls_session *session;
  uint64_t context_number;
  // How many more records OpenSSL writes in this call, and whether the caller sends more at once.
  // If either is true, the kernel holds back its last segment until it is full.
  size_t records_left;
  size_t records;
  int more;
  int broken;
  // Received bytes that are not decrypted yet: many records of one recv(2). OpenSSL's own
  // read-ahead is slower, because it moves all remaining bytes at the beginning of each record.
  uint8_t *input;
  size_t input_start, input_end;
  int keeps_input;
  // Encrypted bytes that the socket has not accepted.
  uint8_t *unsent;
  size_t unsent_start, unsent_count, unsent_capacity;
};

static BIO_METHOD *socket_method;
static int stream_index = -1;
static pthread_once_t once = PTHREAD_ONCE_INIT;

// Returns 1 if all bytes were sent, 0 if the socket is full, and -1 if it is broken.
static int send_some(int descriptor, const uint8_t *bytes, size_t count, int flags, size_t *sent) {
  *sent = 0;
  while (*sent < count) {
    ssize_t taken = send(descriptor, bytes + *sent, count - *sent, MSG_NOSIGNAL | flags);
    if (taken >= 0) {
      *sent += (size_t)taken;
    } else if (errno == EAGAIN || errno == EWOULDBLOCK) {
      return 0;
    } else if (errno != EINTR) {
      return -1;
    }
  }
  return 1;
}

static int keep_unsent(sfm_tls *self, const uint8_t *bytes, size_t count) {
  if (count == 0) return 1;
  // Callers encrypt far less at once. The limit stops a peer that requests key updates and does not
  // read the answers.
  if (self->unsent_count + count > maximum_unsent_bytes) return 0;
  size_t end = self->unsent_start + self->unsent_count;
  if (count > self->unsent_capacity - end) {
    size_t capacity = 2 * (self->unsent_count + count);
    uint8_t *kept = malloc(capacity);
    if (!kept) return 0;
    if (self->unsent_count) memcpy(kept, self->unsent + self->unsent_start, self->unsent_count);
    free(self->unsent);
    self->unsent = kept;
    self->unsent_capacity = capacity;
    self->unsent_start = 0;
    end = self->unsent_count;
  }
  memcpy(self->unsent + end, bytes, count);
  self->unsent_count += count;
  return 1;
}

// Sends a record directly from OpenSSL's buffer and keeps only what the socket does not accept.
// Always succeeds for OpenSSL; the next sfm_tls_send reports a broken socket.
static int socket_write(BIO *bio, const char *bytes, size_t count, size_t *written) {
  sfm_tls *self = BIO_get_data(bio);
  BIO_clear_retry_flags(bio);
  *written = count;
  if (self->records_left) self->records_left--;
  if (self->broken) return 1;
  size_t sent = 0;
  if (!self->unsent_count) {
    int flags = self->records_left || self->more ? MSG_MORE : 0;
    if (send_some(self->descriptor, (const uint8_t *)bytes, count, flags, &sent) < 0)
      self->broken = 1;
  }
  if (!self->broken && !keep_unsent(self, (const uint8_t *)bytes + sent, count - sent))
    self->broken = 1;
  return 1;
}

// Fills the empty input buffer. Returns 1 if bytes arrived, 0 if there are none, -1 if the peer has
// closed, and -2 if the socket is broken.
static int receive(sfm_tls *self) {
  if (self->drained) return 0;
  if (!self->input && !(self->input = malloc(input_bytes))) return -2;
  ssize_t count;
  do {
    count = recv(self->descriptor, self->input, input_bytes, 0);
  } while (count < 0 && errno == EINTR);
  if (count < 0) return errno == EAGAIN || errno == EWOULDBLOCK ? 0 : -2;
  if (count == 0) return -1;
  self->drained = (size_t)count < input_bytes;
  self->input_start = 0;
  self->input_end = (size_t)count;
  return 1;
}

static int socket_read(BIO *bio, char *bytes, size_t capacity, size_t *got) {
  sfm_tls *self = BIO_get_data(bio);
  BIO_clear_retry_flags(bio);
  if (self->input_start == self->input_end) {
    int state = receive(self);
    if (state == 0) BIO_set_retry_read(bio);
    if (state == -1) BIO_set_flags(bio, BIO_FLAGS_IN_EOF);
    if (state != 1) return 0;
  }
  size_t left = self->input_end - self->input_start;
  *got = capacity < left ? capacity : left;
  memcpy(bytes, self->input + self->input_start, *got);
  self->input_start += *got;
  return 1;
}

// Frees the empty input buffer of an idle connection.
static void release_input(sfm_tls *self) {
  if (self->keeps_input || self->input_start < self->input_end) return;
  free(self->input);
  self->input = NULL;
}

static long socket_control(BIO *bio, int command, long argument, void *pointer) {
  (void)argument;
  (void)pointer;
  switch (command) {
    case BIO_CTRL_FLUSH: return 1;
    case BIO_CTRL_EOF: return BIO_test_flags(bio, BIO_FLAGS_IN_EOF) != 0;
    default: return 0;
  }
}

static void set_up_once(void) {
  stream_index = SSL_get_ex_new_index(0, NULL, NULL, NULL, NULL);
  int type = BIO_get_new_index() | BIO_TYPE_SOURCE_SINK | BIO_TYPE_DESCRIPTOR;
  socket_method = BIO_meth_new(type, "sfmedir socket");
  if (!socket_method) return;
  BIO_meth_set_write_ex(socket_method, socket_write);
  BIO_meth_set_read_ex(socket_method, socket_read);
  BIO_meth_set_ctrl(socket_method, socket_control);
}

void tls_set_up(void) { pthread_once(&once, set_up_once); }

sfm_tls_session *sfm_tls_session_new(void) { return calloc(1, sizeof(sfm_tls_session)); }

void sfm_tls_session_free(sfm_tls_session *self) {
  if (!self) return;
  SSL_SESSION_free(self->session);
  free(self);
}

int tls_keep_session(SSL *ssl, SSL_SESSION *session) {
  sfm_tls *self = SSL_get_ex_data(ssl, stream_index);
  if (!self || !self->session) return 0;
  SSL_SESSION_free(self->session->session);
  self->session->session = session;
  self->session->context_number = self->context_number;
  return 1;
}

sfm_tls *sfm_tls_new(sfm_tls_context *context, int descriptor, sfm_tls_session *session) {
  sfm_tls *self = calloc(1, sizeof *self);
  if (!self) return NULL;
  self->descriptor = descriptor;
  self->session = session;
  self->context_number = context->number;
  self->ssl = SSL_new(context->context);
  BIO *bio = self->ssl && socket_method ? BIO_new(socket_method) : NULL;
  if (!bio || SSL_set_ex_data(self->ssl, stream_index, self) != 1) {
    BIO_free(bio);
    SSL_free(self->ssl);
    free(self);
    return NULL;
  }
  BIO_set_data(bio, self);
  BIO_set_init(bio, 1);
  SSL_set_bio(self->ssl, bio, bio);
  self->server = SSL_CTX_get_ssl_method(context->context) == TLS_server_method();
  if (self->server) {
    SSL_set_accept_state(self->ssl);
    return self;
  }
  SSL_set_connect_state(self->ssl);
  if (session && session->session) {
    if (session->context_number == context->number) SSL_set_session(self->ssl, session->session);
    // Use each ticket once. An observer could link two connections that send the same one.
    SSL_SESSION_free(session->session);
    session->session = NULL;
  }
  return self;
}

void sfm_tls_free(sfm_tls *self) {
  if (!self) return;
  // Otherwise OpenSSL regards the session as broken and never resumes it.
  if (SSL_is_init_finished(self->ssl))
    SSL_set_shutdown(self->ssl, SSL_SENT_SHUTDOWN | SSL_RECEIVED_SHUTDOWN);
  SSL_free(self->ssl);
  free(self->input);
  free(self->unsent);
  free(self);
}

static int code(sfm_tls *self, int value) {
  switch (SSL_get_error(self->ssl, value)) {
    case SSL_ERROR_WANT_READ: return SFM_TLS_WANT_READ;
    case SSL_ERROR_WANT_WRITE: return SFM_TLS_WANT_WRITE;
    case SSL_ERROR_ZERO_RETURN: return SFM_TLS_CLOSED;
    // A reset, or an end of file without close_notify. The protocol above detects truncation.
    case SSL_ERROR_SYSCALL: return SFM_TLS_CLOSED;
    default:
      return ERR_GET_REASON(ERR_peek_last_error()) == SSL_R_UNEXPECTED_EOF_WHILE_READING
                 ? SFM_TLS_CLOSED
                 : SFM_TLS_FAILED;
  }
}

int sfm_tls_handshake(sfm_tls *self) {
  ERR_clear_error();
  int value = SSL_do_handshake(self->ssl);
  int outcome = value == 1 ? 1 : code(self, value);
  release_input(self);
  // Also send the alert of a failed handshake.
  int sent = sfm_tls_send(self);
  if (outcome == SFM_TLS_WANT_READ && sent != 1) return sent;
  return outcome;
}

int sfm_tls_is_resumed(const sfm_tls *self) { return SSL_session_reused((SSL *)self->ssl); }

void sfm_tls_keep_buffers(sfm_tls *self, int keep) {
  self->keeps_input = keep;
  release_input(self);
  if (keep) {
    SSL_clear_mode(self->ssl, SSL_MODE_RELEASE_BUFFERS);
  } else {
    SSL_set_mode(self->ssl, SSL_MODE_RELEASE_BUFFERS);
    SSL_free_buffers(self->ssl);
  }
}

void sfm_tls_socket_is_readable(sfm_tls *self) { self->drained = 0; }

// ERR_clear_error visits all 16 slots, even if the queue is empty.
static void clear_errors(void) {
  if (ERR_peek_error()) ERR_clear_error();
}

long sfm_tls_read(sfm_tls *self, void *buffer, size_t capacity) {
  clear_errors();
  size_t got = 0;
  int value = SSL_read_ex(self->ssl, buffer, capacity, &got);
  if (value == 1) return (long)got;
  release_input(self);
  return code(self, value);
}

int sfm_tls_encrypt(sfm_tls *self, const void *buffer, size_t count, int more) {
  clear_errors();
  size_t taken = 0;
  self->records_left = (count + SSL3_RT_MAX_PLAIN_LENGTH - 1) / SSL3_RT_MAX_PLAIN_LENGTH;
  self->more = more;
  self->records += self->records_left;
  if (self->records >= records_a_key && SSL_version(self->ssl) >= TLS1_3_VERSION) {
    // A key must not encrypt more records (RFC 8446, section 5.5). Both sides change their keys.
    self->records = 0;
    SSL_key_update(self->ssl, SSL_KEY_UPDATE_REQUESTED);
  }
  int value = SSL_write_ex(self->ssl, buffer, count, &taken);
  self->records_left = 0;
  self->more = 0;
  return value == 1 ? 1 : code(self, value);
}

size_t sfm_tls_unsent(const sfm_tls *self) { return self->unsent_count; }

int sfm_tls_send(sfm_tls *self) {
  if (self->broken) return SFM_TLS_CLOSED;
  if (!self->unsent_count) return 1;
  size_t sent;
  const uint8_t *start = self->unsent + self->unsent_start;
  int state = send_some(self->descriptor, start, self->unsent_count, 0, &sent);
  self->unsent_start += sent;
  self->unsent_count -= sent;
  if (state < 0) self->broken = 1;
  if (state != 1) return state < 0 ? SFM_TLS_CLOSED : SFM_TLS_WANT_WRITE;
  free(self->unsent);
  self->unsent = NULL;
  self->unsent_start = 0;
  self->unsent_capacity = 0;
  return 1;
}

void sfm_tls_shutdown(sfm_tls *self) {
  ERR_clear_error();
  if (SSL_is_init_finished(self->ssl)) SSL_shutdown(self->ssl);
  sfm_tls_send(self);
  ERR_clear_error();
}

// OpenSSL does not check the peer's certificate again when it resumes a session. This checks the
// authority and the dates as a full handshake does.
static int is_still_valid(sfm_tls *self, X509 *certificate) {
  X509_STORE_CTX *check = X509_STORE_CTX_new();
  X509_STORE *store = SSL_CTX_get_cert_store(SSL_get_SSL_CTX(self->ssl));
  STACK_OF(X509) *chain = SSL_get_peer_cert_chain(self->ssl);
  int purpose = self->server ? X509_PURPOSE_SSL_CLIENT : X509_PURPOSE_SSL_SERVER;
  int valid = check && X509_STORE_CTX_init(check, store, certificate, chain) == 1 &&
              X509_STORE_CTX_set_purpose(check, purpose) == 1 && X509_verify_cert(check) == 1;
  X509_STORE_CTX_free(check);
  ERR_clear_error();
  return valid;
}

int sfm_tls_peer_uri(sfm_tls *self, char *uri, size_t capacity) {
  X509 *certificate = SSL_get1_peer_certificate(self->ssl);
  if (!certificate) return 0;
  if (SSL_session_reused(self->ssl) && !is_still_valid(self, certificate)) {
    X509_free(certificate);
    return -2;
  }
  int length = sfm_certificate_uri(certificate, uri, capacity, NULL);
  X509_free(certificate);
  return length > 0 ? length : -1;
}

int sfm_tls_peer_key(sfm_tls *self, uint8_t *digest32, int64_t *ends) {
  X509 *certificate = SSL_get0_peer_certificate(self->ssl);
  EVP_PKEY *key = certificate ? X509_get0_pubkey(certificate) : NULL;
  int64_t starts;
  return key && sfm_key_digest(key, digest32) && sfm_certificate_dates(certificate, &starts, ends);
}

int sfm_tls_peer_has_name(sfm_tls *self, const char *name) {
  X509 *certificate = SSL_get0_peer_certificate(self->ssl);
  return certificate && (X509_check_host(certificate, name, 0, 0, NULL) == 1 ||
                         X509_check_ip_asc(certificate, name, 0) == 1);
}

void sfm_tls_error(sfm_tls *self, char *text, size_t capacity) {
  long verification = self ? SSL_get_verify_result(self->ssl) : X509_V_OK;
  if (verification != X509_V_OK) {
    snprintf(text, capacity, "certificate refused: %s",
             X509_verify_cert_error_string(verification));
    ERR_clear_error();
    return;
  }
  tls_explain(text, capacity, "TLS failed");
}

// Event loops run until the process ends. OpenSSL must not free at exit what their threads still
// use.
__attribute__((constructor)) static void keep_openssl_until_the_end(void) {
  OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL);
}
