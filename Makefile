# Slipway. `make help` lists what there is; Go and git are all that building,
# testing and the demo need. Other tools are built by `go install` at pinned
# versions, once, into $(TOOLS), which clones of the same user share.

SHELL       := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS   += --no-print-directory

# The binaries are static; tests and linters do the same, so that all of them
# share what has been compiled. Only the race detector needs cgo.
export CGO_ENABLED := 0

# Versions are pinned; dependencies.md of the design tells why these.
GOLANGCI_VERSION := v2.15.0
BUF_VERSION      := v1.75.0
NFPM_VERSION     := v2.45.2
APIDIFF_VERSION  := v0.0.0-20261014143641-f0251eb4aa3e

CACHE  := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/slipway
TOOLS  := $(CACHE)/tools-go$(shell go env GOVERSION | tr -d 'a-z')-lint$(GOLANGCI_VERSION)-buf$(BUF_VERSION)
# GOTESTFLAGS adds to every run of tests (-short, -v, -run NAME). Vetting is make lint's:
# go test would look through every dependency for it.
GOTEST := go test -vet=off $(GOTESTFLAGS)

# Empty without a tag, or without git: the binary then says so itself.
VERSION ?= $(shell git describe --tags --exact-match 2>/dev/null)
COMMIT  ?= $(shell git rev-parse HEAD 2>/dev/null)$(shell git diff --quiet HEAD 2>/dev/null || echo -dirty)
STAMP   := github.com/slipway-ci/slipway/shared/version
LDFLAGS := -s -w $(if $(VERSION),-X $(STAMP).Version=$(VERSION)) $(if $(filter-out -dirty,$(COMMIT)),-X $(STAMP).Commit=$(COMMIT))
# No -trimpath here: tests need their paths, and the build shares its cache with
# them. The project's own workflow builds reproducibly, with it.
GOBUILD := .ci/go-build -ldflags '$(LDFLAGS)'

# slipway embeds the init that is pid 1 of every step; git ignores the file.
EMBED := agent/stepinit/embedded/bin/slipway-init

.PHONY: help
help: ## show this list
	@awk 'BEGIN {FS = ":.*## "} /^[a-z0-9-]+:.*## / {printf "  %-12s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

##@ Run

.PHONY: demo
demo: build ## take the example service from git push to production on a temporary fleet (ARGS=--no-docker)
	bin/slipway demo $(ARGS)

# go test streams a test's output only when it is given no package.
.PHONY: demo-pr
demo-pr: build ## take a pull request on a real Gitea through sandbox, merge queue, beta and production
	@deploy/docker-engine.sh
	@deploy/test-images.sh
	@.ci/forges
	@echo "compiling the scenario"
	@cd cmd/slipway/e2e && SLIPWAY_E2E_NARRATE=1 SLIPWAY_NO_SKIP=1 SLIPWAY_BIN=$(CURDIR)/bin/slipway $(GOTEST) -tags e2e -run '^TestE2EPullRequestStoryGitea$$'

.PHONY: demo-self
demo-self: build ## the same with Slipway's own commit; takes several minutes and is not part of CI
	bin/slipway demo --self $(ARGS)

.PHONY: demo-chaos
demo-chaos: build ## a cluster of three coordinators and two agents, killed one after the other while it builds
	bin/slipway demo --chaos $(ARGS)

.PHONY: dev
dev: build ## leave a fleet running on this machine to play with (Ctrl-C ends it)
	bin/slipway dev $(ARGS)

##@ Build

.PHONY: build
build: $(EMBED) ## static binaries bin/slipway and bin/slipway-init
	$(GOBUILD) -o bin/slipway ./cmd/slipway

# Phony on purpose: the go tool knows best what is stale, and writes nothing new
# when nothing is, so that what embeds the file stays cached. Only packages
# sets INITFLAGS: with -trimpath, the standard library is compiled a second time.
.PHONY: $(EMBED)
$(EMBED):
	@mkdir -p bin
	@.ci/go-build $(INITFLAGS) -ldflags '-s -w' -o bin/slipway-init ./cmd/slipway-init
	@cmp -s bin/slipway-init $@ || install -m 755 bin/slipway-init $@

# The architecture of packages, which can be built again to the byte.
ARCH ?= $(shell go env GOARCH)
TRIMPATH ?= -trimpath

