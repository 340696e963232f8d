package state

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/shared/ci"
)

// pastViews records the views and results that must never change.
type pastViews struct {
	views    []*View
	hashes   [][32]byte
	terminal map[ci.AttemptID]ci.Attempt
	rank     map[ci.AttemptID]ci.AttemptState
	results  map[string]ci.AttemptID // by run, step, generation
	removed  map[string]struct{}
	fence    uint64
	step     int
}

func newPastViews() *pastViews {
	return &pastViews{
		terminal: make(map[ci.AttemptID]ci.Attempt),
		rank:     make(map[ci.AttemptID]ci.AttemptState),
		results:  make(map[string]ci.AttemptID),
		removed:  make(map[string]struct{}),
	}
}

// check checks every invariant of a view, and that some earlier views are unchanged.
func (h *pastViews) check(v *View) error {
	h.step++
	if h.step%16 == 0 || len(h.views) < 4 {
		h.views, h.hashes = append(h.views, v), append(h.hashes, v.Hash())
	}
	if n := len(h.views); n > 8 {
		if err := h.unchanged(); err != nil {
			return err
		}
		h.views, h.hashes = h.views[n/2:], h.hashes[n/2:]
	}
	if v.Fence() < h.fence {
		return fmt.Errorf("the fence fell from %d to %d", h.fence, v.Fence())
	}
	h.fence = v.Fence()
	var err error
	v.t.runs.scan(func(_ ci.RunID, r *ci.Run) bool {
		err = h.checkRun(r)
		return err == nil
	})
	if err != nil {
		return err
	}
	if err := h.checkNodes(v); err != nil {
		return err
	}
	return checkDerived(v)
}

// checkNodes checks that removals are final, that no token exceeds its uses, and that each agent is in its node's
// pool.
func (h *pastViews) checkNodes(v *View) error {
	admitted := make(map[ci.TokenID]int)
	for _, n := range v.Nodes() {
		admitted[n.Token]++
		if _, was := h.removed[n.ID]; was && n.Removed == nil {
			return fmt.Errorf("node %s was removed and is back", n.ID)
		}
		if n.Removed != nil {
			h.removed[n.ID] = struct{}{}
		}
		if n.Removed == nil && n.Role == ci.NodeAgent && v.Pool(n.Pool) == nil {
			return fmt.Errorf("node %s is in pool %s, which is not there", n.ID, n.Pool)
		}
	}
	for id := range h.removed {
		a := v.Agent(ci.AgentID(id))
		if v.Removed(id) == nil || a != nil && (a.State != ci.AgentGone || len(v.AttemptsOf(a.ID)) == 0) {
			return fmt.Errorf("node %s was removed and its agent is %+v", id, a)
		}
	}
	for _, t := range v.JoinTokens() {
		if t.Left < 0 || t.Left+admitted[t.ID] != t.Uses {
			return fmt.Errorf("join token %s has %d of %d uses left after %d", t.ID, t.Left, t.Uses, admitted[t.ID])
		}
	}
	for _, a := range v.Agents() {
		want := v.Pool("")
		if n := v.Node(string(a.ID)); n != nil {
			want = v.Pool(n.Pool)
		}
		if a.State != ci.AgentGone && (v.Pool(a.Pool).Name != want.Name || a.Tenant != want.Tenant) {
			return fmt.Errorf("agent %s is in pool %q of %q, its node in %+v", a.ID, a.Pool, a.Tenant, want)
		}
	}
	return nil
}

// unchanged reports a row that was edited instead of replaced.
func (h *pastViews) unchanged() error {
	for i, v := range h.views {
		if v.Hash() != h.hashes[i] {
			return fmt.Errorf("the view of entry %d has changed since", v.Index())
		}
	}
	return nil
}

func (h *pastViews) checkRun(r *ci.Run) error {
	if len(r.Steps) != len(r.Workflow.Steps) {
		return fmt.Errorf("run %s has %d steps of %d", r.ID, len(r.Steps), len(r.Workflow.Steps))
	}
	for i, s := range r.Steps {
		if s.ID != r.Workflow.Steps[i].ID {
			return fmt.Errorf("run %s: step %d is %s", r.ID, i, s.ID)
		}
		if r.State.Terminal() && !s.State.Terminal() {
			return fmt.Errorf("run %s is %s and its step %s %s", r.ID, r.State, s.ID, s.State)
		}
		if err := h.checkStep(r, s); err != nil {
			return fmt.Errorf("run %s step %s: %w", r.ID, s.ID, err)
		}
	}
	return nil
}

