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

	"github.com/slipway-ci/slipway/agent/instance"
	"github.com/slipway-ci/slipway/agent/notice"
	"github.com/slipway-ci/slipway/agent/proxy"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/join"
	"github.com/slipway-ci/slipway/shared/objectstore"
	"github.com/slipway-ci/slipway/shared/pki"
)

// Config is what an agent is made of.
type Config struct {
	// Dir is the agent's own folder: journal, logs, mirrors, workspaces,
	// caches. Its path is seen inside of containers too. Required.
	Dir string
	// RuntimeDir holds sockets, so its path is short, and the secrets of running
	// steps, so it should be in memory; default /run/slipway for
	// root, $XDG_RUNTIME_DIR/slipway, or a folder of the user's below /tmp.
	RuntimeDir string
	// Identity is the agent's certificate; it names agent and cluster. Required.
	Identity *pki.Source
	Name     string // for people; default the host's name
	Version  string

	Queues    []string          // default "default"
	Tags      map[string]string // beside os, arch, hostname and docker
	Slots     int               // steps at once; default the number of cores, at least 2
	Capacity  ci.Resources      // what steps may reserve; zero fields are the host's
	Executors []string          // docker, process; default docker
	StepEnv   map[string]string // added to every step: proxies and the like
	// WarmNetworks is how many idle networks are kept for steps in containers, at
	// most one for each of Slots; default 8, less than 0 for none.
	WarmNetworks int

	// Disk says from how full a disk on room is made and steps are refused.
	Disk DiskMarks
	// Reclaim says what of the Docker engine's may be deleted when room is needed:
	// pulled (images that the agent pulled itself), used (and those that steps used,
	// those without a name, and the build cache; the default) or all.
	Reclaim string

	DockerHost  string   // default what DOCKER_HOST says, or the usual socket
	ProcessInit []string // command line of stepinit; default the embedded one, else the program itself
	// Gate is the command line that starts the gateway of steps' sockets, which
	// outlives the agent; nil: they are served by the agent and end with it.
	Gate []string
	// EngineKeeper is the command line of a process that calls RunEngineKeeper. Without it, or
	// with NoPrivateEngines, the agent starts no private engines.
	EngineKeeper     []string
	NoPrivateEngines bool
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

	// LogLimit is how much of one attempt's log is kept, in bytes of text; of a
	// longer one the first half of it and the end. Default 1 GiB.
	LogLimit int64
	// LogSpool is how much of the disk logs may take until the bucket has them, in
	// bytes. Default the smaller of 8 GiB and a tenth of the disk, or more: a whole log for
	// each of Slots, as far as a quarter of what is free has room for them.
	LogSpool int64
	// UploadDeadline is how long after its end a step waits for a bucket that does not
	// take its log and artifacts; default 24 h.
	UploadDeadline time.Duration

	// Zone is where the host stands; coordinators of the same one are called first.
	Zone string
	// Coordinators are node addresses to call, beside those of the kit, while gossip
	// tells of none.
	Coordinators []string

	// Kit is what the agent got when it joined; nil for one whose certificate comes
	// from elsewhere, which is not renewed. KeepKit keeps a newer one on disk.
	Kit     *join.Kit
	KeepKit func(*join.Kit) error

	GossipBind string // IP:port, port 0 for any free one
	// GossipAdvertise is what others are told to use instead; see gossip.Config.
	GossipAdvertise string
	GossipKey       []byte          // required
	Seeds           func() []string // gossip addresses to join through

	// HealthCommand is a shell command whose failure makes the agent unhealthy; empty for none. It runs
	// every HealthInterval (default 1 minute), for at most HealthTimeout (default 30 seconds).
	HealthCommand  string
	HealthInterval time.Duration
	HealthTimeout  time.Duration

	// Life says when the agent ends by itself.
	Life Life
	// Notice says where the word comes from that this host will be taken away.
	Notice notice.Config
	// Temporary marks a host that can be terminated at any time. It gets no new volume.
	Temporary bool
	// OTLPEndpoint, if set, is the OTLP/HTTP receiver of service logs. OTLPHeaders are sent with each request.
	OTLPEndpoint string
	OTLPHeaders  map[string]string

	// CancelOnStop is asked when the agent is stopped: true cancels the steps
	// with reason agent_shutdown and waits for them; false, or nil, lets them run
	// on, and the next agent over the same Dir takes them up.
	CancelOnStop func() bool
	// NoStop says why somebody's order to stop is refused, and what to do instead;
	// empty obeys it: Run then returns nil.
	NoStop string
	// CheckProgram tries out a program that is to take the place of this one; nil
	// refuses upgrades, for the reason of NoStop.
	CheckProgram func(ctx context.Context, path string) error
	// Ready is called once the agent has registered with a coordinator; nil is allowed.
	Ready func(Info)
	Log   *slog.Logger
}

