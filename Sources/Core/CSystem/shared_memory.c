#define _GNU_SOURCE
#include "shared_memory.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

// Anybody on the machine can send to a mailbox. The kernel queues about ten datagrams.
enum { most_datagrams = 32, size_seals = F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_SEAL };

typedef union {
  struct cmsghdr header;
  char bytes[CMSG_SPACE(sizeof(int))];
} one_descriptor;

uint64_t sfm_network_number(int descriptor) {
  uint64_t number = 0;
  socklen_t length = sizeof number;
  return getsockopt(descriptor, SOL_SOCKET, SO_NETNS_COOKIE, &number, &length) ? 0 : number;
}

static int64_t nanoseconds(clockid_t clock) {
  struct timespec time;
  clock_gettime(clock, &time);
  return time.tv_sec * 1000000000LL + time.tv_nsec;
}

int64_t sfm_boot_nanoseconds(void) {
  int64_t before, date;
  // The thread may lose its core between two readings.
  for (int tries = 0; tries < 100; tries++) {
    before = nanoseconds(CLOCK_BOOTTIME);
    date = nanoseconds(CLOCK_REALTIME);
    if (nanoseconds(CLOCK_BOOTTIME) - before < 20000) break;
  }
  return date - before;
}

static socklen_t mailbox_address(const uint8_t *name, struct sockaddr_un *address) {
  *address = (struct sockaddr_un){.sun_family = AF_UNIX};
  char *end = stpcpy(address->sun_path + 1, "sfmedir-");
  for (int at = 0; at < SFM_MAILBOX_NAME_BYTES; at++) end += sprintf(end, "%02x", name[at]);
  return (socklen_t)(end - (char *)address);
}

static int datagram_socket(void) {
  return socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
}

int sfm_mailbox_open(const uint8_t *name) {
  int mailbox = datagram_socket();
  if (mailbox < 0) return -errno;
  struct sockaddr_un address;
  socklen_t length = mailbox_address(name, &address);
  if (bind(mailbox, (struct sockaddr *)&address, length) == 0) return mailbox;
  int failure = -errno;
  close(mailbox);
  return failure;
}

static void *map(int file, size_t size) {
  void *memory = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  if (memory == MAP_FAILED) return NULL;
  madvise(memory, size, MADV_DONTFORK);
  madvise(memory, size, MADV_DONTDUMP);
  return memory;
}

static int send_file(int file, const uint8_t *name, const uint8_t *token) {
  int sender = datagram_socket();
  if (sender < 0) return 0;
  struct sockaddr_un address;
  struct iovec text = {(void *)token, SFM_MAILBOX_TOKEN_BYTES};
  one_descriptor control = {
      {.cmsg_len = CMSG_LEN(sizeof file), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS}};
  memcpy(CMSG_DATA(&control.header), &file, sizeof file);
  struct msghdr message = {.msg_name = &address, .msg_namelen = mailbox_address(name, &address),
                           .msg_iov = &text, .msg_iovlen = 1,
                           .msg_control = &control, .msg_controllen = sizeof control};
  int is_sent = sendmsg(sender, &message, MSG_NOSIGNAL) == SFM_MAILBOX_TOKEN_BYTES;
  close(sender);
  return is_sent;
}

void *sfm_memory_send(const uint8_t *name, const uint8_t *token, size_t size) {
  int file = memfd_create("sfmedir-bulk", MFD_CLOEXEC | MFD_ALLOW_SEALING);
  if (file < 0) return NULL;
  int is_made = ftruncate(file, (off_t)size) == 0 && fcntl(file, F_ADD_SEALS, size_seals) == 0;
  void *memory = is_made ? map(file, size) : NULL;
  if (memory && !send_file(file, name, token)) {
    munmap(memory, size);
    memory = NULL;
  }
  close(file);
  return memory;
}

// Whether no access to the file's pages can end this process, as one beyond its end would.
static int is_safe(int file, size_t size) {
  struct stat status;
  struct statfs system;
  int seals = fcntl(file, F_GET_SEALS);
  return seals >= 0 && (seals & size_seals) == size_seals && fstat(file, &status) == 0 &&
         status.st_size == (off_t)size && fstatfs(file, &system) == 0 &&
         system.f_type == TMPFS_MAGIC;
}

void *sfm_memory_receive(int mailbox, const uint8_t *token, size_t size) {
  void *memory = NULL;
  for (int number = 0; number < most_datagrams && !memory; number++) {
    uint8_t got[SFM_MAILBOX_TOKEN_BYTES];
    struct iovec text = {got, sizeof got};
    one_descriptor control;
    // With this length, the kernel passes at most one descriptor.
    struct msghdr message = {.msg_iov = &text, .msg_iovlen = 1,
                             .msg_control = &control, .msg_controllen = CMSG_LEN(sizeof(int))};
    ssize_t count = recvmsg(mailbox, &message, MSG_CMSG_CLOEXEC);
    if (count < 0) break;
    struct cmsghdr *header = CMSG_FIRSTHDR(&message);
    if (!header || header->cmsg_type != SCM_RIGHTS || header->cmsg_len != CMSG_LEN(sizeof(int)))
      continue;
    int file;
    memcpy(&file, CMSG_DATA(header), sizeof file);
    if (count == sizeof got && memcmp(got, token, sizeof got) == 0 && is_safe(file, size))
      memory = map(file, size);
    close(file);
  }
  return memory;
}

void sfm_memory_discard(void *start, size_t size) { madvise(start, size, MADV_REMOVE); }