.PHONY: packages
packages: export GOARCH := $(ARCH)
packages: INITFLAGS := $(TRIMPATH)
packages: $(TOOLS)/nfpm $(EMBED) ## .deb and .rpm into bin/packages (ARCH=arm64 TO=FOLDER KINDS=deb)
	$(GOBUILD) $(TRIMPATH) -o bin/packages/slipway ./cmd/slipway
	@for kind in $(or $(KINDS),deb rpm); do \
		ARCH=$(ARCH) VERSION=$(or $(VERSION:v%=%),0.0.0~$(shell git log -1 --format=%cd.%h --date=format:%Y%m%d%H%M%S)) \
			$(TOOLS)/nfpm package --config deploy/packages/nfpm.yaml --packager $$kind --target $(or $(TO),bin/packages)/; \
	done

.PHONY: image
image: build ## the container image of coordinators and agents (IMAGE=NAME BASE=IMAGE)
	@mkdir -p bin/image && cp bin/slipway bin/image/slipway
	docker build -q -t $(or $(IMAGE),slipway:latest) $(if $(BASE),--build-arg BASE=$(BASE)) -f deploy/Dockerfile bin/image

# Client commands only: commands_other.go keeps the server out of these builds.
CROSS ?= darwin/arm64 windows/amd64

