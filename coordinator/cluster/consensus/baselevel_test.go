package consensus

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// withoutBaseLevel makes a node raise the level only when a command needs it.
func withoutBaseLevel(c *Config) { c.baseLevel = -1 }

// upgrade restarts a member with the base level.
func (h *testCluster) upgrade(m *member) {
	h.t.Helper()
	m.stop(h.t)
	m.cfg.baseLevel = state.BaseLevel
	m.mustStart(h.t, h.ca)
}

func (m *member) level() int { return m.node.cfg.Store.View().Level() }

func TestNewClusterHasTheBaseLevel(t *testing.T) {
	t.Parallel()
	m := single(t, nil)
	if m.level() != state.BaseLevel {
		t.Errorf("level %d", m.level())
	}
}

func TestFirstUpgradedMemberRaisesTheLevel(t *testing.T) {
	t.Parallel()
	for name, oneIsDown := range map[string]bool{"all members answer": false, "one member is down": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := bootstrapped(t, withoutBaseLevel)
			if oneIsDown {
				h.kill(h.follower())
			}
			first := h.follower()
			if first.level() != 0 {
				t.Fatalf("level %d before the upgrade", first.level())
			}
			h.upgrade(first)
			for _, m := range h.all {
				await(t, "the base level", func() bool { return m.level() == state.BaseLevel })
			}
			first.propose(t, "two")
		})
	}
}

func TestUpgradedMemberRefusesAnOldCluster(t *testing.T) {
	t.Parallel()
	h := bootstrapped(t, withoutBaseLevel)
	upgraded := h.follower()
	rest := h.all.without(upgraded)
	old := rest[0]
	old.node.fakeOldVersion.Store(true)
	h.upgrade(upgraded)
	select {
	case <-upgraded.node.failed:
	case <-soon(t).Done():
		t.Fatal("the upgraded member continues")
	}
	err := upgraded.node.failure
	for _, want := range []string{old.cfg.ID, "stop all nodes", "upgrade to 0.8.0 first"} {
		if ci.KindOf(err) != ci.Unsupported || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	_, err = upgraded.node.Propose(soon(t), tenant("refused", 0))
	if err == nil {
		t.Error("the upgraded member has proposed a command")
	}
	h.kill(upgraded)
	rest.leader(t).propose(t, "two")
	rest.settle(t)
	if old.level() != 0 || old.has("refused") {
		t.Errorf("the old member has level %d", old.level())
	}
}
