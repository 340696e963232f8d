//go:build e2e && compat

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// releaseBinary returns the binary of the release with the given commit.
func releaseBinary(t *testing.T, commit string) string {
	t.Helper()
	return needs.Cached(t, "release-"+commit+"/slipway", "make compat")
}

// upgrade is a cluster that starts on the released binary and moves to the current one.
type upgrade struct {
	t                *testing.T
	release, current string // binaries
	c                *council
	token            string // the initial admin token
	agents           map[string]*host
}

// newUpgrade starts three coordinators of a release.
func newUpgrade(t *testing.T, commit string) *upgrade {
	t.Helper()
	c := newCouncil(t)
	u := &upgrade{t: t, release: releaseBinary(t, commit), current: c.bin, c: c, agents: map[string]*host{}}
	c.bin, c.more = u.release, fmt.Sprintf("retention: { max_runs: %d }\n", keptRuns)
	secret := filepath.Join(c.home, "secret")
	if err := os.Remove(secret); err != nil { // the current binary wrote it
		t.Fatal(err)
	}
	c.must("", "cluster", "init", "--secret", secret)
	t.Cleanup(func() {
		for _, s := range c.seats {
			if raw, err := os.ReadFile(s.dir + ".log"); err == nil && t.Failed() {
				t.Logf("--- log of %s\n%s", s.Node, raw[max(0, len(raw)-4000):])
			}
		}
	})
	for _, zone := range []string{"z1", "z2", "z3"} {
		c.add(zone, 3)
	}
	for _, s := range c.seats {
		s.ready()
	}
	c.agreed(c.seats, 3, 3)
	u.token = tokenOf(t, c.seats[0])
	return u
}

func tokenOf(t *testing.T, s *seat) string {
	t.Helper()
	raw, err := os.ReadFile(s.TokenFile)
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(raw))
}

// cli returns an admin's client that runs the given binary against one coordinator.
func (u *upgrade) cli(bin string, s *seat) *fleet {
	return &fleet{t: u.t, bin: bin, home: u.c.home, URL: s.URL, token: u.token, other: &u.c.store}
}

// join adds an agent of the release. Each has its own copy of the binary, which
// `slipway agent upgrade` replaces.
func (u *upgrade) join(name, pool string, s *seat) {
	u.t.Helper()
	f := u.cli(u.release, s)
	f.home = u.t.TempDir()
	u.t.Cleanup(f.sweep)
	token := strings.TrimSpace(f.must("agent", "token", "create", "--pool", pool, "--quiet").stdout)
	f.must("agent", "join", s.NodeAddr, "--token", token, "--data", f.path("data/agent"))
	raw, err := os.ReadFile(u.release)
	if err == nil {
		err = os.WriteFile(f.path("slipway"), raw, 0o755)
	}
	if err != nil {
		u.t.Fatal(err)
	}
	u.agents[name] = f.hostOf(f.path("slipway"), name, f.path("data/agent"), true)
}

// restart stops a coordinator and starts the given binary on its data directory.
func (u *upgrade) restart(s *seat, bin string) {
	u.t.Helper()
	if code := s.end(syscall.SIGTERM); code != 0 {
		u.t.Fatalf("coordinator %s exited with %d", s.Node, code)
	}
	u.launch(s, bin)
}

// launch starts a stopped coordinator with the given binary.
func (u *upgrade) launch(s *seat, bin string) {
	u.t.Helper()
	u.c.bin = bin
	s.start()
	u.c.bin = u.release
	s.ready()
	u.healthy()
}

// stopAndUpgrade stops all nodes, and then starts the current binary on each. Steps and services keep running.
func (u *upgrade) stopAndUpgrade(agents ...*host) {
	u.t.Helper()
	for _, h := range agents {
		if code := h.end(syscall.SIGTERM); code != 0 {
			u.t.Fatalf("agent %s exited with %d", h.name, code)
		}
	}
	for _, s := range u.c.seats {
		if code := s.end(syscall.SIGTERM); code != 0 {
			u.t.Fatalf("coordinator %s exited with %d", s.Node, code)
		}
	}
	u.c.bin = u.current
	for _, s := range u.c.seats {
		s.start()
	}
	u.c.bin = u.release
	for _, s := range u.c.seats {
		s.ready()
	}
	u.healthy()
	for _, h := range agents {
		h.bin = u.current
		h.start(true)
	}
}

