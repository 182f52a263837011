#include "sfm_syslog.h"

#include <errno.h>
#include <linux/sockios.h>
#include <netdb.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

// A receiver may refuse the client's certificate after the handshake. It gets this time to do so.
enum { quiet_milliseconds = 250 };

static int64_t now(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return (int64_t)time.tv_sec * 1000 + time.tv_nsec / 1000000;
}

static int await(int descriptor, short events, int64_t deadline) {
  struct pollfd entry = {.fd = descriptor, .events = events};
  for (int64_t left; (left = deadline - now()) > 0;) {
    int count = poll(&entry, 1, (int)left);
    if (count >= 0 || errno != EINTR) return count > 0;
  }
  return 0;
}

// Waits until a TLS operation with this result can be repeated.
static int can_retry(SSL *tls, int result, int64_t deadline) {
  int error = SSL_get_error(tls, result);
  if (error != SSL_ERROR_WANT_READ && error != SSL_ERROR_WANT_WRITE) return 0;
  return await(SSL_get_fd(tls), error == SSL_ERROR_WANT_READ ? POLLIN : POLLOUT, deadline);
}

static int connect_to(const char *host, const char *port, int64_t deadline) {
  struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *all;
  if (getaddrinfo(host, port, &hints, &all)) return -1;
  int descriptor = -1;
  for (struct addrinfo *next = all; next && descriptor < 0; next = next->ai_next) {
    descriptor = socket(next->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (descriptor < 0) continue;
    int error = connect(descriptor, next->ai_addr, next->ai_addrlen) ? errno : 0;
    socklen_t size = sizeof error;
    // Leave half of the time for the other addresses.
    if (error == EINPROGRESS && await(descriptor, POLLOUT, (now() + deadline) / 2))
      getsockopt(descriptor, SOL_SOCKET, SO_ERROR, &error, &size);
    if (error) {
      close(descriptor);
      descriptor = -1;
    }
  }
  freeaddrinfo(all);
  return descriptor;
}

// Returns the TLS error that ends a wait for input. A receiver sends no data.
static int read_until(SSL *tls, int64_t deadline) {
  char byte;
  int result;
  while ((result = SSL_read(tls, &byte, 1)) <= 0 && can_retry(tls, result, deadline)) continue;
  return SSL_get_error(tls, result);
}

// Returns NULL, or the step that failed.
static const char *deliver(SSL *tls, const void *bytes, size_t count, int64_t deadline) {
  int result, unacknowledged;
  size_t written;
  while ((result = SSL_connect(tls)) != 1)
    if (!can_retry(tls, result, deadline)) return "the handshake failed";
  while ((result = SSL_write_ex(tls, bytes, count, &written)) != 1)
    if (!can_retry(tls, result, deadline)) return "sending failed";
  // Syslog has no acknowledgements. An orderly close in answer to ours replaces them.
  do {
    if (read_until(tls, now() + quiet_milliseconds) != SSL_ERROR_WANT_READ)
      return "the receiver closed the connection";
    if (now() > deadline || ioctl(SSL_get_fd(tls), SIOCOUTQ, &unacknowledged))
      return "the receiver does not read";
  } while (unacknowledged);
  while ((result = SSL_shutdown(tls)) < 0)
    if (!can_retry(tls, result, deadline)) return "closing failed";
  shutdown(SSL_get_fd(tls), SHUT_WR);
  return read_until(tls, deadline) == SSL_ERROR_ZERO_RETURN ? NULL : "the receiver did not confirm";
}

static SSL *make_tls(const char *server_name, const char *authority_file,
                     const char *certificate_file, const char *key_file) {
  SSL_CTX *context = SSL_CTX_new(TLS_client_method());
  if (!context) return NULL;
  SSL_CTX_set_verify(context, SSL_VERIFY_PEER, NULL);
  SSL_CTX_set_options(context, SSL_OP_IGNORE_UNEXPECTED_EOF | SSL_OP_NO_RENEGOTIATION);
  // Never ask for a passphrase on the terminal.
  SSL_CTX_set_default_passwd_cb_userdata(context, "");
  X509_VERIFY_PARAM *checks = SSL_CTX_get0_param(context);
  int is_address = X509_VERIFY_PARAM_set1_ip_asc(checks, server_name);
  int is_ready = *server_name && SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION) &&
                 (is_address || X509_VERIFY_PARAM_set1_host(checks, server_name, 0)) &&
                 SSL_CTX_load_verify_file(context, authority_file);
  if (is_ready && certificate_file)
    is_ready = SSL_CTX_use_certificate_chain_file(context, certificate_file) == 1 &&
               SSL_CTX_use_PrivateKey_file(context, key_file, SSL_FILETYPE_PEM) == 1;
  SSL *tls = is_ready ? SSL_new(context) : NULL;
  if (tls && !is_address) SSL_set_tlsext_host_name(tls, server_name);
  SSL_CTX_free(context);
  return tls;
}

int sfm_syslog_send(const char *host, const char *port, const char *server_name,
                    const char *authority_file, const char *certificate_file, const char *key_file,
                    const void *bytes, size_t count, int timeout_milliseconds, char *reason,
                    size_t capacity) {
  int64_t deadline = now() + timeout_milliseconds;
  ERR_clear_error();
  SSL *tls = make_tls(server_name, authority_file, certificate_file, key_file);
  int descriptor = tls ? connect_to(host, port, deadline) : -1;
  const char *step = tls ? "cannot connect" : "cannot load authority, certificate or key";
  if (descriptor >= 0 && SSL_set_fd(tls, descriptor)) step = deliver(tls, bytes, count, deadline);
  if (step) {
    long verified = tls ? SSL_get_verify_result(tls) : X509_V_OK;
    const char *cause = verified != X509_V_OK ? X509_verify_cert_error_string(verified)
                                              : ERR_reason_error_string(ERR_peek_last_error());
    snprintf(reason, capacity, "%s%s%s", step, cause ? ": " : "", cause ? cause : "");
  }
  SSL_free(tls);
  if (descriptor >= 0) close(descriptor);
  ERR_clear_error();
  return !step;
}
