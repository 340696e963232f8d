package main_test

// The layer rule, which docs/develop/architecture.md describes: a package imports
// only packages of its own layer or a lower one. The other fields of a row narrow
// that further, and none of them overrides it. A directory without a row fails.

// layer is a place in the import order, from the bottom up.
type layer int

const (
	stdOnlyLayer layer = iota // uses no third-party library
	libraryLayer

	// The coordinator's layers.
	stateLayer // has only pure packages
	clusterLayer
	runsLayer
	repositoriesLayer
	deliveryLayer
	apiLayer

	agentLayer
	rootLayer // coordinator and agent, which wire their packages together
	commandLayer
)

func (l layer) String() string {
	return [...]string{"std only", "library", "State", "Cluster", "Runs", "Repositories", "Delivery", "API", "agent", "root", "command"}[l]
}

// row is what one package may do.
type row struct {
	layer layer
	// pure: a function of its arguments. No clock, no randomness, no goroutine,
	// no file, no network, no log; see pureStd and pureCalls.
	pure bool
	// helper: only tests and other helpers may import it.
	helper bool
	// generated code is read by no rule but the layer rule.
	generated bool
	// visible, for a package of the coordinator or the agent, is the directory whose
	// packages may import it. If empty, only those in its parent directories may.
	visible string
	// may lists imports beyond everyone; "x/*" means all below x. It has no say in
	// imports within the coordinator or within the agent.
	may []string
}

// everyone may be imported by every package above stdOnlyLayer that is not pure;
// pure ones have purest.
var (
	everyone = []string{"internal/batch", "internal/caches", "internal/detach", "internal/evidence", "internal/fairshare", "internal/freeport", "internal/glob", "internal/hostfault", "internal/hostusage", "internal/imagequery", "internal/jobendpoint", "internal/lazyregexp", "internal/otlp", "internal/reporttext", "internal/retry", "internal/telemetry", "internal/testsplit", "shared/ci", "shared/policy", "shared/id", "shared/version", "shared/lifecycle", "shared/metric", "shared/atomicfile", "shared/promotion", "shared/service"}
	purest   = []string{"internal/evidence", "internal/fairshare", "internal/glob", "internal/history", "internal/lazyregexp", "internal/telemetry", "shared/ci", "shared/expr", "shared/service", "shared/policy", "shared/promotion"}
)

// foundation are the packages of the top-level internal that are below shared. The others are above it.
var foundation = []string{"internal/freeport", "internal/glob", "internal/lazyregexp", "internal/retry"}

