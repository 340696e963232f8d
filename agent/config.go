package agent

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/user"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/agent/fleet/notice"
	"github.com/slipway-ci/slipway/agent/hosting/instance"
	"github.com/slipway-ci/slipway/agent/network/proxy"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/diagnostics"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/fleet/join"
)

// Config configures an agent.
type Config struct {
	// Dir is the data directory, which holds the journal, logs, mirrors, workspaces and caches. Its path is
	// also visible inside containers. Required.
	Dir string
	// RuntimeDir holds sockets and the secrets of running steps, so it needs a short path and should be in
	// memory. It defaults to /run/slipway for root, and otherwise to $XDG_RUNTIME_DIR/slipway or a per-user
	// directory under /tmp.
	RuntimeDir string
	// Identity is the certificate that identifies the agent and its cluster. Required.
	Identity *pki.Source
	Name     string // display name; defaults to the hostname
	Version  string

	Queues    []string          // default "default"
	Tags      map[string]string // in addition to os, arch, hostname and docker
	Slots     int               // concurrent steps; defaults to the CPU count, at least 2
	Capacity  ci.Resources      // resources that steps may reserve; zero fields default to the host's
	Executors []string          // docker, process; default docker
	StepEnv   map[string]string // added to every step, for example proxy settings
	// WarmNetworks is the number of idle networks kept for container steps, capped at Slots. The default is
	// 8. A negative value disables them.
	WarmNetworks int

	// Disk sets the disk usage thresholds at which the agent frees space and refuses steps.
	Disk DiskMarks
	// Reclaim selects the Docker data that may be deleted to free space: "pulled" (images the agent pulled),
	// "used" (the default; also images that steps used, dangling images and the build cache) or "all".
	Reclaim string

	DockerHost  string   // defaults to DOCKER_HOST, then to the standard socket
	ProcessInit []string // stepinit command line; defaults to the embedded init, then to this binary
	// Gate is the command line of the step gateway, a process that outlives the agent. If nil, the agent
	// serves the step endpoints itself, and they close when it exits.
	Gate []string
	// EngineKeeper is the command line of a process that calls RunEngineKeeper. Without it, or
	// with NoPrivateEngines, the agent starts no private engines.
	EngineKeeper     []string
	NoPrivateEngines bool
	// GuardMetadata keeps container steps from the cloud's instance metadata service, through the host's firewall.
	GuardMetadata bool
	// PrivateEngineIdle is how long a private engine runs without a step; default 10 minutes.
	PrivateEngineIdle time.Duration
	// Builds enables build steps. The running binary must be slipway, which is also the builder.
	Builds bool
	// Proxy configures the proxy of hosted services. ProxyCommand starts it as a
	// process that outlives the agent; if nil, the proxy ends with the agent.
	Proxy        proxy.Settings
	ProxyCommand []string

	// ServiceSubnets is the range of the services' networks; default instance.DefaultSubnets.
	ServiceSubnets netip.Prefix
	// ContainServices ties services to this process and to Dir: their containers and networks
	// are removed when the agent exits, and the data of their volumes is kept below Dir.
	ContainServices bool

	Bucket objectstore.Config

	// LogLimit is the maximum log size of an attempt, in bytes of text. A longer log keeps its first
	// LogLimit/2 bytes and its end. The default is 1 GiB.
	LogLimit int64
	// LogSpool is the disk space, in bytes, for logs that are waiting for upload. It defaults to the smaller
	// of 8 GiB and a tenth of the disk. The default is raised to fit a full log for each slot, up to a
	// quarter of the free space.
	LogSpool int64
	// UploadDeadline is how long a finished step retries the upload of its log and artifacts. The default is
	// 24 hours.
	UploadDeadline time.Duration

	// Zone is the host's zone. The agent prefers coordinators in the same zone.
	Zone string
	// Coordinators are fallback node addresses for when gossip finds no coordinator. They supplement those in
	// Kit.
	Coordinators []string

	// Kit holds the node credentials that the agent received when it joined. It is nil if the certificate
	// comes from elsewhere, in which case it is not renewed. KeepKit saves updated credentials to disk.
	Kit     *join.Kit
	KeepKit func(*join.Kit) error

	GossipBind string // IP:port, port 0 for any free one
	// GossipAdvertise is the address advertised to other nodes instead of GossipBind; see gossip.Config.
	GossipAdvertise string
	GossipKey       []byte          // required
	Seeds           func() []string // gossip addresses to join through

	// HealthCommand is a shell command whose failure makes the agent unhealthy; empty for none. It runs
	// every HealthInterval (default 1 minute), for at most HealthTimeout (default 30 seconds).
	HealthCommand  string
	HealthInterval time.Duration
	HealthTimeout  time.Duration

	// Life sets the limits after which the agent exits by itself.
	Life Life
	// Notice configures the source of host termination notices.
	Notice notice.Config
	// Temporary marks a host that can be terminated at any time. It gets no new volume.
	Temporary bool
	// OTLPEndpoint, if set, is the OTLP/HTTP receiver of service logs. OTLPHeaders are sent with each request.
	OTLPEndpoint string
	OTLPHeaders  map[string]string

	// CancelOnStop is called when the agent stops. If it returns true, the agent cancels its steps with
	// reason agent_shutdown and waits for them. If it is nil or returns false, the steps keep running, and
	// the next agent with the same Dir adopts them.
	CancelOnStop func() bool
	// NoStop, if set, makes the agent refuse stop orders. It gives the reason and the alternative. If it is
	// empty, a stop order makes Run return nil.
	NoStop string
	// CheckProgram tests a new binary before it replaces the running one. If it is nil, the agent refuses
	// upgrades and gives NoStop as the reason.
	CheckProgram func(ctx context.Context, path string) error
	// Settings are what `slipway doctor --bundle` shows of the configuration file. Optional.
	Settings diagnostics.Settings
	// Ready is called once the agent has registered with a coordinator; nil is allowed.
	Ready func(Info)
	Log   *slog.Logger
}

