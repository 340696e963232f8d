# `make help` lists the targets. The build, the unit tests and the demo need only Go and git.
# Other tools are installed once, at pinned versions, into $(TOOLS), which all clones of a user share.

SHELL       := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS   += --no-print-directory

# The binaries are static; tests and linters do the same, so that all of them
# share what has been compiled. Only the race detector needs cgo.
export CGO_ENABLED := 0
# The coordinators of tests, demos and benchmarks do not contact Docker Hub or other public registries.
export SLIPWAY_TEST_OFFLINE := 1
# In the environment, the flags also reach linters and tests that run the go command.
export GOFLAGS := $(shell .ci/go-flags)
# Releases optimize every library, and do not depend on the clone's directory.
RELEASE_FLAGS := -trimpath -gcflags=all=-dwarf=false

GOLANGCI_VERSION := v2.16.0
BUF_VERSION      := v1.76.0
NFPM_VERSION     := v2.49.1
SYFT_VERSION     := 1.44.0
VULN_VERSION     := v1.11.0
APIDIFF_VERSION  := v0.0.0-20261211212107-2c960c75c82f

CACHE  := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/slipway
TOOLS  := $(CACHE)/tools-go$(shell go env GOVERSION | tr -d 'a-z')-lint$(GOLANGCI_VERSION)-buf$(BUF_VERSION)
# `make lint` runs vet; go test would analyze every dependency for it.
GOTEST := go test -vet=off $(GOTESTFLAGS)

# Empty without a tag, or without git: the binary then says so itself.
VERSION ?= $(shell git describe --tags --exact-match 2>/dev/null)
COMMIT  ?= $(shell git rev-parse HEAD 2>/dev/null)$(shell git diff --quiet HEAD 2>/dev/null || echo -dirty)
# The version of packages and archives. For an untagged commit, it is the one that `go install` gives the binary.
NEXT     = $(shell sed -n 's/^const next = "\(.*\)"/\1/p' shared/version/version.go)
RELEASE  = $(or $(VERSION),$(NEXT)-dev.$(shell TZ=UTC git log -1 --format=%cd --date=format-local:%Y%m%d%H%M%S))
STAMP   := github.com/slipway-ci/slipway/shared/version
LDFLAGS := -s -w $(if $(VERSION),-X $(STAMP).Version=$(VERSION)) $(if $(filter-out -dirty,$(COMMIT)),-X $(STAMP).Commit=$(COMMIT))
# No -trimpath here: tests need their paths, and the build shares its cache with
# them. The project's own workflow builds reproducibly, with it.
GOBUILD := .ci/lib/go-build -ldflags '$(LDFLAGS)'

# slipway embeds the init that is pid 1 of every step; git ignores the file.
EMBED := agent/runs/stepinit/embedded/bin/slipway-init

.PHONY: help
help: ## show this list
	@awk 'BEGIN {FS = ":.*## "} /^[a-z0-9-]+:.*## / {printf "  %-15s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

##@ Run

.PHONY: demo
demo: build ## take the example service from git push to production on a temporary fleet (ARGS=--no-docker)
	bin/slipway demo $(ARGS)

# go test streams a test's output only when it is given no package.
.PHONY: demo-pr
demo-pr: build ## take a pull request on a real Gitea through sandbox, merge queue, beta and production
	@deploy/docker-engine.sh
	@deploy/test-images.sh
	@.ci/install/forges
	@echo "compiling the scenario"
	@cd cmd/slipway/e2e && SLIPWAY_E2E_NARRATE=1 SLIPWAY_NO_SKIP=1 SLIPWAY_BIN=$(CURDIR)/bin/slipway $(GOTEST) -tags e2e -run '^TestE2EPullRequestStoryGitea$$'

.PHONY: demo-self
demo-self: build ## run the demo with Slipway's own commit (takes several minutes; not part of CI)
	bin/slipway demo --self $(ARGS)

.PHONY: demo-chaos
demo-chaos: build ## kill each of three coordinators and two agents in turn during a build
	bin/slipway demo --chaos $(ARGS)

# The fleet would pass GOFLAGS to its steps, whose Go may be too old for them.
.PHONY: dev
dev: build ## run a local fleet until Ctrl-C
	env -u SLIPWAY_TEST_OFFLINE -u GOFLAGS bin/slipway dev $(ARGS)

##@ Build

# Servers and the init run only on Linux. On other systems, bin/slipway has the client commands.
.PHONY: build
build: $(if $(filter linux,$(shell go env GOOS)),$(EMBED)) ## build the static binaries bin/slipway and bin/slipway-init; on macOS, only the client
	$(GOBUILD) -o bin/slipway ./cmd/slipway

