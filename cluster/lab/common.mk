# What the Makefile, bench.mk and check.mk share. All three run in the repository's root.
MAKEFLAGS += --no-print-directory

# Debug builds of 'make demo' and 'make test'. Without debug information, and with one process for
# each module, they take half the time. BUILD_OPTIONS= gives the build of plain 'swift build'.
BUILD_OPTIONS ?= -debug-info-format none $(addprefix -Xswiftc ,-wmo -num-threads 2 \
  -disable-batch-mode -no-emit-module-separately-wmo -index-ignore-system-modules -use-ld=lld) \
  $(addprefix -Xswiftc -Xfrontend -Xswiftc ,$(WITHOUT_VERIFIERS)) \
  $(addprefix -Xcxx ,$(PRECOMPILED_HEADERS))
# These passes look for faults of the compiler, not of the source. Release builds keep them.
WITHOUT_VERIFIERS = -disable-llvm-verify -disable-sil-ownership-verifier -sil-verify-none
# Clang keeps the module up to date. With the system's module maps it would make more modules.
PRECOMPILED_HEADERS = -fmodules -fno-implicit-module-maps -fmodules-cache-path=.build/precompiled \
  -fmodule-map-file=cluster/precompiled/headers.modulemap -include cluster/precompiled/prefix.hpp

# Runs with real daemons use the programs of SFMEDIR_BIN, or build them.
PROGRAMS = [ -n "$$SFMEDIR_BIN" ] || $(MAKE) build
FAULTY_PROGRAMS = $(PROGRAMS) FAULTS=1

# Tests of the audit export need a receiver. Debian starts it at once, so only tests install it.
TEST_PACKAGES = rsyslog rsyslog-openssl
DEB_PACKAGES = debhelper apt-utils gpg gpg-agent
PEERS = cluster/lab/eval/peers

# $(call list,FILE,PREFIX,WIDTH) prints the targets of a file with their comments.
list = sed -n 's/^\([a-z0-9-]*\):.*\#\# \(.*\)/  $(2)\1	\2/p' $(1) | expand -t $(3)