// lead makes a coordinator the leader.
func (u *upgrade) lead(s *seat) {
	u.t.Helper()
	u.c.eventually(s.Node+" leads", func() bool {
		leader := u.healthy()
		if leader != s {
			u.c.slipway(leader.URL, "cluster", "transfer-leader", s.Node) // a failed transfer is repeated
		}
		return leader == s
	})
}

// healthy waits until all three coordinators vote and answer, and returns the leader.
func (u *upgrade) healthy() *seat {
	u.t.Helper()
	for _, s := range u.c.seats {
		if s.proc.Exited() {
			u.t.Fatalf("coordinator %s halted with exit code %d", s.Node, s.end(syscall.SIGKILL))
		}
	}
	_, leader := u.c.agreed(u.c.seats, 3, 3)
	return leader
}

// works runs a workflow on an agent, submitted by the given CLI through one coordinator,
// and waits until every coordinator has applied the result.
func (u *upgrade) works(bin string, s *seat, agent string) {
	u.t.Helper()
	f := u.cli(bin, s)
	r := f.passes(buildWorkflow(agent), "--param", "who="+agent)
	if got := f.must("artifact", "get", r.ID, "out/app", "--to", "-").stdout; got != "app for "+agent+"\n" {
		u.t.Errorf("the artifact of run %s is %q", r.ID, got)
	}
	for _, other := range u.c.seats {
		f.eventually(other.Node+" has the result", func() bool { return u.cli(bin, other).show(r.ID).Final })
	}
}

// TestE2ECompatRelease1 writes data with bb321c4, stops all nodes while steps run, and compares the data
// after the upgrade and after a restore.
//
//test:suite compat
//test:once
func TestE2ECompatRelease1(t *testing.T) {
	u := newUpgrade(t, "bb321c4")
	seats := u.c.seats
	u.join("h1", "default", seats[0])
	u.join("h2", "default", seats[1])
	data := u.populate()
	snapshot := filepath.Join(u.c.home, "release.snapshot")
	u.cli(u.release, seats[0]).must("cluster", "snapshot", "save", snapshot)
	running := []*heldStep{
		hold(u.cli(u.release, seats[0]), "executor: process, tags: { host: h1 }", ""),
		hold(u.cli(u.release, seats[0]), "executor: process, tags: { host: h2 }", ""),
	}

	u.stopAndUpgrade(u.agents["h1"], u.agents["h2"])
	for _, s := range seats {
		data.verify(u, s)
	}
	f := u.cli(u.current, seats[0])
	u.works(u.current, seats[0], "h1")
	u.works(u.release, seats[1], "h2")
	for _, step := range running {
		step.finish(f)
	}
	u.control(u.cli(u.release, seats[0]), "h2")
	u.refusesDowngrade(seats[2])
	data.verify(u, seats[2])
	data.retry(f)

	u.restore(snapshot, data)
}

// control exercises the commands that change runs, agents and tokens.
func (u *upgrade) control(f *fleet, agent string) {
	u.t.Helper()
	r := f.run(head + `steps: [{ id: check, run: 'test "$OK" = yes' }, { id: next, run: 'exit 3' }]`)
	r.ends(u.t, 1, "check=failed(exit_code) next=not_run(dependency_failed)")
	f.must("step", "retry", r.ID+"/check", "--env", "OK=yes")
	f.wait(r.ID).ends(u.t, 1, "check=passed next=failed(exit_code)")
	f.must("step", "skip", r.ID+"/next", "-m", "not needed")
	if r = f.wait(r.ID); r.State != "passed" {
		u.t.Errorf("run %s is %s after a skip", r.ID, r.State)
	}

	f.must("agent", "drain", agent, "--wait")
	r = f.submit(on(agent, "echo started; exec sleep 300"))
	f.eventually("the step waits for the drained agent", func() bool {
		return strings.Contains(f.must("step", "why", r.ID+"/s").stdout, "drain")
	})
	f.must("agent", "resume", agent)
	f.awaitLog(r.ID+"/s", "started")
	f.must("runs", "cancel", r.ID)
	if r = f.wait(r.ID); r.ExitCode != 3 {
		u.t.Errorf("a canceled run has exit code %d", r.ExitCode)
	}
	f.must("agent", "df", agent)
	f.code(5, nil, "runs", "show", "0000000000")
	f.code(7, nil, "run", "-f", f.workflow("steps: [{ rnu: make }]"))
}

