#include "sandbox.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/audit.h>
#include <linux/capability.h>
#include <linux/filter.h>
#include <linux/landlock.h>
#include <linux/sched.h>
#include <linux/seccomp.h>
#include <malloc.h>
#include <signal.h>
#include <stddef.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

static int code_of(long result) { return result < 0 ? errno : 0; }

int sfm_sandbox_follow_parent(void) {
  if (syscall(SYS_close_range, 3, ~0U, 0) != 0) {
    for (long descriptor = sysconf(_SC_OPEN_MAX); descriptor > 2; descriptor--) {
      close((int)descriptor);
    }
  }
  // If the parent has died already, the end of the standard input stops the process.
  return code_of(prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0));
}

int sfm_sandbox_become_idle(void) {
  const int priority = 0, who_process = 1, idle_disk_class = 3 << 13;
  if (syscall(SYS_sched_setscheduler, 0, SCHED_IDLE, &priority) != 0) return errno;
  return code_of(syscall(SYS_ioprio_set, who_process, 0, idle_disk_class));
}

int sfm_sandbox_raise_oom_score(void) {
  int descriptor = open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);
  if (descriptor < 0) return errno;
  int code = code_of(write(descriptor, "1000", 4));
  close(descriptor);
  return code;
}

int sfm_sandbox_limit_memory(uint64_t bytes) {
  struct rlimit data, core = {0, 0};
  if (setrlimit(RLIMIT_CORE, &core) != 0 || getrlimit(RLIMIT_DATA, &data) != 0) return errno;
  if (bytes < data.rlim_cur) data.rlim_cur = bytes;
  data.rlim_max = data.rlim_cur;
  if (setrlimit(RLIMIT_DATA, &data) != 0) return errno;
  return code_of(prctl(PR_SET_DUMPABLE, 0, 0, 0, 0));
}

int sfm_sandbox_limit_address_space(uint64_t bytes) {
  struct rlimit limit;
  if (getrlimit(RLIMIT_AS, &limit) != 0) return errno;
  limit.rlim_max = limit.rlim_cur = bytes < limit.rlim_cur ? bytes : limit.rlim_cur;
  return code_of(setrlimit(RLIMIT_AS, &limit));
}

void sfm_sandbox_keep_freed_memory(void) {
  mallopt(M_MMAP_THRESHOLD, 16 << 20);
  mallopt(M_TRIM_THRESHOLD, 32 << 20);
}

// If a folder cannot be opened, it gets no rule and stays forbidden.
static void allow_folder(int rules, const char *path, uint64_t access) {
  struct landlock_path_beneath_attr rule = {access, open(path, O_DIRECTORY | O_CLOEXEC)};
  if (rule.parent_fd < 0) return;
  syscall(SYS_landlock_add_rule, rules, LANDLOCK_RULE_PATH_BENEATH, &rule, 0);
  close(rule.parent_fd);
}

// With its capabilities, root could read the environment of the daemon in spite of Landlock.
static void drop_capabilities(void) {
  struct __user_cap_header_struct header = {_LINUX_CAPABILITY_VERSION_3, 0};
  struct __user_cap_data_struct had[2], kept[2] = {0};
  if (syscall(SYS_capget, &header, had) != 0) return;
  // The pictures may belong to another user.
  kept[0].permitted = kept[0].effective = had[0].effective & 1 << CAP_DAC_OVERRIDE;
  syscall(SYS_capset, &header, kept);
}

int sfm_sandbox_limit_files(const char *readable, const char *writable) {
  drop_capabilities();
  long version = syscall(SYS_landlock_create_ruleset, NULL, 0, LANDLOCK_CREATE_RULESET_VERSION);
  if (version < 0) return errno;
  // Version 3 added the right to truncate. The headers of Debian 12 do not have it.
  const uint64_t truncating = version >= 3 ? 1 << 14 : 0;
  const uint64_t reading = LANDLOCK_ACCESS_FS_READ_FILE | LANDLOCK_ACCESS_FS_READ_DIR;
  const uint64_t writing = LANDLOCK_ACCESS_FS_WRITE_FILE | LANDLOCK_ACCESS_FS_REMOVE_FILE |
                           LANDLOCK_ACCESS_FS_MAKE_DIR | LANDLOCK_ACCESS_FS_MAKE_REG;
  struct landlock_ruleset_attr handled = {
      .handled_access_fs = (2 * LANDLOCK_ACCESS_FS_MAKE_SYM - 1) | truncating};
  int rules = (int)syscall(SYS_landlock_create_ruleset, &handled, sizeof handled, 0);
  if (rules < 0) return errno;
  // Libraries load time zones, and libdispatch reads the state of its threads. Landlock refuses
  // the memory, the environment and the descriptors of other processes in /proc.
  const char *folders[] = {readable, "/usr/share", "/proc", "/sys/devices/system/cpu"};
  for (size_t at = 0; readable && at < COUNT(folders); at++) {
    allow_folder(rules, folders[at], reading);
  }
  if (writable) allow_folder(rules, writable, reading | writing);
  int code = code_of(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0));
  if (code == 0) code = code_of(syscall(SYS_landlock_restrict_self, rules, 0));
  close(rules);
  // Landlock does not bind other threads that run already. This folder has two links, and one for
  // each thread.
  struct stat threads;
  if (code == 0 && stat("/proc/self/task", &threads) == 0 && threads.st_nlink > 3) return EBUSY;
  return code;
}

