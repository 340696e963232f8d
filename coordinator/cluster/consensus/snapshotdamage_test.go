package consensus

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestDamagedSnapshot(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		file    string // of the newest snapshot, which becomes empty
		keepLog bool   // the log reaches back to the older snapshot
	}{
		"an empty state":                 {file: "state.bin"},
		"empty metadata":                 {file: "meta.json"},
		"an empty state with a long log": {file: "state.bin", keepLog: true},
		"empty metadata with a long log": {file: "meta.json", keepLog: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, m := authority(t), newMember(t)
			m.cfg.tick = time.Hour
			m.mustStart(t, a)
			m.mustLead(t)
			var last uint64
			for _, name := range []string{"one", "two"} {
				m.propose(t, name+"-a")
				last = m.propose(t, name)
				err := m.node.raft.Snapshot().Error()
				if err != nil {
					t.Fatal(err)
				}
			}
			m.propose(t, "three")
			saved, err := m.node.disk.snaps.List()
			if err == nil && !c.keepLog {
				err = m.node.disk.wal.DeleteRange(1, last)
			}
			if err != nil {
				t.Fatal(err)
			}
			err = errors.Join(m.kill(), os.Truncate(filepath.Join(m.cfg.Dir, "snapshots", saved[0].ID, c.file), 0))
			if err != nil {
				t.Fatal(err)
			}

			restarted := newMember(t)
			restarted.cfg.Dir = m.cfg.Dir
			if c.keepLog {
				restarted.mustStart(t, a)
				restarted.mustLead(t)
				if !restarted.has("two") || !restarted.has("three") {
					t.Error("the older snapshot and the log do not restore the state")
				}
				return
			}
			err = errors.Join(restarted.start(a), restarted.tasks.Stop())
			if err == nil || !strings.Contains(err.Error(), "replace this coordinator") {
				t.Errorf("the start returned %v", err)
			}
		})
	}
}