// Info describes a started agent.
type Info struct {
	ID        ci.AgentID
	Name      string
	Executors []string
	Docker    string // the engine's version, empty without one
	Gossip    string // address
}

// Check validates the configuration as Run would.
func (c Config) Check() error {
	c, err := c.withDefaults()
	if err != nil {
		return err
	}
	return c.Disk.Check()
}

// withDefaults validates the configuration and fills in defaults.
func (c Config) withDefaults() (Config, error) {
	switch {
	case c.Dir == "":
		return c, ci.FieldErrorf(ci.Invalid, "dir", "cannot run an agent without a data directory")
	case c.Identity == nil:
		return c, ci.FieldErrorf(ci.Invalid, "identity", "cannot run an agent without a certificate")
	case c.Identity.Identity().Role != pki.RoleAgent:
		return c, ci.FieldErrorf(ci.Invalid, "identity", "cannot run an agent as %s", c.Identity.Identity())
	case c.Log == nil:
		return c, ci.FieldErrorf(ci.Invalid, "log", "cannot run an agent without a logger")
	}
	dir, err := filepath.Abs(c.Dir)
	if err != nil {
		return c, ci.Errorf(ci.Invalid, "cannot use %q as the agent's directory: %w", c.Dir, err)
	}
	c.Dir = dir
	if c.RuntimeDir == "" {
		c.RuntimeDir = runtimeDir(os.Getuid(), os.Getenv("XDG_RUNTIME_DIR"))
	}
	if len(c.Queues) == 0 {
		c.Queues = []string{"default"}
	}
	if len(c.Executors) == 0 {
		c.Executors = []string{ci.ExecutorDocker}
	}
	for _, e := range c.Executors {
		if e != ci.ExecutorDocker && e != ci.ExecutorProcess {
			return c, ci.FieldErrorf(ci.Invalid, "executors", "cannot run an agent with the executor %q: use docker or process", e)
		}
	}
	if c.LogLimit < 0 || c.LogSpool < 0 {
		return c, ci.FieldErrorf(ci.Invalid, "log_limit", "cannot run an agent with a log limit of %d and a log spool of %d bytes: both must be positive, or 0 for the default", c.LogLimit, c.LogSpool)
	}
	if c.UploadDeadline < 0 {
		return c, ci.FieldErrorf(ci.Invalid, "upload_deadline", "cannot run an agent with an upload deadline of %s: it must be positive, or 0 for the default", c.UploadDeadline)
	}
	if c.HealthInterval < 0 || c.HealthTimeout < 0 {
		return c, ci.FieldErrorf(ci.Invalid, "health_interval", "health_interval and health_timeout must be positive, or omitted for their defaults")
	}
	if c.Kit != nil && c.KeepKit == nil {
		return c, ci.FieldErrorf(ci.Invalid, "kit", "cannot run an agent that does not save its node credentials")
	}
	if err := instance.CheckSubnets(cmp.Or(c.ServiceSubnets, instance.DefaultSubnets)); err != nil {
		return c, err
	}
	c.WarmNetworks = max(cmp.Or(c.WarmNetworks, warmNetworks), 0)
	c.UploadDeadline = cmp.Or(c.UploadDeadline, 24*time.Hour)
	c.Bucket.Region = cmp.Or(c.Bucket.Region, defaultRegion)
	c.Slots = cmp.Or(c.Slots, max(2, runtime.NumCPU()))
	if c.Life.Steps > 0 {
		c.Slots = min(c.Slots, c.Life.Steps)
	}
	return c, nil
}

