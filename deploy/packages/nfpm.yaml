# One package, .deb and .rpm, for every host: `make packages`. Nothing starts by
# itself: what a host becomes is up to its operator.
name: slipway
arch: ${ARCH}
platform: linux
version: ${VERSION}
version_schema: semver
section: devel
priority: optional
maintainer: The Slipway authors <maintainers@slipway-ci.invalid>
description: |
  Self-hosted, multi-tenant build fleet
  One binary: coordinators that queue and schedule, agents that run steps in
  containers, and the command line.
homepage: https://github.com/slipway-ci/slipway
license: Apache-2.0

# The agent checks out with git. Its Docker engine is up to the host: docker.io,
# docker-ce and others are all good. Private engines also need ip and iptables.
depends: [git]
recommends: [docker.io | docker-ce, iproute2, iptables, git-lfs]
overrides:
  deb:
    depends: [git, ca-certificates, adduser]
  rpm:
    depends: [git, ca-certificates, shadow-utils]
    recommends: [docker-ce, iproute, iptables, git-lfs]

contents:
  - { src: bin/packages/slipway, dst: /usr/bin/slipway, file_info: { mode: 0755 } }
  - { src: deploy/systemd/slipway-coordinator.service, dst: /usr/lib/systemd/system/slipway-coordinator.service }
  - { src: deploy/systemd/slipway-agent.service, dst: /usr/lib/systemd/system/slipway-agent.service }
  # Examples, every line of them a comment: the units look for the real ones in
  # /etc/slipway and /var/lib/slipway.
  - { src: deploy/coordinator.yaml, dst: /usr/share/doc/slipway/examples/coordinator.yaml }
  - { src: deploy/agent.yaml, dst: /usr/share/doc/slipway/examples/agent.yaml }
  - { src: deploy/observability/alerts.yaml, dst: /usr/share/doc/slipway/examples/observability/alerts.yaml }
  - { src: deploy/observability/dashboard.json, dst: /usr/share/doc/slipway/examples/observability/dashboard.json }
  # With a slash after dst, nfpm would put the pages of all directories into one.
  - { src: docs/, dst: /usr/share/doc/slipway }
  # `make packages` adapts its links to this directory.
  - { src: bin/packages/CHANGELOG.md, dst: /usr/share/doc/slipway/CHANGELOG.md }
  - { src: LICENSE, dst: /usr/share/doc/slipway/copyright }
  - { src: bin/packages/THIRD_PARTY_NOTICES.txt, dst: /usr/share/doc/slipway/THIRD_PARTY_NOTICES.txt }
  - { dst: /etc/slipway, type: dir, file_info: { mode: 0750, group: slipway } }
  # The secret lies here: coordinators write it anew when its keys are replaced.
  - { dst: /var/lib/slipway/coordinator, type: dir, file_info: { mode: 0700, owner: slipway, group: slipway } }

scripts:
  preinstall: deploy/packages/preinstall.sh
  postinstall: deploy/packages/postinstall.sh
  preremove: deploy/packages/preremove.sh
  postremove: deploy/packages/postremove.sh
