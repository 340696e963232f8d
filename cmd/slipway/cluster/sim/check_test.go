package sim

import (
	"context"
	"fmt"
	"reflect"
	"sync"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// checker asserts the invariants of what the coordinators say.
type checker struct {
	w *world

	mu       sync.Mutex
	terminal map[ci.AttemptID]ci.Attempt
	rank     map[ci.AttemptID]ci.AttemptState
	results  map[string]ci.AttemptID // by run, step and generation
	hashes   map[uint64]hashed       // by index
	looks    int
	compared int // states of two coordinators
}

type hashed struct {
	hash [32]byte
	host string
}

func newChecker(w *world) *checker {
	return &checker{
		w: w, terminal: map[ci.AttemptID]ci.Attempt{}, rank: map[ci.AttemptID]ci.AttemptState{},
		results: map[string]ci.AttemptID{}, hashes: map[uint64]hashed{},
	}
}

// look checks the state of every coordinator that is up, as it is now.
func (c *checker) look() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.looks++
	for _, k := range c.w.coordinators {
		m := k.up()
		if m == nil {
			continue
		}
		if err := c.view(k.host, m.store.View()); err != nil {
			c.w.fail("%s: %v", k.host, err)
		}
		if got := m.node.Stats().LargestEntry; got > 256<<10 {
			c.w.fail("I10: %s wrote an entry of %d bytes", k.host, got)
		}
	}
}

func (c *checker) view(host string, v *state.View) error {
	if n, last := v.Quarantined(); n > 0 {
		return fmt.Errorf("entries were quarantined: %v", last)
	}
	var err error
	v.RunsDesc("", func(r *ci.Run) bool {
		for _, s := range r.Steps {
			if err = c.step(r, s); err != nil {
				err = fmt.Errorf("run %s step %s: %w", r.ID, s.ID, err)
				return false
			}
			if r.State.Terminal() && !s.State.Terminal() {
				err = fmt.Errorf("run %s is %s and its step %s %s", r.ID, r.State, s.ID, s.State)
				return false
			}
		}
		return true
	})
	if err != nil {
		return err
	}
	for _, a := range v.Agents() {
		l := v.Load(a.ID)
		if l.Slots > a.Slots || l.Resources.MilliCPU > a.Capacity.MilliCPU || l.Resources.Memory > a.Capacity.Memory {
			return fmt.Errorf("I4: agent %s holds %+v of %d slots and %+v", a.Name, l, a.Slots, a.Capacity)
		}
	}
	return nil
}

// sample compares the states of the coordinators at indexes at which it happens to
// see more than one of them (I9).
func (c *checker) sample(ctx context.Context) {
	tick := time.NewTicker(150 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		for _, k := range c.w.coordinators {
			if m := k.up(); m != nil && m.node.Index()%sampled == 0 {
				c.same(k.host, m.store.View())
			}
		}
	}
}

// sampled is the part of all indexes at which states are compared: to hash one
// takes some time.
const sampled = 100

func (c *checker) same(host string, v *state.View) {
	c.mu.Lock()
	defer c.mu.Unlock()
	was, ok := c.hashes[v.Index()]
	switch {
	case ok && was.host == host:
		return
	case !ok:
		c.hashes[v.Index()] = hashed{v.Hash(), host}
		return
	}
	c.compared++
	if v.Hash() != was.hash {
		c.w.fail("I9: the states of %s and %s at index %d differ", host, was.host, v.Index())
	}
}

// step is I1, I2 and I3. A coordinator that lags shows what was: ranks are
// compared in one direction only, terminal attempts in both.
func (c *checker) step(r *ci.Run, s *ci.StepRun) error {
	live := 0
	for _, a := range s.Attempts {
		if a.Live() {
			live++
			continue
		}
		if old, ok := c.terminal[a.ID]; ok && !reflect.DeepEqual(old, *a) {
			return fmt.Errorf("I2: attempt %d was over and has changed: %s", a.Number, cmp.Diff(old, *a))
		}
		c.terminal[a.ID] = *a
	}
	if live > 1 {
		return fmt.Errorf("I1: %d live attempts", live)
	}
	if s.Result == "" {
		return nil
	}
	key := fmt.Sprint(r.ID, s.ID, s.Generation)
	if was, ok := c.results[key]; ok && was != s.Result {
		return fmt.Errorf("I3: its result was attempt %s and is %s", was, s.Result)
	}
	c.results[key] = s.Result
	if a := s.Attempt(s.Result); a == nil || a.Decided() == 0 {
		return fmt.Errorf("I3: its result %s is not decided", s.Result)
	}
	return nil
}

// settle is what must be so some time after the last fault: everybody agrees, every
// acknowledged run is there and over (I6, I7), and nothing runs any more.
func (c *checker) settle(within time.Duration) {
	w := c.w
	over := func(v *state.View) (left string) {
		v.RunsDesc("", func(r *ci.Run) bool {
			for _, s := range r.Steps {
				for _, a := range s.Attempts {
					if a.Live() {
						left = fmt.Sprintf("attempt %d of %s/%s of workflow %s is %s on %s", a.Number, r.ID, s.ID, r.Workflow.Name, a.State, a.Agent)
					}
				}
			}
			if !r.State.Terminal() {
				left = fmt.Sprintf("run %s of workflow %s is %s (%s)", r.ID, r.Workflow.Name, r.State, left)
			}
			return left == ""
		})
		return left
	}
	left := ""
	end := time.Now().Add(within)
	for ; ; sleep(time.Second) {
		if l := w.leader(); l == nil {
			left = "nobody leads"
		} else if left = over(l.up().store.View()); left == "" {
			break
		}
		if w.failed() {
			return
		}
		if time.Now().After(end) {
			w.fail("I6: %s after the last fault: %s", within, left)
			return
		}
	}
	c.look()
	w.await("no code left running", time.Minute, func() bool { return len(w.record.running()) == 0 })
	c.agree()
	w.people.mu.Lock()
	defer w.people.mu.Unlock()
	for key, run := range w.people.acked {
		for _, k := range w.coordinators {
			if k.up() != nil && k.up().store.View().Run(run) == nil {
				w.fail("I7: run %s (key %s) was acknowledged and is not on %s", run, key, k.host)
			}
		}
	}
}

// agree stops the agents, so that nothing moves, and finds one state everywhere.
func (c *checker) agree() {
	w := c.w
	for _, a := range w.agents {
		a.kill()
	}
	w.await("all coordinators at one index", time.Minute, func() bool {
		for _, k := range w.coordinators {
			if k.up() == nil || k.up().node.Index() != w.coordinators[0].up().node.Index() {
				return false
			}
		}
		return true
	})
	for _, k := range w.coordinators {
		c.same(k.host, k.up().store.View())
	}
}