// hasExecutor reports whether the executor is configured.
func (c Config) hasExecutor(executor string) bool { return slices.Contains(c.Executors, executor) }

// logSpool returns the log spool quota in bytes, given the disk's size and its free fraction. The second half
// of a log stays in the spool until its step ends, even if the bucket is healthy.
func (c Config) logSpool(disk int64, free float64) int64 {
	if c.LogSpool > 0 || disk <= 0 {
		return c.LogSpool
	}
	total := int64(c.Slots) * cmp.Or(c.LogLimit, 1<<30)
	return max(min(8<<30, disk/10), min(total, int64(free*float64(disk))/4))
}

// ensureHome sets HOME if the service manager has not. Git, registry logins and process steps need it.
func ensureHome() {
	if os.Getenv("HOME") != "" {
		return
	}
	if self, err := user.Current(); err == nil { // fails without a passwd entry, as in a minimal container
		_ = os.Setenv("HOME", self.HomeDir)
	}
}

func runtimeDir(uid int, xdg string) string {
	switch {
	case uid == 0:
		return "/run/slipway"
	case xdg != "":
		return filepath.Join(xdg, "slipway")
	default:
		return filepath.Join(os.TempDir(), "slipway-"+strconv.Itoa(uid))
	}
}

// createRuntimeDir creates the socket directory and restricts it to the current user, because access to a
// step's Docker socket gives control of the host. The engine can still mount from it.
func createRuntimeDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return ci.Errorf(ci.Invalid, "cannot create the directory for sockets: %w", err)
	}
	if err := checkOwner(dir); err != nil {
		return err
	}
	if err := os.Chmod(dir, 0o700); err != nil {
		return ci.Errorf(ci.Invalid, "cannot restrict the permissions of %s: %w", dir, err)
	}
	return nil
}

// checkOwner rejects a socket directory owned by another non-root user. Any user can create it first under
// /tmp, and could then replace a step's socket.
func checkOwner(dir string) error {
	info, err := os.Lstat(dir)
	if err != nil {
		return ci.Errorf(ci.Invalid, "cannot use %s for sockets: %w", dir, err)
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if ok && st.Uid != 0 && int(st.Uid) != os.Getuid() {
		return ci.Errorf(ci.Invalid, "cannot use %s for sockets: it belongs to user %d; remove it, or set XDG_RUNTIME_DIR", dir, st.Uid)
	}
	return nil
}

// capacity returns the host's resources, overridden by the nonzero configured values.
func capacity(host, configured ci.Resources) ci.Resources {
	return ci.Resources{
		MilliCPU: cmp.Or(configured.MilliCPU, host.MilliCPU),
		Memory:   cmp.Or(configured.Memory, host.Memory),
		Disk:     cmp.Or(configured.Disk, host.Disk),
		Pids:     cmp.Or(configured.Pids, host.Pids),
	}
}

// secretsPrefix returns the path prefix for the plaintext secrets of attempts. It is derived from Dir,
// because several agents may share the runtime directory, and an agent that joins again must still find its
// files.
func (c Config) secretsPrefix() string {
	sum := sha256.Sum256([]byte(c.Dir))
	return filepath.Join(c.RuntimeDir, fmt.Sprintf("secrets-%x-", sum[:4]))
}
