package consensus

import (
	"context"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/slipway-ci/slipway/coordinator/cluster/membership"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

// fakeGossip lets its members discover each other.
type fakeGossip struct {
	mu    sync.Mutex
	addrs map[string]string
}

func (v *fakeGossip) seen() []Seen {
	v.mu.Lock()
	defer v.mu.Unlock()
	var all []Seen
	for id, addr := range v.addrs {
		all = append(all, Seen{ID: id, Addr: addr})
	}
	return all
}

func (v *fakeGossip) enter(m *member) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.addrs[m.cfg.ID] = m.mux.Addr().String()
}

func (v *fakeGossip) leave(m *member) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.addrs, m.cfg.ID)
}

// testCluster is a set of coordinators that bootstrap a cluster through fakeGossip.
type testCluster struct {
	*fakeGossip
	t      *testing.T
	ca     *pki.Authority
	all    group
	claims atomic.Int32
}

func newTestCluster(t *testing.T) *testCluster {
	return &testCluster{fakeGossip: &fakeGossip{addrs: map[string]string{}}, t: t, ca: authority(t)}
}

// add starts a node in its own directory.
func (h *testCluster) add(expect int, zone string, alter ...func(*Config)) *member {
	h.t.Helper()
	m := newMember(h.t)
	m.grouped, m.cfg.Bootstrap = true, false
	m.cfg.Expect, m.cfg.Zone, m.cfg.Seen = expect, zone, h.seen
	m.cfg.Resolve, m.cfg.Profile = book.resolve, Region().Times(2)
	m.cfg.Membership = Membership{Stabilise: 500 * time.Millisecond, DeadAfter: 3 * time.Second, Every: 100 * time.Millisecond}
	m.cfg.Claim = func(context.Context, []string) error { h.claims.Add(1); return nil }
	for _, f := range alter {
		f(&m.cfg)
	}
	m.mustStart(h.t, h.ca)
	m.tasks.Go("lead", func(ctx context.Context) { _ = m.node.Lead(ctx, m.node.KeepMembers) })
	h.all = append(h.all, m)
	h.enter(m)
	return m
}

// kill crashes a node and removes it from gossip.
func (h *testCluster) kill(m *member) {
	h.t.Helper()
	h.leave(m)
	if err := m.kill(); err != nil {
		h.t.Error(err)
	}
	h.all = h.all.without(m)
}

// suffrage returns each member's role by ID: v for a voter, n for a non-voter.
func (h *testCluster) suffrage() map[string]string {
	out := map[string]string{}
	for _, s := range h.all.leader(h.t).node.servers() {
		out[string(s.ID)] = map[raft.ServerSuffrage]string{raft.Voter: "v", raft.Nonvoter: "n"}[s.Suffrage]
	}
	return out
}

func (h *testCluster) awaitSuffrage(what string, want map[*member]string) {
	h.t.Helper()
	ids := map[string]string{}
	for m, r := range want {
		ids[m.cfg.ID] = r
	}
	await(h.t, what, func() bool { return maps.Equal(h.suffrage(), ids) })
}

func TestThreeNodesFindEachOtherAndMakeOneCluster(t *testing.T) {
	t.Parallel()
	h := newTestCluster(t)
	a, b := h.add(3, "1"), h.add(3, "2")
	// Two nodes never bootstrap when three are expected.
	for _, m := range []*member{a, b} {
		why, err := m.node.tryBootstrap(soon(t))
		if err != nil || why == "" || m.node.HasState() {
			t.Fatalf("with two nodes: %q, %v", why, err)
		}
	}
	c := h.add(3, "3")
	h.awaitSuffrage("three voters", map[*member]string{a: "v", b: "v", c: "v"})
	h.all.leader(t).propose(t, "one")
	h.all.settle(t)
	if n := h.claims.Load(); n != 1 {
		t.Errorf("the cluster was claimed %d times", n)
	}
	lowest := slices.Min([]string{a.cfg.ID, b.cfg.ID, c.cfg.ID})
	for _, m := range h.all {
		if got := m.node.promise.candidate(); got != lowest {
			t.Errorf("%s has promised %s, want %s", m.cfg.ID, got, lowest)
		}
		if _, _, err := m.node.promiseTo(soon(t), "00000000000000000000000000"); err != nil {
			t.Error(err)
		}
		if got := m.node.promise.candidate(); got != lowest {
			t.Errorf("%s, which has state, promised another one", m.cfg.ID)
		}
	}
	h.all.sameLog(t)
}

// A promise outlives the process, and is given to one node only.
func TestPromiseIsKept(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p, err := openPromise(dir)
	if err != nil || p.candidate() != "" {
		t.Fatalf("a fresh one: %q, %v", p.candidate(), err)
	}
	if err := p.set("01hzzzzzzzzzzzzzzzzzzzzzzz"); err != nil {
		t.Fatal(err)
	}
	if p, err = openPromise(dir); err != nil || p.candidate() != "01hzzzzzzzzzzzzzzzzzzzzzzz" {
		t.Fatalf("after a restart: %q, %v", p.candidate(), err)
	}
	if err := writePrivateFile(filepath.Join(dir, promiseFile), "not an id\n"); err != nil {
		t.Fatal(err)
	}
	if _, err := openPromise(dir); ci.KindOf(err) != ci.Internal {
		t.Errorf("a damaged file: %v", err)
	}
}

