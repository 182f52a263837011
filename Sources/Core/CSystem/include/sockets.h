// Sockets, epoll and threads for the Swift module Transport.
// Functions return -errno on failure unless their comment says otherwise.
#ifndef SFM_SOCKETS_H
#define SFM_SOCKETS_H

#include <stddef.h>
#include <stdint.h>
#include <sys/epoll.h>

/// One resolved address, ready for connect(2) or bind(2).
typedef struct {
  uint8_t storage[128];
  uint32_t length;
} sfm_address;

int sfm_epoll_create(void);
/// Every event of the descriptor contains `data`.
int sfm_epoll_add(int epoll, int descriptor, uint32_t events, uint64_t data);
int sfm_epoll_modify(int epoll, int descriptor, uint32_t events, uint64_t data);
int sfm_epoll_remove(int epoll, int descriptor);
/// Returns the number of events; 0 after a timeout or a signal.
int sfm_epoll_wait(int epoll, struct epoll_event *_Nonnull events, int capacity,
                   int timeout_milliseconds);
static inline uint64_t sfm_epoll_data(const struct epoll_event *_Nonnull event) {
  return event->data.u64;
}

int sfm_eventfd_create(void);
void sfm_eventfd_signal(int descriptor);
void sfm_eventfd_drain(int descriptor);

/// Finds the addresses of a host. `passive` is 1 for addresses to listen on. If `numeric` is 1,
/// only numeric addresses are accepted and the call never blocks; otherwise names are looked up.
/// Returns the number of addresses, or -1000 minus the positive EAI code.
int sfm_resolve(const char *_Nonnull host, uint16_t port, int passive, int numeric,
                sfm_address *_Nonnull out, int capacity);
/// Opens a nonblocking listening socket.
int sfm_listen(const sfm_address *_Nonnull address, int backlog);
/// Opens a nonblocking socket and begins to connect it.
int sfm_connect(const sfm_address *_Nonnull address);
/// Accepts a nonblocking connection. Returns -EAGAIN if none is waiting.
int sfm_accept(int descriptor);
/// Returns the result of a connection attempt: 0 or -errno.
int sfm_connect_result(int descriptor);
/// Returns the port that a socket is bound to.
int sfm_local_port(int descriptor);
/// Writes the peer's address and port, or "unknown".
void sfm_peer_name(int descriptor, char *_Nonnull text, size_t capacity);
/// Writes the socket's own address and port, or "unknown".
void sfm_own_name(int descriptor, char *_Nonnull text, size_t capacity);
void sfm_close(int descriptor);
/// Ends the output. Input can still be read.
void sfm_shutdown_writing(int descriptor);
void sfm_thread_name(const char *_Nonnull name);
void sfm_ignore_sigpipe(void);
/// Makes malloc keep up to 32 MiB of freed memory at the top of each arena. Payloads of several MiB
/// are allocated and freed all the time, and a page fault for each 4 KiB of new memory costs more
/// than encrypting them.
void sfm_keep_freed_memory(void);

#endif
