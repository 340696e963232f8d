package dev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent"
	"github.com/slipway-ci/slipway/agent/network/proxy"
	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/coordinatord"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/daemon"
	"github.com/slipway-ci/slipway/cmd/slipway/fleet/agentd"
	"github.com/slipway-ci/slipway/coordinator"
	"github.com/slipway-ci/slipway/coordinator/cluster/consensus"
	"github.com/slipway-ci/slipway/coordinator/runs/archive"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/s3dev"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

const (
	// Region is the region of the embedded S3 server.
	Region = "us-east-1"
	// Bucket is the bucket of the embedded S3 server.
	Bucket = "slipway"
	// devCertificate is how long the fleet's certificates last; a start makes new ones.
	devCertificate = 365 * 24 * time.Hour
)

// devFleet is a coordinator and an agent, with the store that a real fleet finds
// elsewhere. Nothing in them knows of it.
type devFleet struct {
	cli    *cli.Env
	opt    options
	data   *devData
	log    *slog.Logger
	docker bool   // there is a Docker engine, or may be later
	engine string // its version, empty while it does not answer
	// guest, unless it is nil, is the one command that uses the fleet. Other commands do not find it.
	guest func(cli.Announcement)

	authority *pki.Authority
	registry  net.Listener
	images    news[http.Handler]     // the registry without a login
	store     news[string]           // the store's endpoint, once it answers
	lead      news[coordinator.Info] // once the coordinator serves
	host      news[agent.Info]       // once the agent has registered
}

// run starts everything in the order of who needs whom, and stops it in reverse.
func (f *devFleet) run(ctx context.Context) error {
	var err error
	if f.authority, err = pki.OpenAuthority(f.data.path("ca")); err != nil {
		return err
	}
	f.store, f.lead, f.host = untold[string](), untold[coordinator.Info](), untold[agent.Info]()
	f.images = untold[http.Handler]()
	if f.registry, err = f.listenRegistry(); err != nil {
		return err
	}
	defer f.registry.Close()
	// A thread that waits for the disk keeps its place for a while: of two that is half.
	daemon.UseProcessors(func(there int) int { return there + 1 })
	var g lifecycle.Group
	g.Add("S3", f.runS3)
	g.Add("coordinator", f.runCoordinator)
	g.Add("registry", f.runRegistry)
	g.Add("agent", func(own context.Context) error { return f.runAgent(own, ctx) })
	g.Add("announcement", func(own context.Context) error { return f.runAnnouncement(own, ctx) })
	return g.Run(ctx)
}

func (f *devFleet) listenRegistry() (net.Listener, error) {
	l, port, err := listenLoopback(f.data.secret.RegistryPort)
	if err != nil {
		return nil, err
	}
	f.data.secret.RegistryPort = port
	return l, f.data.saveSecrets()
}

// runS3 serves the bucket, on the port it had before where that is still free:
// references to it outlive a restart.
func (f *devFleet) runS3(ctx context.Context) error {
	if f.opt.s3 != "" {
		f.store.tell(f.opt.s3)
		<-ctx.Done()
		return nil
	}
	cfg := s3dev.Config{
		Dir: f.data.path("s3"), Listen: fmt.Sprintf("127.0.0.1:%d", f.data.secret.S3Port), Bucket: Bucket, Region: Region,
		AccessKey: f.data.secret.AccessKey, SecretKey: f.data.secret.SecretKey,
	}
	err := s3dev.Run(ctx, cfg, f.store.tell)
	if ci.KindOf(err) == ci.Conflict && f.data.secret.S3Port != 0 {
		cfg.Listen = "127.0.0.1:0"
		err = s3dev.Run(ctx, cfg, f.store.tell)
	}
	return err
}

// bucket describes the store to coordinator and agent.
func (f *devFleet) bucket(endpoint string) objectstore.Config {
	if f.opt.s3 != "" {
		region := cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), Region)
		return objectstore.Config{Endpoint: endpoint, Region: region, Bucket: f.opt.bucket, PathStyle: true}
	}
	return objectstore.Config{
		Endpoint: endpoint, Region: Region, Bucket: Bucket, PathStyle: true,
		AccessKey: f.data.secret.AccessKey, SecretKey: f.data.secret.SecretKey,
	}
}

// devRuns is how many finished runs stay in memory: a laptop has other uses for it.
const devRuns = 1000

