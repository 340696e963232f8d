package sim

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"runtime/pprof"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/agent/fleet/session"
	"github.com/slipway-ci/slipway/coordinator/cluster/consensus"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

// root is where the cluster's objects lie.
const root = "s3://bucket/sim"

// broken are ways to break what the checks must find.
type broken struct {
	unfenced   bool // neither agents nor inits stop a step whose lease is over
	unverified bool // whoever once led acknowledges heartbeats, without asking a quorum
}

// times are those of a coordinator's configuration.
type times struct {
	heartbeat, suspect, checkpoint, lostAfter time.Duration
	fencing                                   ci.Fencing
}

// shape is what a world is made of.
type shape struct {
	seed   uint64
	agents int
	delay  time.Duration // between hosts
	times  times
	broken broken
	faults []fault

	nearLeader bool // all agents are in the first leader's zone, so they connect to it
}

// world is a cluster of three, its agents, a bucket, people who submit, and a
// record of all that really happened. It lives in a bubble of its own time.
type world struct {
	t         *testing.T
	shape     shape
	rng       *rand.Rand // of the director alone
	began     time.Time
	dir       string
	log       *slog.Logger
	net       *network
	authority *pki.Authority
	bucket    *objectstoretest.Fake
	profile   consensus.Profile
	times     times
	broken    broken
	record    *record
	people    *people
	check     *checker
	tasks     *lifecycle.Tasks

	coordinators []*coordinator
	agents       []*agent

	victim string // of a script

	mu       sync.Mutex
	failures []string
	trace    []string
}

// newWorld makes a world in which everybody is up and the cluster is whole.
func newWorld(t *testing.T, s shape) *world {
	t.Helper()
	w := &world{
		t: t, shape: s, rng: rand.New(rand.NewPCG(s.seed, 1)), began: time.Now(), dir: fastDir(t), log: logger(t), //nolint:gosec // a schedule, not a secret
		net: newNetwork(s.delay), bucket: objectstoretest.Memory(), times: s.times, broken: s.broken,
		// Three times the timings of a region; an idle leader tells followers less often.
		profile: consensus.Profile{Heartbeat: 900 * time.Millisecond, Election: 900 * time.Millisecond, Lease: 600 * time.Millisecond, Commit: 400 * time.Millisecond},
		tasks:   lifecycle.NewTasks(context.Background()),
	}
	w.tasks.Go("watchdog", w.watchdog)
	var err error
	if w.authority, err = pki.OpenAuthority(t.TempDir()); err != nil {
		t.Fatal(err)
	}
	w.record = newRecord(w.fail)
	w.check = newChecker(w)
	w.people = newPeople(w)
	for i := range 3 {
		c := w.newCoordinator(fmt.Sprintf("c%d", i+1))
		w.coordinators = append(w.coordinators, c)
	}
	for _, c := range w.coordinators {
		c.start()
	}
	w.found()
	for i := range s.agents {
		zone := w.coordinators[i%3]
		if s.nearLeader && w.leader() != nil {
			zone = w.leader()
		}
		a := w.newAgent(fmt.Sprintf("a%d", i+1), zone.host)
		w.agents = append(w.agents, a)
		a.start()
	}
	w.await("agents ready", time.Minute, func() bool {
		l := w.leader()
		if l == nil {
			return false
		}
		ready := 0
		for _, a := range l.up().store.View().Agents() {
			if a.State == ci.AgentReady {
				ready++
			}
		}
		return ready == s.agents
	})
	return w
}

// found waits until the three have made one cluster, and makes its tenant.
func (w *world) found() {
	if !w.await("a first leader", time.Minute, func() bool { return w.leader() != nil }) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	op := &state.CreateTenant{Tenant: ci.Tenant{ID: ci.DefaultTenant}}
	if _, err := w.leader().up().node.Propose(ctx, state.Command{Actor: ci.System, Op: op}); err != nil {
		w.fail("tenant: %v", err)
	}
}

// fastDir is a folder in memory where the machine has one: a sync of the agents'
// journals costs no virtual time, but real time.
func fastDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "slipway-sim-*")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

