// TLS 1.3 with OpenSSL for the Swift module Transport.
#ifndef SFM_TLS_H
#define SFM_TLS_H

#include <stddef.h>
#include <stdint.h>

typedef struct sfm_tls_context sfm_tls_context;
typedef struct sfm_tls sfm_tls;

enum {
  SFM_TLS_WANT_READ = -1,
  SFM_TLS_WANT_WRITE = -2,
  /// The peer closed the connection, with or without close_notify.
  SFM_TLS_CLOSED = -3,
  SFM_TLS_FAILED = -4,
};

/// Whether the peer needs a certificate.
enum {
  SFM_TLS_VERIFY_REQUIRED = 0,
  /// Server only: clients without a certificate may connect.
  SFM_TLS_VERIFY_OPTIONAL = 1,
};

/// A client's last session with one server, for resumption. Not thread-safe.
typedef struct sfm_tls_session sfm_tls_session;
sfm_tls_session *_Nullable sfm_tls_session_new(void);
void sfm_tls_session_free(sfm_tls_session *_Nullable session);

/// Certificate and key may be NULL for a client that has none yet. Returns NULL on failure and
/// writes the reason to `error`.
sfm_tls_context *_Nullable sfm_tls_context_new(int server, const char *_Nullable certificate_pem,
                                               const char *_Nullable key_pem,
                                               const char *_Nonnull authority_pem, int verify,
                                               char *_Nonnull error, size_t error_capacity);
/// Also allows TLS 1.2 with the ciphers of BCP 195, and longer chains. Sessions are not resumed.
/// Returns 0 on failure.
int sfm_tls_context_allow_foreign(sfm_tls_context *_Nonnull context);
void sfm_tls_context_free(sfm_tls_context *_Nullable context);

/// The caller still owns the descriptor and `session`, and must free them after the stream.
sfm_tls *_Nullable sfm_tls_new(sfm_tls_context *_Nonnull context, int descriptor,
                               sfm_tls_session *_Nullable session);
void sfm_tls_free(sfm_tls *_Nullable tls);
/// Continues the handshake and sends its output as far as the socket accepts it. Returns 1 when the
/// handshake is complete, or a negative code.
int sfm_tls_handshake(sfm_tls *_Nonnull tls);
/// Returns 1 if the handshake resumed an earlier session.
int sfm_tls_is_resumed(const sfm_tls *_Nonnull tls);
/// Sets whether buffers are kept between records. This is faster for busy connections and costs
/// memory for idle ones.
void sfm_tls_keep_buffers(sfm_tls *_Nonnull tls, int keep);
/// Notes that the socket may have data. After a read that emptied the socket, later reads do not
/// try again until this is called.
void sfm_tls_socket_is_readable(sfm_tls *_Nonnull tls);
/// Returns the number of bytes that were read, more than 0, or a negative code.
long sfm_tls_read(sfm_tls *_Nonnull tls, void *_Nonnull buffer, size_t capacity);
/// Encrypts all bytes, sends them as far as the socket accepts them, and keeps the rest. `more` is
/// 1 if the caller sends more at once. Returns 1 or a negative code.
int sfm_tls_encrypt(sfm_tls *_Nonnull tls, const void *_Nonnull buffer, size_t count, int more);
/// Returns the number of encrypted bytes that the socket has not accepted.
size_t sfm_tls_unsent(const sfm_tls *_Nonnull tls);
/// Sends the bytes that were kept. Returns 1 if none are left, SFM_TLS_WANT_WRITE if the socket is
/// full, or SFM_TLS_CLOSED.
int sfm_tls_send(sfm_tls *_Nonnull tls);
/// Tries to send close_notify.
void sfm_tls_shutdown(sfm_tls *_Nonnull tls);
/// Copies the URI in the subject alternative names of the peer's certificate and returns its
/// length. Returns 0 if the peer has no certificate, -1 if `sfm_certificate_uri` finds no URI, and
/// -2 if the session was resumed and the certificate is no longer valid.
int sfm_tls_peer_uri(sfm_tls *_Nonnull tls, char *_Nonnull uri, size_t capacity);
/// Writes the digest of the peer's key and the end of its certificate in seconds since 1970.
/// Returns 0 if it has no certificate.
int sfm_tls_peer_key(sfm_tls *_Nonnull tls, uint8_t *_Nonnull digest32, int64_t *_Nonnull ends);
/// Returns 1 if the peer's certificate is for this host name or IP address.
int sfm_tls_peer_has_name(sfm_tls *_Nonnull tls, const char *_Nonnull name);
/// Writes the reason of the last failure on this thread and clears it.
void sfm_tls_error(sfm_tls *_Nullable tls, char *_Nonnull text, size_t capacity);

#endif
