// Preloaded by 'make check WHAT=pool'. Dispatch takes the width of Swift's pool from the number of
// configured processors, which taskset does not change.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <unistd.h>

long sysconf(int name) {
  long (*original)(int) = (long (*)(int))dlsym(RTLD_NEXT, "sysconf");
  return name == _SC_NPROCESSORS_CONF ? 1 : original(name);
}
