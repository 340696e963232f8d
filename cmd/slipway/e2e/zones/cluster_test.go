//go:build e2e

package zones

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/needs"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// world is the cluster and its network.
type world struct {
	net          *network
	home, bin    string
	env          []string
	store        *proc
	coordinators []*coordinator
	agents       []*agent
	client       *client.Client // knows all members
	identity     slipwayv1connect.IdentityServiceClient
	token        string

	raftMultiplier int // 0 means 1, the fastest failover
}

// coordinator is one member.
type coordinator struct {
	*proc
	api    *client.Client // of this member alone
	status slipwayv1connect.ClusterServiceClient

	Node      string `json:"node"`
	URL       string `json:"url"`
	TokenFile string `json:"token_file"`
}

// agent is one build host.
type agent struct {
	*proc
	dir string
}

// shared is the cluster of all scenes, made by the first.
var shared *world

// leases are the cluster's: a step that must not run alone ends 6 to 7 s after its
// agent was last heard, and is called lost after 10 s. Others are lost after a minute
// unless they say less: a starved machine holds up a heartbeat for seconds.
const leases = `membership: { stabilise: 1s, dead_after: 10m }
agents: { heartbeat: 300ms, suspect_after: 2s, lost_after: 1m, checkpoint: 500ms, self_fence: 6s, fence_grace: 1s, lost_after_stop: 10s }
`

// visit returns the cluster, healthy, and checks at the end of the test that it is so again.
func visit(t *testing.T) *world {
	t.Helper()
	needs.Root(t)
	for _, p := range programs {
		needs.Program(t, p)
	}
	if shared == nil {
		begun := time.Now()
		found(t)
		t.Logf("three coordinators, three agents and S3 were ready after %s", time.Since(begun).Round(time.Millisecond))
	}
	shared.healthy(t)
	t.Cleanup(func() {
		if t.Failed() {
			shared.logs(t)
		}
		shared.net.heal(t)
		shared.healthy(t)
	})
	return shared
}

// found builds the cluster as its operators would.
func found(t *testing.T) {
	t.Helper()
	w := &world{net: newNetwork(t), home: os.Getenv("SLIPWAY_ZONES_HOME"), bin: binary(t)}
	// Beside other tests, the fastest failover repeats elections for longer than self_fence. The short form has the default.
	w.raftMultiplier = times(2, 1)
	w.foundCoordinators(t, "", leases)
	w.join(t)
	shared = w
}

// foundCoordinators starts the store and three coordinators, on hosts whose names have a prefix.
func (w *world) foundCoordinators(t *testing.T, prefix, settings string) {
	t.Helper()
	if err := os.Chmod(w.home, 0o755); err != nil {
		t.Fatal(err)
	}
	w.env = append(w.env,
		"PATH="+os.Getenv("PATH"), "HOME="+w.home, "XDG_STATE_HOME="+w.home+"/state", "XDG_CONFIG_HOME="+w.home+"/config",
		"AWS_ACCESS_KEY_ID=zones", "AWS_SECRET_ACCESS_KEY=zones-secret-key",
	)
	s3 := w.net.add(t, prefix+"s3", "s")
	w.store = w.proc(s3, "s3dev", "--data", w.home+"/s3", "--listen", s3.addr+":9000")
	w.store.start(t)
	var store struct{ Bucket string }
	w.store.ready(t, &store)

	w.must(t, "cluster", "init", "--secret", w.home+"/secret")
	timing := fmt.Sprint("raft_multiplier=", max(1, w.raftMultiplier))
	var seeds []string
	for _, zone := range []string{"a", "b", "c"} {
		h := w.net.add(t, prefix+"c"+zone, zone)
		seeds = append(seeds, h.addr+":7072")
		w.coordinators = append(w.coordinators, &coordinator{proc: w.proc(h, "coordinator", "--set", timing, "--config", w.home+"/"+h.name+".yaml")})
	}
	for _, c := range w.coordinators {
		text := fmt.Sprintf("data_dir: %[1]s/%[2]s\nzone: %[3]s\nlisten: %[4]s:7070\nnode_listen: %[4]s:7071\ngossip_listen: %[4]s:7072\nseeds: [%[5]s]\nbootstrap_expect: 3\nsecret_file: %[1]s/secret\n"+
			"store: { endpoint: \"http://%[6]s:9000\", region: us-east-1, bucket: %[7]s, path_style: true }\n",
			w.home, c.host.name, c.host.zone, c.host.addr, strings.Join(seeds, ", "), s3.addr, store.Bucket)
		if err := os.WriteFile(w.home+"/"+c.host.name+".yaml", []byte(text+settings), 0o600); err != nil {
			t.Fatal(err)
		}
		c.start(t)
	}
	for _, c := range w.coordinators {
		c.ready(t, c)
	}
	w.connect(t)
	w.healthy(t)
}