var packages = map[string]row{
	"shared/ci":                          {layer: stdOnlyLayer, pure: true},
	"shared/service":                     {layer: libraryLayer, pure: true},
	"shared/id":                          {layer: libraryLayer},
	"shared/version":                     {layer: stdOnlyLayer},
	"shared/lifecycle":                   {layer: libraryLayer},
	"shared/metric":                      {layer: libraryLayer},
	"shared/atomicfile":                  {layer: stdOnlyLayer},
	"shared/auditlog":                    {layer: libraryLayer},
	"shared/stepupload":                  {layer: stdOnlyLayer},
	"shared/failpoint":                   {layer: stdOnlyLayer},
	"shared/dirlock":                     {layer: libraryLayer},
	"shared/dirsize":                     {layer: libraryLayer},
	"shared/rmtree":                      {layer: libraryLayer},
	"internal/testkit":                   {layer: libraryLayer, helper: true},
	"internal/testkit/script":            {layer: libraryLayer, helper: true},
	"shared/needs":                       {layer: libraryLayer, helper: true},
	"shared/expr":                        {layer: libraryLayer, pure: true, may: []string{"shared/expr/suggest"}},
	"shared/expr/suggest":                {layer: libraryLayer, pure: true},
	"shared/spec":                        {layer: libraryLayer, may: []string{"shared/cron", "shared/expr", "shared/expr/suggest"}},
	"shared/cron":                        {layer: libraryLayer},
	"shared/logincode":                   {layer: libraryLayer},
	"shared/logpath":                     {layer: libraryLayer},
	"shared/objectstore":                 {layer: libraryLayer},
	"shared/objectstore/objectstoretest": {layer: libraryLayer, helper: true},
	"shared/objectstore/otherstores":     {layer: libraryLayer, helper: true},
	"shared/objectstore/s3dev":           {layer: libraryLayer, may: []string{"shared/objectstore"}},
	"shared/objectstore/s3dev/s3devtest": {layer: libraryLayer, helper: true},
	"shared/connlimit":                   {layer: libraryLayer},
	"shared/gossip":                      {layer: libraryLayer, may: []string{"shared/connlimit"}},
	"shared/program":                     {layer: libraryLayer},
	"shared/systemd":                     {layer: libraryLayer},
	"deploy":                             {layer: stdOnlyLayer},
	"shared/pki":                         {layer: libraryLayer},
	"shared/wire":                        {layer: libraryLayer, may: []string{"proto/*"}},
	"shared/join":                        {layer: libraryLayer, may: []string{"proto/*", "shared/pki", "shared/wire"}},
	"proto/slipway/v1":                   {layer: libraryLayer, generated: true},
	"proto/slipway/v1/slipwayv1connect":  {layer: libraryLayer, generated: true, may: []string{"proto/slipway/v1"}},
	"internal/history":                   {layer: stdOnlyLayer, pure: true},
	"internal/batch":                     {layer: libraryLayer},
	"internal/freeport":                  {layer: libraryLayer},
	"internal/actionsjob":                {layer: libraryLayer, pure: true},
	"internal/buildjob":                  {layer: libraryLayer, pure: true},
	"internal/actions":                   {layer: libraryLayer, may: []string{"internal/actionsexpr", "shared/cron", "shared/expr", "shared/spec"}},
	"internal/actionsexpr":               {layer: libraryLayer},
	"internal/actionsexpr/exprtest":      {layer: libraryLayer, helper: true, may: []string{"internal/actionsexpr"}},
	"internal/lazyregexp":                {layer: stdOnlyLayer, pure: true},
	"internal/detach":                    {layer: libraryLayer},
	"internal/glob":                      {layer: libraryLayer, pure: true},
	"internal/addressbook":               {layer: libraryLayer, may: []string{"shared/gossip", "shared/pki"}},
	"internal/hostfault":                 {layer: libraryLayer, pure: true},
	"internal/actioncache":               {layer: libraryLayer},
	"internal/jobartifact":               {layer: libraryLayer, may: []string{"shared/logpath", "shared/objectstore"}},
	"internal/evidence":                  {layer: libraryLayer, pure: true},
	"internal/shardcheck":                {layer: libraryLayer, pure: true},
	"internal/testreport":                {layer: libraryLayer},
	"internal/testsplit":                 {layer: stdOnlyLayer, may: []string{"shared/stepupload"}},
	"internal/fairshare":                 {layer: libraryLayer, pure: true},
	"internal/sources":                   {layer: libraryLayer},
	"internal/jobendpoint":               {layer: libraryLayer},
	"internal/caches":                    {layer: libraryLayer, pure: true},
	"internal/hostusage":                 {layer: libraryLayer, pure: true},
	"internal/imagequery":                {layer: libraryLayer},
	"internal/preflight":                 {layer: libraryLayer, may: []string{"shared/join", "shared/pki"}},
	"internal/rpc":                       {layer: libraryLayer, may: []string{"proto/*"}},
	"internal/paging":                    {layer: libraryLayer, may: []string{"proto/*"}},
	"internal/retry":                     {layer: stdOnlyLayer},
	"internal/dockerfile":                {layer: libraryLayer, pure: true},
	"internal/proto/actionspb":           {layer: libraryLayer, generated: true},
	"internal/proto/buildkitpb":          {layer: libraryLayer, generated: true},
	"internal/pauseguard":                {layer: libraryLayer},
	"internal/volumesync":                {layer: libraryLayer},
	"internal/lfs":                       {layer: libraryLayer},
	"internal/project":                   {layer: libraryLayer, may: []string{"internal/dockerfile", "internal/lfs", "shared/spec"}},
	"internal/reporttext":                {layer: libraryLayer, pure: true},
	"internal/otlp":                      {layer: libraryLayer},
	"internal/otlp/otlptest":             {layer: libraryLayer, helper: true},
	"internal/telemetry":                 {layer: libraryLayer, pure: true},
	"client":                             {layer: libraryLayer, may: []string{"internal/rpc", "shared/wire", "proto/*"}},
	"shared/promotion":                   {layer: libraryLayer, pure: true, may: []string{"shared/policy"}},
	"shared/policy":                      {layer: libraryLayer, pure: true},

	"coordinator": {layer: rootLayer, may: []string{"internal/addressbook", "client", "internal/actions", "shared/*"}},

	"coordinator/api":             {layer: apiLayer, may: []string{"internal/actions", "internal/paging", "internal/rpc", "shared/*", "proto/*"}},
	"coordinator/auth":            {layer: apiLayer, may: []string{"internal/rpc", "shared/*", "proto/*"}},
	"coordinator/login":           {layer: apiLayer, may: []string{"proto/*"}},
	"coordinator/login/logintest": {layer: apiLayer, helper: true},
	"coordinator/web":             {layer: apiLayer},

	"coordinator/pipeline":              {layer: deliveryLayer, visible: "coordinator", may: []string{"internal/actions", "internal/sources", "shared/*"}},
	"coordinator/policy":                {layer: deliveryLayer, pure: true, visible: "coordinator"},
	"coordinator/internal/configdiff":   {layer: deliveryLayer, pure: true, visible: "coordinator"},
	"coordinator/internal/provenance":   {layer: deliveryLayer, pure: true, visible: "coordinator"},
	"coordinator/internal/preview":      {layer: deliveryLayer, visible: "coordinator"},
	"coordinator/internal/branchpolicy": {layer: deliveryLayer, visible: "coordinator"},
	"coordinator/internal/lineage":      {layer: deliveryLayer, visible: "coordinator", may: []string{"shared/expr"}},
	"coordinator/internal/contributors": {layer: deliveryLayer, visible: "coordinator"},
	"coordinator/internal/registry":     {layer: deliveryLayer, visible: "coordinator", may: []string{"internal/history", "shared/objectstore"}},
	"coordinator/internal/jobtoken":     {layer: deliveryLayer, may: []string{"internal/actions", "shared/logpath", "shared/objectstore"}},
	"coordinator/internal/jobs":         {layer: runsLayer, visible: "coordinator"},
	"coordinator/internal/shardplan":    {layer: runsLayer, visible: "coordinator", may: []string{"internal/shardcheck", "shared/logpath", "shared/objectstore"}},
	"coordinator/internal/jobstorage":   {layer: runsLayer, may: []string{"internal/actions", "internal/jobartifact", "internal/proto/actionspb", "shared/logpath", "shared/objectstore"}},
	"coordinator/internal/health":       {layer: deliveryLayer, visible: "coordinator"},
	"coordinator/internal/traces":       {layer: deliveryLayer},
	"coordinator/internal/databases":    {layer: deliveryLayer},
	"coordinator/internal/backups":      {layer: deliveryLayer, visible: "coordinator", may: []string{"internal/volumesync", "shared/objectstore"}},
	"coordinator/merge":                 {layer: deliveryLayer},
	"coordinator/merge/sequence":        {layer: deliveryLayer, pure: true},
	"coordinator/sandbox":               {layer: deliveryLayer},
	"coordinator/internal/stacks":       {layer: deliveryLayer, visible: "coordinator", may: []string{"shared/objectstore"}},
	"coordinator/internal/awsaccess":    {layer: clusterLayer, visible: "coordinator", may: []string{"shared/objectstore"}},
	"coordinator/internal/awscheck":     {layer: deliveryLayer, visible: "coordinator", may: []string{"shared/logpath", "shared/objectstore"}},
	"coordinator/hosting":               {layer: deliveryLayer, may: []string{"shared/cron"}},
	"coordinator/cloud":                 {layer: deliveryLayer, may: []string{"shared/logpath", "shared/objectstore"}},

	"coordinator/internal/servicemetrics":        {layer: deliveryLayer, visible: "coordinator", may: []string{"proto/*"}},
	"coordinator/internal/servicemetrics/decide": {layer: deliveryLayer, pure: true},

	"coordinator/internal/newservice": {layer: deliveryLayer, visible: "coordinator", may: []string{"internal/project", "shared/expr", "shared/spec"}},

	"coordinator/links":                   {layer: repositoriesLayer, visible: "coordinator"},
	"coordinator/webhook":                 {layer: repositoriesLayer},
	"coordinator/trigger":                 {layer: repositoriesLayer, visible: "coordinator", may: []string{"internal/actions", "internal/sources", "shared/cron", "shared/spec"}},
	"coordinator/internal/actionsource":   {layer: repositoriesLayer, may: []string{"shared/objectstore"}},
	"coordinator/internal/presence":       {layer: repositoriesLayer, visible: "coordinator"},
	"coordinator/internal/dependson":      {layer: repositoriesLayer, visible: "coordinator"},
	"coordinator/internal/actionsevent":   {layer: repositoriesLayer, visible: "coordinator"},
	"coordinator/trigger/decide":          {layer: repositoriesLayer, pure: true, visible: "coordinator"},
	"coordinator/report":                  {layer: repositoriesLayer, may: []string{"shared/logpath"}},
	"coordinator/forge":                   {layer: repositoriesLayer, visible: "coordinator"},
	"coordinator/forge/drivers":           {layer: repositoriesLayer},
	"coordinator/forge/forgetest":         {layer: repositoriesLayer, helper: true},
	"coordinator/forge/git":               {layer: repositoriesLayer, visible: "coordinator/forge", may: []string{"shared/dirsize"}},
	"coordinator/forge/gitea":             {layer: repositoriesLayer, visible: "coordinator/forge"},
	"coordinator/forge/gitea/giteatest":   {layer: repositoriesLayer, helper: true},
	"coordinator/forge/github":            {layer: repositoriesLayer, visible: "coordinator/forge"},
	"coordinator/forge/github/githubtest": {layer: repositoriesLayer, helper: true},
	"coordinator/forge/internal/check":    {layer: repositoriesLayer, visible: "coordinator/forge"},
	"coordinator/forge/internal/hosted":   {layer: repositoriesLayer, visible: "coordinator/forge"},

	"coordinator/submit":              {layer: runsLayer, visible: "coordinator", may: []string{"internal/actions", "internal/sources", "shared/*"}},
	"coordinator/engine":              {layer: runsLayer, may: []string{"internal/actions", "shared/expr", "shared/logpath"}},
	"coordinator/childrun":            {layer: runsLayer, may: []string{"shared/expr"}},
	"coordinator/queue":               {layer: runsLayer, pure: true, visible: "coordinator"},
	"coordinator/internal/hosthealth": {layer: runsLayer, visible: "coordinator"},
	"coordinator/scheduler":           {layer: runsLayer, may: []string{"shared/expr"}},
	"coordinator/dispatch":            {layer: runsLayer, may: []string{"internal/actions", "shared/*", "proto/*"}},
	"coordinator/logs":                {layer: runsLayer, may: []string{"shared/*"}},
	"coordinator/results":             {layer: runsLayer, visible: "coordinator", may: []string{"internal/testreport", "shared/*"}},
	"coordinator/archive":             {layer: runsLayer, may: []string{"shared/*"}},
	"coordinator/notify":              {layer: runsLayer, may: []string{"shared/*"}},

	"coordinator/internal/reuse": {layer: runsLayer, visible: "coordinator", may: []string{"internal/sources", "shared/*", "proto/*"}},

	"coordinator/consensus":             {layer: clusterLayer, may: []string{"shared/*", "proto/*"}},
	"coordinator/membership":            {layer: clusterLayer, pure: true, visible: "coordinator"},
	"coordinator/bootstrap":             {layer: clusterLayer, may: []string{"shared/*"}},
	"coordinator/join":                  {layer: clusterLayer, may: []string{"internal/preflight", "shared/*", "proto/*"}},
	"coordinator/internal/certificates": {layer: clusterLayer, visible: "coordinator"},
	"coordinator/certs":                 {layer: clusterLayer, may: []string{"shared/pki"}},
	"coordinator/keys":                  {layer: clusterLayer, may: []string{"shared/pki"}},
	"coordinator/secrets":               {layer: clusterLayer, may: []string{"internal/actions", "shared/*", "proto/*"}},
	"coordinator/install":               {layer: clusterLayer, may: []string{"deploy", "shared/*"}},
	"coordinator/rollout":               {layer: clusterLayer},
	"coordinator/events":                {layer: clusterLayer, may: []string{"shared/*"}},
	"coordinator/metrics":               {layer: clusterLayer, may: []string{"shared/*"}},
	"coordinator/internal/auditkey":     {layer: clusterLayer, visible: "coordinator", may: []string{"shared/auditlog"}},
	"coordinator/internal/backupstatus": {layer: clusterLayer, visible: "coordinator", may: []string{"shared/cron"}},
	"coordinator/internal/outliers":     {layer: runsLayer, pure: true, visible: "coordinator"},
	"coordinator/internal/search":       {layer: runsLayer, visible: "coordinator"},
	"coordinator/internal/reconcile":    {layer: clusterLayer, visible: "coordinator"},

	"coordinator/state":                 {layer: stateLayer, pure: true, visible: "coordinator"},
	"coordinator/internal/backpressure": {layer: stateLayer, pure: true, visible: "coordinator"},
	"coordinator/internal/gatetest":     {layer: stateLayer, helper: true},
	"coordinator/internal/statetest":    {layer: stateLayer, helper: true},
	"coordinator/internal/evidencesim":  {layer: deliveryLayer, helper: true},

	"agent":                      {layer: rootLayer, may: []string{"internal/addressbook", "internal/buildjob", "internal/pauseguard", "shared/*"}},
	"agent/runtime":              {layer: libraryLayer, visible: "agent"},
	"agent/runtime/runtimetest":  {layer: libraryLayer, helper: true},
	"agent/runtime/cgroup":       {layer: libraryLayer, visible: "agent"},
	"agent/internal/layerstore":  {layer: agentLayer, visible: "agent"},
	"agent/internal/engines":     {layer: agentLayer, visible: "agent", may: []string{"shared/dirlock", "shared/dirsize"}},
	"agent/runtime/spool":        {layer: libraryLayer, visible: "agent/runtime"},
	"agent/internal/metricstore": {layer: agentLayer, visible: "agent"},
	"agent/internal/logexport":   {layer: agentLayer},
	"agent/internal/backup":      {layer: libraryLayer, visible: "agent"},
	"agent/internal/dbscript":    {layer: libraryLayer, visible: "agent"},
	"agent/internal/wal":         {layer: libraryLayer, visible: "agent", may: []string{"internal/volumesync"}},
	"agent/internal/egress":      {layer: agentLayer, visible: "agent"},
	"agent/internal/health":      {layer: agentLayer},
	"agent/internal/passwd":      {layer: agentLayer, visible: "agent"},
	"agent/internal/registry":    {layer: agentLayer, may: []string{"internal/buildjob"}},
	"agent/runtime/bridge":       {layer: agentLayer, visible: "agent"},
	"agent/runtime/docker":       {layer: agentLayer},
	"agent/runtime/process":      {layer: agentLayer, may: []string{"shared/rmtree"}},
	"agent/fileset":              {layer: libraryLayer, visible: "agent"},
	"agent/mask":                 {layer: libraryLayer, visible: "agent"},
	"agent/spares":               {layer: stdOnlyLayer},
	"agent/stepinit":             {layer: stdOnlyLayer, visible: "agent", may: []string{"internal/testsplit", "shared/stepupload", "shared/atomicfile"}},
	"agent/stepinit/embedded":    {layer: stdOnlyLayer, may: []string{"shared/atomicfile"}},
	"agent/supervisor":           {layer: agentLayer, may: []string{"internal/actionsjob", "internal/buildjob", "internal/shardcheck", "internal/testreport", "shared/stepupload", "shared/dirsize", "shared/failpoint", "shared/logpath"}},
	"agent/session":              {layer: agentLayer, may: []string{"shared/*", "proto/*"}},
	"agent/checkout":             {layer: agentLayer, may: []string{"internal/lfs", "internal/sources", "shared/dirsize", "shared/rmtree", "shared/objectstore", "shared/logpath"}},
	"agent/upgrade":              {layer: agentLayer, may: []string{"shared/dirlock", "shared/program"}},
	"agent/instance":             {layer: agentLayer, may: []string{"internal/pauseguard", "internal/volumesync"}},
	"agent/notice":               {layer: agentLayer},
	"agent/cache":                {layer: agentLayer, may: []string{"shared/dirsize", "shared/logpath", "shared/objectstore"}},
	"agent/logship":              {layer: agentLayer, may: []string{"internal/jobartifact", "shared/objectstore", "shared/logpath"}},
	"agent/host":                 {layer: agentLayer},
	"agent/disk":                 {layer: agentLayer},
	"agent/gateway":              {layer: agentLayer, may: []string{"shared/*"}},
	"agent/proxy":                {layer: agentLayer, may: []string{"shared/connlimit", "shared/dirlock"}},
	"agent/proxy/table":          {layer: libraryLayer, visible: "agent"},
	"agent/gateway/connquota":    {layer: libraryLayer, visible: "agent/gateway"},
	"agent/gateway/dockerproxy":  {layer: agentLayer, may: []string{"internal/actionsjob"}},
	"agent/gateway/s3gate":       {layer: agentLayer, may: []string{"shared/objectstore", "shared/logpath"}},
	"agent/gateway/stepapi":      {layer: agentLayer, may: []string{"shared/logpath"}},

	"cmd/slipway":      {layer: commandLayer, may: []string{"*"}},
	"cmd/slipway-init": {layer: commandLayer, may: []string{"agent/stepinit"}},
}

