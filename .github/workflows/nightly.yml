name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  release-check:
    runs-on: ubuntu-latest
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12]
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the upgrade tests build each release
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: ${{ runner.temp }}/micromamba
          init-shell: none
      # The checks need root on Debian, and start their own Docker engines, whose data cannot be on an overlay.
      - name: Run the shard
        env:
          SHARD: ${{ matrix.shard }}/${{ strategy.job-total }}
        run: |
          docker run --rm --pull always --init --privileged --cgroupns host --env SHARD --workdir /src \
            --volume "$PWD:/src" --volume "$RUNNER_TEMP/micromamba:/usr/local/bin/micromamba" \
            --volume /var/lib/docker --volume /var/tmp --volume /tmp \
            golang:1.27-bookworm \
            sh -ec 'git config --system safe.directory "*"; .ci/install/actions-clones /clones; make release-check CLONES=/clones'
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs-${{ matrix.shard }}
          path: |
            bin/release-check
            bin/test-results

  vulnerabilities:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: "1.27" # as for a release
          check-latest: true
      - run: make govulncheck