# The target is phony because the go command decides what is stale. An unchanged binary is not
# installed again, so the package that embeds it stays cached. Only packages
# sets INITFLAGS: with -trimpath, the standard library is compiled a second time.
# The init's limit is 3 MiB. Less padding between functions saves 60 KB, and the earlier JSON
# package and allocator 560 KB. A later Go may not know these experiments.
ifneq ($(filter go1.27%,$(shell go env GOVERSION)),)
INITENV := GOEXPERIMENT=nojsonv2,nosizespecializedmalloc
endif
.PHONY: $(EMBED)
$(EMBED):
	@mkdir -p bin
	@$(INITENV) .ci/lib/go-build $(INITFLAGS) -ldflags '-s -w -funcalign=4' -o bin/slipway-init ./cmd/slipway-init
	@cmp -s bin/slipway-init $@ || install -m 755 bin/slipway-init $@

# The architecture of packages. Their builds are reproducible.
ARCH ?= $(shell go env GOARCH)
TRIMPATH ?= $(RELEASE_FLAGS)

.PHONY: packages
packages: export GOARCH := $(ARCH)
packages: INITFLAGS := $(TRIMPATH)
packages: $(TOOLS)/nfpm $(EMBED) ## build the .deb and .rpm in bin/packages (ARCH=arm64 TO=DIR KINDS=deb)
	$(GOBUILD) $(TRIMPATH) -o bin/packages/slipway ./cmd/slipway
	@deploy/release/notices >bin/packages/THIRD_PARTY_NOTICES.txt
	@sed 's|](docs/|](|g' CHANGELOG.md >bin/packages/CHANGELOG.md
	@for kind in $(or $(KINDS),deb rpm); do \
		ARCH=$(ARCH) VERSION=$(RELEASE:v%=%) \
			$(TOOLS)/nfpm package --config deploy/packages/nfpm.yaml --packager $$kind --target $(or $(TO),bin/packages)/; \
	done

.PHONY: image
image: export GOFLAGS += $(if $(VERSION),$(RELEASE_FLAGS))
image: build ## build the container image of coordinators and agents (IMAGE=NAME BASE=IMAGE)
	@mkdir -p bin/image && cp bin/slipway bin/image/slipway
	@cp LICENSE bin/image/ && deploy/release/notices >bin/image/THIRD_PARTY_NOTICES.txt
	docker build -q -t $(or $(IMAGE),slipway:latest) $(if $(BASE),--build-arg BASE=$(BASE)) -f deploy/Dockerfile bin/image

# Client commands only: commands_other.go keeps the server out of these builds.
CROSS ?= darwin/arm64 windows/amd64