// prefixes are for folders of which there are many: one row for all below.
var prefixes = map[string]row{
	"cmd/slipway/": {layer: commandLayer, may: []string{"*"}},
}

// never are bans that hold whatever a row says, tests included.
var never = []struct{ from, to, why string }{
	{"agent", "coordinator", "an agent runs where no coordinator does; they meet on the wire only"},
	{"coordinator", "agent", "a coordinator must not know how steps are run; they meet on the wire only"},
	{"coordinator/forge", "coordinator/state", "a forge driver knows only its forge"},
	{"shared", "coordinator", "shared is below both roots"},
	{"shared", "agent", "shared is below both roots"},
	{"shared", "cmd", "nothing imports a program"},
	{"internal", "coordinator", "internal is below both roots"},
	{"internal", "agent", "internal is below both roots"},
	{"internal", "cmd", "nothing imports a program"},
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
	{"connectrpc.com/connect", []string{"client", "shared/wire", "shared/join", "coordinator/dispatch", "coordinator/join", "coordinator/api", "coordinator/auth", "coordinator/consensus", "coordinator/secrets", "agent/session", "proto/*", "cmd/*"}, "only edges speak RPC; what decides must not know of a wire"},
	{"connectrpc.com/grpcreflect", []string{"coordinator/api"}, "one place mounts the API"},
	{"filippo.io/age", []string{"agent/internal/backup", "coordinator/internal/backups"}, "encrypts and authenticates backups as a stream"},
	{"github.com/Masterminds/semver", []string{"internal/project"}, "generated Dockerfiles follow the version ranges of Node and Python projects"},
	{"github.com/Shopify/toxiproxy", nil, "faults of a network, in tests"},
	{"github.com/adhocore/gronx", []string{"shared/cron"}, "one reading of cron expressions, for lint and for the scheduler"},
	{"github.com/anishathalye/porcupine", nil, "judges histories, in tests"},
	{"github.com/aws/aws-sdk-go-v2", []string{"shared/objectstore", "shared/objectstore/otherstores", "shared/objectstore/s3dev", "coordinator/internal/stacks", "coordinator/internal/awsaccess", "coordinator/internal/awscheck"}, "a bucket is an interface of ours, so that another store is one package away (the embedded server's backend is written in the SDK's types)"},
	{"github.com/aws/smithy-go", []string{"shared/objectstore", "coordinator/internal/stacks", "coordinator/internal/awsaccess"}, "part of the AWS clients"},
	{"github.com/bmatcuk/doublestar", []string{"internal/glob", "agent/fileset"}, "a pattern has one meaning everywhere (fileset only walks directories with it)"},
	{"github.com/bradleyfalzon/ghinstallation", []string{"coordinator/forge/github"}, "signs the requests of a GitHub App"},
	{"github.com/compose-spec/compose-go", []string{"cmd/slipway/internal/compose"}, "Docker Compose's own parser"},
	{"github.com/cenkalti/backoff", []string{"agent/internal/backup", "agent/logship", "cmd/slipway/bench/fleet"}, "its loop with permanent errors; sleeps and delays come from internal/retry"},
	{"github.com/containerd/errdefs", []string{"agent/instance", "internal/pauseguard", "agent/internal/passwd", "agent/runtime/bridge", "agent/runtime/docker"}, "the errors of the Docker client"},
	{"github.com/distribution/reference", []string{"cmd/slipway/internal/jobdocker", "agent/runtime/docker", "cmd/slipway/internal/builder", "shared/spec"}, "image names are resolved where images are pulled, and checked where they are written"},
	{"github.com/docker/docker", []string{"agent/instance", "internal/pauseguard", "agent/internal/passwd", "agent/runtime/bridge", "agent/runtime/docker", "agent/gateway/dockerproxy"}, "the engine is behind agent/runtime, so that steps run without it too (dockerproxy dials, and ends what a step has started)"},
	{"github.com/docker/cli", []string{"cmd/slipway/internal/jobdocker", "agent/runtime/docker"}, "reads the host's registry logins, also from credential helpers, as the Docker CLI does"},
	{"github.com/docker/go-connections", []string{"cmd/slipway/internal/jobdocker", "agent/runtime/docker"}, "part of the Docker client"},
	{"github.com/mholt/acmez", []string{"coordinator/internal/certificates"}, "the ACME client"},
	{"github.com/opencontainers/go-digest", []string{"coordinator/internal/registry"}, "parses and computes the digests of images"},
	{"github.com/opencontainers/image-spec", []string{"coordinator/internal/registry", "agent/runtime/docker"}, "the types of images, for the registry and the Docker client"},
	{"github.com/coreos/go-oidc", []string{"coordinator/login"}, "ID tokens of providers are verified in one place"},
	{"github.com/coreos/go-systemd", []string{"agent/runtime/cgroup", "shared/systemd"}, "slices on hosts where systemd has the control groups, and sd_notify"},
	{"github.com/moby/go-archive", []string{"cmd/slipway/internal/jobdocker", "agent/internal/layerstore"}, "Docker's own code for the tar streams of layers"},
	{"github.com/moby/locker", []string{"agent/internal/layerstore"}, "one lock for each layer"},
	{"github.com/moby/sys/userns", []string{"agent/internal/layerstore"}, "go-archive must detect the user namespace before a chroot"},
	{"github.com/godbus/dbus", []string{"agent/runtime/cgroup"}, "what go-systemd's values and errors are made of"},
	{"github.com/docker/go-units", []string{"*"}, "sizes read by people"},
	{"github.com/expr-lang/expr", []string{"shared/expr"}, "one typed environment for conditions, or two places disagree on what an expression means"},
	{"github.com/fxamacker/cbor", []string{"coordinator/state", "coordinator/consensus", "shared/wire"}, "the encoding of the log, of snapshots, and of the nouns that an assignment carries whole"},
	{"github.com/go-jose/go-jose", []string{"coordinator/secrets"}, "signs the ID tokens of steps and publishes their keys"},
	{"github.com/getkin/kin-openapi", nil, "validates the GitHub test double against GitHub's API description"},
	{"github.com/google/go-cmp", nil, "panics by design: for tests"},
	{"github.com/google/go-containerregistry", []string{"cmd/*"}, "the released package devregistry; the cluster has its own registry"},
	{"github.com/google/go-github", []string{"coordinator/forge/github"}, "other packages see the types of coordinator/forge, which are the same for all forges"},
	{"github.com/hanwen/go-fuse", nil, "a disk that fails, in tests"},
	{"github.com/hashicorp/go-hclog", []string{"coordinator/consensus", "cmd/slipway/bench/fleet"}, "Raft's logger, turned into slog"},
	{"github.com/hashicorp/go-metrics", []string{"coordinator/consensus"}, "Raft's figures"},
	{"github.com/hashicorp/memberlist", []string{"shared/gossip"}, "gossip is an address book and a hint; who sees its types would trust it"},
	{"github.com/hashicorp/raft", []string{"coordinator/consensus", "cmd/slipway/bench/fleet"}, "state must be testable without a cluster"},
	{"github.com/hashicorp/raft-wal", []string{"coordinator/consensus", "cmd/slipway/bench/fleet"}, "the log store is a detail of consensus"},
	{"github.com/johannesboyne/gofakes3", nil, "accepts wrong secrets: a second opinion in tests, never a server"},
	{"github.com/kballard/go-shellquote", []string{"cmd/slipway/internal/actionsrunner"}, "the options of a container are one quoted string"},
	{"github.com/klauspost/compress", []string{"*", "coordinator/state"}, "zstd; the state keeps workflows packed (whole buffers: no stream, no goroutine)"},
	{"github.com/oklog/ulid", []string{"shared/id"}, "one kind of id, made in one place"},
	{"github.com/rogpeppe/go-internal", nil, "scripts drive the real binary from tests"},
	{"github.com/rs/zerolog", nil, "the logger that toxiproxy wants"},
	{"github.com/sirupsen/logrus", []string{"cmd/slipway/internal/compose"}, "compose-go logs through it"},
	{"github.com/spf13/cobra", []string{"cmd/*"}, "only a program has a command line"},
	{"github.com/spf13/pflag", []string{"cmd/*"}, "only a program has flags"},
	{"github.com/tidwall/btree", []string{"coordinator/state", "coordinator/queue"}, "tables are the state's, and the order is the queue's; everybody else gets values"},
	{"github.com/yuin/goldmark", []string{"coordinator/internal/dependson"}, "a code block ends where the forge ends it"},
	{"github.com/moby/patternmatcher", []string{"internal/sources", "cmd/slipway/internal/jobdocker"}, "a .dockerignore means to us what it means to Docker"},
	{"github.com/tonistiigi/fsutil", []string{"cmd/slipway/internal/builder"}, "the protocol in which BuildKit receives a build context"},
	{"github.com/versity/versitygw", []string{"shared/objectstore/s3dev"}, "18 MB of server that only dev and tests want"},
	{"github.com/gofiber/fiber", []string{"shared/objectstore/s3dev"}, "part of the embedded S3 server"},
	{"go.uber.org/goleak", nil, "a check of tests"},
	{"github.com/santhosh-tekuri/jsonschema", []string{"shared/spec"}, "tests validate the examples against the published schema"},
	{"go.yaml.in/yaml", []string{"coordinator/internal/stacks", "internal/actions", "shared/spec", "agent/mask", "cmd/*"}, "everything else sees a parsed workflow; the masker finds values in YAML secrets; the command line prints and reads its own configuration; resource types are CloudFormation templates"},
	{"golang.org/x/crypto", []string{"coordinator/secrets"}, "checks SSH keys and known hosts before they are stored"},
	{"golang.org/x/mod", []string{"cmd/*"}, "versions of modules"},
	{"golang.org/x/net", []string{"internal/otlp", "agent/gateway/dockerproxy", "agent/internal/engines", "coordinator/internal/certificates"}, "frames of HTTP/2, to read along what buildx says to BuildKit; DNS messages; public suffixes; valid HTTP headers"},
	{"golang.org/x/oauth2", []string{"coordinator/login"}, "the authorization code flow"},
	{"golang.org/x/sync", []string{"*"}, "errgroup and semaphore"},
	{"golang.org/x/sys", []string{"*"}, "system calls"},
	{"golang.org/x/term", []string{"cmd/*"}, "only a program has a terminal"},
	{"golang.org/x/time", []string{"*"}, "rate limits"},
	{"golang.org/x/tools", nil, "txtar in tests"},
	{"github.com/prometheus/client_golang", []string{"shared/metric"}, "metrics are counted through one small package"},
	{"go.opentelemetry.io/otel", []string{"agent/internal/logexport", "coordinator/internal/traces"}, "the official SDK, for the two exporters"},
	{"go.opentelemetry.io/proto/otlp", []string{"internal/otlp", "agent/internal/logexport"}, "the messages that the exporters post"},
	{"google.golang.org/protobuf", []string{"client", "internal/otlp", "internal/paging", "internal/proto/*", "internal/rpc", "proto/*", "shared/wire", "shared/join", "coordinator/dispatch", "coordinator/join", "coordinator/api", "coordinator/consensus", "coordinator/internal/jobstorage", "agent/session", "agent/gateway/dockerproxy", "cmd/*"}, "the domain is Go; proto is only the wire (dockerproxy reads that of BuildKit, and jobstorage that of GitHub's cache)"},
	{"mvdan.cc/sh", []string{"shared/spec"}, "finds the && chains of a run list; agents run scripts with a real shell"},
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

// goStatements are the places outside shared/lifecycle that may start a goroutine
// by hand, each with its reason.
var goStatements = map[string]string{
	"shared/lifecycle": "the library that starts, watches and awaits goroutines",
	"internal/detach":  "a system call on a hung disk cannot be canceled, so the agent must be able to abandon it",
}

// drawers are names that attract anything; a package is named by what it gives.
var drawers = map[string]bool{
	"util": true, "utils": true, "common": true, "helper": true, "helpers": true, "model": true, "models": true,
	"types": true, "manager": true, "managers": true, "misc": true, "base": true, "lib": true, "tools": true,
}

// topLevel is what the first folder of the repository may hold. Dotfiles may be
// there too, and bin and out, which builds make and git ignores.
var topLevel = map[string]string{
	"agent": "", "bin": "", "client": "", "cmd": "", "coordinator": "", "deploy": "", "docs": "", "internal": "", "out": "", "proto": "", "shared": "",
	"go.mod": "", "go.sum": "", "Makefile": "", "README.md": "",
	"LICENSE":      "a licence is looked for here",
	"CHANGELOG.md": "what changed is looked for here",
	"SECURITY.md":  "forges show the security policy from here",
}
