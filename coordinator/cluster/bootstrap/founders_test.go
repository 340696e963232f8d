package bootstrap

import (
	"context"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// applyingNode commits each command immediately.
type applyingNode struct {
	Node
	store *state.Store
	index uint64
}

func (n *applyingNode) Propose(_ context.Context, cmd state.Command) (uint64, error) {
	n.index++
	return n.index, n.store.Apply(n.index, state.Entry{Commands: []state.Command{cmd}})[0]
}

func TestFoundersCreateOneFirstToken(t *testing.T) {
	t.Parallel()
	store := state.New()
	founder := Starter{Node: &applyingNode{store: store}, Store: store}
	for range 3 { // none has seen the others' token yet
		if err := founder.createToken(t.Context(), ci.System, "abc123"); err != nil {
			t.Fatal(err)
		}
	}
	if tokens := store.View().Tokens(); len(tokens) != 1 {
		t.Errorf("one secret has %d tokens, so it would survive a revocation", len(tokens))
	}
}
