name: release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: write

jobs:
  release:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    env:
      VERSION: ${{ github.ref_name }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Take the notes from the changelog
        run: |
          awk -v heading="## ${VERSION#v}" '/^## / { found = ($0 == heading); next } found' CHANGELOG.md >"$RUNNER_TEMP/notes.md"
          if [ ! -s "$RUNNER_TEMP/notes.md" ]; then
            echo "CHANGELOG.md has no section '## ${VERSION#v}': remove '(unreleased)' before you tag" >&2
            exit 1
          fi
      - uses: actions/setup-go@v5
        with:
          go-version: "1.27" # its latest patch release; go.mod has the oldest that builds
          check-latest: true
          cache: false # a release uses nothing that another run has built
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: make govulncheck
      - run: make dist-check DIST_URL="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$VERSION"
      - name: Publish the files with SHA256SUMS
        uses: softprops/action-gh-release@v2
        with:
          body_path: ${{ runner.temp }}/notes.md
          files: bin/dist/*
          fail_on_unmatched_files: true
          prerelease: ${{ contains(github.ref_name, '-') }}
