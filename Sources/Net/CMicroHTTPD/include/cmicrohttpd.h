// libmicrohttpd, and those of its calls that Swift cannot make.
#ifndef SFM_MICROHTTPD_H
#define SFM_MICROHTTPD_H

#include <microhttpd.h>

/// Starts a server with a thread for each connection, and without a listening socket.
/// The PEM texts are NULL for plain HTTP. Returns NULL if it cannot start.
struct MHD_Daemon *sfm_httpd_start(
    const char *certificate, const char *key, unsigned maximum_connections, unsigned idle_seconds,
    void *context, MHD_NotifyConnectionCallback on_connection, MHD_AccessHandlerCallback on_request,
    MHD_RequestCompletedCallback on_completion);

/// Hands an accepted socket to the server, which closes it.
void sfm_httpd_add(struct MHD_Daemon *daemon, int socket);

int sfm_httpd_socket(struct MHD_Connection *connection);

#endif