// restore destroys the cluster and restores the release's snapshot into a new one.
func (u *upgrade) restore(snapshot string, data *releaseData) {
	u.t.Helper()
	admin := u.cli(u.current, u.c.seats[0])
	var info struct{ Cluster string }
	admin.must("whoami", "-o", "json").decode(u.t, &info)
	for _, s := range u.c.seats {
		s.end(syscall.SIGKILL)
	}
	if err := admin.store().Delete(u.t.Context(), info.Cluster+"/cluster.json"); err != nil {
		u.t.Fatal(err)
	}
	s := councilOn(u.t, u.c.store).add("z1", 1, filepath.Join(u.c.home, "secret"))
	s.ready()
	f := u.cli(u.current, s)
	f.token = tokenOf(u.t, s)
	f.must("cluster", "snapshot", "restore", snapshot, "--yes")
	data.verifyJoinTokensExpired(f)
	data.verify(u, s)
}

// TestE2ECompatDev upgrades `slipway dev` under a running container step.
//
//test:suite compat
//test:once
func TestE2ECompatDev(t *testing.T) {
	needs.Image(t, busybox)
	var current string
	f := startFleet(t, func(f *fleet) { current, f.bin = f.bin, releaseBinary(t, "bb321c4") })
	done := f.passes(head + "steps: [{ id: s, run: echo finished }]")
	// The S3 endpoint and the step API belong to the release's gateway.
	step := hold(f, "image: "+busybox, `test -S "${SLIPWAY_URL#unix://}"; (wget -S -O- "$AWS_ENDPOINT_URL_S3" 2>&1 || true) | grep HTTP/1.1`)
	if code := f.terminate(); code != 0 {
		t.Fatalf("slipway dev exited with %d", code)
	}
	f.bin = current
	f.start()
	if got := f.rawLog(done.ID + "/s"); got != "finished\n" {
		t.Errorf("the log of a finished step is %q", got)
	}
	f.passes("timeout: 5m\nsteps: [{ id: s, image: " + busybox + ", run: 'true' }]")
	step.finish(f)
	f.nothingLeft()
}

// heldStep is a step that runs until finish is called.
type heldStep struct {
	run     string
	proceed string // the file that the step waits for
}

// hold starts a step with the given keys. The step runs the script after it is released.
func hold(f *fleet, keys, script string) *heldStep {
	f.t.Helper()
	r := f.submit(fmt.Sprintf(`timeout: 10m
steps:
- { id: held, %s, retry: [], outputs: [result], artifacts: [{ paths: [late] }], run: %q }
`, keys, `pwd; until test -e proceed; do sleep 0.2; done
`+script+`
echo late >late; echo result=ok >>"$SLIPWAY_REPORT_DIR/outputs"; echo after`))
	f.awaitStep(r.ID, "held", "running")
	var workspace string
	f.eventually("the step prints its workspace", func() bool {
		workspace = strings.TrimSpace(f.rawLog(r.ID + "/held"))
		return workspace != ""
	})
	return &heldStep{run: r.ID, proceed: filepath.Join(workspace, "proceed")}
}

// finish releases the step and checks that its one attempt lost nothing.
func (h *heldStep) finish(f *fleet) {
	f.t.Helper()
	if err := os.WriteFile(h.proceed, nil, 0o644); err != nil {
		f.t.Fatal(err)
	}
	r := f.wait(h.run)
	r.ends(f.t, 0, "held=passed")
	if r.tries() != "held=1" || r.step(f.t, "held").Outputs["result"] != "ok" {
		f.t.Errorf("the step that ran through the upgrade: %+v", r.Steps)
	}
	if got, want := f.rawLog(h.run+"/held"), filepath.Dir(h.proceed)+"\nafter\n"; got != want {
		f.t.Errorf("its log is %q, want %q", got, want)
	}
	if got := f.must("artifact", "get", h.run, "late", "--to", "-").stdout; got != "late\n" {
		f.t.Errorf("its artifact is %q", got)
	}
}
