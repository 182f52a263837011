// Adds up the processor time that daemons spend in sockets and in TLS. They preload this library.
//
// All of them share the counters in the file $TRANSPORT_METER_FILE.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

typedef ssize_t socket_call(int, const void *, size_t, int);
typedef int tls_call(void *, const void *, size_t, size_t *);

static struct {
  _Atomic uint64_t socket_nanoseconds, tls_nanoseconds, sent_bytes;
} *counters;
static socket_call *real_send, *real_recv;
static tls_call *real_write, *real_read;
// OpenSSL calls the socket. This time must not count for TLS too.
static _Thread_local uint64_t nested_nanoseconds;

__attribute__((constructor)) static void start(void) {
  const char *path = getenv("TRANSPORT_METER_FILE");
  int file = path ? open(path, O_RDWR) : -1;
  counters = mmap(NULL, sizeof *counters, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  if (counters == MAP_FAILED) abort();
  close(file);
  real_send = (socket_call *)dlsym(RTLD_NEXT, "send");
  real_recv = (socket_call *)dlsym(RTLD_NEXT, "recv");
  real_write = (tls_call *)dlsym(RTLD_NEXT, "SSL_write_ex");
  real_read = (tls_call *)dlsym(RTLD_NEXT, "SSL_read_ex");
}

static uint64_t thread_nanoseconds(void) {
  struct timespec now;
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
  return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

static ssize_t time_socket(
    socket_call *call, int socket, const void *bytes, size_t count, int flags) {
  uint64_t began = thread_nanoseconds();
  ssize_t result = call(socket, bytes, count, flags);
  uint64_t spent = thread_nanoseconds() - began;
  nested_nanoseconds += spent;
  counters->socket_nanoseconds += spent;
  return result;
}

static int time_tls(tls_call *call, void *ssl, const void *bytes, size_t count, size_t *done) {
  nested_nanoseconds = 0;
  uint64_t began = thread_nanoseconds();
  int result = call(ssl, bytes, count, done);
  counters->tls_nanoseconds += thread_nanoseconds() - began - nested_nanoseconds;
  return result;
}

ssize_t send(int socket, const void *bytes, size_t count, int flags) {
  ssize_t sent = time_socket(real_send, socket, bytes, count, flags);
  if (sent > 0) counters->sent_bytes += (uint64_t)sent;
  return sent;
}

ssize_t recv(int socket, void *bytes, size_t count, int flags) {
  return time_socket(real_recv, socket, bytes, count, flags);
}

int SSL_write_ex(void *ssl, const void *bytes, size_t count, size_t *done) {
  return time_tls(real_write, ssl, bytes, count, done);
}

int SSL_read_ex(void *ssl, void *bytes, size_t count, size_t *done) {
  return time_tls(real_read, ssl, bytes, count, done);
}
