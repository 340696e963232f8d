//go:build e2e

package zones

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/registry"
	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/launch"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	postgresImage = "slipway-test/postgres:latest"
	hubRegistry   = hub + ":5000"
	shopImage     = hubRegistry + "/shop:latest"

	// Instances move after lost_after, which must stay above the stalls of a starved machine.
	hostingSettings = `membership: { stabilise: 1s, dead_after: 10m }
agents: { heartbeat: 300ms, suspect_after: 3s, lost_after: 12s, checkpoint: 500ms, self_fence: 6s, fence_grace: 1s, lost_after_stop: 10s }
`
)

// hostingFleet is a cluster of its own, whose two agents each have a Docker engine.
type hostingFleet struct {
	*world
	hosts []*serviceHost
	// gateOpen lets the shop's version "slow" pass its health check.
	gateOpen atomic.Bool
}

type serviceHost struct {
	*agent
	engine    *proc
	engineDir string
}

func newHostingFleet(t *testing.T) *hostingFleet {
	t.Helper()
	f := startEngines(t, "host", postgresImage)
	f.foundCoordinators(t, "h", hostingSettings)
	f.serveRegistry(t)
	f.loadImages(t)
	f.startAgents(t, "--set", "warm_networks=0")
	return f
}

// startEngines returns a fleet that has only the engines of its hosts, NAME-a and NAME-b. The machine must have the image.
func startEngines(t *testing.T, name, image string) *hostingFleet {
	t.Helper()
	return startEnginesIn(t, name, image, "a", "b")
}

// startEnginesIn is startEngines with a host in each of the zones.
func startEnginesIn(t *testing.T, name, image string, zones ...string) *hostingFleet {
	t.Helper()
	return startEnginesOf(t, name, image, nil, zones...)
}

// startEnginesOf is startEnginesIn with a kind of engine for each zone. The others have the suite's.
func startEnginesOf(t *testing.T, name, image string, kinds map[string]launch.Engine, zones ...string) *hostingFleet {
	t.Helper()
	needs.Root(t)
	for _, p := range append([]string{"docker", "dockerd", "tar"}, programs...) {
		needs.Program(t, p)
	}
	t.Setenv("DOCKER_HOST", "unix://"+machineEngine())
	needs.Image(t, image)
	f := &hostingFleet{world: &world{net: newNetwork(t), home: os.Getenv("SLIPWAY_ZONES_HOME") + "/" + name[:1], bin: binary(t)}}
	if err := os.MkdirAll(f.home, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.remove(t) })
	for _, zone := range zones {
		h := &serviceHost{agent: &agent{dir: f.home + "/host-" + zone}, engineDir: f.home + "/e" + zone}
		h.engine = &proc{host: f.net.add(t, name+"-"+zone, zone), log: f.home + "/engine-" + zone + ".txt", args: []string{
			"dockerd", "--data-root", h.engineDir + "/data", "--exec-root", h.engineDir + "/exec", "--pidfile", h.engineDir + "/pid", "--host", h.socket(),
			"--insecure-registry", hub + "/32", "--exec-opt", "native.cgroupdriver=cgroupfs",
		}}
		h.engine.env = append(os.Environ(), "GOGC=400") // as in .ci/test-host
		h.engine.dockerKind = kinds[zone]
		f.hosts = append(f.hosts, h)
		h.engine.start(t)
	}
	return f
}

func (f *hostingFleet) startAgents(t *testing.T, flags ...string) {
	t.Helper()
	for _, h := range f.hosts {
		h.proc = f.proc(h.engine.host, append([]string{"agent", "run", "--data", h.dir, "--set", "docker_host=" + h.socket(), "--set", "notice.ec2=off"}, flags...)...)
		h.args = append(h.args, "--set", "notice.file="+h.noticeFile())
		h.dockerKind = h.engine.dockerKind
		f.joinHost(t, h)
		h.start(t)
	}
	for _, h := range f.hosts {
		h.ready(t, &struct{}{})
	}
}

func (f *hostingFleet) joinHost(t *testing.T, h *serviceHost, flags ...string) {
	t.Helper()
	made, err := f.identity.CreateJoinToken(client.Patiently(t.Context(), nil), &pb.CreateJoinTokenRequest{})
	if err != nil {
		t.Fatal(err)
	}
	flags = append(flags, "--token", made.GetSecret(), "--data", h.dir, "--name", h.host.name, "--zone", h.host.zone)
	text, err := f.on(h.host, append([]string{"agent", "join", f.coordinators[0].host.addr + ":7071"}, flags...)...)
	if err != nil {
		t.Fatalf("%s cannot join: %v\n%s", h.host.name, err, text)
	}
}

