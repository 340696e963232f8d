package state

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func (w *world) joinToken(t ci.JoinToken, ttl time.Duration) {
	w.t.Helper()
	w.must(&CreateJoinToken{Token: t, TTL: ttl})
}

func admit(id, key, hash string) *AdmitNode {
	return &AdmitNode{Node: ci.Node{ID: id, Role: ci.NodeAgent, Name: "host-" + id, Key: key}, Hash: hash}
}

// refused expects an error that contains a text.
func (w *world) refused(op Op, kind ci.Kind, text string) {
	w.t.Helper()
	if err := w.try(op); ci.KindOf(err) != kind || !strings.Contains(err.Error(), text) {
		w.t.Errorf("%s: got %v, want %s with %q", op.Name(), err, kind, text)
	}
}

func TestAdmit(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must(&CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
	w.must(&CreatePool{Pool: ci.Pool{Name: "shop-hosts", Tenant: "shop"}})
	w.joinToken(ci.JoinToken{ID: "t1", Hash: "h1", Role: ci.NodeAgent, Uses: 2, Pool: "shop-hosts", Tags: map[string]string{"disk": "nvme"}}, time.Hour)

	w.refused(admit("n1", "k1", "guess"), ci.Forbidden, "not known here")
	w.refused(admit("n1", "k1", ""), ci.Forbidden, "not known here")
	w.refused(&AdmitNode{Node: ci.Node{ID: "n1", Role: ci.NodeCoordinator, Key: "k1"}, Hash: "h1"}, ci.Forbidden, "is for agents, not coordinators")
	w.refused(admit("a1", "k1", "h1"), ci.Conflict, "node a1 already exists")
	w.must(admit("n1", "k1", "h1"))
	// A retry after a lost response yields the first node, even with another ID.
	w.must(admit("n2", "k1", "h1"))
	if n := w.s.View().NodeByKey("t1", "k1"); n == nil || n.ID != "n1" || n.Pool != "shop-hosts" || n.Tags["disk"] != "nvme" || w.s.View().Node("n2") != nil {
		t.Errorf("node %+v", n)
	}
	w.must(admit("n2", "k2", "h1"))
	w.refused(admit("n3", "k3", "h1"), ci.Forbidden, "used up")
	w.must(admit("n9", "k2", "h1")) // still the second one's
	if got := w.s.View().JoinToken("t1").Left; got != 0 {
		t.Errorf("%d uses left", got)
	}

	// The token's pool and tags override those that the agent reports.
	a := agentOf("n1", 2)
	a.Tags, a.Pool, a.Tenant = map[string]string{"disk": "tape", "os": "linux"}, "default", "other"
	w.must(&RegisterAgent{Agent: a})
	if got := w.s.View().Agent("n1"); got.Pool != "shop-hosts" || got.Tenant != "shop" || got.Tags["disk"] != "nvme" || got.Tags["os"] != "linux" {
		t.Errorf("agent %+v", got)
	}
	if got := w.s.View().Agent("a1"); got.Pool != ci.DefaultPool || got.Tenant != "" {
		t.Errorf("an agent that no token let in: %+v", got)
	}
	w.create("r1", def("s"))
	id := w.queue("r1", "s")
	w.refused(&AssignAttempt{Run: "r1", Step: "s", Attempt: id, Agent: "n1"}, ci.Conflict, "reserved for tenant shop")
}

func TestJoinTokenEnds(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.joinToken(ci.JoinToken{ID: "t1", Hash: "h1", Role: ci.NodeAgent, Uses: 5}, time.Minute)
	w.joinToken(ci.JoinToken{ID: "t2", Hash: "h2", Role: ci.NodeAgent, Uses: 5}, time.Hour)
	w.must(admit("n1", "k1", "h1"))
	w.must(&RevokeJoinToken{ID: "t2"})
	w.must(&RevokeJoinToken{ID: "t2"})
	w.refused(admit("n2", "k2", "h2"), ci.Forbidden, "not known here")
	w.now += time.Minute
	w.refused(admit("n2", "k2", "h1"), ci.Forbidden, "expired")
	w.refused(admit("n1", "k1", "h1"), ci.Forbidden, "expired")
	w.now += expiredTokenLife + time.Hour
	w.must(&Tick{})
	if left := w.s.View().JoinTokens(); len(left) != 0 {
		t.Errorf("still there: %+v", left[0])
	}
	for name, bad := range map[string]*CreateJoinToken{
		"role":   {Token: ci.JoinToken{ID: "x", Hash: "x", Role: "root", Uses: 1}, TTL: time.Hour},
		"uses":   {Token: ci.JoinToken{ID: "x", Hash: "x", Role: ci.NodeAgent}, TTL: time.Hour},
		"ttl":    {Token: ci.JoinToken{ID: "x", Hash: "x", Role: ci.NodeAgent, Uses: 1}},
		"tagged": {Token: ci.JoinToken{ID: "x", Hash: "x", Role: ci.NodeCoordinator, Uses: 1, Pool: "default"}, TTL: time.Hour},
		"hash":   {Token: ci.JoinToken{ID: "x", Role: ci.NodeAgent, Uses: 1}, TTL: time.Hour},
	} {
		if err := w.try(bad); ci.KindOf(err) != ci.Invalid {
			t.Errorf("%s: %v", name, err)
		}
	}
	w.refused(&CreateJoinToken{Token: ci.JoinToken{ID: "x", Hash: "x", Role: ci.NodeAgent, Uses: 1, Pool: "none"}, TTL: time.Hour}, ci.NotFound, "no pool")
}

// A removed agent gets no more work and cannot return. It keeps its attempts until they are lost.
func TestRemoveAgent(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.joinToken(ci.JoinToken{ID: "t1", Hash: "h1", Role: ci.NodeAgent, Uses: 5}, time.Hour)
	w.must(admit("n1", "k1", "h1"))
	w.must(&RegisterAgent{Agent: agentOf("n1", 2)})
	w.must(&AgentSilent{ID: "a1"})
	w.create("r1", def("s"), def("u"))
	id := w.queue("r1", "s")
	w.must(&AssignAttempt{Run: "r1", Step: "s", Attempt: id, Agent: "n1"})
	watch := w.s.Watch()
	defer watch.Close()
	watch.Changed()
	w.must(&RemoveNode{ID: "n1", Role: ci.NodeAgent, Note: "stolen"})
	if c := watch.Changed(); len(c.Nodes) != 1 || c.Nodes[0] != "n1" || len(c.Agents) != 1 {
		t.Errorf("changes %+v", c)
	}
	w.must(&RemoveNode{ID: "n1", Role: ci.NodeAgent})
	v := w.s.View()
	if err := v.Removed("n1"); ci.KindOf(err) != ci.Forbidden || !strings.Contains(err.Error(), "by ann") {
		t.Errorf("removed: %v", err)
	}
	if v.Removed("a1") != nil || v.Removed("nobody") != nil {
		t.Error("others are removed too")
	}
	if a := v.Agent("n1"); a == nil || a.State != ci.AgentGone || len(v.AttemptsOf("n1")) != 1 {
		t.Errorf("agent %+v", a)
	}
	w.refused(&RegisterAgent{Agent: agentOf("n1", 2)}, ci.Forbidden, "was removed")
	w.refused(admit("n1", "k1", "h1"), ci.Forbidden, "was removed")
	w.mustNotChange(&AgentHeard{ID: "n1"})
	next := w.queue("r1", "u")
	w.refused(&AssignAttempt{Run: "r1", Step: "u", Attempt: next, Agent: "n1"}, ci.Conflict, "it is gone")
	w.must(&LoseAttempt{Run: "r1", Step: "s", Attempt: id, Fence: 1, Reason: ci.ReasonAgentLost})
	if w.s.View().Agent("n1") != nil {
		t.Error("an agent that was removed and holds nothing is still there")
	}
	w.refused(&RegisterAgent{Agent: agentOf("n1", 2)}, ci.Forbidden, "was removed")

	w.refused(&RemoveNode{ID: "nobody", Role: ci.NodeAgent}, ci.NotFound, "no agent")
	w.refused(&RemoveNode{ID: "n1x", Role: "root"}, ci.Invalid, "agent or a coordinator")
	w.must(&RemoveNode{ID: "c7", Role: ci.NodeCoordinator})
	if w.s.View().Removed("c7") == nil {
		t.Error("a coordinator without a row was not removed")
	}
}

func TestPools(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must(&CreatePool{Pool: ci.Pool{Name: "p", Tenant: "default"}})
	w.must(&CreatePool{Pool: ci.Pool{Name: "p", Tenant: "default"}})
	w.must(&CreatePool{Pool: ci.Pool{Name: "all", Shared: true}})
	w.refused(&CreatePool{Pool: ci.Pool{Name: "p", Shared: true}}, ci.Conflict, "of tenant default; the owner of a pool cannot change")
	w.refused(&CreatePool{Pool: ci.Pool{Name: "default", Tenant: "default"}}, ci.Conflict, "shared")
	w.refused(&CreatePool{Pool: ci.Pool{Name: "q", Tenant: "nobody"}}, ci.NotFound, "no tenant")
	w.refused(&CreatePool{Pool: ci.Pool{Name: "q"}}, ci.Invalid, "either")
	w.refused(&CreatePool{Pool: ci.Pool{Name: "q", Tenant: "default", Shared: true}}, ci.Invalid, "either")
	var names []string
	for _, p := range w.s.View().Pools() {
		names = append(names, p.Name)
	}
	if got := strings.Join(names, " "); got != "all default p" {
		t.Errorf("pools %s", got)
	}
	w.joinToken(ci.JoinToken{ID: "t1", Hash: "h1", Role: ci.NodeAgent, Uses: 1, Pool: "p"}, time.Hour)
	w.refused(&RemovePool{Pool: "p"}, ci.Conflict, "join token t1 is in it")
	w.must(admit("n1", "k1", "h1"))
	w.refused(&RemovePool{Pool: "p"}, ci.Conflict, "agent n1 host-n1 is in it")
	w.must(&RemoveNode{ID: "n1", Role: ci.NodeAgent})
	w.must(&RemovePool{Pool: "p"})
	w.refused(&RemovePool{Pool: "p"}, ci.NotFound, "no pool")
	w.refused(&RemovePool{Pool: "default"}, ci.Invalid, "default pool")
}

func TestTenantsAndTokens(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must(&CreateTenant{Tenant: ci.Tenant{ID: "shop", MaxQueued: 3}, New: true})
	w.must(&CreateTenant{Tenant: ci.Tenant{ID: "shop", MaxQueued: 3}, New: true})
	w.refused(&CreateTenant{Tenant: ci.Tenant{ID: "shop"}, New: true}, ci.Conflict, "slipway tenant grant")
	w.must(&SetQuota{Tenant: "shop", MaxQueued: 1})
	hash := w.put(def("a"), def("b"))
	w.refused(&CreateRun{Run: ci.Run{ID: "r1", Tenant: "shop", WorkflowHash: hash}}, ci.Exhausted, "the limit is 1")
	w.must(&SetQuota{Tenant: "shop", MaxQueued: 2})
	w.must(&CreateRun{Run: ci.Run{ID: "r1", Tenant: "shop", WorkflowHash: hash}})
	w.refused(&SetQuota{Tenant: "shop", MaxQueued: -1}, ci.Invalid, "0 or more")
	w.refused(&SetQuota{Tenant: "none"}, ci.NotFound, "no tenant")

	w.must(&CreateToken{Token: ci.Token{ID: "t1", Hash: "h1", User: "ann", Team: "shop", Role: ci.RoleMember, Tenant: "shop"}, TTL: time.Hour})
	w.refused(&CreateToken{Token: ci.Token{ID: "t2", Hash: "h2"}, TTL: -time.Hour}, ci.Invalid, "longer")
	tok := w.s.View().Token("t1")
	now := w.s.View().Stamp().Cluster
	if tok.Expired(now) || !tok.Expired(now.Add(time.Hour)) || tok.CreatedBy != user || tok.ExpiresAt.IsZero() {
		t.Errorf("token %+v", tok)
	}
	w.now += time.Hour + expiredTokenLife
	w.must(&Tick{})
	if w.s.View().TokenByHash("h1") != nil {
		t.Error("a token is kept for ever after its end")
	}
	w.must(&RecordRefusal{Action: "token.use", Principal: "10.0.0.1", Reason: strings.Repeat("x", 2000)})
	var last *ci.AuditEntry
	w.s.View().AuditDesc(AuditKey{}, func(_ AuditKey, e *ci.AuditEntry) bool { last = e; return false })
	if last.Action != "token.use" || last.Before != "10.0.0.1" || len(last.Reason) != MaxRefusal {
		t.Errorf("audit %+v", last)
	}
}

// A leader whose wall clock is behind its predecessor's still records heartbeats. Otherwise agents would be declared
// lost at the next change of leader.
func TestCheckpointIgnoresWallClock(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must(&CheckpointAgents{Seen: []AgentSeen{{ID: "a1", Wall: w.stamp().Wall.Add(time.Hour)}}})
	w.must(&CheckpointAgents{Seen: []AgentSeen{{ID: "a1", Wall: w.stamp().Wall}}})
	if a := w.s.View().Agent("a1"); a.Seen != w.s.View().Stamp().Cluster {
		t.Errorf("the agent was seen at %s, and it is %s", a.Seen, w.s.View().Stamp().Cluster)
	}
}

func TestOldSnapshot(t *testing.T) {
	t.Parallel()
	data, err := os.ReadFile("testdata/snapshot-1.golden")
	if err != nil {
		t.Fatal(err)
	}
	s := New()
	if err := s.Restore(bytes.NewReader(data)); err != nil {
		t.Fatal(err)
	}
	v := s.View()
	if r := v.Run("01run"); r == nil || r.State != ci.RunPassed {
		t.Errorf("run %+v", r)
	}
	if a := v.Agent("agent"); a == nil || !v.Pool(a.Pool).Serves("default") || v.Removed("agent") != nil {
		t.Errorf("agent %+v", a)
	}
	if err := newPastViews().check(v); err != nil {
		t.Error(err)
	}
}