// connect makes the clients: one of all members, and one of each.
func (w *world) connect(t *testing.T) {
	t.Helper()
	raw, err := os.ReadFile(w.coordinators[0].TokenFile)
	if err != nil {
		t.Fatal(err)
	}
	w.token = strings.TrimSpace(string(raw))
	var urls []string
	for _, c := range w.coordinators {
		urls = append(urls, c.URL)
		c.api = w.newClient(t, c.URL)
		c.status = client.Service(c.api, slipwayv1connect.NewClusterServiceClient)
	}
	w.client = w.newClient(t, urls...)
	w.identity = client.Service(w.client, slipwayv1connect.NewIdentityServiceClient)
	w.env = append(w.env, "SLIPWAY_URL="+strings.Join(urls, ","), "SLIPWAY_TOKEN="+w.token, "SLIPWAY_CA_FILE="+w.caFile())
}

func (w *world) caFile() string { return filepath.Join(w.home, w.coordinators[0].host.name, "ca.pem") }

func (w *world) newClient(t testing.TB, urls ...string) *client.Client {
	t.Helper()
	c, err := client.New(client.Config{Servers: urls, Token: w.token, CAFile: w.caFile(), OnlyServers: true})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// join makes three agents, one in each zone.
func (w *world) join(t *testing.T) {
	t.Helper()
	made, err := w.identity.CreateJoinToken(t.Context(), &pb.CreateJoinTokenRequest{Uses: 3})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range w.coordinators {
		h := w.net.add(t, "a"+c.host.zone, c.host.zone)
		a := &agent{dir: w.home + "/" + h.name}
		if text, err := w.on(h, "agent", "join", c.host.addr+":7071", "--token", made.GetSecret(), "--data", a.dir, "--name", h.name, "--zone", h.zone, "--tag", "host="+h.name); err != nil {
			t.Fatalf("%s does not join: %v\n%s", h.name, err, text)
		}
		a.proc = w.proc(h, "agent", "run", "--data", a.dir, "--set", "executors=process", "--set", "slots=8")
		w.agents = append(w.agents, a)
		a.start(t)
	}
	for _, a := range w.agents {
		a.ready(t, &struct{}{})
	}
}

// proc is a process of the binary on a host; it is not started.
func (w *world) proc(h *host, args ...string) *proc {
	return &proc{host: h, args: append([]string{w.bin, "-o", "json"}, args...), env: w.env, log: w.home + "/" + h.name + ".log"}
}

// on runs a verb on a host; what it printed.
func (w *world) on(h *host, args ...string) (string, error) {
	cmd := h.command(w.bin, args...)
	cmd.Env, cmd.Dir = w.env, w.home
	text, err := cmd.CombinedOutput()
	return string(text), err
}

// must runs a verb where the tests are.
func (w *world) must(t testing.TB, args ...string) string {
	t.Helper()
	cmd := exec.Command(w.bin, args...)
	var errs bytes.Buffer
	cmd.Env, cmd.Dir, cmd.Stderr = w.env, w.home, &errs
	text, err := cmd.Output()
	if err != nil {
		t.Fatalf("slipway %s: %v\n%s%s", strings.Join(args, " "), err, text, errs.Bytes())
	}
	return string(text)
}

// binary is the slipway under test: SLIPWAY_BIN, or one built now.
func binary(t testing.TB) string {
	t.Helper()
	if bin := os.Getenv("SLIPWAY_BIN"); bin != "" {
		return bin
	}
	bin := os.Getenv("SLIPWAY_ZONES_HOME") + "/slipway"
	run(t, "go", "build", "-o", bin, "github.com/slipway-ci/slipway/cmd/slipway")
	return bin
}

// seen is what a member says of the cluster.
func (c *coordinator) seen() *pb.GetClusterResponse {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	res, err := c.status.GetCluster(ctx, &pb.GetClusterRequest{})
	if err != nil {
		return &pb.GetClusterResponse{}
	}
	return res
}

// leads waits until all of these members agree on who leads, and returns it and its term.
func (w *world) leads(t testing.TB, of ...*coordinator) (*coordinator, uint64) {
	t.Helper()
	if len(of) == 0 {
		of = w.coordinators
	}
	var leader *coordinator
	var term uint64
	until(t, "the coordinators agree on a leader", func() bool {
		leader = nil
		for i, c := range of {
			s := c.seen()
			if s.GetLeader() == "" || i > 0 && s.GetTerm() != term {
				return false
			}
			term = s.GetTerm()
			if i := slices.IndexFunc(w.coordinators, func(c *coordinator) bool { return c.Node == s.GetLeader() }); i >= 0 {
				leader = w.coordinators[i]
			}
		}
		return slices.Contains(of, leader)
	})
	return leader, term
}

// others are all members but one.
func (w *world) others(than *coordinator) []*coordinator {
	return slices.DeleteFunc(slices.Clone(w.coordinators), func(c *coordinator) bool { return c == than })
}

// voting waits until every member sees three that vote and answer.
func (w *world) voting(t testing.TB) {
	t.Helper()
	until(t, "three members vote and answer", func() bool {
		for _, c := range w.coordinators {
			good := 0
			for _, m := range c.seen().GetMembers() {
				if m.GetVoter() && m.GetAnswers() {
					good++
				}
			}
			if good != 3 {
				return false
			}
		}
		return true
	})
}

// healthy waits until three members vote and answer each other, all agents are ready,
// and no attempt is left anywhere.
func (w *world) healthy(t testing.TB) {
	t.Helper()
	w.leads(t)
	state := ""
	defer func() {
		if t.Failed() {
			t.Log(state)
		}
	}()
	w.voting(t)
	until(t, "all agents are ready and idle", func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		res, err := w.client.Admin().ListAgents(ctx, &pb.ListAgentsRequest{})
		state = fmt.Sprintf("agents %v, %v", res.GetAgents(), err)
		idle := 0
		for _, a := range res.GetAgents() {
			if a.GetState() == "ready" && a.GetRunning() == 0 && len(a.GetAttempts()) == 0 {
				idle++
			}
		}
		return err == nil && idle >= len(w.agents)
	})
}

