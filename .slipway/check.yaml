# The same checks as .github/workflows/check.yml.
version: 1
name: check

on:
  push: {}
  pull_request: {}

steps:
  - id: check
    image: golang:1.27-trixie
    timeout: 90m
    resources: { memory: 12Gi }
    env: { GOTOOLCHAIN: auto }
    cache:
      - { path: /go/pkg/mod, key: go-mod, mode: shared, remote: true }
      - { path: /root/.cache, key: tools, mode: shared }
    run:
      - apt-get update -qq
      - apt-get install -y -qq --no-install-recommends npm jq git-lfs
      - make --keep-going lint proto-check ui-check test compat-api RELEASES=latest
