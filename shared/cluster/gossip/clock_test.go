package gossip

import (
	"sync"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/testkit"
)

func TestAskClocks(t *testing.T) {
	t.Parallel()
	var heard sync.Map
	cfg := config("asker")
	cfg.OnClock = func(node string, wall time.Time) { heard.Store(node, wall) }
	asker, _ := run(t, cfg)
	run(t, config("asked", asker.Addr()))
	run(t, config("other", asker.Addr()))
	await(t, asker, "all nodes", count(3))

	before := time.Now().Truncate(time.Millisecond)
	var answer any
	testkit.Within(t, deadline, "the node answers", func() (ok bool) {
		asker.AskClocks([]string{"asked", "absent"})
		answer, ok = heard.Load("asked")
		return ok
	})
	wall := answer.(time.Time)
	if wall.Before(before) || wall.After(time.Now()) {
		t.Errorf("the node's time is %s, but it was asked at %s", wall, before)
	}
	_, unasked := heard.Load("other")
	if unasked {
		t.Error("a node has answered without being asked")
	}
}
