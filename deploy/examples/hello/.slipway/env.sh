# Sourced by the steps of build.yaml that run Go.

# The steps' `cache` keeps this directory on the host between runs.
export GOCACHE="$SLIPWAY_WORKSPACE/.cache/go"
export HOME="${HOME:-/tmp}"
export CGO_ENABLED=0
# Builds and tests use the same flags, so they share compiled packages.
export GOFLAGS="-trimpath -buildvcs=false"

VERSION=$(echo "${SLIPWAY_SHA:-dev}" | cut -c1-12)

build_hello() {
	go build -ldflags "-s -w -X main.version=$VERSION" -o out/hello .
}
