//go:build e2e

package e2e

import (
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/launch"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/fleet/join"
)

// host is a `slipway agent run` beside a fleet, with a data folder of its own.
type host struct {
	f    *fleet
	bin  string
	name string
	dir  string
	env  []string
	proc *launch.Process
	log  string

	executors string        // default process
	slots     int           // default 2
	flags     []string      // further ones of `agent run`
	engine    launch.Engine // has the programs of its private engines
}

// kit lets a folder be an agent's, as joining does: the certificate is of the
// fleet's own authority, which lies on this host.
func (f *fleet) kit(dir string) *join.Kit {
	f.t.Helper()
	authority, err := pki.OpenAuthority(filepath.Join(f.DataDir, "ca"))
	if err != nil {
		f.t.Fatal(err)
	}
	var secret struct {
		Gossip []byte `json:"gossip_key"`
		Access string `json:"s3_access_key"`
		Secret string `json:"s3_secret_key"`
	}
	raw, err := os.ReadFile(filepath.Join(f.DataDir, "secrets.json"))
	if err == nil {
		err = json.Unmarshal(raw, &secret)
	}
	if err != nil {
		f.t.Fatal(err)
	}
	k := &join.Kit{
		Cluster: authority.Cluster(), NodeID: id.New(), Role: pki.RoleAgent, GossipKey: secret.Gossip,
		Seeds: []string{f.Gossip}, Coordinators: []join.Address{{Address: f.Node}}, Pool: ci.Pool{Name: ci.DefaultPool, Shared: true},
		Store: join.Store{Endpoint: f.S3Endpoint, Region: "us-east-1", Bucket: f.Bucket, PathStyle: true, AccessKey: secret.Access, SecretKey: secret.Secret},
	}
	if k.Bundle, err = authority.Issue(pki.RoleAgent, k.NodeID, nil, time.Hour); err != nil {
		f.t.Fatal(err)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		f.t.Fatal(err)
	}
	if err := k.Save(filepath.Join(dir, "kit.json")); err != nil {
		f.t.Fatal(err)
	}
	return k
}

// host starts an agent over the folder and waits until it is ready; without await it
// may end at once.
func (f *fleet) host(name, dir string, await bool, env ...string) *host {
	f.t.Helper()
	return f.hostOf(f.bin, name, dir, await, env...)
}

// hostOf is host with a program of its own.
func (f *fleet) hostOf(bin, name, dir string, await bool, env ...string) *host {
	f.t.Helper()
	return f.launch(&host{bin: bin, name: name, dir: dir, env: env}, await)
}

// dockerHost joins an agent that runs containers.
func (f *fleet) dockerHost(name string) *host {
	f.t.Helper()
	f.kit(f.path(name))
	return f.launch(&host{bin: f.bin, name: name, dir: f.path(name), executors: "docker"}, true)
}

func (f *fleet) launch(h *host, await bool) *host {
	f.t.Helper()
	name, dir := h.name, h.dir
	h.f, h.log = f, f.path(name+".log")
	f.t.Cleanup(func() {
		h.end(syscall.SIGKILL)
		_ = os.RemoveAll(socketFolder(dir))
		if f.t.Failed() {
			raw, _ := os.ReadFile(h.log)
			f.t.Logf("--- log of %s\n%s", name, raw)
		}
	})
	h.start(await)
	return h
}

func (h *host) start(await bool) {
	h.f.t.Helper()
	cmd := exec.Command(h.bin, "agent", "run", "--data", h.dir, "-o", "json",
		"--set", "name="+h.name, "--set", "tags=host="+h.name, "--set", "executors="+cmp.Or(h.executors, "process"),
		"--set", "slots="+strconv.Itoa(cmp.Or(h.slots, 2)))
	cmd.Args = append(cmd.Args, h.flags...)
	cmd.Env, cmd.Dir = h.f.environ(h.env...), h.f.home
	h.engine.Wrap(cmd)
	h.proc = startProcess(h.f.t, cmd, h.log)
	if !await {
		return
	}
	var announced struct{ Name string }
	if err := h.proc.Ready(patience, &announced); err != nil || announced.Name != h.name {
		h.f.t.Fatalf("%s is not ready: it announced %q: %v", h.name, h.proc.Stdout(), err)
	}
}

// end sends a signal and waits; the exit code.
func (h *host) end(sig syscall.Signal) int { h.f.t.Helper(); return stopProcess(h.f.t, h.proc, sig) }

// over waits for the process' own end; its exit code.
func (h *host) over() int {
	h.f.t.Helper()
	code, err := h.proc.Wait(patience)
	if err != nil {
		h.f.t.Fatal(err)
	}
	return code
}

func (h *host) says(words ...string) {
	h.f.t.Helper()
	raw, err := os.ReadFile(h.log)
	if err != nil {
		h.f.t.Fatal(err)
	}
	for _, w := range words {
		if !strings.Contains(string(raw), w) {
			h.f.t.Errorf("%s does not say %q:\n%s", h.name, w, raw)
		}
	}
}

// on is a workflow of one step for a host.
func on(host, run string) string {
	return `{ timeout: 5m, defaults: { executor: process }, steps: [{ id: s, tags: { host: ` + host + ` }, run: "` + run + `" }] }`
}

func (f *fleet) named(name string) *agentJSON {
	f.t.Helper()
	var list struct{ Agents []agentJSON }
	f.must("agent", "ls", "-o", "json").decode(f.t, &list)
	for i := range list.Agents {
		if list.Agents[i].Name == name {
			return &list.Agents[i]
		}
	}
	return nil
}

