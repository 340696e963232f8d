package main_test

// The import rules that belong to no single package. Those of packages are in cmd/testrun/features/features.txt.

// never are bans that hold whatever a row says, tests included.
var never = []struct{ from, to, why string }{
	{"agent", "coordinator", "an agent runs where no coordinator does; they meet on the wire only"},
	{"coordinator", "agent", "a coordinator must not know how steps are run; they meet on the wire only"},
	{"coordinator/forges/forge", "coordinator/state", "a forge driver knows only its forge"},
	{"shared", "coordinator", "shared is below both roots"},
	{"shared", "agent", "shared is below both roots"},
	{"shared", "cmd", "nothing imports a program"},
	{"coordinator", "cmd", "nothing imports a program"},
	{"agent", "cmd", "nothing imports a program"},
}

// lib is one outside library: where it may be used, and why nowhere else.
type lib struct {
	path string
	// only lists packages ("x/*": all below x; "*": any that is not pure, beside
	// the pure ones that are named);
	// empty means tests and helpers alone.
	only []string
	why  string
}

var libs = []lib{
	{"charm.land/lipgloss", []string{"cmd/*"}, "how things look is the command line's alone"},
	{"connectrpc.com/connect", []string{"client", "shared/wire", "shared/fleet/join", "coordinator/fleet/dispatch", "coordinator/fleet/join", "coordinator/api", "coordinator/identity/auth", "coordinator/cluster/consensus", "coordinator/identity/secrets", "agent/builds/builder", "agent/builds/engines", "agent/builds/grpcclient", "agent/builds/layerguard", "agent/runs/runtime/docker", "agent/fleet/session", "proto/*", "cmd/*"}, "only edges speak RPC; what decides must not know of a wire"},
	{"connectrpc.com/grpcreflect", []string{"coordinator/api"}, "one place mounts the API"},
	{"filippo.io/age", []string{"agent/runs/cache", "agent/data/backupstream", "coordinator/data/backups"}, "encrypts and authenticates backups and the transfers of caches as a stream"},
	{"github.com/zeebo/xxh3", []string{"agent/runs/versionstore", "agent/runs/workspacefiles"}, "a checksum of cached files that costs far less than copying them"},
	{"github.com/KimMachineGun/automemlimit", []string{"shared/cluster/memorybudget"}, "reads the memory limit of both cgroup versions"},
	{"github.com/Masterminds/semver", []string{"shared/onboarding/project"}, "generated Dockerfiles follow the version ranges of Node and Python projects"},
	{"github.com/Shopify/toxiproxy", nil, "faults of a network, in tests"},
	{"github.com/adhocore/gronx", []string{"shared/workflow/cron"}, "one reading of cron expressions, for lint and for the scheduler"},
	{"github.com/anishathalye/porcupine", nil, "judges histories, in tests"},
	{"github.com/aws/aws-sdk-go-v2", []string{"shared/cluster/objectstore", "shared/cluster/objectstore/otherstores", "shared/cluster/objectstore/s3dev", "coordinator/aws/stacks", "coordinator/aws/awsaccess", "coordinator/aws/asgdriver", "coordinator/aws/awscheck"}, "a bucket is an interface of ours, so that another store is one package away (the embedded server's backend is written in the SDK's types)"},
	{"github.com/aws/smithy-go", []string{"shared/cluster/objectstore", "coordinator/aws/stacks", "coordinator/aws/awsaccess", "coordinator/aws/asgdriver"}, "part of the AWS clients"},
	{"github.com/bmatcuk/doublestar", []string{"shared/base/glob", "agent/runs/fileset"}, "a pattern has one meaning everywhere (fileset only walks directories with it)"},
	{"github.com/golang-jwt/jwt", []string{"coordinator/forges/forge/github"}, "signs the requests of a GitHub App"},
	{"github.com/compose-spec/compose-go", []string{"cmd/slipway/onboarding/compose"}, "Docker Compose's own parser"},
	{"github.com/containerd/errdefs", []string{"agent/builds/dockerclient", "agent/hosting/instance", "shared/data/pauseguard", "agent/runs/passwd", "agent/runs/imagelinks", "agent/network/containerca", "agent/runs/runtime/bridge", "agent/runs/runtime/docker", "agent/builds/dockerproxy"}, "the errors of the Docker client"},
	{"github.com/containerd/platforms", []string{"agent/builds/engineapi"}, "the engine's own rules for matching platforms"},
	{"github.com/distribution/reference", []string{"agent/actions/jobdocker", "agent/runs/runtime/docker", "agent/builds/dockerproxy", "agent/builds/builder", "coordinator/builds/mirror", "shared/spec", "agent/builds/imagemover", "shared/runs/runimage"}, "image names are resolved where images are pulled, and checked where they are written"},
	{"github.com/docker/docker", []string{"agent/builds/dockerclient", "agent/builds/builder", "agent/actions/jobdocker", "agent/hosting/instance", "shared/data/pauseguard", "agent/runs/passwd", "agent/runs/imagelinks", "agent/network/containerca", "agent/runs/runtime/bridge", "agent/runs/runtime/docker", "agent/builds/dockerproxy", "agent/builds/imagemover"}, "the engine is behind agent/runs/runtime, so that steps run without it too (dockerproxy and imagemover dial, and the first ends what a step has started; the builder and the runner use their step's socket)"},
	{"github.com/docker/cli", []string{"agent/actions/jobdocker", "agent/runs/runtime/docker"}, "reads the host's registry logins, also from credential helpers, as the Docker CLI does"},
	{"github.com/docker/go-connections", []string{"agent/actions/jobdocker", "agent/runs/runtime/docker"}, "part of the Docker client"},
	{"github.com/maypok86/otter", []string{"coordinator/base/memcache"}, "one bounded cache, set up to start no goroutine"},
	{"github.com/mholt/acmez", []string{"coordinator/network/certificates"}, "the ACME client"},
	{"github.com/opencontainers/go-digest", []string{"agent/builds/imagemover", "agent/builds/builder", "coordinator/builds/registry"}, "parses and computes the digests of images"},
	{"github.com/opencontainers/image-spec", []string{"agent/builds/engineapi", "agent/builds/imagemover", "agent/builds/builder", "agent/actions/jobdocker", "coordinator/builds/registry", "agent/runs/runtime/docker", "agent/builds/dockerproxy"}, "the types of images, for the registry and the Docker client"},
	{"github.com/coreos/go-oidc", []string{"coordinator/identity/login"}, "ID tokens of providers are verified in one place"},
	{"github.com/coreos/go-systemd", []string{"agent/runs/runtime/cgroup", "shared/base/systemd"}, "slices on hosts where systemd has the control groups, and sd_notify"},
	{"github.com/moby/go-archive", []string{"agent/actions/jobdocker", "agent/builds/layerstore"}, "Docker's own code for the tar streams of layers"},
	{"github.com/moby/locker", []string{"agent/builds/layerstore", "agent/builds/imagemover"}, "one lock for each layer or image"},
	{"github.com/moby/sys/userns", []string{"agent/builds/layerstore"}, "go-archive must detect the user namespace before a chroot"},
	{"github.com/godbus/dbus", []string{"agent/runs/runtime/cgroup"}, "what go-systemd's values and errors are made of"},
	{"github.com/docker/go-units", []string{"*"}, "sizes read by people"},
	{"github.com/expr-lang/expr", []string{"shared/workflow/expr"}, "one typed environment for conditions, or two places disagree on what an expression means"},
	{"github.com/fxamacker/cbor", []string{"coordinator/state", "coordinator/cluster/consensus", "coordinator/runs/usage", "shared/cluster/snapshotfile", "shared/wire"}, "the encoding of the log, of snapshots, of usage summaries, and of the nouns that an assignment carries whole"},
	{"github.com/go-jose/go-jose", []string{"coordinator/identity/secrets"}, "signs the ID tokens of steps and publishes their keys"},
	{"github.com/getkin/kin-openapi", nil, "validates the GitHub test double against GitHub's API description"},
	{"github.com/github/actions-lockfile", []string{"shared/actions"}, "GitHub's own parser of actions.lock, so that both accept the same files"},
	{"github.com/google/go-cmp", nil, "panics by design: for tests"},
	{"github.com/google/go-containerregistry", []string{"cmd/*", "agent/builds/builder", "agent/runs/runtime/docker", "coordinator/builds/mirror"}, "the clients of the builder, the mirror and the lookup of tags; the cluster has its own registry"},
	{"github.com/google/go-github", []string{"coordinator/forges/forge/github"}, "other packages see the types of coordinator/forges/forge, which are the same for all forges"},
	{"github.com/hanwen/go-fuse", nil, "a disk that fails, in tests"},
	{"github.com/hashicorp/go-hclog", []string{"coordinator/cluster/consensus"}, "Raft's logger, turned into slog"},
	{"github.com/hashicorp/go-metrics", []string{"coordinator/cluster/consensus"}, "Raft's figures"},
	{"github.com/hashicorp/memberlist", []string{"shared/cluster/gossip"}, "gossip is an address book and a hint; who sees its types would trust it"},
	{"github.com/hashicorp/raft", []string{"coordinator/cluster/consensus", "cmd/bench/fleet"}, "state must be testable without a cluster"},
	{"github.com/hashicorp/raft-wal", []string{"coordinator/cluster/consensus", "cmd/bench/fleet"}, "the log store is a detail of consensus"},
	{"github.com/johannesboyne/gofakes3", nil, "accepts wrong secrets: a second opinion in tests, never a server"},
	{"github.com/kballard/go-shellquote", []string{"agent/actions/actionsrunner", "cmd/slipway/workflow/workflowcmd"}, "the options of a container are one quoted string, and init prints commands"},
	{"github.com/klauspost/compress", []string{"*", "coordinator/state", "shared/cluster/snapshotfile"}, "zstd; the state keeps workflows packed (whole buffers: no stream, no goroutine)"},
	{"github.com/blevesearch", []string{"shared/onboarding/manual"}, "the manual's search"},
	{"github.com/oklog/ulid", []string{"shared/base/id"}, "one kind of id, made in one place"},
	{"github.com/rogpeppe/go-internal", nil, "scripts drive the real binary from tests"},
	{"github.com/rs/zerolog", nil, "the logger that toxiproxy wants"},
	{"github.com/sirupsen/logrus", []string{"cmd/slipway/onboarding/compose"}, "compose-go logs through it"},
	{"github.com/slipway-ci/slipway", []string{"shared/onboarding/manual"}, "the module's root only embeds the manual, which one package reads"},
	{"github.com/spf13/cobra", []string{"cmd/*"}, "only a program has a command line"},
	{"github.com/spf13/pflag", []string{"cmd/*", "agent/actions/jobdocker"}, "only a program has flags, and the options of a job's container are those of docker run"},
	{"github.com/tidwall/btree", []string{"coordinator/state", "coordinator/fleet/queue"}, "tables are the state's, and the order is the queue's; everybody else gets values"},
	{"github.com/yuin/goldmark", []string{"coordinator/delivery/dependson", "shared/onboarding/manual", "cmd/slipway/onboarding/docscmd"}, "a code block ends where the forge ends it, and the manual is Markdown"},
	{"github.com/moby/patternmatcher", []string{"shared/onboarding/project", "shared/delivery/sources", "agent/actions/jobdocker"}, "a .dockerignore means to us what it means to Docker"},
	{"github.com/tonistiigi/fsutil", []string{"agent/builds/builder"}, "the protocol in which BuildKit receives a build context"},
	{"github.com/versity/versitygw", []string{"shared/cluster/objectstore/s3dev"}, "18 MB of server that only dev and tests want"},
	{"github.com/gofiber/fiber", []string{"shared/cluster/objectstore/s3dev"}, "part of the embedded S3 server"},
	{"go.uber.org/goleak", nil, "a check of tests"},
	{"github.com/santhosh-tekuri/jsonschema", []string{"shared/spec"}, "tests validate the examples against the published schema"},
	{"go.yaml.in/yaml", []string{"coordinator/aws/stacks", "shared/actions", "shared/spec", "agent/identity/mask", "cmd/*"}, "everything else sees a parsed workflow; the masker finds values in YAML secrets; the command line prints and reads its own configuration; resource types are CloudFormation templates"},
	{"golang.org/x/crypto", []string{"coordinator/identity/secrets"}, "checks SSH keys and known hosts before they are stored"},
	{"golang.org/x/mod", []string{"cmd/*"}, "versions of modules"},
	{"golang.org/x/net", []string{"agent/builds/builder", "shared/network/hostnet", "shared/runs/otlp", "agent/runs/toolserver", "agent/builds/dockerproxy", "agent/builds/engines", "agent/builds/layerguard", "coordinator/network/certificates"}, "frames of HTTP/2, to read along what buildx says to BuildKit and dockerd to containerd; DNS messages; public suffixes; valid HTTP headers; a limit of connections; NO_PROXY"},
	{"golang.org/x/oauth2", []string{"coordinator/identity/login"}, "the authorization code flow"},
	{"golang.org/x/sync", []string{"*"}, "errgroup and semaphore"},
	{"golang.org/x/sys", []string{"*", "agent/runs/stepshell"}, "system calls"},
	{"golang.org/x/term", []string{"cmd/*"}, "only a program has a terminal"},
	{"golang.org/x/time", []string{"*"}, "rate limits"},
	{"golang.org/x/tools", nil, "txtar in tests"},
	{"github.com/prometheus/client_golang", []string{"shared/base/metric"}, "metrics are counted through one small package"},
	{"go.opentelemetry.io/otel", []string{"agent/hosting/logexport", "coordinator/runs/traces"}, "the official SDK, for the two exporters"},
	{"go.opentelemetry.io/proto/otlp", []string{"shared/runs/otlp", "agent/hosting/logexport"}, "the messages that the exporters post"},
	{"google.golang.org/protobuf", []string{"client", "shared/runs/otlp", "shared/cluster/paging", "coordinator/actions/actionspb", "agent/builds/buildkitpb", "shared/cluster/rpc", "proto/*", "shared/wire", "shared/fleet/join", "coordinator/fleet/dispatch", "coordinator/fleet/join", "coordinator/api", "coordinator/cluster/consensus", "coordinator/actions/jobstorage", "agent/fleet/session", "agent/builds/builder", "agent/builds/dockerproxy", "agent/builds/containerdpb", "agent/builds/layerguard", "cmd/*"}, "the domain is Go; proto is only the wire (dockerproxy reads that of BuildKit, and jobstorage that of GitHub's cache)"},
	{"mvdan.cc/sh", []string{"shared/actions", "shared/spec"}, "finds the failures that a script hides, and the programs that it needs; agents run scripts with a real shell"},
	{"pgregory.net/rapid", nil, "property tests"},
}