func logger(t *testing.T) *slog.Logger {
	if *logFile == "" {
		return slog.New(slog.DiscardHandler)
	}
	f, err := os.Create(*logFile)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return slog.New(slog.NewTextHandler(f, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

func (w *world) identity(role pki.Role, node string) *pki.Source {
	w.t.Helper()
	b, err := w.authority.Issue(role, node, nil, 10000*time.Hour)
	if err != nil {
		w.t.Fatal(err)
	}
	s, err := pki.NewSource(b)
	if err != nil {
		w.t.Fatal(err)
	}
	return s
}

// addresses stands for the gossip of an agent in the zone of a coordinator: it
// tells of all, up or not.
func (w *world) addresses(zone string) []session.Coordinator {
	var all []session.Coordinator
	for _, c := range w.coordinators {
		at := session.Coordinator{Addr: nodeAddr(c.host), Distance: session.OtherZone}
		if c.host == zone {
			at.Distance = session.SameZone
		}
		all = append(all, at)
	}
	return all
}

// seen and resolve stand for the gossip of coordinators.
func (w *world) seen() []consensus.Seen {
	var all []consensus.Seen
	for _, c := range w.coordinators {
		all = append(all, consensus.Seen{ID: c.id(), Addr: nodeAddr(c.host)})
	}
	return all
}

func (w *world) resolve(node string) (string, bool) {
	for _, c := range w.coordinators {
		if c.id() == node {
			return nodeAddr(c.host), true
		}
	}
	return "", false
}

// leader returns a coordinator in a term of its own that is not cut off, or nil.
func (w *world) leader() *coordinator {
	var found *coordinator
	for _, c := range w.coordinators {
		if m := c.up(); m != nil && m.node.IsLeader() && (found == nil || m.node.Stats().Term > found.up().node.Stats().Term) {
			found = c
		}
	}
	return found
}

func (w *world) now() time.Duration { return time.Since(w.began) }

// fail records a broken promise.
func (w *world) fail(format string, args ...any) {
	w.note("FAILED: "+format, args...)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.failures = append(w.failures, fmt.Sprintf(format, args...))
}

func (w *world) failed() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.failures) > 0
}

// note adds a line to what is printed when something fails.
func (w *world) note(format string, args ...any) {
	line := fmt.Sprintf("%10s  ", w.now().Round(time.Millisecond)) + fmt.Sprintf(format, args...)
	w.log.Info("SIM " + line)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.trace = append(w.trace, line)
}

// await waits for something that must come within d.
func (w *world) await(what string, d time.Duration, ok func() bool) bool {
	for end := time.Now().Add(d); !ok(); {
		if w.failed() {
			return false
		}
		if time.Now().After(end) {
			w.fail("not within %s: %s", d, what)
			return false
		}
		sleep(100 * time.Millisecond)
	}
	return true
}

// watchdog ends the process when the world is stuck: in virtual time that would
// be noticed by nobody.
func (w *world) watchdog(ctx context.Context) {
	timer := time.NewTimer(time.Duration(*hours*float64(time.Hour)) + time.Hour)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
		w.mu.Lock()
		fmt.Fprintf(os.Stderr, "seed %d is stuck; the last events:\n%s\n", w.shape.seed, strings.Join(w.trace[max(0, len(w.trace)-20):], "\n"))
		_ = pprof.Lookup("goroutine").WriteTo(os.Stderr, 1) // all that can be done about an error is below
		os.Exit(1)
	}
}

// end stops everything, so that the bubble can end.
func (w *world) end() {
	if err := w.tasks.Stop(); err != nil {
		w.fail("%v", err)
	}
	w.net.close()
	for _, a := range w.agents {
		a.kill()
		a.engine.down()
		if err := a.engine.tasks.Stop(); err != nil {
			w.fail("%v", err)
		}
	}
	stopping := lifecycle.NewTasks(context.Background())
	for _, c := range w.coordinators {
		stopping.Go("stop", func(context.Context) { c.stop(true) })
	}
	if err := stopping.Wait(); err != nil {
		w.fail("%v", err)
	}
	if err := stopping.Stop(); err != nil {
		w.fail("%v", err)
	}
}
