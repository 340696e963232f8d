package docker

import (
	"errors"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Pool maintenance waits for a quiet period, but used sandboxes are removed after maxRemovalDelay.
func TestPoolTasks(t *testing.T) {
	t.Parallel()
	now := time.Now()
	p := newSandboxPool(2)
	p.reusing = false // each serves one step
	kind := func(at time.Duration) string {
		switch c := p.next(now.Add(at)); {
		case c.create != "":
			return "make"
		case c.remove != "":
			return "remove " + c.remove
		case c.wait > 0:
			return "wait"
		default:
			return "nothing"
		}
	}
	expect := func(at time.Duration, want string) {
		t.Helper()
		if got := kind(at); got != want {
			t.Errorf("at %s: %s, want %s", at, got, want)
		}
	}
	expect(0, "make")
	expect(0, "make")
	expect(0, "nothing") // both are being created
	p.creating, p.idle = 0, []string{"a", "b"}
	expect(0, "nothing")
	p.busy = 1
	p.idle = p.idle[1:]
	p.used = []usedSandbox{{"x", now}}
	expect(0, "wait")
	p.busy, p.lastBusy = 0, now
	expect(quietPeriod-1, "wait")
	expect(quietPeriod, "remove x") // removal comes first, because it holds a step's state
	expect(quietPeriod, "make")
	p.used = []usedSandbox{{"y", now}}
	p.busy = 1
	expect(maxRemovalDelay, "remove y") // even under load
	p.creating, p.retryAt, p.busy = 0, now.Add(time.Minute), 0
	expect(time.Second, "wait") // the worker must stay, because nothing else may trigger the retry
	expect(time.Minute, "make")
	p.closed = true
	expect(time.Minute, "nothing")
}

// Without an init, the pool stops trying to create sandboxes.
func TestPoolWithoutInit(t *testing.T) {
	t.Parallel()
	r := &Runtime{pool: newSandboxPool(2)}
	r.pool.creating = 1
	r.finishSandboxCreate(t.Context(), "x", nil, errors.New("no init"))
	if c := r.pool.next(time.Now().Add(time.Hour)); c != (poolTask{}) {
		t.Errorf("the next chore is %+v", c)
	}
}

// While sandboxes are reused, the pool grows to the number of steps, one at a time even under load.
// Claimed sandboxes count.
func TestPoolTasksWithReuse(t *testing.T) {
	t.Parallel()
	r := &Runtime{pool: newSandboxPool(2)}
	p := &r.pool
	p.idle, p.busy = []string{"a", "b"}, 1
	p.tracked = map[string]*sandbox{"a": {}, "b": {}}
	for i, want := range []string{"a", "b", "", "", ""} {
		if got := r.claimSandbox(&attemptState{}, "t"); got != want {
			t.Errorf("step %d gets %q, want %q", i, got, want)
		}
	}
	made := 0
	for ; made < 10; made++ {
		c := p.next(time.Now())
		if c.create == "" {
			break
		}
		if next := p.next(time.Now()); next.create != "" {
			t.Error("two are made at once in a storm")
		}
		p.creating--
		p.idle = append(p.idle, c.create)
	}
	if made != 3 {
		t.Errorf("%d more are made for 3 steps without", made)
	}
}

// A step prefers a sandbox that its tenant has used, then an unused one, and never gets another tenant's.
func TestTakeByTenant(t *testing.T) {
	t.Parallel()
	p := newSandboxPool(4)
	p.idle = []string{"b", "a", "new"}
	p.tracked = map[string]*sandbox{"b": {everClaimed: true, tenant: "b"}, "a": {everClaimed: true, tenant: "a"}, "new": {}}
	for i, want := range []string{"a", "new", ""} {
		if got := p.take("a", ""); got != want {
			t.Errorf("take %d: %q, want %q", i, got, want)
		}
	}
	if len(p.idle) != 0 || len(p.used) != 1 || p.used[0].name != "b" {
		t.Errorf("idle %v, used %v: another tenant's makes room", p.idle, p.used)
	}
}

// A sandbox created before the host's name servers changed is not used.
func TestTakeByNameServers(t *testing.T) {
	t.Parallel()
	p := newSandboxPool(2)
	p.idle = []string{"before", "since"}
	p.tracked = map[string]*sandbox{"before": {servers: "old"}, "since": {servers: "new"}}
	if got, none := p.take("a", "new"), p.take("a", "new"); got != "since" || none != "" || len(p.used) != 1 {
		t.Errorf("took %q, then %q; used %v", got, none, p.used)
	}
}

// The use of a network is read from the kernel's own tables.
func TestFootprint(t *testing.T) {
	t.Parallel()
	const sockets = "sockets: used 3\nTCP: inuse 1 orphan 0 tw 0 alloc 2 mem 0\n"
	devices := func(lo, eth string) string {
		return "Inter-|   Receive |  Transmit\n face |bytes packets|bytes packets\n" +
			"    lo:       0       0    0    0    0     0          0         0        0       " + lo + "    0    0    0     0       0          0\n" +
			"  eth0:    1042      11    0    0    0     0          0         0        0       " + eth + "    0    0    0     0       0          0\n"
	}
	for want, got := range map[string]string{
		"sockets: used 3, lo sent 0, eth0 sent 7": footprint(sockets, devices("0", "7")),
		"sockets: used 3, lo sent 2, eth0 sent 0": footprint(sockets, devices("2", "0")),
	} {
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
	if a, b := footprint("", devices("0", "0")), footprint(sockets, ""); a != "" || b != "" {
		t.Errorf("what cannot be read is %q and %q", a, b)
	}
	if (&sandbox{}).untouched() {
		t.Error("a sandbox that cannot be seen counts as untouched")
	}
}

// Steps that do not find a sandbox make the pool larger for a while.
func TestBurst(t *testing.T) {
	t.Parallel()
	r := &Runtime{pool: newSandboxPool(2)}
	r.pool.reusing = false // used sandboxes are removed
	for range 20 {
		r.claimSandbox(&attemptState{}, "")
	}
	p := &r.pool
	if p.want != 2+maxBurst {
		t.Errorf("%d are wanted after 20 steps without, want %d", p.want, 2+maxBurst)
	}
	p.idle = make([]string, 10)
	for _, want := range []int{10, 5, 2, 2} { // the first minute has seen an empty pool
		if p.prune(nil); p.want != want {
			t.Errorf("%d are wanted, want %d", p.want, want)
		}
	}
	r = &Runtime{pool: newSandboxPool(0)}
	if r.claimSandbox(&attemptState{}, ""); r.pool.want != 0 {
		t.Error("a pool that is off grows")
	}
}

// Reuse is safe only because steps cannot reconfigure a network. Any feature that grants that
// capability must prevent reuse.
func TestStepsHaveNoPowerOverTheNetwork(t *testing.T) {
	t.Parallel()
	r := &Runtime{cfg: Config{Init: "/init"}}
	_, host := r.containerConfig(runtime.Spec{
		Attempt: "a", Script: "true", Dir: t.TempDir(), Resources: ci.Resources{MilliCPU: 1, Memory: 1, Pids: 1},
	}, localImage{}, "10.0.0.1", "slipway-sandbox-x")
	if host.Privileged || len(host.CapAdd)+len(host.SecurityOpt)+len(host.Sysctls)+len(host.Devices) > 0 ||
		host.PidMode != "" || host.UsernsMode != "" {
		t.Errorf("a step in a sandbox has powers that it did not have: %+v", host)
	}
}