func (f *devFleet) runCoordinator(ctx context.Context) error {
	endpoint, ok := f.store.wait(ctx)
	if !ok {
		return nil
	}
	if f.opt.s3 == "" {
		f.data.secret.S3Port = portOf(endpoint)
	}
	if err := f.data.saveSecrets(); err != nil {
		return err
	}
	return coordinator.Run(ctx, coordinatord.TestTimes(coordinator.Config{
		Dir:        f.data.path("coordinator"),
		Listen:     f.opt.listen,
		NodeListen: f.nodeListen(),

		DebugListen:     f.opt.pprof,
		BootstrapExpect: 1,
		Profile:         consensus.Single(),
		Authority:       f.authority,
		Bucket:          f.bucket(endpoint),
		GossipBind:      "127.0.0.1:0",
		GossipKey:       f.data.secret.GossipKey,
		Registry:        f.registry.Addr().String(),
		LocalRegistry:   f.images.tell,
		ImageQuota:      devImageQuota,
		LocalRepos:      true,
		OTLPEndpoint:    f.opt.otlp,
		PublicURL:       f.opt.publicURL,
		InitialGrants:   []string{ci.GrantDockerRaw},
		Retention:       archive.Policy{MaxRuns: devRuns},
		Log:             f.log.With("part", "coordinator"),
		Settings:        f.opt.describe(),

		NotifyAllowNetworks: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("::1/128")},
		ReachRegistries:     coordinatord.ReachRegistries(),

		ImplicitEnvironment: Environment,

		Ready: f.lead.tell,
	}))
}

// nodeListen returns the previous node address if it is still free, so that joined agents find the fleet after a restart.
func (f *devFleet) nodeListen() string {
	previous := fmt.Sprintf("127.0.0.1:%d", f.data.secret.NodePort)
	l, err := net.Listen("tcp", previous)
	if err != nil {
		return "127.0.0.1:0"
	}
	_ = l.Close() // the coordinator opens it again
	return previous
}

// runAgent runs the agent. fleet is the context that a signal ends: Ctrl-C
// cancels the steps, SIGTERM lets them run on.
func (f *devFleet) runAgent(ctx, fleet context.Context) error {
	lead, ok := f.lead.wait(ctx)
	if !ok {
		return nil
	}
	endpoint, _ := f.store.wait(ctx) // told before
	f.data.secret.NodePort = portOf(lead.NodeAddr)
	err := f.data.saveSecrets()
	if err != nil {
		return err
	}
	identity, err := f.agentIdentity()
	if err != nil {
		return err
	}
	executors := []string{ci.ExecutorProcess}
	if f.docker {
		executors = append(executors, ci.ExecutorDocker)
	}
	name, err := os.Hostname()
	if err != nil {
		name = "dev"
	}
	limit, err := logBytes(f.opt.logLimit)
	if err != nil {
		return err
	}
	spool, err := logBytes(f.opt.logSpool)
	if err != nil {
		return err
	}
	warmNetworks := 0
	seeds := []string{lead.Gossip}
	if f.guest != nil { // none: the first steps would wait behind their creation, and the command's end for their removal
		warmNetworks = -1
		seeds = nil // no other node joins, and a member would take up to two seconds to leave
	}
	return agent.Run(ctx, agentd.WithDefaults(agent.Config{
		WarmNetworks: warmNetworks,
		LogLimit:     limit, LogSpool: spool, Disk: agent.DiskMarks{Roomy: devRoomy},
		Dir: f.data.path("agent"), Name: name,
		Executors: executors, StepEnv: stepEnv(), Bucket: f.bucket(endpoint), Slots: devSlots,
		GossipBind: "127.0.0.1:0", GossipKey: f.data.secret.GossipKey, Seeds: func() []string { return seeds },
		Coordinators:     []string{lead.NodeAddr}, // the agent need not wait for gossip
		Proxy:            proxy.Settings{AllowExternal: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("::1/128")}},
		Reclaim:          f.opt.reclaim,
		ContainServices:  true,
		OTLPEndpoint:     f.opt.otlp,
		NoPrivateEngines: f.opt.noEngines,
		NoStop:           "it is a part of `slipway dev`; press Ctrl-C there, or send SIGTERM to leave its steps running",
		CancelOnStop:     func() bool { return f.guest != nil || f.opt.idle > 0 || !cli.Terminated(fleet) },
		Ready:            f.host.tell,
		Settings:         f.opt.describe(),
	}, identity, f.log.With("part", "agent")))
}

