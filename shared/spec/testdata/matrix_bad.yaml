timeout: 30m
defaults: { image: "a:1" }
environments:
  Dev: { skip: [unti], params: { suite: full } }
include: [lib/go.yaml, ../up.yaml, { repo: github.com/acme/ci, file: go.yaml }]
templates:
  bad: { step: { id: x } }
  sized: { params: { n: { type: integer, max: 4 } }, step: { run: "make -j${{ with.n }}" } }
steps:
  - { id: unit, matrix: { python: [3.9, 3.10], exclude: [{ pyton: 3.9 }] } }
  - { id: typo, matrix: { go: [a, b] }, image: "golang:${{ matrix.og }}" }
  - { id: script, matrix: { node-version: [20] }, run: "nvm use ${{ matrix.node-version }}" }
  - { id: large, shards: 2000 }
  - { id: state, if: steps.script.state == "passed", needs: script }
  - { id: big, uses: sized, with: { n: 5, m: 1 } }
  - { id: small, uses: sized, with: { n: 2 } }
