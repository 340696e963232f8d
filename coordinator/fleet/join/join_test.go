package join

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

// apply puts ops into the state, as one entry.
func apply(store *state.Store, index uint64, ops ...state.Op) error {
	e := state.Entry{Stamp: state.Stamp{Wall: time.Now(), Cluster: ci.ClusterTime(index)}}
	for _, op := range ops {
		e.Commands = append(e.Commands, state.Command{Actor: ci.System, Op: op})
	}
	data, err := statetest.EncodeEntry(e)
	if err != nil {
		return err
	}
	return errors.Join(store.ApplyEntry(index, data)...)
}

func letIn(token pki.JoinToken) state.Op {
	return &state.CreateJoinToken{Token: ci.JoinToken{ID: "t", Hash: token.Hash(), Role: ci.NodeAgent, Uses: 1}, TTL: time.Hour}
}

// A token that another member has just made is good here, too, though this one has yet to
// hear of it; one that nobody has made is not.
func TestTokenOfAMomentAgo(t *testing.T) {
	t.Parallel()
	store := state.New()
	token := pki.NewJoinToken(pki.RoleAgent, "pin")
	asked := 0
	s := New(Config{Store: store, Verify: func(context.Context) error {
		asked++
		return apply(store, uint64(asked), letIn(token))
	}})
	if err := s.known(t.Context(), token, ci.NodeAgent); err != nil {
		t.Errorf("a token that was made a moment ago: %v", err)
	}
	if err := s.known(t.Context(), token, ci.NodeAgent); err != nil || asked != 1 {
		t.Errorf("a token that is known: %v, asked %d times", err, asked)
	}
	if err := s.known(t.Context(), pki.NewJoinToken(pki.RoleAgent, "pin"), ci.NodeAgent); ci.KindOf(err) != ci.Forbidden {
		t.Errorf("a token that nobody made: %v", err)
	}
}

// An agent that has left cannot keep its certificate alive: without its row it would be
// taken for one of the shared pool.
func TestWhoLeftIsNotRenewed(t *testing.T) {
	t.Parallel()
	authority, err := pki.OpenAuthority(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	store, token := state.New(), pki.NewJoinToken(pki.RoleAgent, "pin")
	register := &state.RegisterAgent{Agent: ci.Agent{ID: "n1", Name: "n1", BootID: "b"}}
	s := New(Config{Store: store, Authority: authority})
	left := func() bool {
		_, err := s.Renew(t.Context(), "n1", nil) // which is no request for a certificate
		return err != nil && strings.Contains(err.Error(), "has left the cluster")
	}
	for i, step := range []struct {
		ops  []state.Op
		left bool
	}{
		{[]state.Op{letIn(token), &state.AdmitNode{Node: ci.Node{ID: "n1", Role: ci.NodeAgent, Key: "k"}, Hash: token.Hash()}, register}, false},
		{[]state.Op{&state.LeaveAgent{ID: "n1", Incarnation: 1}}, true},
		{[]state.Op{register}, false},
	} {
		if err := apply(store, uint64(i+1), step.ops...); err != nil {
			t.Fatal(err)
		}
		if got := left(); got != step.left {
			t.Errorf("after %s: refused as one that left: %v", step.ops[0].Name(), got)
		}
	}
}

func TestTokenExpiresWhileClusterTimeStops(t *testing.T) {
	t.Parallel()
	store := state.New()
	token := pki.NewJoinToken(pki.RoleAgent, "pin")
	beforeOutage := state.Stamp{Wall: time.Now().Add(-2 * time.Hour), Cluster: 1}
	store.Apply(1, state.Entry{Stamp: beforeOutage, Commands: []state.Command{{Actor: ci.System, Op: letIn(token)}}})
	s := New(Config{Store: store, Verify: func(context.Context) error { return nil }})
	err := s.known(t.Context(), token, ci.NodeAgent)
	if err == nil || !strings.Contains(err.Error(), "has expired") {
		t.Errorf("an hour after its expiry: %v", err)
	}
}
