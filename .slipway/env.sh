# Sourced by the steps of slipway.yaml.

# Kept on the host between runs: `cache` of each step mounts it here, at the
# same path in a container and as a process.
export GOMODCACHE="$SLIPWAY_WORKSPACE/.cache/mod"
# Go needs a writable directory, although `tool_cache` holds the entries.
export GOCACHE="$SLIPWAY_WORKSPACE/.cache/build"
export HOME="${HOME:-/tmp}"
# -modcacherw: who owns the cache folder can also empty it. -trimpath: the same program
# to the byte, wherever it is built; for tests too, or all would be compiled twice.
export GOFLAGS="${GOFLAGS:-} -modcacherw -buildvcs=false -trimpath"

# slipway_build FOLDER: what `make build` does, with the commit as version.
slipway_build() {
	mkdir -p "$1"
	GOEXPERIMENT=nojsonv2,nosizespecializedmalloc go build -ldflags '-s -w -funcalign=4' -o "$1/slipway-init" ./cmd/slipway-init
	cp "$1/slipway-init" agent/runs/stepinit/embedded/bin/slipway-init
	go build -ldflags "-s -w -X github.com/slipway-ci/slipway/shared/version.Commit=${SLIPWAY_SHA:-unknown}" \
		-o "$1/slipway" ./cmd/slipway
}