// devRoomy is with how many free bytes steps run whatever the percentage: the disk of a
// workstation is often nearly full.
const devRoomy = 10 << 30

// devSlots is how many steps the agent takes at once: what they reserve, not
// their number, is what keeps a workstation usable.
const devSlots = 8

// agentIdentity issues a certificate for the agent, whose id lives on disk.
func (f *devFleet) agentIdentity() (*pki.Source, error) {
	dir := f.data.path("agent")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("cannot create the agent's directory: %w", err)
	}
	nodeID, err := persistentID(filepath.Join(dir, "id"))
	if err != nil {
		return nil, err
	}
	bundle, err := f.authority.Issue(pki.RoleAgent, nodeID, []string{"127.0.0.1"}, devCertificate)
	if err != nil {
		return nil, err
	}
	return pki.NewSource(bundle)
}

// passedOn are the variables of the host that steps need to reach the world.
var passedOn = []string{
	"HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "no_proxy",
	"GOPROXY", "GONOSUMDB", "GONOSUMCHECK", "GOSUMDB", "GOFLAGS", "GOPRIVATE", "GOTOOLCHAIN",
}

// stepEnv is what every step of a dev fleet gets of its host's environment.
func stepEnv() map[string]string {
	env := map[string]string{}
	for _, name := range passedOn {
		if hostnet.IsVariable(name) && hostnet.Current().Proxy != "" {
			continue // the agent decides which steps get it
		}
		if v, ok := os.LookupEnv(name); ok {
			env[name] = v
		}
	}
	return env
}

// runAnnouncement says that all is ready, and takes it back at the end.
func (f *devFleet) runAnnouncement(ctx, fleet context.Context) error {
	host, ok := f.host.wait(ctx)
	if !ok {
		return nil
	}
	lead, _ := f.lead.wait(ctx) // told before
	endpoint, _ := f.store.wait(ctx)
	f.engine = host.Docker
	a := cli.Announcement{
		URL: "http://" + lead.Listen, TokenFile: lead.TokenFile, S3Endpoint: endpoint, Bucket: f.opt.bucket,
		Registry: f.registry.Addr().String(), DataDir: f.data.dir, PID: os.Getpid(),
		Node: lead.NodeAddr, Gossip: lead.Gossip,
	}
	if f.guest != nil {
		f.guest(a)
		<-ctx.Done()
		return nil
	}
	err := f.announce(ctx, a)
	if err == nil {
		<-ctx.Done()
	}
	if err == nil && !cli.Terminated(fleet) && render.IsTerminal(f.cli.Err) {
		// It may take as long as the longest grace of a step.
		fmt.Fprintln(f.cli.Err, "\nstopping: canceling running steps (a second Ctrl-C exits immediately and leaves them running)")
	}
	return errors.Join(err, retract())
}

// client speaks to the fleet itself.
func (*devFleet) client(a cli.Announcement) (*slipway.Client, error) { return dial(a) }

func dial(a cli.Announcement) (*slipway.Client, error) {
	token, err := cli.ReadToken(a.TokenFile)
	if err != nil {
		return nil, err
	}
	return cli.Dial(cli.Endpoint{Servers: cli.Servers(a.URL), Token: token, Origin: "this fleet"})
}

// news is a value that one member of the fleet finds out and others wait for.
type news[T any] struct{ c chan T }

func untold[T any]() news[T] { return news[T]{make(chan T, 1)} }

// tell is called once.
func (n news[T]) tell(v T) { n.c <- v }

// wait takes the value and leaves it for the next; false when ctx ends first.
func (n news[T]) wait(ctx context.Context) (v T, ok bool) {
	select {
	case v = <-n.c:
		n.c <- v
		return v, true
	case <-ctx.Done():
		return v, false
	}
}

func portOf(endpoint string) int {
	_, port, _ := strings.Cut(strings.TrimPrefix(endpoint, "http://"), ":")
	n := 0
	_, _ = fmt.Sscan(port, &n) // the store says HOST:PORT; without a port it is 0, any
	return n
}

// serveHTTP serves until ctx ends.
func serveHTTP(ctx context.Context, l net.Listener, h http.Handler) error {
	return lifecycle.Serve(ctx, &http.Server{Handler: h, ReadHeaderTimeout: 10 * time.Second}, l, 0)
}