func (h *pastViews) checkStep(r *ci.Run, s *ci.StepRun) error {
	live, gen := 0, 0
	for j, a := range s.Attempts {
		if a.Number != j+1 || a.Generation < gen || a.Generation > s.Generation {
			return fmt.Errorf("attempt %d has number %d and generation %d after %d", j, a.Number, a.Generation, gen)
		}
		gen = a.Generation
		if a.Live() {
			live++
		}
		if a.State < h.rank[a.ID] {
			return fmt.Errorf("attempt %d fell from %s to %s", a.Number, h.rank[a.ID], a.State)
		}
		h.rank[a.ID] = a.State
		if old, ok := h.terminal[a.ID]; ok && !reflect.DeepEqual(old, *a) {
			return fmt.Errorf("I2: attempt %d was over and has changed: %s", a.Number, cmp.Diff(old, *a))
		}
		if !a.Live() {
			h.terminal[a.ID] = *a
		}
	}
	if live > 1 {
		return fmt.Errorf("I1: %d live attempts", live)
	}
	if last := s.Last(); s.State.Terminal() && last != nil && last.Decided() == 0 {
		return fmt.Errorf("is %s and its attempt %s", s.State, last.State)
	}
	if s.Result == "" {
		return nil
	}
	key := fmt.Sprint(r.ID, s.ID, s.Generation)
	if was, ok := h.results[key]; ok && was != s.Result {
		return fmt.Errorf("I3: result was attempt %s and is %s", was, s.Result)
	}
	h.results[key] = s.Result
	if a := s.Attempt(s.Result); a == nil || a.Decided() == 0 {
		return fmt.Errorf("I3: its result %s is not decided", s.Result)
	}
	return nil
}

// checkDerived recomputes the derived data from the rows and compares it.
func checkDerived(v *View) error {
	shares := make(map[ci.TenantID]share)
	load := make(map[ci.AgentID]Load)
	var active, liveRefs []string
	v.t.runs.scan(func(_ ci.RunID, r *ci.Run) bool {
		s := shares[r.Tenant]
		for _, step := range r.Steps {
			for _, a := range step.Attempts {
				if held(a) {
					s.held = s.held.With(a.Resources)
				}
			}
		}
		shares[r.Tenant] = share{s.waiting + waitingSteps(r), s.bytes + v.Weight(r), s.held}
		if !settled(r) {
			active = append(active, string(r.ID))
		}
		liveKeys(r, nil, func(s string) { liveRefs = append(liveRefs, s) })
		for _, s := range r.Steps {
			for _, a := range s.Attempts {
				if reserving(a) {
					l := load[a.Agent]
					load[a.Agent] = Load{l.Slots + 1, l.Resources.Add(a.Resources)}
				}
			}
		}
		return true
	})
	for _, s := range v.Services() {
		for _, in := range s.Instances {
			if l := load[in.Agent]; in.Holds() {
				load[in.Agent] = Load{l.Slots, l.Resources.Add(in.Resources)}
			}
		}
	}
	for _, t := range v.Tenants() {
		if said, _ := v.t.shares.get(t.ID); said != shares[t.ID] {
			return fmt.Errorf("tenant %s has %+v, %+v is said", t.ID, shares[t.ID], said)
		}
	}
	total := 0
	for _, s := range shares {
		total += s.bytes
	}
	if v.RunBytes() != total {
		return fmt.Errorf("the runs take %d bytes, and RunBytes returns %d", total, v.RunBytes())
	}
	for _, a := range v.Agents() {
		if v.Load(a.ID) != load[a.ID] {
			return fmt.Errorf("agent %s holds %+v, %+v is said", a.ID, load[a.ID], v.Load(a.ID))
		}
		l := load[a.ID]
		if l.Slots > a.Slots || l.Resources.MilliCPU > a.Capacity.MilliCPU || l.Resources.Memory > a.Capacity.Memory {
			return fmt.Errorf("I4: agent %s holds %+v of %d slots and %+v", a.ID, l, a.Slots, a.Capacity)
		}
	}
	if got := keysOf(v.t.runs.indexes[runsActive]); !slices.Equal(got, active) {
		return fmt.Errorf("active runs are %q, the index says %q", active, got)
	}
	slices.Sort(liveRefs)
	if got := keysOf(v.t.runs.indexes[runsLive]); !slices.Equal(got, liveRefs) {
		return fmt.Errorf("live attempts are %q, the index says %q", liveRefs, got)
	}
	return nil
}

func keysOf(x index) []string {
	var out []string
	x.ascend("", func(s string) bool { out = append(out, s); return true })
	return out
}