// TestE2EAgentsOnOneHost: two agents of their own beside the fleet's, each with its
// folder, run steps at once. One is restarted while its step runs, and drained; the
// other is told to stop and ends.
func TestE2EAgentsOnOneHost(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	f.kit(f.path("h1"))
	f.kit(f.path("h2"))
	h1, h2 := f.host("h1", f.path("h1"), true), f.host("h2", f.path("h2"), true)
	a := f.submit(on("h1", "until test -e "+f.path("go")+"; do sleep 0.1; done; echo from $SLIPWAY_STEP"))
	b := f.submit(on("h2", "echo here"))
	f.wait(b.ID).ends(t, 0, "s=passed")
	f.awaitStep(a.ID, "s", "running")
	if code := h1.end(syscall.SIGTERM); code != 0 {
		t.Errorf("h1 ends with %d on SIGTERM", code)
	}
	h1.start(true)
	f.must("agent", "drain", "h1", "-m", "new disk")
	if err := os.WriteFile(f.path("go"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	r := f.wait(a.ID)
	r.ends(t, 0, "s=passed")
	if at := r.step(t, "s").Attempts; len(at) != 1 || at[0].Agent != "h1" {
		t.Errorf("attempts %+v", at)
	}
	f.must("agent", "drain", "h1", "--wait")
	if got := f.named("h1"); got == nil || got.State != "draining" {
		t.Errorf("h1: %+v", got)
	}
	f.must("agent", "stop", "h2")
	if code := h2.over(); code != 0 {
		t.Errorf("h2 ends with %d when told to stop", code)
	}
	h2.says("the agent exits as requested")
}

// TestE2EClonedAgent: of two processes with one identity exactly one goes on,
// and the other says where that one is. (P20)
func TestE2EClonedAgent(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker(), failpoints(t))
	f.kit(f.path("h1"))
	h1 := f.host("h1", f.path("h1"), true)
	testkit.Eventually(t, "the end of the host's proof, which changes the data directory", func() bool {
		_, err := os.Stat(filepath.Join(f.path("h1"), "unproven"))
		return errors.Is(err, fs.ErrNotExist)
	})
	clone := f.path("clone")
	if out, err := exec.Command("cp", "-a", f.path("h1"), clone).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	step := f.submit(on("h1", "until test -e "+f.path("go")+"; do sleep 0.1; done"))
	f.awaitStep(step.ID, "s", "running")

	same := f.host("same", clone, false)
	if code := same.over(); code != 6 { // on which its unit does not start it again
		t.Errorf("a copy on the same host ends with %d", code)
	}
	same.says("already runs on this host")
	elsewhere := []string{"SLIPWAY_TEST_ELSEWHERE=1", "SLIPWAY_TEST_BOOT_ID=another-boot", "XDG_RUNTIME_DIR=" + f.path("run")}
	other := f.host("other", clone, false, elsewhere...)
	if code := other.over(); code != 6 {
		t.Errorf("a copy on another host ends with %d", code)
	}
	other.says("answers, so host", "slipway agent join")

	// The first is frozen: the copy gets the session, and the first ends once it is heard.
	if err := h1.proc.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	second := f.host("h1b", clone, true, elsewhere...)
	if err := h1.proc.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	if code := h1.over(); code != 6 {
		t.Errorf("the one that was replaced ends with %d", code)
	}
	h1.says("has taken over the identity", "another-boot")
	f.run(on("h1b", "echo one goes on")).ends(t, 0, "s=passed")
	if code := second.end(syscall.SIGTERM); code != 0 {
		t.Errorf("the one that goes on ends with %d", code)
	}
	if n := strings.Count(f.must("audit", "ls", "-o", "json").stdout, `"agent.clash"`); n == 0 || n > 4 {
		t.Errorf("%d entries of the clash", n)
	}
}

// TestE2EAgentRefusals: what an agent says that cannot run.
func TestE2EAgentRefusals(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	dir := f.path("h3")
	if res := f.do("agent", "run", "--data", dir); res.code == 0 || !strings.Contains(res.stderr, "slipway agent join HOST:PORT --token T --data "+dir) {
		t.Errorf("not joined: %s", res)
	}
	f.kit(dir)
	if err := os.WriteFile(filepath.Join(dir, "agent.yaml"), []byte("slots: 2\nqueue: [a]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if res := f.do("agent", "run", "--data", dir); res.code == 0 || !strings.Contains(res.stderr, "agent.yaml:2:1: unknown key queue (did you mean queues?)") {
		t.Errorf("unknown key: %s", res)
	}
	if err := os.Remove(filepath.Join(dir, "agent.yaml")); err != nil {
		t.Fatal(err)
	}
	if res := f.do("agent", "run", "--data", dir, "--set", "executors=process", "--set", "name="+f.agent().Name); res.code == 0 || !strings.Contains(res.stderr, "that is the name of agent") {
		t.Errorf("name clash: %s", res)
	}
	for token, want := range map[string]string{
		"": "this is not a join token",
		"SWJ1.agent.00000000000000000000000000000000.":                                 "all of it was copied",
		"SWJ1.coordinator.00000000000000000000000000000000." + strings.Repeat("a", 43): "token for a coordinator",
		"SWJ1.agent.00000000000000000000000000000000." + strings.Repeat("a", 43):       "of another cluster than the token",
	} {
		if res := f.do("agent", "join", f.Node, "--data", f.path("h4"), "--token", token); res.code == 0 || !strings.Contains(res.stderr, want) {
			t.Errorf("token %q: %s", token, res)
		}
	}
	if res := f.do("agent", "join", f.Node, "--data", dir, "--token", "SWJ1.agent.00000000000000000000000000000000."+strings.Repeat("a", 43)); res.code == 0 || !strings.Contains(res.stderr, "already; run it with") {
		t.Errorf("joined twice: %s", res)
	}
}