// logs shows the last words of every process.
func (w *world) logs(t testing.TB) {
	files, _ := filepath.Glob(w.home + "/*.log") // the pattern is good
	for _, f := range files {
		t.Logf("--- %s\n%s", filepath.Base(f), tail(f))
	}
}

// end stops agents, coordinators and store; the kernel does the rest.
func (w *world) end() {
	if w.client != nil {
		w.client.Close()
	}
	for _, a := range w.agents {
		_ = a.Signal(syscall.SIGTERM)
	}
}

// submit starts a run, with a key, and returns its id.
func (w *world) submit(t testing.TB, yaml string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(client.Patiently(context.Background(), nil), patience)
	defer cancel()
	res, err := w.client.Submit(ctx, &client.SubmitRequest{WorkflowYaml: yaml, File: "scene.yaml"})
	if err != nil {
		t.Fatalf("cannot submit: %v", err)
	}
	return res.GetRun().GetId()
}

// get reads a run.
func (w *world) get(t testing.TB, id string) *client.Run {
	t.Helper()
	ctx, cancel := context.WithTimeout(client.Patiently(context.Background(), nil), patience)
	defer cancel()
	r, err := w.client.Get(ctx, id)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// final waits for the end of a run.
func (w *world) final(t testing.TB, id string) *client.Run {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	run, err := w.client.Watch(ctx, id, func(*client.Run) error { return nil })
	if err != nil {
		t.Fatalf("run %s does not end: %v\n%s", id, err, text(run))
	}
	return run
}

// step waits until a step of a run is as asked.
func (w *world) step(t testing.TB, run, id, what string, ok func(*client.Step) bool) *client.Step {
	t.Helper()
	var found *client.Step
	until(t, fmt.Sprintf("step %s %s", id, what), func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		r, err := w.client.Get(ctx, run)
		if err != nil {
			return false
		}
		i := slices.IndexFunc(r.GetSteps(), func(s *client.Step) bool { return s.GetId() == id })
		if i < 0 {
			return false
		}
		found = r.GetSteps()[i]
		return ok(found)
	})
	return found
}

// text is a run for people.
func text(r *client.Run) string {
	raw, _ := json.MarshalIndent(r, "", " ") // for people
	return string(raw)
}

// failpointBinary is like binary, for the build that takes the settings of package failpoint.
func failpointBinary(t testing.TB) string {
	t.Helper()
	if bin := os.Getenv("SLIPWAY_FAILPOINT_BIN"); bin != "" {
		return bin
	}
	bin := os.Getenv("SLIPWAY_ZONES_HOME") + "/slipway-failpoint"
	run(t, "go", "build", "-tags", "failpoint", "-o", bin, "github.com/slipway-ci/slipway/cmd/slipway")
	return bin
}
