#include "cmicrohttpd.h"

#include <unistd.h>

struct MHD_Daemon *sfm_httpd_start(
    const char *certificate, const char *key, unsigned maximum_connections, unsigned idle_seconds,
    void *context, MHD_NotifyConnectionCallback on_connection, MHD_AccessHandlerCallback on_request,
    MHD_RequestCompletedCallback on_completion) {
    unsigned flags = MHD_USE_THREAD_PER_CONNECTION | MHD_USE_POLL_INTERNAL_THREAD | MHD_USE_ITC |
                     MHD_USE_NO_LISTEN_SOCKET | (certificate ? MHD_USE_TLS : 0);
    struct MHD_OptionItem tls[] = {
        {MHD_OPTION_HTTPS_MEM_CERT, 0, (void *)certificate},
        {MHD_OPTION_HTTPS_MEM_KEY, 0, (void *)key},
        {MHD_OPTION_HTTPS_PRIORITIES, 0, "NORMAL:-VERS-ALL:+VERS-TLS1.3:+VERS-TLS1.2:-RSA"},
        {MHD_OPTION_END, 0, NULL},
    };
    // The memory of a connection bounds its head, and the pieces of its body.
    return MHD_start_daemon(
        flags, 0, NULL, NULL, on_request, context, MHD_OPTION_ARRAY, certificate ? tls : &tls[3],
        MHD_OPTION_NOTIFY_CONNECTION, on_connection, context, MHD_OPTION_NOTIFY_COMPLETED,
        on_completion, context, MHD_OPTION_CONNECTION_LIMIT, maximum_connections,
        MHD_OPTION_CONNECTION_TIMEOUT, idle_seconds, MHD_OPTION_CONNECTION_MEMORY_LIMIT,
        (size_t)128 << 10, MHD_OPTION_THREAD_STACK_SIZE, (size_t)512 << 10, MHD_OPTION_END);
}

void sfm_httpd_add(struct MHD_Daemon *daemon, int socket) {
    struct sockaddr_storage peer;
    socklen_t size = sizeof peer;
    if (getpeername(socket, (struct sockaddr *)&peer, &size) != 0) {
        close(socket);
        return;
    }
    MHD_add_connection(daemon, socket, (struct sockaddr *)&peer, size);
}

int sfm_httpd_socket(struct MHD_Connection *connection) {
    return MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
}