.PHONY: cross
cross: ## build the clients for macOS and Windows in bin/cross (CROSS="darwin/amd64 ..." selects others)
	@for target in $(CROSS); do \
		echo "building bin/cross/$${target/\//-}"; \
		GOOS=$${target%/*} GOARCH=$${target#*/} $(GOBUILD) $(CROSSFLAGS) -o bin/cross/$${target/\//-}/ ./cmd/slipway; \
	done

PROVIDER := deploy/terraform-provider-slipway
MIRROR   ?= bin/terraform-mirror

.PHONY: provider provider-docs
provider: ## the provider for OpenTofu and Terraform, as a filesystem mirror (MIRROR=~/.terraform.d/plugins installs it)
	@deploy/release/provider $(MIRROR) $(RELEASE) $(PROVIDERFLAGS)

provider-docs: ## generate the provider's reference from its schema
	cd $(PROVIDER) && $(GOTEST) -count=1 -run '^TestReferenceIsCurrent$$' ./internal/provider -update-reference

# This only checks that the clients compile, so it needs no optimization.
.PHONY: cross-check
cross-check:
	@GOFLAGS="$$GOFLAGS '-gcflags=all=-N -l -dwarf=false'" $(MAKE) cross

.PHONY: docs
docs: ## generate the command and configuration references, and the example settings in deploy
	$(GOTEST) -count=1 -run '^Test(Config)?ReferenceIsCurrent$$' ./cmd/slipway -update-reference

# The API, and the messages of BuildKit and of GitHub's cache.
PROTO_MODULES := proto agent/builds coordinator/actions

.PHONY: proto
proto: $(TOOLS)/buf $(TOOLS)/protoc-gens ## generate Go from the .proto files, the OpenAPI document and the API reference
	export PATH="$(TOOLS):$$PATH"; for module in $(PROTO_MODULES); do (cd $$module && buf lint && buf generate); done
	$(TOOLS)/buf build proto --as-file-descriptor-set -o - | go run ./cmd/apidoc coordinator/api/openapi.json docs/reference/api-methods.md

.PHONY: proto-check
proto-check: $(TOOLS)/buf $(TOOLS)/protoc-gens ## fail if generated code is out of date
	PATH="$(TOOLS):$$PATH" .ci/checks/proto-check $(PROTO_MODULES)

# The web UI needs Node.js only when it changes: its build output is committed.
UI := coordinator/web/ui

.PHONY: ui
ui: $(TOOLS)/buf $(UI)/node_modules ## regenerate the web UI's API bindings and rebuild coordinator/web/dist
	cd $(UI) && $(TOOLS)/buf generate && npm run --silent build

.PHONY: ui-check
ui-check: $(TOOLS)/buf $(UI)/node_modules ## run tsc, ESLint and Prettier on the web UI; fail if its API bindings or coordinator/web/dist are out of date
	PATH="$(TOOLS):$$PATH" .ci/checks/ui-check

$(UI)/node_modules: $(UI)/package-lock.json
	cd $(UI) && npm ci --ignore-scripts --loglevel=error
	@touch $@

##@ Test

.PHONY: ui-test
ui-test: build $(UI)/node_modules ## test the web UI in Chromium against the real binary (ARGS="-g NAME" narrows it)
	@.ci/install/forges
	cd $(UI) && $(CURDIR)/.ci/test-host npm run --silent test -- $(ARGS)

# The two parts of ui-test, which CI selects separately.
.PHONY: ui-test-pages ui-test-services
ui-test-pages: override ARGS := --no-deps tests/unit tests/pages
ui-test-services: override ARGS := --no-deps tests/services
ui-test-pages ui-test-services: ui-test

# RUN=REGEX and PKG=./DIR/... narrow a suite, SEED=N sets the seed of randomized tests, V=1 prints the tests' output,
# and ARGS has flags for the test binaries. docs/develop/testing.md describes the suites.
# ENGINE=containerd|classic|20.10|machine selects the Docker engine of the tests; see .ci/lib/with-docker.
export SLIPWAY_ENGINE = $(or $(ENGINE),containerd)
# RUN_AS=user runs the end-to-end tests' fleets without root, and their steps and jobs on Debian.
export SLIPWAY_TEST_AS = $(filter user,$(RUN_AS))

.PHONY: test
# CI varies the seed with the commit. Elsewhere it is fixed, so that Go's result cache applies.
test: SEED ?= $(if $(CI),$(shell echo $$((0x$$(git rev-parse 'HEAD^{tree}' | cut -c 1-6) + 1))),1)
test: export DOCKER_HOST := unix:///only-integration-tests-have-docker
# Many tests wait for timers, so more of them run than there are CPUs.
test: JOBS ?= $(shell echo $$(($$(getconf _NPROCESSORS_ONLN) + 2)))
test: $(EMBED) ## run the unit tests with go test; they need no Docker (RUN=REGEX PKG=./DIR/... SEED=N V=1)
	SLIPWAY_SEED=$(SEED) RAPID_SEED=$(SEED) $(GOTEST) -p $(JOBS) $(if $(CI),-count=1) $(if $(V),-v) -run '$(value RUN)' $(or $(PKG),./...) $(ARGS)

TESTRUN = $(if $(SEED),SLIPWAY_SEED=$(SEED)) bin/testrun -run '$(value RUN)' -pkg '$(PKG)' $(if $(V),-v) $(if $(JOBS),-jobs $(JOBS)) $(if $(SHARD),-shard '$(SHARD)')
E2ERUN  = SLIPWAY_BIN=$(CURDIR)/bin/slipway SLIPWAY_FAILPOINT_BIN=$(CURDIR)/bin/slipway-failpoint SLIPWAY_OLD_BIN=$(CURDIR)/bin/slipway-old $(TESTRUN)

.PHONY: bin/testrun
bin/testrun: $(EMBED)
	@go build -ldflags=-s -o $@ ./cmd/testrun

.PHONY: integration
integration: bin/testrun test-images ## run the package tests that need Docker or more time
	@$(TESTRUN) integration $(ARGS)

.PHONY: race
race: bin/testrun test-images ## run the unit and integration tests under the race detector
	@$(TESTRUN) -race integration $(ARGS)

.PHONY: e2e
e2e: e2e-setup release-binary ## test the real binary with real processes, Docker and network namespaces
	@$(E2ERUN) e2e $(ARGS)

.PHONY: core
core: bin/testrun test-images e2e-tools e2e-binaries release-binary ## run the slow tests that CI always runs: durability, tenancy, gates, images, caches and an upgrade
	@$(E2ERUN) core $(ARGS)

.PHONY: core-docker20
core-docker20: override ENGINE := 20.10
core-docker20: bin/testrun test-images e2e-tools e2e-binaries ## run the end-to-end tests that CI always runs on Docker 20.10: builds, images and private engines
	@$(E2ERUN) core-docker20 $(ARGS)

.PHONY: core-user
core-user: override RUN_AS := user
core-user: bin/testrun test-images e2e-tools e2e-binaries ## run the end-to-end tests that CI always runs without root, with Debian images and a built runner
	@$(E2ERUN) core-user $(ARGS)

.PHONY: affected
affected: bin/testrun ## run the end-to-end and integration tests of the changed features (WITHIN=10m SINCE=COMMIT; PLAN=1 only lists them)
	@$(E2ERUN) $(if $(WITHIN),-within '$(WITHIN)') $(if $(SINCE),-since '$(SINCE)') $(if $(PLAN),-plan) $(AFFECTED) affected $(ARGS)

# The tests have no network, so these targets download and build everything first.
# `make affected` runs only those that its checks need; see catalog.go in cmd/testrun.
.PHONY: e2e-setup test-images e2e-tools e2e-binaries release-binary packager
e2e-setup: bin/testrun test-images e2e-tools e2e-binaries packager

# Without an engine, the tests that need one skip.
test-images:
	@.ci/install/actions-clients
	@deploy/docker-engine.sh || exit 0; deploy/test-images.sh; deploy/test-databases.sh; .ci/install/docker-clients; .ci/install/actions-image; \
		if ((EUID == 0)) && [[ $$SLIPWAY_ENGINE != machine ]]; then .ci/install/docker-programs sid; .ci/install/docker-programs bookworm; fi >/dev/null

e2e-tools:
	@for tool in forges gitea-runner providers registry-tools moto pebble openapi-client turbo typescript; do .ci/install/$$tool; done
	@if ((EUID == 0)) && command -v mmdebstrap && command -v micromamba; then .ci/install/runner-base offline; ! docker version || .ci/install/debian-images; fi >/dev/null
	@cd deploy/examples/shop && go mod download

e2e-binaries: build
	@$(GOBUILD) -tags failpoint -o bin/slipway-failpoint ./cmd/slipway
	@.ci/lib/go-build -ldflags '-s -w -X $(STAMP).Version=v0.0.1' -o bin/slipway-old ./cmd/slipway

release-binary:
	@RELEASES=latest .ci/checks/compat binaries

packager:
	@$(MAKE) -s $(TOOLS)/nfpm

guest-%: build test-images packager
	@.ci/install/guest $* >/dev/null

.PHONY: release-binaries toolchains
release-binaries: e2e-setup
	@.ci/checks/compat binaries

toolchains: build test-images
	@.ci/install/toolchains >/dev/null

.PHONY: sim
sim: bin/testrun ## simulate a cluster in virtual time with faults (HOURS=1; RUNS=5 tries random seeds)
	@for i in $$(seq $(or $(RUNS),1)); do \
		$(if $(RUNS),env SLIPWAY_SEED=$$((RANDOM + 1))) $(TESTRUN) -v -pkg cmd/slipway/cluster/sim integration -hours $(or $(HOURS),1) $(ARGS); \
	done

##@ Release

PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64
SYFT      ?= $(CACHE)/syft-$(SYFT_VERSION)/bin/syft

.PHONY: dist
dist: $(SYFT) ## build the files of a release in bin/dist (PLATFORMS="linux/amd64 ..."; DIST_URL=where you will publish it)
	SYFT=$(SYFT) deploy/release/build v$(RELEASE:v%=%) $(PLATFORMS)
	deploy/release/seal bin/dist v$(RELEASE:v%=%) '$(DIST_URL)'

.PHONY: dist-check
dist-check: dist ## inspect bin/dist, and install it from a local server
	deploy/release/check v$(RELEASE:v%=%) $(PLATFORMS)

.PHONY: release-check
release-check: ## run every check in its full form; it resumes on an unchanged tree (root; SHARD=I/N PARTS="drills soak" PLAN=1)
	@.ci/release-check

.PHONY: scaler-model
scaler-model: ## check the safety, progress and cost of pools that scale, with faulty drivers, hosts and leaders
	$(GOTEST) -count=1 -timeout 60m ./coordinator/fleet/scaler -scaler.histories 500

.PHONY: github-day
github-day: ## simulate a working day of 200 repositories against GitHub's rate limits, with webhooks and polling
	@.ci/install/forges
	SLIPWAY_NO_SKIP=1 $(GOTEST) -count=1 -timeout 40m -v -tags e2e -run '^TestE2EGitHubWorkingDay$$' ./coordinator/forges/forge/github -day.length 8h -day.repos 200

.PHONY: bin/slipway-clock
bin/slipway-clock: $(EMBED)
	@.ci/install/clock-binary $@

.PHONY: recipes
recipes: build bin/testrun test-images ## build and serve one application for each generated Dockerfile, and a Compose project (root; npm)
	@archive=$$(.ci/install/toolchains) && SLIPWAY_TOOLCHAINS=$$archive $(E2ERUN) -jobs 1 recipes $(ARGS)

.PHONY: tool-caches
tool-caches: build bin/testrun test-images $(TOOLS)/golangci-lint ## check that all six cached tools hit on another host, and give the results of --no-cache (root; npm, micromamba)
	@.ci/install/build-tools && .ci/install/turbo
	@PATH="$(TOOLS):$$PATH" $(E2ERUN) tool-caches $(ARGS)

.PHONY: chaos drills load
chaos: export SLIPWAY_CLOCK_BIN := $(CURDIR)/bin/slipway-clock
chaos: bin/slipway-clock ## run the full form of the fault tests: a kill at every failpoint, long outages, logs of a GiB
drills: ## test the runbooks and the RPM package on installed hosts
load: ## test a full queue, very long log lines and a short benchmark
chaos drills load: e2e-setup
	@$(E2ERUN) $@ $(ARGS)

.PHONY: scale
scale: e2e-setup ## test large databases, merge queues, sandboxes and gossip clusters, one at a time
	@$(E2ERUN) -v -jobs 1 scale $(ARGS)

.PHONY: soak
soak: bin/testrun test-images ## run pushes, builds, promotions and traffic under random faults (DURATION=30m SEED=N)
	@$(GOBUILD) -tags shorthistory -o bin/shorthistory/slipway ./cmd/slipway
	@.ci/install/forges
	@SLIPWAY_NO_SKIP=1 SLIPWAY_BIN=$(CURDIR)/bin/shorthistory/slipway $(TESTRUN) -v soak -soak.duration $(or $(DURATION),30m) -soak.logs $(CURDIR)/bin/soak $(ARGS)

.PHONY: hosts
hosts: bin/testrun test-images ## install the .deb on virtual machines with systemd and cgroup v2, and use it (root; HOSTS=debian12 CHECKS=private KEEP=1)
	@SLIPWAY_NO_SKIP=1 $(TESTRUN) -v hosts -hosts '$(HOSTS)' -hosts.checks '$(CHECKS)' $(if $(KEEP),-hosts.keep)

.PHONY: arm arm-setup arm-binaries
arm: arm-setup ## join the arm64 binary, in a virtual machine, to an x86 fleet; build, restart and upgrade there (root)
	@SLIPWAY_NO_SKIP=1 SLIPWAY_ARM_BINARIES=$(CURDIR)/bin/arm64 $(E2ERUN) -v -jobs 1 arm $(ARGS)

arm-setup: build bin/testrun test-images arm-binaries
	@.ci/install/arm-guest >/dev/null

# The overlay embeds the init for arm64, and leaves this machine's in place.
arm-binaries: export GOARCH := arm64
arm-binaries:
	@$(INITENV) .ci/lib/go-build -ldflags '-s -w' -o bin/arm64/slipway-init ./cmd/slipway-init
	@echo '{"Replace": {"$(EMBED)": "bin/arm64/slipway-init"}}' >bin/arm64/overlay.json
	@$(GOBUILD) -overlay bin/arm64/overlay.json -o bin/arm64/slipway ./cmd/slipway
	@.ci/lib/go-build -overlay bin/arm64/overlay.json -ldflags '-s -w -X $(STAMP).Version=v0.0.1' -o bin/arm64/slipway-old ./cmd/slipway

.PHONY: aws-module
aws-module: bin/testrun ## apply deploy/terraform/aws to moto, and boot its user data in a virtual machine (root)
	@.ci/checks/terraform install && .ci/install/moto
	@SLIPWAY_NO_SKIP=1 $(TESTRUN) -v -jobs 1 aws-module $(ARGS)

.PHONY: stores
stores: e2e-setup ## test a fleet and all of its S3 requests on MinIO, SeaweedFS and Garage
	@.ci/checks/stores env $(E2ERUN) stores $(ARGS)

APIDIFF := $(TOOLS)/apidiff-$(APIDIFF_VERSION)

.PHONY: compat-api
compat-api: $(TOOLS)/buf $(APIDIFF)/apidiff ## compare the protobuf definitions and the public Go API with each release (RELEASES=latest)
	PATH="$(APIDIFF):$$PATH" .ci/checks/compat-test
	PATH="$(TOOLS):$(APIDIFF):$$PATH" .ci/checks/compat proto api

.PHONY: compat
compat: compat-api release-binaries ## run compat-api, a rolling upgrade from the previous release, and open each release's data
	@$(E2ERUN) compat $(ARGS)

.PHONY: actions-proof
actions-proof: e2e-setup ## run act's test workflows and real actions on a fleet, and GitHub's test data for expressions (root; CLONES=DIR with OWNER/REPO)
	@test -d "$(CLONES)" || { echo "pass CLONES=DIR after .ci/install/actions-clones DIR" >&2; exit 2; }
	@.ci/install/actions-proof-image
	@SLIPWAY_CLONES=$(abspath $(CLONES)) SLIPWAY_EXPRESSION_DATA=$(abspath $(CLONES))/actions/languageservices/expressions/testdata \
		$(E2ERUN) -v -jobs 1 actions-proof $(ARGS)

.PHONY: cgroup2
cgroup2: $(EMBED) test-images ## test process steps in a virtual machine that has only cgroup v2 (root)
	.ci/checks/cgroup2

.PHONY: fuzz
fuzz: ## run every fuzz target for FUZZTIME (default 20s; RUN=REGEX selects by directory or name)
	.ci/checks/fuzz $(or $(FUZZTIME),20s) '$(value RUN)' '$(SHARD)'

##@ Measure

.PHONY: bench
bench: build ## measure the fleet against its baselines (ARGS="-quick -run REGEX -o json")
	go run ./cmd/bench -bin bin/slipway $(ARGS)

.PHONY: bench-wide
bench-wide: build ## measure everyday operations at a usual size and at ten times that, worst first (git, curl, zstd; ARGS="-quick -run 'logs|history' -o json")
	go run ./cmd/bench -wide -bin bin/slipway $(ARGS)

.PHONY: bench-fleet
bench-fleet: build ## measure coordinators with 200 and 2,000 simulated agents, long steps and history (ARGS="-scales 1 -base BINARY -profiles DIR -o json")
	go run ./cmd/bench/fleet -bin bin/slipway $(ARGS)

.PHONY: bench-api
bench-api: build ## measure reads and submits of 64 clients on a follower, against version 0.6.0
	@RELEASES=be6f643e .ci/checks/compat baselines
	SLIPWAY_BIN=$(CURDIR)/bin/slipway $(GOTEST) -tags e2e -run '^$$' -bench '^BenchmarkFollower$$' -benchtime 1x ./cmd/slipway/e2e

.PHONY: bench-proxy
bench-proxy: build ## compare the service proxy's throughput with Caddy and nginx, also across hosts (ARGS="-rounds 5 -duration 3s")
	.ci/checks/bench-proxy $(ARGS)

.PHONY: bench-merge
bench-merge: build ## measure the time to merge ten pull requests on Gitea, also when the third fails, against the time for one
	.ci/install/forges
	SLIPWAY_BIN=$(CURDIR)/bin/slipway $(GOTEST) -tags e2e,bench -count=1 -v -run '^TestE2EMergeQueueThroughput$$' ./cmd/slipway/e2e

.PHONY: bench-backup
bench-backup: build ## measure the backup of a volume against tar, zstd and a plain upload (root; MIB=1024)
	@deploy/test-images.sh
	SLIPWAY_BIN=$(CURDIR)/bin/slipway $(GOTEST) -tags e2e -run '^$$' -bench '^BenchmarkBackup$$' -benchtime 3x ./agent/hosting/instance -backup.mib $(or $(MIB),1024)

.PHONY: bench-data
bench-data: build test-images ## measure continuous backup, a move and the loss of a host under pgbench (root; MIB=100)
	cd cmd/slipway/e2e/zones && SLIPWAY_BIN=$(CURDIR)/bin/slipway $(GOTEST) -tags e2e,bench -timeout 1h -run '^TestE2EDataUnderPgbench$$' -data.mib $(or $(MIB),100)

.PHONY: bench-scaler
bench-scaler: build ## measure the first step of an empty pool against its driver, and simulated working days against two other rules
	SLIPWAY_BIN=$(CURDIR)/bin/slipway $(GOTEST) -tags e2e -run '^$$' -bench '^BenchmarkScaleFromZero$$' -benchtime 5x ./cmd/slipway/e2e
	$(GOTEST) -tags bench -count=1 -v -run '^TestWorkingDay$$' ./coordinator/fleet/scaler $(ARGS)

.PHONY: bench-up
bench-up: build ## measure slipway up after a one-line change, against docker build, push and run
	@deploy/test-images.sh
	SLIPWAY_BIN=$(CURDIR)/bin/slipway $(GOTEST) -tags e2e -run '^$$' -bench '^BenchmarkUp$$' -benchtime 9x ./cmd/slipway/e2e

.PHONY: bench-try
bench-try: build test-images ## measure slipway try with and without a running fleet, against act (root; micromamba; RUN=user/trivial/running)
	@test -x $(CACHE)/act/bin/act || micromamba create -y -q -p $(CACHE)/act -c conda-forge act
	cd cmd/slipway/e2e && PATH="$$PATH:$(CACHE)/act/bin" SLIPWAY_BIN=$(CURDIR)/bin/slipway $(CURDIR)/.ci/test-host \
		$(GOTEST) -tags e2e -run '^$$' -bench '^BenchmarkTry$$/$(value RUN)' -benchtime 9x -timeout 1h $(ARGS)

.PHONY: bench-runners
bench-runners: build test-images ## measure a forge's job and a burst of 50 against an always-on Gitea runner (root; RUN=1-jobs)
	@.ci/install/forges >/dev/null; .ci/install/gitea-runner >/dev/null
	cd cmd/slipway/e2e && SLIPWAY_BIN=$(CURDIR)/bin/slipway $(GOTEST) -exec $(CURDIR)/.ci/test-host -tags e2e -run '^$$' \
		-bench '^BenchmarkForgeRunners$$/$(value RUN)' -benchtime 5x -timeout 1h $(ARGS)

.PHONY: bench-new-host
bench-new-host: build test-images $(UI)/node_modules ## measure this repository's builds on a new and a warm host (root; npm, zstd; RUN=dockerfile ARGS="-newhost.rounds 1")
	cd cmd/slipway/e2e && SLIPWAY_BIN=$(CURDIR)/bin/slipway $(GOTEST) -tags e2e -run '^$$' -bench '^BenchmarkNewHost$$/$(value RUN)' -benchtime 1x -timeout 2h $(ARGS)
	cd cmd/slipway/e2e && SLIPWAY_BIN=$(CURDIR)/bin/slipway $(CURDIR)/.ci/test-host \
		$(GOTEST) -tags e2e -run '^$$' -bench '^BenchmarkNewHostBuild$$/$(value RUN)' -benchtime 1x -timeout 1h $(ARGS)

.PHONY: bench-push
bench-push: build test-images ## measure a build and a test after a one-line change, against a warm directory (root; mmdebstrap, micromamba, zstd; RUN='c|go' ARGS="-push.base /PATH/slipway")
	@.ci/install/push-bench-image
	cd cmd/slipway/e2e && SLIPWAY_BIN=$(CURDIR)/bin/slipway $(GOTEST) -tags e2e -run '^$$' -bench '^BenchmarkPush$$/^($(or $(value RUN),.*))$$' -benchtime 1x -timeout 2h $(ARGS)

.PHONY: bench-caches
bench-caches: build ## measure a snapshot cache's time, disk and memory, against cp and tar (zstd; ARGS="-caches.files 300000 -caches.base /PATH/slipway")
	cd cmd/slipway/e2e && SLIPWAY_BIN=$(CURDIR)/bin/slipway $(GOTEST) -tags e2e -run '^$$' -bench '^BenchmarkCaches$$' -benchtime 1x -timeout 2h $(ARGS)

.PHONY: bench-images
bench-images: build test-images ## measure a build, a test and a push, and an image's transfer to another host against a push and a pull (root; RUN=steps ARGS="-runimages.base /PATH/slipway")
	cd cmd/slipway/e2e && SLIPWAY_BIN=$(CURDIR)/bin/slipway $(CURDIR)/.ci/test-host \
		$(GOTEST) -tags e2e -run '^$$' -bench '^BenchmarkImages$$/$(value RUN)' -benchtime 1x -timeout 1h $(ARGS)

.PHONY: bench-gossip
bench-gossip: ## measure the gossip of a thousand nodes in one process (GOSSIP_NODES=N)
	$(GOTEST) -tags bench -count=1 -v -timeout 30m -run '^TestThousandNodes$$' ./shared/cluster/gossip

.PHONY: microbench
microbench: $(EMBED) ## run the benchmarks of packages, with allocations
	$(GOTEST) -run '^$$' -bench . -benchmem $(or $(PKG),./...)

##@ Check

.PHONY: lint
lint: $(TOOLS)/golangci-lint $(EMBED) ## run golangci-lint with go vet, and check the formatting
	GOGC=$${GOGC:-400} $(TOOLS)/golangci-lint run

.PHONY: observability
observability: ## check the alerts and the dashboard with Prometheus's and Grafana's own code
	cd deploy/observability && export GOGC=400 && go vet . && go test .

.PHONY: terraform
terraform: ## run Terraform's validation and tests of deploy/terraform
	.ci/checks/terraform

.PHONY: provider-lint provider-test provider-check
provider-lint: $(TOOLS)/golangci-lint
	cd $(PROVIDER) && GOGC=$${GOGC:-400} $(TOOLS)/golangci-lint run

provider-test: build provider ## the provider under OpenTofu against real clusters (ARGS=-short RUN=REGEX)
	tofu=$$(.ci/install/opentofu) && cd $(PROVIDER) && SLIPWAY_TOFU=$$tofu SLIPWAY_BIN=$(CURDIR)/bin/slipway SLIPWAY_MIRROR=$(abspath $(MIRROR)) \
		$(GOTEST) -tags e2e -count=1 -timeout 30m -run '$(value RUN)' ./... $(ARGS)

provider-check: override ARGS := -short
provider-check: provider-lint provider-test

.PHONY: fmt
fmt: $(TOOLS)/golangci-lint ## format everything
	$(TOOLS)/golangci-lint fmt

.PHONY: check
check: ## run what a change must pass: lint, unit tests, and the tests of the changed features for up to 15 minutes (MINUTES=N SINCE=COMMIT)
	@.ci/check

.PHONY: govulncheck
govulncheck: $(EMBED) ## look up the code that the binaries call in Go's vulnerability database
	go run golang.org/x/vuln/cmd/govulncheck@$(VULN_VERSION) $(ARGS) ./cmd/slipway ./cmd/slipway-init

.PHONY: clean
clean: ## remove the build's output
	rm -rf bin agent/runs/stepinit/embedded/bin/slipway-init

##@ Tools

.PHONY: tools downloads
tools: $(TOOLS)/golangci-lint $(TOOLS)/buf $(TOOLS)/protoc-gens ## install the pinned tools

# What CI needs that does not use the Go compiler.
downloads: test-images $(TOOLS)/buf $(UI)/node_modules

# conda-forge has only older versions, whose errcheck misses errors that are received from a channel.
$(TOOLS)/golangci-lint:
	@echo "building golangci-lint $(GOLANGCI_VERSION), once (some minutes)"
	@GOBIN=$(TOOLS) GOGC=400 go install github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(GOLANGCI_VERSION)

$(TOOLS)/buf:
	@.ci/install/buf $(BUF_VERSION) $(TOOLS)

$(APIDIFF)/apidiff:
	@echo "building apidiff $(APIDIFF_VERSION), once"
	@GOBIN=$(APIDIFF) go install golang.org/x/exp/cmd/apidiff@$(APIDIFF_VERSION)

$(SYFT):
	@command -v micromamba >/dev/null || { echo "cannot install syft, which writes the bill of materials: install micromamba, or pass SYFT=PATH" >&2; exit 1; }
	micromamba create -y -q -p $(CACHE)/syft-$(SYFT_VERSION) -c conda-forge syft=$(SYFT_VERSION)

$(TOOLS)/nfpm:
	@echo "building nfpm $(NFPM_VERSION), once"
	@GOBIN=$(TOOLS) GOARCH= go install github.com/goreleaser/nfpm/v2/cmd/nfpm@$(NFPM_VERSION)

# The generators are built at the versions of go.mod, so that generated code and
# the library that runs it never drift. The target is phony because the go command decides what is stale.
.PHONY: $(TOOLS)/protoc-gens
$(TOOLS)/protoc-gens:
	@GOBIN=$(TOOLS) go install google.golang.org/protobuf/cmd/protoc-gen-go connectrpc.com/connect/cmd/protoc-gen-connect-go
