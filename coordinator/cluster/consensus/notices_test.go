package consensus

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

// With Raft's own interval at an hour, only a notice lets a follower apply the last entry.
func TestFollowersApplyWithoutTheCommitInterval(t *testing.T) {
	t.Parallel()
	g, _ := threeWith(t, false, func(c *Config) { c.Profile.Commit, c.tick = time.Hour, time.Hour })
	for i, m := range slices.Concat(g, g) {
		name := fmt.Sprint("tenant-", i)
		m.propose(t, name)
		await(t, "all members show "+name, func() bool { return g[0].has(name) && g[1].has(name) && g[2].has(name) })
	}
}

func TestNoticesNameOnlyStoredEntriesOfTheTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var sent []string
		hung := make(chan struct{})
		c := &notices{tasks: lifecycle.NewTasks(t.Context())}
		c.send = func(id raft.ServerID, _ raft.ServerAddress, req *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) error {
			mu.Lock()
			sent = append(sent, fmt.Sprintf("%s: term %d, previous %d/%d, commit %d", id, req.Term, req.PrevLogEntry, req.PrevLogTerm, req.LeaderCommitIndex))
			mu.Unlock()
			if id == "hung" {
				<-hung
			}
			return nil
		}
		store := func(id raft.ServerID, term, index, commit uint64) {
			c.acknowledged(id, "", &raft.AppendEntriesRequest{Term: term, LeaderCommitIndex: commit, Entries: []*raft.Log{{Index: index, Term: term}}})
		}
		expect := func(when string, want ...string) {
			t.Helper()
			synctest.Wait()
			if !slices.Equal(sent, want) {
				t.Errorf("%s: sent %q, want %q", when, sent, want)
			}
			sent = nil
		}
		store("a", 2, 10, 9)
		store("hung", 2, 9, 9)
		expect("before the commit")
		c.commit(position{10, 2})
		expect("after the commit", "a: term 2, previous 10/2, commit 10")
		store("hung", 2, 10, 9)
		expect("when the slower follower has the entry", "hung: term 2, previous 10/2, commit 10")
		store("hung", 2, 11, 10)
		c.commit(position{11, 2})
		expect("while a notice is in flight")
		close(hung)
		expect("when it returns", "hung: term 2, previous 11/2, commit 11")
		store("a", 2, 12, 11)
		expect("when Raft's request has carried the index")
		c.commit(position{12, 3})
		expect("for another leader's entry at a stored index")
		if err := c.tasks.Stop(); err != nil {
			t.Error(err)
		}
	})
}
