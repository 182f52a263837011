# Swift and the packages of 'make demo'. Other targets install theirs with sudo.
FROM docker.io/library/swift:6.3-bookworm

COPY install-dependencies.sh /tmp/
RUN /tmp/install-dependencies.sh make shellcheck sudo \
  && useradd --create-home --shell /bin/bash developer \
  && echo 'developer ALL=(root) NOPASSWD: ALL' >/etc/sudoers.d/developer

USER developer