func (h *serviceHost) socket() string { return "unix://" + h.engineDir + "/d.sock" }

func (h *serviceHost) docker(args ...string) (string, error) {
	out, err := exec.Command("docker", append([]string{"-H", h.socket()}, args...)...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("docker %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out)), err
}

// containers returns the running containers of a service.
func (h *serviceHost) containers(service string) []string {
	out, err := h.docker("ps", "-q", "--filter", "label=io.slipway.hosted.service=beta/"+service)
	if err != nil {
		return nil
	}
	return strings.Fields(out)
}

func (h *serviceHost) awaitEngine(t testing.TB) {
	t.Helper()
	until(t, "the engine of "+h.engine.host.name+" answers", func() bool {
		if h.engine.over() {
			t.Fatalf("dockerd exited:\n%s", tail(h.engine.log))
		}
		_, err := h.docker("version")
		return err == nil
	})
}

// powerOff kills the host's containers and processes.
func (h *serviceHost) powerOff(t testing.TB) {
	t.Helper()
	if h.proc != nil && h.Process != nil {
		h.Kill()
	}
	if running, err := h.docker("ps", "-q"); err == nil && running != "" {
		_, _ = h.docker(append([]string{"kill"}, strings.Fields(running)...)...) // one may have exited
	}
	// An orderly exit, so that the engine leaves no control group on the machine.
	_ = h.engine.Signal(syscall.SIGTERM)
	h.engine.ended(t)
	h.engine.host.dies(t)
}

func (f *hostingFleet) serveRegistry(t *testing.T) {
	t.Helper()
	l, err := net.Listen("tcp", hubRegistry)
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.Handle("/", registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	mux.HandleFunc("/gate", func(w http.ResponseWriter, _ *http.Request) {
		if !f.gateOpen.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	server := &http.Server{Handler: mux}
	tasks := lifecycle.NewTasks(context.Background())
	tasks.Go("registry", func(ctx context.Context) { _ = lifecycle.Serve(ctx, server, l, 0) })
	t.Cleanup(func() { _ = tasks.Stop() })
}

// loadImages gives both engines PostgreSQL as a local image, and pushes the shop to the registry.
func (f *hostingFleet) loadImages(t *testing.T) {
	t.Helper()
	shell := func(script string, args ...string) error {
		if out, err := exec.Command("sh", append([]string{"-ec", script, "sh"}, args...)...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w\n%s", script, err, out)
		}
		return nil
	}
	var g errgroup.Group
	for _, h := range f.hosts {
		h.awaitEngine(t)
		g.Go(func() error { return shell(`docker save "$1" | docker -H "$2" load`, postgresImage, h.socket()) })
	}
	g.Go(func() error {
		return shell(`CGO_ENABLED=0 go build -buildvcs=false -ldflags=-s -o "$1/image/shop" ./testdata/shop
			export DOCKER_HOST="$2"
			tar -C "$1/image" -c shop | docker import --change 'CMD ["/shop"]' - "$3"
			docker push "$3"
			docker rmi "$3"`, f.home, f.hosts[0].socket(), shopImage)
	})
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
}

func (f *hostingFleet) remove(t *testing.T) {
	if t.Failed() {
		f.logs(t)
		for _, h := range f.hosts {
			t.Logf("--- proxy of %s\n%s", h.engine.host.name, tail(h.dir+"/proxy/proxy.log"))
		}
	}
	for _, h := range f.hosts {
		h.powerOff(t)
	}
	for _, c := range f.coordinators {
		c.host.dies(t)
	}
	if f.store != nil {
		f.store.host.dies(t)
	}
}

// commandTimeout ends a command that hangs. One deployment can be several events: it pulls images and initializes a database.
const commandTimeout = 3 * patience

// try runs a command with text on its standard input, and returns its standard output.
func (f *hostingFleet) try(input string, args ...string) (string, error) {
	cmd := exec.Command(f.bin, append([]string{"--timeout", commandTimeout.String()}, args...)...)
	var stderr bytes.Buffer
	cmd.Env, cmd.Dir, cmd.Stdin, cmd.Stderr = f.env, f.home, strings.NewReader(input), &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("slipway %s: %w\n%s%s", strings.Join(args, " "), err, out, stderr.Bytes())
	}
	return string(out), err
}

// awaitService waits until the coordinators' view of a service satisfies ok.
func (f *hostingFleet) awaitService(t *testing.T, name, what string, ok func(*pb.Service) bool) *pb.Service {
	t.Helper()
	return f.awaitServiceWithin(t, patience, name, what, ok)
}

func (f *hostingFleet) awaitServiceWithin(t *testing.T, timeout time.Duration, name, what string, ok func(*pb.Service) bool) (s *pb.Service) {
	t.Helper()
	hosting, reached := client.Service(f.client, slipwayv1connect.NewHostingServiceClient), false
	defer func() {
		if !reached {
			t.Logf("%s: %v", name, s)
		}
	}()
	testkit.Within(t, timeout, name+" "+what, func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		res, err := hosting.GetService(ctx, &pb.GetServiceRequest{Environment: "beta", Service: name})
		s = res.GetService()
		return err == nil && ok(s)
	})
	reached = true
	return s
}

// settled reports whether a service has all its replicas and is not rolling out.
func settled(s *pb.Service) bool {
	return s.GetState() == "healthy" && !slices.ContainsFunc(s.GetInstances(), func(in *pb.ServiceInstance) bool {
		return in.GetRole() != "kept" && (in.GetRole() != "replica" || in.GetState() != "healthy")
	})
}

func servesFrom(s *pb.Service, h *serviceHost) bool {
	return slices.ContainsFunc(s.GetInstances(), func(in *pb.ServiceInstance) bool { return in.GetRole() == "replica" && in.GetAgent() == h.host.name })
}

// request sends a public request for the service web to a host's proxy.
func (h *serviceHost) request(c *http.Client, method, path string) (string, error) {
	req, err := http.NewRequest(method, "http://"+h.engine.host.addr+":7080"+path, nil)
	if err != nil {
		return "", err
	}
	req.Host = "web.beta.localhost"
	res, err := c.Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("status %d: %s", res.StatusCode, body)
	}
	return string(body), err
}

func newHTTPClient() *http.Client {
	return &http.Client{Transport: &http.Transport{}, Timeout: patience}
}

// traffic is constant load on both hosts. Each order passes through web, billing and the database.
type traffic struct {
	tasks  *lifecycle.Tasks
	orders atomic.Int64

	mu       sync.Mutex
	failures []string
}

func (f *hostingFleet) startTraffic(t *testing.T) *traffic {
	tr := &traffic{tasks: lifecycle.NewTasks(context.Background())}
	t.Cleanup(func() { _ = tr.tasks.Stop() })
	for _, h := range slices.Repeat(f.hosts, 2) {
		tr.tasks.Go("client", func(ctx context.Context) {
			c := newHTTPClient()
			defer c.CloseIdleConnections()
			for ctx.Err() == nil {
				body, err := h.request(c, http.MethodPost, "/order")
				if tr.orders.Add(1); err != nil || !strings.HasSuffix(body, " charged for beta/web") || strings.HasPrefix(body, "bad") {
					tr.mu.Lock()
					tr.failures = append(tr.failures, fmt.Sprintf("%s through %s: %q, %v", time.Now().Format(time.StampMilli), h.host.name, body, err))
					tr.mu.Unlock()
				}
				// Without a pause, these clients take all the CPU time that they can get from other tests.
				pass(time.Duration(times(25, 0)) * time.Millisecond)
			}
		})
	}
	return tr
}

// check waits for some more orders, and fails the test if any order so far has failed.
func (tr *traffic) check(t *testing.T, during string) {
	t.Helper()
	before := tr.orders.Load()
	until(t, "orders are answered", func() bool { return tr.orders.Load() >= before+8 })
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if n := len(tr.failures); n > 0 {
		t.Fatalf("%d of %d requests failed during %s:\n%s", n, tr.orders.Load(), during, strings.Join(tr.failures[:min(n, 10)], "\n"))
	}
	t.Logf("%s %s: %d requests so far, none failed", time.Now().Format(time.TimeOnly), during, tr.orders.Load())
}

// machineEngine is where beInit keeps the socket of the machine's engine, which has the test images.
func machineEngine() string { return filepath.Join(os.Getenv("SLIPWAY_ZONES_HOME"), "docker.sock") }

// keepMachineEngine must run before /run is replaced. Without an engine it does nothing.
func keepMachineEngine() {
	socket, ok := strings.CutPrefix(os.Getenv("DOCKER_HOST"), "unix://")
	if !ok {
		socket = "/var/run/docker.sock"
	}
	if os.WriteFile(machineEngine(), nil, 0o600) == nil {
		_ = syscall.Mount(socket, machineEngine(), "", syscall.MS_BIND, "")
	}
}
