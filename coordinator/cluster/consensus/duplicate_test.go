package consensus

import (
	"os"
	"path/filepath"
	"testing"
)

// If two processes have the same ID, as after copying a host, one stops.
func TestACopiedNodeEnds(t *testing.T) {
	t.Parallel()
	a := authority(t)
	first, second := newMember(t), newMember(t)
	id, err := NodeID(first.cfg.Dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(second.cfg.Dir, nodeIDFile), []byte(id), 0o600); err != nil {
		t.Fatal(err)
	}
	var both fakeGossip // not keyed by node ID, which they share
	both.addrs = map[string]string{}
	seen := func() []Seen {
		all := both.seen()
		for i := range all {
			all[i].ID = id
		}
		return all
	}
	for i, m := range []*member{first, second} {
		m.grouped, m.cfg.Seen = true, seen
		m.mustStart(t, a)
		both.mu.Lock()
		both.addrs[string(rune('a'+i))] = m.mux.Addr().String()
		both.mu.Unlock()
	}
	select {
	case <-first.node.failed:
	case <-second.node.failed:
	case <-soon(t).Done():
		t.Fatal("both go on")
	}
}
