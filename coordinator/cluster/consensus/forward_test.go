package consensus

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Calls that arrive while there is no leader are handled by the next leader.
func TestCallsWaitForTheNextLeader(t *testing.T) {
	t.Parallel()
	g, _ := three(t, false)
	leader := g.leader(t)
	follower := g.without(leader)[0]
	follower.propose(t, "before")
	follower.node.cfg.leaderWait = deadline
	if err := leader.kill(); err != nil {
		t.Error(err)
	}
	// Until then, a call would go to the dead leader and have an unknown outcome.
	await(t, "the follower miss its leader", func() bool { id, _ := follower.node.LeaderID(); return id != leader.cfg.ID })
	if _, err := follower.node.Propose(soon(t), tenant("after", 0)); err != nil {
		t.Errorf("Propose = %v", err)
	}
	if err := follower.node.Verify(soon(t)); err != nil {
		t.Errorf("Verify = %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	follower.node.Patiently(ctx, func() bool { return false }) // returns when ctx ends
}

// A follower without a leader returns an error that describes the outcome correctly.
func TestForwardWithoutALeader(t *testing.T) {
	t.Parallel()
	g, _ := three(t, true)
	leader := g.leader(t)
	follower := g.without(leader)[0]
	follower.node.cfg.leaderWait = 100 * time.Millisecond
	follower.propose(t, "before")
	g.link(false, follower)
	await(t, "the follower miss its leader", func() bool { _, ok := follower.node.LeaderID(); return !ok })
	_, err := follower.node.Propose(soon(t), tenant("alone", 0))
	if ci.KindOf(err) != ci.Unavailable || err == nil || !strings.Contains(err.Error(), "nothing was changed") {
		t.Errorf("Propose = %v", err)
	}
	if err := follower.node.Verify(soon(t)); ci.KindOf(err) != ci.Unavailable || err == nil {
		t.Errorf("Verify = %v", err)
	}
	g.link(true)
	await(t, "the follower find a leader", func() bool { _, ok := follower.node.LeaderID(); return ok })
	follower.propose(t, "after")
}

// A call is bound to the current leader, even before Raft's notification of the change.
func TestWhileLeadsIsNotBehind(t *testing.T) {
	t.Parallel()
	g, _ := three(t, true)
	leader := g.leader(t)
	follower := g.without(leader)[0]
	follower.propose(t, "before")
	follower.node.knownLeader.update(t.Context(), func() string { return "another" })
	leaderCtx, done := follower.node.WhileLeads(t.Context(), leader.cfg.ID)
	defer done()
	if leaderCtx.Err() != nil {
		t.Errorf("a call to the leader ended before it began: %v", context.Cause(leaderCtx))
	}
	gone, done := follower.node.WhileLeads(t.Context(), "another")
	defer done()
	if gone.Err() == nil {
		t.Error("a call to somebody who does not lead goes on")
	}
}

// A call to a partitioned leader ends with an unknown outcome once another member is the leader.
func TestForwardToALeaderThatVanishes(t *testing.T) {
	t.Parallel()
	g, _ := three(t, true)
	old := g.leader(t)
	follower := g.without(old)[0]
	follower.propose(t, "before") // its call and raft's links are different connections
	g.link(false, old)
	_, err := follower.node.Propose(soon(t), tenant("swallowed", 0))
	if ci.KindOf(err) != ci.Unavailable || err == nil || !strings.Contains(err.Error(), "outcome unknown") && !strings.Contains(err.Error(), "nothing was changed") {
		t.Errorf("Propose = %v", err)
	}
	young := g.without(old).leader(t)
	await(t, "the follower hear of the new leader", func() bool { id, _ := follower.node.LeaderID(); return id == young.cfg.ID })
	// A retry with the same key applies it exactly once, whatever the first outcome was.
	follower.propose(t, "swallowed")
	g.link(true)
	g.settle(t)
	g.sameLog(t)
}

func TestForwardNeedsTheMember(t *testing.T) {
	t.Parallel()
	g, a := three(t, true)
	leader := g.leader(t)
	follower := g.without(leader)[0]
	// A wrong address leads to another member, whose certificate is refused.
	stray := g.without(leader)[1]
	book.set(leader.cfg.ID, stray.mux.Addr().String())
	_, err := follower.node.Propose(soon(t), tenant("astray", 0))
	if ci.KindOf(err) != ci.Unavailable || err == nil || !strings.Contains(err.Error(), "nothing was changed") {
		t.Errorf("Propose = %v", err)
	}
	book.set(leader.cfg.ID, leader.mux.Addr().String())
	follower.propose(t, "straight")

	// Agents cannot propose.
	b, err := a.Issue(pki.RoleAgent, "agent-1", nil, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	agent, err := pki.NewSource(b)
	if err != nil {
		t.Fatal(err)
	}
	tr := &http.Transport{TLSClientConfig: agent.ClientConfig(pki.RoleCoordinator, "", pki.ProtoHTTP), ForceAttemptHTTP2: true}
	defer tr.CloseIdleConnections()
	calls := slipwayv1connect.NewPeerLogServiceClient(&http.Client{Transport: tr}, "https://"+leader.mux.Addr().String(), connect.WithInterceptors(wire.ClientErrors()))
	if _, err := calls.Verify(soon(t), &pb.PeerVerifyRequest{}); ci.KindOf(err) != ci.Forbidden {
		t.Errorf("an agent called PeerLogService: %v", err)
	}
	// Nor can a removed coordinator, because every call is checked.
	leader.cfg.TLS.Refuse(func(pki.Identity) error { return ci.Errorf(ci.Forbidden, "removed") })
	if _, err := follower.node.Propose(soon(t), tenant("gone", 0)); ci.KindOf(err) != ci.Forbidden {
		t.Errorf("a removed member proposed: %v", err)
	}
	// A forwarded call is never forwarded again.
	third := follower.node.peerLog(stray.cfg.ID)
	if _, err := third.Verify(soon(t), &pb.PeerVerifyRequest{}); err == nil || !strings.Contains(err.Error(), "is not the leader") {
		t.Errorf("a follower verified for another: %v", err)
	}
}

// A command that is bound to a term is not forwarded to the next leader.
func TestNothingOutlivesItsTerm(t *testing.T) {
	t.Parallel()
	g, _ := three(t, true)
	old := g.leader(t)
	other := g.without(old)[0]
	bound, ok := old.node.InTerm(context.Background())
	if !ok {
		t.Fatal("the leader has no term")
	}
	if _, ok := other.node.InTerm(context.Background()); ok {
		t.Error("a follower has a term")
	}
	propose := func(name string) error {
		_, err := old.node.Propose(bound, tenant(name, 0))
		return err
	}
	if err := propose("in-time"); err != nil {
		t.Fatal(err)
	}
	refused := func(name string) {
		t.Helper()
		if err := propose(name); ci.KindOf(err) != ci.Unavailable || err == nil {
			t.Errorf("%s: %v", name, err)
		}
		if err := old.node.Verify(bound); ci.KindOf(err) != ci.Unavailable || err == nil {
			t.Errorf("%s: verified: %v", name, err)
		}
		if errs := old.node.ProposeAll(bound, []state.Command{tenant(name, 0)}); errs[0] == nil {
			t.Errorf("%s: taken", name)
		}
		if _, again := old.node.InTerm(bound); again {
			t.Errorf("%s: bound anew", name)
		}
	}
	move(t, old, other)
	await(t, "the end of the old term", func() bool { return !old.node.IsLeader() })
	refused("late")
	move(t, other, old)
	refused("in another term of the same node")
	old.propose(t, "unbound")
}

type opWithUnknownField struct {
	state.CheckpointAgents
	Unknown int
}

// unreadableCommand can be encoded, but no member can decode it.
func unreadableCommand() state.Command {
	return state.Command{Actor: ci.System, Op: &opWithUnknownField{}}
}

// Concurrent callers share a request to the leader, and each gets its own outcome.
func TestABadCommandFailsNoOtherForwardedOne(t *testing.T) {
	t.Parallel()
	g, _ := threeWith(t, false, func(c *Config) { c.Profile = Region().Times(5) })
	follower := g.without(g.leader(t))[0]
	follower.propose(t, "before")
	var callers sync.WaitGroup
	for i := range 80 {
		callers.Go(func() {
			name := fmt.Sprint("tenant-", i)
			cmd, want := tenant(name, 0), ci.Invalid
			switch i % 8 {
			case 1:
				cmd = unreadableCommand()
			case 2:
				cmd = tenant(name, MaxBatch)
			case 3:
				cmd, want = state.Command{Actor: ci.System, Op: &state.AgentHeard{ID: "missing"}}, ci.NotFound
			default:
				if _, err := follower.node.Propose(soon(t), cmd); err != nil || !follower.has(name) {
					t.Errorf("%s: %v; shown: %t", name, err, follower.has(name))
				}
				return
			}
			if _, err := follower.node.Propose(soon(t), cmd); err == nil || ci.KindOf(err) != want {
				t.Errorf("command %d: %v, want %s", i, err, want)
			}
		})
	}
	callers.Wait()
	g.settle(t)
	g.sameLog(t)
}
