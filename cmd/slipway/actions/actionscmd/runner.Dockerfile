# The image of `slipway actions runner build`. BASE is any image of Debian or Ubuntu.
ARG BASE=ubuntu:24.04
FROM ${BASE}
USER root

# apt asks no questions, and updates its package lists once they are a day old.
RUN echo 'APT::Get::Assume-Yes "true";' >/etc/apt/apt.conf.d/90assume-yes \
 && echo 'debconf debconf/frontend select Noninteractive' | debconf-set-selections \
 && printf '%s\n' '#!/bin/sh' \
      'stamp=/var/lib/apt/lists/updated.stamp' \
      'if [ "$(id -u)" = 0 ] && [ -z "$(find $stamp -mtime -1 2>/dev/null)" ]; then' \
      '  /usr/bin/apt-get update -qq >&2 && touch $stamp' \
      'fi' \
      'exec "/usr/bin/${0##*/}" "$@"' >/usr/local/bin/apt-get \
 && chmod 755 /usr/local/bin/apt-get \
 && ln -sf apt-get /usr/local/bin/apt

# From Debian 13 on, docker.io only recommends the client.
RUN apt-get install --no-install-recommends \
      autoconf automake bc bison bsdextrautils build-essential bzip2 ca-certificates cmake curl dnsutils file flex gawk gettext git \
      gnupg iproute2 iputils-ping jq libssl-dev libtool locales lsb-release lz4 net-tools netcat-openbsd ninja-build openssh-client \
      parallel pigz pkg-config procps python-is-python3 python3-pip python3-venv rsync shellcheck sqlite3 sudo time tree tzdata \
      unzip wget xxd xz-utils zip zlib1g-dev zstd \
      $(command -v npm >/dev/null || echo nodejs npm) $(command -v docker >/dev/null || echo docker.io) \
 && (command -v docker >/dev/null || apt-get install --no-install-recommends docker-cli) \
 && apt-get clean \
 && localedef -i en_US -f UTF-8 en_US.UTF-8 \
 && printf '[global]\nbreak-system-packages = true\n' >/etc/pip.conf \
 && npm config set --global prefix /usr/local \
 && npm install --global --force --cache /tmp/npm yarn@1 pnpm@10 \
 && rm -rf /tmp/* /root/.npm

# As on GitHub, a job installs into /usr/local and /opt without sudo. sudo keeps the job's PATH and proxy settings.
RUN (id runner || useradd --create-home --shell /bin/bash --uid 1001 --non-unique runner) \
 && printf '%s\n' 'Defaults !fqdn, !env_reset, !secure_path, always_set_home' 'runner ALL=(ALL:ALL) NOPASSWD: ALL' >/etc/sudoers.d/runner \
 && mkdir -p /opt/hostedtoolcache \
 && find /usr/local /opt -type d -exec chown runner {} +
ENV USER=runner HOME=/home/runner LANG=C.UTF-8 PATH=/home/runner/.local/bin:$PATH
USER runner