// Info is what an agent found out about itself.
type Info struct {
	ID        ci.AgentID
	Name      string
	Executors []string
	Docker    string // the engine's version, empty without one
	Gossip    string // address
}

// Check says why Run would refuse the configuration.
func (c Config) Check() error {
	c, err := c.withDefaults()
	if err != nil {
		return err
	}
	return c.Disk.Check()
}

// withDefaults fills what may be left out and refuses what must not.
func (c Config) withDefaults() (Config, error) {
	switch {
	case c.Dir == "":
		return c, ci.FieldErrorf(ci.Invalid, "dir", "cannot run an agent without a data directory")
	case c.Identity == nil:
		return c, ci.FieldErrorf(ci.Invalid, "identity", "cannot run an agent without a certificate")
	case c.Identity.Identity().Role != pki.RoleAgent:
		return c, ci.FieldErrorf(ci.Invalid, "identity", "cannot run an agent as %s", c.Identity.Identity())
	case c.Log == nil:
		return c, ci.FieldErrorf(ci.Invalid, "log", "cannot run an agent without a log")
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
			return c, ci.FieldErrorf(ci.Invalid, "executors", "cannot run an agent with the executor %q: there are docker and process", e)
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
	c.Bucket.Region = cmp.Or(c.Bucket.Region, usualRegion)
	c.Slots = cmp.Or(c.Slots, max(2, runtime.NumCPU()))
	if c.Life.Steps > 0 {
		c.Slots = min(c.Slots, c.Life.Steps)
	}
	return c, nil
}

// has reports whether the agent shall have the executor.
func (c Config) has(executor string) bool { return slices.Contains(c.Executors, executor) }

// logSpool is how much logs may take, in bytes, of a disk of that size of which a part is
// free. The second half of a log waits there until its step ends, however well the bucket is.
func (c Config) logSpool(disk int64, free float64) int64 {
	if c.LogSpool > 0 || disk <= 0 {
		return c.LogSpool
	}
	whole := int64(c.Slots) * cmp.Or(c.LogLimit, 1<<30)
	return max(min(8<<30, disk/10), min(whole, int64(free*float64(disk))/4))
}

// findHome sets HOME where a service manager has not: git, the logins at registries and
// the steps that run as processes need it.
func findHome() {
	if os.Getenv("HOME") != "" {
		return
	}
	if me, err := user.Current(); err == nil { // else the user has none, as in a bare container
		_ = os.Setenv("HOME", me.HomeDir)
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

// private makes the folder for sockets: this user's alone, since who connects to
// a step's Docker socket has the host. The engine mounts from it all the same.
func private(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return ci.Errorf(ci.Invalid, "cannot create the directory for sockets: %w", err)
	}
	if err := owned(dir); err != nil {
		return err
	}
	if err := os.Chmod(dir, 0o700); err != nil {
		return ci.Errorf(ci.Invalid, "cannot restrict the permissions of %s: %w", dir, err)
	}
	return nil
}

// owned refuses a folder for sockets that another user made first, as anybody
// can below /tmp: who owns it could put a socket of theirs in a step's way.
func owned(dir string) error {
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

// capacity lays what is configured over what the host has.
func capacity(host, configured ci.Resources) ci.Resources {
	return ci.Resources{
		MilliCPU: cmp.Or(configured.MilliCPU, host.MilliCPU),
		Memory:   cmp.Or(configured.Memory, host.Memory),
		Disk:     cmp.Or(configured.Disk, host.Disk),
		Pids:     cmp.Or(configured.Pids, host.Pids),
	}
}

// secretsPrefix begins the path of each attempt's plaintext. Several agents may share the
// runtime directory, and one that has joined again must still find what it left there.
func (c Config) secretsPrefix() string {
	sum := sha256.Sum256([]byte(c.Dir))
	return filepath.Join(c.RuntimeDir, fmt.Sprintf("secrets-%x-", sum[:4]))
}
