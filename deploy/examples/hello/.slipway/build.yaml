on: [push, pull_request]
params:
  executor: { type: choice, options: [docker, process], default: docker }
  image: { type: string, default: "golang:1.27" }
  tests: { type: string, default: ".", description: Regular expression that selects the tests }
  signoff: { type: choice, options: [given, missing], default: given }
defaults: { image: "${{ params.image }}", executor: "${{ params.executor }}" }
env: { CGO_ENABLED: "0", GOFLAGS: -trimpath -buildvcs=false }

steps:
  - id: build
    run: GOCACHE=$PWD/.cache go build -ldflags "-s -w -X main.version=$SLIPWAY_SHA" -o out/hello .
    cache: &go [{ path: .cache, key: go-build, mode: shared }]
    artifacts: [{ name: hello, paths: [out/hello] }]
  - id: test
    run: GOCACHE=$PWD/.cache go test -v -vet=off -run "$PARAM_TESTS" .
    cache: *go
  - id: signoff
    run: test "$PARAM_SIGNOFF" = given || { echo "this build is not signed off; skip this step with a reason" >&2; exit 1; }
    checkout: false
  - id: image
    if: params.executor == "docker"
    inputs: [build]
    build: { name: hello, args: { BINARY: artifact } }