.PHONY: cross
cross: ## client binaries for macOS and Windows in bin/cross (CROSS="darwin/amd64 ..." selects others)
	@for target in $(CROSS); do \
		echo "building bin/cross/$${target/\//-}"; \
		GOOS=$${target%/*} GOARCH=$${target#*/} $(GOBUILD) -o bin/cross/$${target/\//-}/ ./cmd/slipway; \
	done

.PHONY: docs
docs: ## generate the command and configuration references, and the example settings in deploy
	$(GOTEST) -count=1 -run '^Test(Config)?ReferenceIsCurrent$$' ./cmd/slipway -update-reference

.PHONY: proto
proto: $(TOOLS)/buf $(TOOLS)/protoc-gens ## generate Go from proto/slipway/v1
	cd proto && PATH="$(TOOLS):$$PATH" buf lint && PATH="$(TOOLS):$$PATH" buf generate

.PHONY: proto-check
proto-check: $(TOOLS)/buf $(TOOLS)/protoc-gens ## fail when generated code is not fresh
	PATH="$(TOOLS):$$PATH" .ci/proto-check

# The web UI needs Node.js only when it changes: its build output is committed.
UI := coordinator/web/ui

.PHONY: ui
ui: $(TOOLS)/buf $(UI)/node_modules ## regenerate the web UI's API bindings and rebuild coordinator/web/dist
	cd $(UI) && $(TOOLS)/buf generate && npm run --silent build

.PHONY: ui-check
ui-check: $(UI)/node_modules ## tsc, ESLint and Prettier on the web UI; fail when coordinator/web/dist is not fresh
	.ci/ui-check

$(UI)/node_modules: $(UI)/package-lock.json
	cd $(UI) && npm ci --ignore-scripts --loglevel=error
	@touch $@

##@ Test

.PHONY: ui-test
ui-test: build $(UI)/node_modules ## the web UI in Chromium against the real binary (ARGS="-g NAME" narrows it)
	@.ci/forges
	cd $(UI) && npm run --silent test -- $(ARGS)

.PHONY: ui-bench
ui-bench: build $(UI)/node_modules ## the web UI with large logs, runs and run lists, beside small ones
	$(GOTEST) -run '^$$' -bench 'FilteredRunList|Search' ./coordinator/api
	cd $(UI) && npm run --silent bench

.PHONY: test
test: $(EMBED) ## the tests, on any Linux machine; what is missing there is skipped loudly
	@# Most packages wait for engines and clusters rather than for a processor.
	$(GOTEST) -p $$(($$(nproc) + 2)) -v ./... | .ci/test-report

# End-to-end tests are TestE2E... in files with the build tag e2e (a test sees to
# the names); SLIPWAY_BIN tells them which binary to drive.
# The longest tests of the fleet run only if RUN selects them, as e2e-long and chaos do. Those with
# constant traffic or ticks are among them: beside all others, they would take several times as long.
LONG := (DrillRotate|History|HTTPS|ImagesMatch|PrivateEngines|Processes$$|ResourcesForward|ServiceMetrics|Shop|SourceToProduction|Zones(AgentKilled|AgentAwayLong|DiskFails|Minority|ZoneLost))

# These load tests, and the drills on six installed hosts, do not fit into CI's hour. chaos runs them.
LOAD := (Bench|Drills$$|LongLine|QueueFull)

# nfpm is built first: inside its test, the build would compete with all others for that test's time.
.PHONY: e2e
e2e: build $(TOOLS)/nfpm ## real processes, Docker, namespaces, the real binary (RUN=NAME narrows it)
	@.ci/forges
	@.ci/providers
	@.ci/docker-clients
	@.ci/actions-image
	@.ci/actions-clients
	@.ci/registry-tools
	@.ci/moto
	@.ci/pebble
	@cd deploy/examples/shop && go mod download
	@packages=$$(grep -rlE '^//go:build .*\be2e\b' --include='*_test.go' agent cmd coordinator shared | xargs -rn1 dirname | sort -u | sed 's#^#./#'); \
	test -n "$$packages" || { echo "e2e: no end-to-end tests found" >&2; exit 1; }; \
	$(GOBUILD) -tags failpoint -o bin/slipway-failpoint ./cmd/slipway; \
	set -x; SLIPWAY_FAILPOINT_BIN=$(CURDIR)/bin/slipway-failpoint SLIPWAY_BIN=$(CURDIR)/bin/slipway $(GOTEST) -v -tags $(or $(TAGS),e2e) -count=1 -parallel $(or $(PARALLEL),4) -timeout $(or $(TIMEOUT),27m) -run '^TestE2E$(RUN)' $(if $(RUN),,-skip '^TestE2E($(LONG)|$(LOAD))') $$packages | .ci/test-report figures=1

.PHONY: e2e-long
e2e-long: RUN = $(LONG)
e2e-long: e2e ## the key rotations, long fault tests and proofs of private engines and applications that e2e leaves out

.PHONY: chaos
chaos: ## faults in full: a kill at every place, many in a row, logs of a GiB (RUN='(A|B)' narrows it)
	@SLIPWAY_CHAOS=1 $(MAKE) e2e TAGS=e2e,chaos TIMEOUT=60m RUN="$(or $(RUN),(Failpoints|KillsInARow|GatewayOutlivesKills|AgentKilledInAPut|FencedWhileStopped|StoreFaults|SlowStore|CancelChildren|CancelAtAnyMoment|KillsUnderLoad|History|HostReboot|LogFloods|Clock|Zones|Upgrade|Drill|PackagesRPM|$(LOAD)))"

.PHONY: soak
soak: build ## pushes, builds, promotions and traffic under random faults; not part of CI (DURATION=30m SEED=N)
	@deploy/docker-engine.sh
	@deploy/test-images.sh
	@.ci/forges
	@echo "compiling the scenario"
	@cd cmd/slipway/e2e/zones && SLIPWAY_NO_SKIP=1 SLIPWAY_BIN=$(CURDIR)/bin/slipway $(GOTEST) -tags e2e,soak -timeout 0 -run '^TestE2ESoak$$' \
		-soak.duration $(or $(DURATION),30m) -soak.seed $(or $(SEED),0) -soak.logs $(CURDIR)/bin/soak

.PHONY: hosts
hosts: ## install the .deb on virtual machines with systemd and cgroup v2, and use it (root; HOSTS=debian12 CHECKS=private KEEP=1)
	@deploy/docker-engine.sh
	@deploy/test-databases.sh
	@.ci/actions-image
	@cd cmd/slipway/e2e/installs && SLIPWAY_NO_SKIP=1 $(GOTEST) -v -tags e2e,hosts -timeout 0 -run '^TestE2ESystemdHosts$$' \
		-hosts '$(HOSTS)' -hosts.checks '$(CHECKS)' $(if $(KEEP),-hosts.keep)

.PHONY: cgroup2
cgroup2: $(EMBED) ## steps as processes on a kernel with control groups of version 2 only (User Mode Linux)
	.ci/cgroup2

.PHONY: race
race: $(EMBED) ## the tests under the race detector (slow; PKG=./shared/... narrows it)
	CGO_ENABLED=1 $(GOTEST) -race -v -timeout 20m $(or $(PKG),./...) | .ci/test-report

.PHONY: sim
sim: $(EMBED) ## a cluster in virtual time with faults (HOURS=1 RUNS=5; SEED=N repeats a schedule)
	for i in $$(seq $(or $(RUNS),1)); do $(GOTEST) -count=1 -v -timeout 60m -run '^Test(AnHour|WhatClients)' ./cmd/slipway/sim -hours $(or $(HOURS),1) -seed $(or $(SEED),0); done

.PHONY: fuzz
fuzz: ## every fuzz target for FUZZTIME (default 20s)
	.ci/fuzz $(or $(FUZZTIME),20s)

.PHONY: bench
bench: build ## the whole fleet beside its floors, in one run (ARGS="-quick -run REGEX -o json")
	go run ./cmd/slipway/bench -bin bin/slipway $(ARGS)

.PHONY: bench-build
bench-build: ## the CPU time of a cold build beside that of its standard library packages (ARGS="-top 40")
	go run ./cmd/slipway/bench/coldbuild $(ARGS)

.PHONY: bench-fleet
bench-fleet: build ## three coordinators with 200 and with 2,000 simulated agents (ARGS="-scales 1 -profiles DIR -o json")
	go run ./cmd/slipway/bench/fleet -bin bin/slipway $(ARGS)

.PHONY: bench-proxy
bench-proxy: build ## compare the service proxy's throughput with Caddy and nginx (ARGS="-rounds 5 -duration 3s")
	.ci/bench-proxy $(ARGS)

.PHONY: bench-sandbox
bench-sandbox: build ## the sandbox of a pull request among 2 and among 20 services
	.ci/forges
	SLIPWAY_BIN=$(CURDIR)/bin/slipway $(GOTEST) -tags e2e,bench -count=1 -v -run '^TestE2ESandboxAmongServices$$' ./cmd/slipway/e2e

.PHONY: bench-pipeline
bench-pipeline: build ## the time from a merge to production, beside the sum of its build, rollouts and verifications
	.ci/forges
	SLIPWAY_BIN=$(CURDIR)/bin/slipway $(GOTEST) -tags e2e,bench -count=1 -v -run '^TestE2EPipelineOverhead$$' ./cmd/slipway/e2e

.PHONY: bench-merge
bench-merge: build ## the time to merge ten pull requests on Gitea, also when the third fails, beside the time for one
	.ci/forges
	SLIPWAY_BIN=$(CURDIR)/bin/slipway $(GOTEST) -tags e2e,bench -count=1 -v -run '^TestE2EMergeQueueThroughput$$' ./cmd/slipway/e2e

.PHONY: bench-backup
bench-backup: build ## the backup of a volume beside tar, zstd and a plain upload (root; MIB=1024)
	@deploy/test-images.sh
	SLIPWAY_BIN=$(CURDIR)/bin/slipway $(GOTEST) -tags e2e -run '^$$' -bench '^BenchmarkBackup$$' -benchtime 3x ./agent/instance -backup.mib $(or $(MIB),1024)

.PHONY: actions-proof
actions-proof: build ## act's test workflows and the real actions/checkout on a fleet (root; CHECKOUT=a clone of actions/checkout)
	@deploy/test-images.sh
	@.ci/forges
	@.ci/actions-image
	SLIPWAY_ACTIONS_PROOF=1 SLIPWAY_CHECKOUT_ACTION=$(CHECKOUT) SLIPWAY_BIN=$(CURDIR)/bin/slipway $(GOTEST) -v -tags e2e -timeout 40m -run 'ActionsProof' ./cmd/slipway/e2e

.PHONY: bench-actions
bench-actions: build ## a GitHub Actions job of ten steps beside the act command (root)
	@deploy/test-images.sh
	@.ci/actions-image
	SLIPWAY_BIN=$(CURDIR)/bin/slipway $(GOTEST) -tags e2e -run '^$$' -bench '^BenchmarkActionsJob$$' -benchtime 9x ./cmd/slipway/e2e

.PHONY: bench-engine
bench-engine: build ## a cached build on a private engine, beside one on the host's engine (root)
	@deploy/test-images.sh
	SLIPWAY_BIN=$(CURDIR)/bin/slipway $(GOTEST) -tags e2e -run '^$$' -bench '^BenchmarkPrivateEngineBuild$$' -benchtime 20x ./cmd/slipway/e2e

.PHONY: bench-registry
bench-registry: build ## push and pull of 1 GiB, beside Debian's docker-registry
	SLIPWAY_BIN=$(CURDIR)/bin/slipway $(GOTEST) -v -tags e2e -run '^$$' -bench '^BenchmarkRegistry$$' -benchtime 1x -timeout 40m ./cmd/slipway/e2e

.PHONY: bench-up
bench-up: build ## slipway up after a one-line change, beside docker build, push and run
	@deploy/test-images.sh
	SLIPWAY_BIN=$(CURDIR)/bin/slipway $(GOTEST) -tags e2e -run '^$$' -bench '^BenchmarkUp$$' -benchtime 9x ./cmd/slipway/e2e

.PHONY: bench-gossip
bench-gossip: ## gossip of a thousand nodes in one process (GOSSIP_NODES=N)
	GOGC=800 GOMEMLIMIT=3GiB $(GOTEST) -tags bench -count=1 -v -timeout 30m -run '^TestThousandNodes$$' ./shared/gossip

.PHONY: microbench
microbench: $(EMBED) ## the benchmarks of packages, with allocations
	$(GOTEST) -run '^$$' -bench . -benchmem $(or $(PKG),./...)

##@ Check

.PHONY: lint
lint: $(TOOLS)/golangci-lint $(EMBED) ## golangci-lint with go vet, formatting; alerts and dashboard by Prometheus's and Grafana's own code
	go vet -tags bench ./shared/gossip
	$(TOOLS)/golangci-lint run
	cd deploy/observability && go vet . && go test .

.PHONY: stores
stores: build ## a fleet, and all that it asks of a bucket, on MinIO, SeaweedFS and Garage
	.ci/stores

APIDIFF := $(TOOLS)/apidiff-$(APIDIFF_VERSION)

.PHONY: compat
compat: build $(TOOLS)/buf $(APIDIFF)/apidiff ## check APIs and a rolling upgrade against each release (CHECKS="proto api upgrade")
	PATH="$(TOOLS):$(APIDIFF):$$PATH" .ci/compat $(CHECKS)

.PHONY: terraform
terraform: ## Terraform's own validation and tests of deploy/terraform
	.ci/terraform

.PHONY: fmt
fmt: $(TOOLS)/golangci-lint ## format everything
	$(TOOLS)/golangci-lint fmt

.PHONY: check
check: lint proto-check test ## what a change must pass before it is sent

.PHONY: ci
ci: ## all that continuous integration does
	.ci/run

.PHONY: clean
clean: ## remove what the build made
	rm -rf bin agent/stepinit/embedded/bin/slipway-init

##@ Tools

.PHONY: tools
tools: $(TOOLS)/golangci-lint $(TOOLS)/buf $(TOOLS)/protoc-gens ## build the pinned tools

$(TOOLS)/golangci-lint:
	@echo "building golangci-lint $(GOLANGCI_VERSION), once (some minutes)"
	@GOBIN=$(TOOLS) GOFLAGS= go install github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(GOLANGCI_VERSION)

$(TOOLS)/buf:
	@echo "building buf $(BUF_VERSION), once (some minutes)"
	@GOBIN=$(TOOLS) GOFLAGS= go install github.com/bufbuild/buf/cmd/buf@$(BUF_VERSION)

$(APIDIFF)/apidiff:
	@echo "building apidiff $(APIDIFF_VERSION), once"
	@GOBIN=$(APIDIFF) GOFLAGS= go install golang.org/x/exp/cmd/apidiff@$(APIDIFF_VERSION)

$(TOOLS)/nfpm:
	@echo "building nfpm $(NFPM_VERSION), once"
	@GOBIN=$(TOOLS) GOFLAGS= GOARCH= go install github.com/goreleaser/nfpm/v2/cmd/nfpm@$(NFPM_VERSION)

# The generators are built at the versions of go.mod, so that generated code and
# the library that runs it never drift. Always asked: go knows whether to build.
.PHONY: $(TOOLS)/protoc-gens
$(TOOLS)/protoc-gens:
	@GOBIN=$(TOOLS) go install google.golang.org/protobuf/cmd/protoc-gen-go connectrpc.com/connect/cmd/protoc-gen-connect-go
