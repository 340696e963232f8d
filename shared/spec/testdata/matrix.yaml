timeout: 30m
defaults: { retry: [] }
params:
  suite: { options: [smoke, full], default: smoke }
environments:
  dev: { skip: unit }
  prod: { params: { suite: full } }
x-go: &go { version: { default: "1.26" } }
templates:
  go-test:
    params: *go
    step: { image: "golang:${{ with.version }}", run: [go vet ./..., go test ./...], env: [CGO_ENABLED=0] }
steps:
  - id: unit
    matrix: { go: [1.25, 1.26], include: [{ go: 1.26, race: true }], max_parallel: 1 }
    uses: go-test
    with: { version: "${{ matrix.go }}" }
    soft_fail: ${{ matrix.race }}
    if_changed: ["**/*.go", "!docs"]
  - { id: e2e, shards: 2, needs: unit, image: "a:1", artifacts: "out/${{ shard.index }}.xml" }
