package trigger_test

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// dice is a seeded source that the test and the leader's loops share.
type dice struct {
	mu  sync.Mutex
	rnd *rand.Rand
}

func (d *dice) roll(n int) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.rnd.IntN(n)
}

// storm makes deliveries, the forge and the leader unreliable until calm is called.
type storm struct {
	*bed
	users, faults *dice
	inFlight      []forge.Event
}

func newStorm(b *bed, seed uint64) *storm {
	s := &storm{bed: b, users: &dice{rnd: rand.New(rand.NewPCG(seed, 1))}, faults: &dice{rnd: rand.New(rand.NewPCG(seed, 2))}}
	b.setLoss(func(state.Op) (bool, bool) { n := s.faults.roll(12); return n == 0, n == 1 })
	b.forge.Fail(func(string) error {
		return []error{forge.ErrUnavailable, &forge.RateLimitError{Until: time.Now().Add(2 * time.Second)}, 15: nil}[s.faults.roll(16)]
	})
	return s
}

// send puts zero to three copies of an event in flight, some under a new delivery ID.
func (s *storm) send(e forge.Event) {
	for i := range s.users.roll(4) {
		e.Delivery += []string{"", "", "-again"}[i]
		s.inFlight = append(s.inFlight, e)
	}
}

// blow delivers some events out of order, lets a little time pass, and may replace the leader.
func (s *storm) blow() {
	for len(s.inFlight) > 0 && s.users.roll(3) > 0 {
		i := s.users.roll(len(s.inFlight))
		s.post(forgetest.Sign(s.inFlight[i], secret)) // the forge does not retry
		s.inFlight = append(s.inFlight[:i], s.inFlight[i+1:]...)
	}
	s.pass(time.Duration(s.users.roll(1500)) * time.Millisecond)
	if s.users.roll(6) == 0 {
		s.elect("https://ci.test")
	}
}

func (s *storm) calm() {
	s.setLoss(nil)
	s.forge.Fail(nil)
	for _, e := range s.inFlight {
		s.post(forgetest.Sign(e, secret))
	}
	s.pass(links.DefaultBackstop + time.Minute)
}

// Deliveries are dropped, duplicated and reordered, the forge fails, and leaders lose
// proposals and are replaced. No commit runs twice, every final head runs, and every
// run's status is its result.
func TestFaultsEndInOneRunAndTheRightStatus(t *testing.T) {
	for seed := range uint64(40) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			run(t, files{ciFile: "on: [push, pull_request]" + steps}, func(b *bed) {
				b.link()
				s, heads := newStorm(b, seed), map[string]string{}
				results := []ci.RunState{ci.RunPassed, ci.RunFailed}
				for i := range 25 {
					branch := []string{"main", "topic", "other"}[s.users.roll(3)]
					e := b.forge.Push(repo, branch, files{"a": fmt.Sprint(i)})
					s.send(e)
					if branch == "topic" && heads[e.Ref] == "" {
						s.send(b.forge.OpenPullRequest(repo, "developer", branch))
					} else if branch == "topic" {
						s.send(b.forge.PullRequestEvent(repo, 1, forge.ActionSynchronize))
					}
					heads[e.Ref] = e.After
					s.blow()
					if all := b.runs(); len(all) > 0 {
						if r := all[s.users.roll(len(all))]; !r.State.Terminal() {
							b.end(r.ID, results[s.users.roll(2)])
						}
					}
				}
				s.calm()
				heads[ci.PullRef(1)] = heads["refs/heads/topic"]
				count := map[[2]string]int{}
				for _, r := range b.runs() {
					if count[[2]string{r.Source.Ref, r.Source.SHA}]++; count[[2]string{r.Source.Ref, r.Source.SHA}] > 1 {
						b.Errorf("%s ran twice at %s", r.Source.Ref, r.Source.SHA)
					}
					want := map[ci.RunState]forge.State{ci.RunQueued: forge.StatePending, ci.RunPassed: forge.StateSuccess, ci.RunFailed: forge.StateFailure}
					b.wantStatus(r.Source.SHA, r.Trigger.Check, want[r.State], "")
				}
				for ref, commit := range heads {
					if count[[2]string{ref, commit}] != 1 {
						b.Errorf("the head of %s did not run:\n%s", ref, b.outcomes())
					}
				}
				b.wantComment(heads[ci.PullRef(1)])
				v := b.store.View()
				if r := v.Repos()[0]; v.HasPendingDelivery(r.ID) || v.HasReport(r.ID) || r.ReadError+r.ReportError != "" {
					b.Errorf("work or an error is left: %+v", r)
				}
			})
		})
	}
}

// The run fails again whenever it is retried, so executing a comment twice would show as
// an extra round.
func TestFaultsExecuteACommandOnce(t *testing.T) {
	for seed := range uint64(40) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			run(t, onPull, func(b *bed) {
				b.link()
				commit, id := b.open(), b.last(1).ID
				b.finish(id, ci.RunFailed)
				s := newStorm(b, seed)
				s.send(b.forge.AddComment(repo, 1, "maintainer", "/retry"))
				for i := range 30 {
					if i < 29 {
						s.blow()
					} else {
						s.calm()
					}
					if !b.last(1).State.Terminal() {
						b.finish(id, ci.RunFailed)
					}
				}
				if r := b.last(1); r.Round != 2 {
					b.Errorf("the run is in round %d:\n%s", r.Round, b.outcomes())
				}
				b.wantStatus(commit, pullCheck, forge.StateFailure, "")
				b.wantComment("/retry by maintainer: retried ci")
			})
		})
	}
}

func TestOutageAndRateLimit(t *testing.T) {
	run(t, files{ciFile: "on: push" + steps}, func(b *bed) {
		link := b.link()
		first := b.push("main", files{"a": "1"})
		b.forge.Fail(func(string) error { return forge.ErrUnavailable })
		b.finish(b.last(1).ID, ci.RunPassed)
		b.push("main", files{"a": "2"})
		b.pass(time.Hour)
		if r := b.store.View().Repo(link.ID); r.ReadError == "" || r.ReportError == "" || !b.store.View().HasPendingDelivery(r.ID) {
			b.Errorf("during the outage the link is %+v", r)
		}

		var calls atomic.Int32
		until := time.Now().Add(time.Hour)
		b.forge.Fail(func(string) error { calls.Add(1); return &forge.RateLimitError{Until: until} })
		b.pass(59 * time.Minute)
		if calls.Load() > 2 { // one to read and one to report
			b.Errorf("%d requests while rate limited", calls.Load())
		}
		b.forge.Fail(nil)
		b.pass(time.Minute + 20*time.Second)
		b.last(2)
		b.wantStatus(first, pushCheck, forge.StateSuccess, "")
	})
}

func TestBurstLosesNothing(t *testing.T) {
	run(t, files{ciFile: "on: push" + steps}, func(b *bed) {
		b.link()
		for i := range 500 {
			b.post(forgetest.Sign(b.forge.Push(repo, fmt.Sprint("branch-", i), files{"a": "1"}), secret))
		}
		b.pass(time.Second)
		b.last(500)
		for _, r := range b.runs() {
			b.wantStatus(r.Source.SHA, pushCheck, forge.StatePending, "Queued")
		}
	})
}