// b and c have started without a, and d has promised b. When a arrives with the lowest ID, the promises move
// to it.
func TestNodesPromisedToTwoAgree(t *testing.T) {
	t.Parallel()
	h := newTestCluster(t)
	all := group{h.add(0, ""), h.add(0, ""), h.add(0, "")}
	slices.SortFunc(all, func(x, y *member) int { return map[bool]int{true: -1, false: 1}[x.cfg.ID < y.cfg.ID] })
	a, b, c := all[0], all[1], all[2]
	for _, m := range []*member{b, c} {
		if granted, why, err := m.node.promiseTo(soon(t), b.cfg.ID); !granted || err != nil {
			t.Fatalf("%s refuses b: %s, %v", m.cfg.ID, why, err)
		}
	}
	if granted, _, err := c.node.promiseTo(soon(t), a.cfg.ID); granted || err != nil {
		t.Fatalf("c breaks its promise while b may act on it (%v)", err)
	}
	set := []membership.Peer{{ID: a.cfg.ID, Addr: a.mux.Addr().String()}, {ID: b.cfg.ID, Addr: b.mux.Addr().String()}, {ID: c.cfg.ID, Addr: c.mux.Addr().String()}}
	// c is asked first and cannot switch until b has yielded, so bootstrapCluster asks b.
	slices.Reverse(set[1:])
	if err := a.node.bootstrapCluster(soon(t), set); err != nil {
		t.Fatal(err)
	}
	if err := b.node.bootstrapCluster(soon(t), set); err == nil {
		t.Fatal("b made a cluster too")
	}
	h.awaitSuffrage("three voters", map[*member]string{a: "v", b: "v", c: "v"})
}

// A fourth node with the same configuration joins the existing cluster, even if it discovers only two other
// nodes without state.
func TestNewNodesJoinWhatIsThere(t *testing.T) {
	t.Parallel()
	h := newTestCluster(t)
	first := h.add(1, "1")
	h.awaitSuffrage("one voter", map[*member]string{first: "v"})
	first.propose(t, "before")
	second := h.add(3, "2")
	h.awaitSuffrage("two make no better cluster", map[*member]string{first: "v", second: "n"})
	third := h.add(0, "3")
	h.awaitSuffrage("three voters", map[*member]string{first: "v", second: "v", third: "v"})
	h.all.settle(t)
	for _, m := range h.all {
		if !m.has("before") {
			t.Errorf("%s lacks what was there before it", m.cfg.ID)
		}
	}
	fourth := h.add(3, "1")
	h.awaitSuffrage("a fourth that waits", map[*member]string{first: "v", second: "v", third: "v", fourth: "n"})

	// When a voter dies, the fourth node replaces it and the dead one is removed.
	dead := third
	if dead == h.all.leader(t) {
		dead = second
	}
	h.kill(dead)
	want := map[*member]string{first: "v", second: "v", third: "v", fourth: "v"}
	delete(want, dead)
	h.awaitSuffrage("the dead one replaced", want)
	h.all.leader(t).propose(t, "after")
	h.all.settle(t)

	// It returns as a non-voter, because three voters are enough. In a zone without a voter, it would soon replace one.
	dead.cfg.Zone = fourth.cfg.Zone
	if err := dead.start(h.ca); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = dead.kill() })
	h.all = append(h.all, dead)
	h.enter(dead)
	want[dead] = "n"
	h.awaitSuffrage("it came back", want)
	h.all.settle(t)
	if !dead.has("after") {
		t.Error("it lacks what happened meanwhile")
	}
}

// A false address in gossip does not change the Raft configuration.
func TestGossipMovesNobody(t *testing.T) {
	t.Parallel()
	h := newTestCluster(t)
	a, b := h.add(1, "1"), h.add(0, "2")
	h.awaitSuffrage("two members", map[*member]string{a: "v", b: "n"})
	h.mu.Lock()
	h.addrs[b.cfg.ID] = a.mux.Addr().String() // reachable, but a different node
	h.mu.Unlock()
	k := &memberTracker{n: a.node, m: a.cfg.Membership.withDefaults(), lastContact: map[string]time.Time{}, stableSince: map[string]time.Time{}}
	nodes, _ := k.observe(soon(t))
	for _, n := range nodes {
		if n.ID == b.cfg.ID && (!n.Verified || n.Addr != b.mux.Addr().String()) {
			t.Errorf("a member is looked for at %s, and is at %s", n.Addr, b.mux.Addr())
		}
	}
}

// A leader with the timings of a single voter adds others, and lets none vote.
func TestALoneLeaderDoesNotLetOthersVote(t *testing.T) {
	t.Parallel()
	h := newTestCluster(t)
	lone := newMember(t)
	lone.grouped, lone.cfg.Seen, lone.cfg.Resolve = true, h.seen, book.resolve
	lone.cfg.Membership = Membership{Stabilise: time.Millisecond, Every: 50 * time.Millisecond}
	lone.mustStart(t, h.ca)
	lone.tasks.Go("lead", func(ctx context.Context) { _ = lone.node.Lead(ctx, lone.node.KeepMembers) })
	h.all = append(h.all, lone)
	h.enter(lone)
	b, c := h.add(0, ""), h.add(0, "")
	h.awaitSuffrage("two that may not vote", map[*member]string{lone: "v", b: "n", c: "n"})
	h.all.settle(t)
	h.awaitSuffrage("still", map[*member]string{lone: "v", b: "n", c: "n"})
}

// A node stops instead of bootstrapping if another cluster has claimed the bucket.
func TestARefusedClaimEndsTheNode(t *testing.T) {
	t.Parallel()
	m := newMember(t)
	m.cfg.Bootstrap, m.cfg.Expect = false, 1
	m.cfg.Claim = func(context.Context, []string) error { return ci.Errorf(ci.Conflict, "made before") }
	m.mustStart(t, authority(t))
	select {
	case <-m.node.failed:
	case <-soon(t).Done():
		t.Fatal("it goes on")
	}
	if m.node.HasState() || ci.KindOf(m.node.failure) != ci.Conflict {
		t.Errorf("failed with %v", m.node.failure)
	}
}
