# The image of coordinators and agents: the static binary, and git for checkouts.
# `make image` builds both, the binary first. Any base with a shell, git and CA
# certificates will do.
ARG BASE=buildpack-deps:bookworm-scm
FROM ${BASE}
COPY slipway /usr/local/bin/slipway
COPY LICENSE THIRD_PARTY_NOTICES.txt /usr/share/doc/slipway/
ENTRYPOINT ["/usr/local/bin/slipway"]
CMD ["--help"]