// pureStd are parts of the standard library that a pure package must not import.
var pureStd = map[string]string{
	"crypto/rand": "randomness enters only inside commands",
	"log":         "what is decided must not depend on who listens, nor be slow",
	"log/slog":    "what is decided must not depend on who listens, nor be slow",
	"math/rand":   "randomness enters only inside commands",
	"net":         "a decision reads its arguments",
	"os":          "a decision reads its arguments",
	"runtime":     "a decision must not depend on the machine",
	"syscall":     "a decision must not depend on the machine",
	"unsafe":      "no reason is good enough",
}

// pureCalls are functions of package time that read a clock or start a timer.
var pureCalls = map[string]bool{
	"Now": true, "Since": true, "Until": true, "After": true, "AfterFunc": true,
	"Sleep": true, "Tick": true, "NewTimer": true, "NewTicker": true,
}

// goStatements are the places outside shared/base/lifecycle that may start a goroutine
// by hand, each with its reason.
var goStatements = map[string]string{
	"agent/runs/stepinit/ports.go": "a forwarded port serves until pid 1 exits with its container",
	"shared/base/lifecycle":        "the library that starts, watches and awaits goroutines",
}

// drawers are names that attract anything; a package is named by what it gives.
var drawers = map[string]bool{
	"util": true, "utils": true, "common": true, "helper": true, "helpers": true, "model": true, "models": true,
	"types": true, "manager": true, "managers": true, "misc": true, "base": true, "lib": true, "tools": true,
}

// topLevel is what the first folder of the repository may hold. Dotfiles may be
// there too, and bin and out, which builds make and git ignores.
var topLevel = map[string]string{
	"agent": "", "bin": "", "client": "", "cmd": "", "coordinator": "", "deploy": "", "docs": "", "out": "", "proto": "", "shared": "",
	"go.mod": "", "go.sum": "", "Makefile": "", "README.md": "",
	"LICENSE":         "a licence is looked for here",
	"CHANGELOG.md":    "what changed is looked for here",
	"manual.go":       "only a package in this directory can embed both docs and CHANGELOG.md",
	"SECURITY.md":     "forges show the security policy from here",
	"CONTRIBUTING.md": "forges link to it from new issues and pull requests",
}