#if defined(__x86_64__)
#define ARCHITECTURE AUDIT_ARCH_X86_64
#elif defined(__aarch64__)
#define ARCHITECTURE AUDIT_ARCH_AARCH64
#endif

#define LOAD(field) BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, field))
#define JUMP(test, value, yes, no) BPF_JUMP(BPF_JMP | (test) | BPF_K, value, yes, no)
#define PASS BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)
#define FAIL(code) BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | (code))
#define ALLOW(call) JUMP(BPF_JEQ, SYS_##call, 0, 1), PASS
// Tests the lower 32 bits of an argument.
#define DECIDE(call, argument, test, value, yes, no) \
  JUMP(BPF_JEQ, SYS_##call, 0, 4), LOAD(args[argument]), JUMP(test, value, 0, 1), yes, no

static int install(struct sock_filter *filter, unsigned short count) {
  struct sock_fprog program = {count, filter};
  if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0) return errno;
  long result = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_TSYNC, &program);
  return result > 0 ? EBUSY : code_of(result);
}

int sfm_sandbox_allow_only_computing(void) {
  struct sock_filter filter[] = {
      LOAD(arch), JUMP(BPF_JEQ, ARCHITECTURE, 1, 0), FAIL(EPERM), LOAD(nr),
      // The descriptors that it has. A connected stream ignores the address of sendto.
      ALLOW(read), ALLOW(write), ALLOW(sendto),
      // Memory, but no new code.
      DECIDE(mmap, 2, BPF_JSET, PROT_EXEC, FAIL(EPERM), PASS),
      DECIDE(mprotect, 2, BPF_JSET, PROT_EXEC, FAIL(EPERM), PASS),
      ALLOW(munmap), ALLOW(mremap), ALLOW(brk),
      // The runtime, and abort().
      ALLOW(futex), ALLOW(clock_gettime), ALLOW(getrandom), ALLOW(getpid), ALLOW(gettid),
      DECIDE(tgkill, 0, BPF_JEQ, (uint32_t)getpid(), PASS, FAIL(EPERM)),
      ALLOW(rt_sigprocmask), ALLOW(rt_sigreturn), ALLOW(restart_syscall), ALLOW(exit),
      ALLOW(exit_group), FAIL(EPERM)};
  return install(filter, COUNT(filter));
}

int sfm_sandbox_limit_calls(void) {
  struct sock_filter filter[] = {
      LOAD(arch), JUMP(BPF_JEQ, ARCHITECTURE, 1, 0), FAIL(EPERM), LOAD(nr),
      // Files
      ALLOW(read), ALLOW(write), ALLOW(writev), ALLOW(pread64), ALLOW(pwrite64), ALLOW(lseek),
      ALLOW(openat), ALLOW(close), ALLOW(fstat), ALLOW(newfstatat), ALLOW(statx), ALLOW(faccessat),
      ALLOW(getdents64), ALLOW(readlinkat), ALLOW(getcwd), ALLOW(fsync), ALLOW(fdatasync),
      ALLOW(mkdirat), ALLOW(renameat), ALLOW(renameat2), ALLOW(unlinkat),
#if defined(__x86_64__)
      ALLOW(access), ALLOW(readlink), ALLOW(mkdir), ALLOW(rename), ALLOW(unlink), ALLOW(epoll_wait),
#endif
      // Higher commands could send signals to other processes.
      DECIDE(fcntl, 1, BPF_JGT, F_SETFL, FAIL(EPERM), PASS),
      // Memory and time
      ALLOW(mmap), ALLOW(munmap), ALLOW(mremap), ALLOW(mprotect), ALLOW(madvise), ALLOW(brk),
      ALLOW(clock_gettime), ALLOW(gettimeofday), ALLOW(clock_nanosleep), ALLOW(getrandom),
      // Threads. A filter cannot read the flags of clone3; after ENOSYS the C library uses clone.
      JUMP(BPF_JEQ, SYS_clone3, 0, 1), FAIL(ENOSYS),
      DECIDE(clone, 0, BPF_JSET, CLONE_THREAD, PASS, FAIL(EPERM)),
      DECIDE(tgkill, 0, BPF_JEQ, (uint32_t)getpid(), PASS, FAIL(EPERM)),
      DECIDE(prctl, 0, BPF_JEQ, PR_SET_NAME, PASS, FAIL(EPERM)),
      ALLOW(futex), ALLOW(set_robust_list), ALLOW(rseq), ALLOW(sched_yield), ALLOW(getpid),
      ALLOW(gettid), ALLOW(sched_getaffinity), ALLOW(rt_sigaction), ALLOW(rt_sigprocmask),
      ALLOW(rt_sigreturn), ALLOW(sigaltstack), ALLOW(restart_syscall), ALLOW(exit),
      ALLOW(exit_group),
      // libdispatch. It logs an error unless setting a thread's priority seems to succeed.
      ALLOW(epoll_create1), ALLOW(epoll_ctl), ALLOW(epoll_pwait), ALLOW(eventfd2),
      ALLOW(timerfd_create), ALLOW(timerfd_settime),
      JUMP(BPF_JEQ, SYS_setpriority, 0, 1), FAIL(0),
      FAIL(EPERM)};
  return install(filter, COUNT(filter));
}
