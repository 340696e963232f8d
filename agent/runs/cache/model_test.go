package cache

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

var histories = flag.Int("cache.histories", 1, "the number of histories that TestContract checks for each kind of cache")

// TestContract checks DESIGN.md against random histories. Each file holds the ID of the attempt that wrote it.
func TestContract(t *testing.T) {
	t.Parallel()
	seed := testkit.Seed(t)
	for name, spec := range map[string]ci.CacheSpec{
		"snapshot":         {Mode: ci.CacheSnapshot},
		"remote snapshot":  {Mode: ci.CacheSnapshot, Remote: true},
		"remote exclusive": {Mode: ci.CacheExclusive, Remote: true},
		"shared":           {Mode: ci.CacheShared},
		"remote shared":    {Mode: ci.CacheShared, Remote: true},
	} {
		for n := range *histories {
			t.Run(fmt.Sprint(name, " ", n), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					m := &model{
						fleet: newFleet(t, modelHosts...), Rand: rand.New(rand.NewPCG(seed, uint64(100*n+len(name)))), spec: spec,
						facts: map[ci.AttemptID]*facts{}, exposed: map[ci.RunID]bool{},
					}
					for range 120 {
						m.step()
						<-time.After(time.Second)
					}
					m.checkDisks()
				})
			})
		}
	}
}

var modelHosts = []string{"a", "b", "c"}

type model struct {
	*fleet
	*rand.Rand
	spec    ci.CacheSpec
	active  []*ci.Run
	running []*job
	facts   map[ci.AttemptID]*facts
	exposed map[ci.RunID]bool // a fault may have cost the run a version
	down    bool
	trace   []string
}

// facts are what the model knows about an attempt.
type facts struct {
	wrote map[string]string // an empty content is a deletion
	// stale has the deleted files that no ancestor had written.
	stale  map[string]bool
	found  map[string]string // the entire copy, at the start
	left   map[string]string // the entire copy
	ending caches.Ending
	warned bool
}

func pick[T any](r *rand.Rand, from []T) T { return from[r.IntN(len(from))] }

func (m *model) note(format string, args ...any) {
	m.trace = append(m.trace, fmt.Sprintf(format, args...))
}

func (m *model) fail(j *job, format string, args ...any) {
	m.t.Fatalf("%s: %s\n%s\n%s", j.ID, fmt.Sprintf(format, args...), j.log, strings.Join(m.trace, "\n"))
}

func (m *model) step() {
	n := m.IntN(100)
	switch {
	case len(m.active) < 3:
		m.submitRun()
	case n < 50:
		m.startStep()
	case n < 86 && len(m.running) > 0:
		m.endStep(pick(m.Rand, m.running))
	case m.down:
		m.note("the bucket is back")
		m.down = false
	case n >= 86:
		m.disturb(pick(m.Rand, modelHosts))
	}
	m.bucket.Down(m.down)
}

func (m *model) submitRun() {
	spec := m.spec
	spec.Path = "deps"
	spec.Key = pick(m.Rand, []string{"k-1", "k-1", "k-2"})
	spec.Restore = []string{"k-"}
	var steps []string
	for i := range 3 + m.IntN(4) {
		line := fmt.Sprint("s", i)
		for need := range i {
			if m.IntN(5) < 3 {
				line += fmt.Sprint(" s", need)
			}
		}
		steps = append(steps, line)
	}
	r := m.submit(spec, steps...)
	m.active = append(m.active, r)
	m.note("%s has the key %s and the steps %q", r.ID, spec.Key, steps)
}

func (m *model) busy(host string) bool {
	return slices.ContainsFunc(m.running, func(j *job) bool { return j.host == host })
}

func (m *model) startStep() {
	r := pick(m.Rand, m.active)
	host := pick(m.Rand, modelHosts)
	ready := slices.DeleteFunc(slices.Clone(r.Workflow.Steps), func(s ci.Step) bool {
		waits := slices.ContainsFunc(s.Needs, func(id string) bool { return !r.Step(id).State.Terminal() })
		return waits || r.Step(s.ID).State != ci.StepPending
	})
	mayBeLocked := m.spec.Mode == ci.CacheExclusive && m.busy(host)
	if len(ready) == 0 || mayBeLocked {
		return
	}
	if m.IntN(2) == 0 {
		m.slowDown()
	}
	j := m.assign(r, pick(m.Rand, ready).ID, host)
	mounts, err := m.hosts[host].Acquire(m.t.Context(), j.req, j.say)
	m.slow.delay = 0
	m.located = nil
	if err != nil {
		m.rejectStep(j, err)
		return
	}
	j.dir = mounts[0].Source
	m.running = append(m.running, j)
	m.facts[j.ID] = &facts{wrote: map[string]string{}, stale: map[string]bool{}, warned: strings.Contains(j.log, "starts without the files that step")}
	m.checkStart(j)
	m.write(j)
	m.facts[j.ID].left = filesIn(m.t, j.dir)
	m.note("%s starts on %s in %s, and writes %v: %s", j.ID, host, filepath.Base(j.dir), m.facts[j.ID].wrote, strings.TrimSpace(j.log))
}

// rejectStep ends the run of a step whose ancestors' files are lost, and lets any other try again.
func (m *model) rejectStep(j *job, err error) {
	hasCause := m.down || m.exposed[j.run.ID]
	if !m.spec.OwnCopy() || !hasCause {
		m.fail(j, "it does not start: %v", err)
	}
	m.reject(j, err)
	m.note("%s does not start on %s: %v", j.ID, j.host, err)
	m.facts[j.ID] = &facts{ending: caches.NotStarted}
	j.run.Step(j.req.Step).State = ci.StepPending
	if j.Reason == ci.ReasonFilesLost {
		j.run.State = ci.RunFailed
		m.active = slices.DeleteFunc(m.active, func(r *ci.Run) bool { return r == j.run })
	}
}

// slowDown makes the next step's transfers slow. Before each of them ends, steps on other hosts end, and may replace
// an archive. A coordinator may restart too, which only a shared cache does not wait for. None of that excuses a warning.
func (m *model) slowDown() {
	m.note("transfers are slow")
	m.slow.delay = slowTransfer
	answer := func(*job) error { return nil }
	if m.spec.OwnCopy() && m.IntN(2) == 0 {
		m.note("a coordinator restarts")
		answer = restartingCoordinator(20 * time.Second)
	}
	m.located = func(j *job) error {
		for _, other := range slices.Clone(m.running) {
			if other.host != j.host && other.run != j.run {
				m.endStep(other)
			}
		}
		return answer(j)
	}
}

func (m *model) write(j *job) {
	for range m.IntN(3) {
		name := string(j.ID) // a download store only grows
		if m.spec.OwnCopy() {
			name = fmt.Sprint("f", m.IntN(6))
		}
		path := filepath.Join(j.dir, name)
		content, _ := os.ReadFile(path)
		if len(content) > 0 && string(content) != string(j.ID) && m.IntN(3) == 0 {
			must(m.t, os.Remove(path))
			m.facts[j.ID].wrote[name] = ""
			m.facts[j.ID].stale[name] = !slices.Contains(m.ancestors(j), m.jobs[ci.AttemptID(content)])
			continue
		}
		must(m.t, os.WriteFile(path, []byte(j.ID), 0o644))
		m.facts[j.ID].wrote[name] = string(j.ID)
	}
}

func filesIn(t *testing.T, dir string) map[string]string {
	entries, err := os.ReadDir(dir)
	must(t, err)
	files := map[string]string{}
	for _, e := range entries {
		content, err := os.ReadFile(filepath.Join(dir, e.Name()))
		must(t, err)
		files[e.Name()] = string(content)
	}
	return files
}

// ancestors returns the attempts whose writes a step would see alone on one machine, in order.
func (m *model) ancestors(j *job) (found []*job) {
	needed := map[string]bool{j.req.Step: true}
	for _, s := range slices.Backward(j.run.Workflow.Steps) {
		for _, need := range s.Needs {
			needed[need] = needed[need] || needed[s.ID]
		}
	}
	for _, s := range j.run.Steps {
		if needed[s.ID] && s.ID != j.req.Step && m.facts[s.Last().ID].ending != caches.Killed {
			found = append(found, m.jobs[s.Last().ID])
		}
	}
	return found
}

func (m *model) checkStart(j *job) {
	got := filesIn(m.t, j.dir)
	ancestors := m.ancestors(j)
	m.facts[j.ID].found = got
	m.checkWriters(j, got, ancestors)
	if strings.Contains(j.log, "warning") && !m.down && !m.exposed[j.run.ID] {
		m.fail(j, "it warns without a fault")
	}
	if m.facts[j.ID].warned && !m.spec.OwnCopy() {
		return
	}
	var sources []*job
	for _, a := range ancestors {
		promised := !m.exposed[j.run.ID] && (m.spec.Remote || a.host == j.host)
		if m.spec.OwnCopy() || promised {
			sources = append(sources, a)
		}
	}
	for name, content := range m.changesOf(sources) {
		if got[name] != content {
			m.fail(j, "%s has %q, want %q", name, got[name], content)
		}
	}
	if m.spec.OwnCopy() && len(ancestors) == 1 && !maps.Equal(got, m.facts[ancestors[0].ID].left) {
		m.fail(j, "it has %v, but its ancestor left %v", got, m.facts[ancestors[0].ID].left)
	}
	m.checkAlone(j, ancestors)
}

// changesOf applies the changes of attempts in order. Deleting another run's file never undoes a write.
func (m *model) changesOf(attempts []*job) map[string]string {
	changes := map[string]string{}
	for _, a := range attempts {
		for name, content := range m.facts[a.ID].wrote {
			if content == "" && m.facts[a.ID].stale[name] {
				content = changes[name]
			}
			changes[name] = content
		}
	}
	return changes
}

// checkAlone compares a snapshot with one directory in which the ancestors have run in turn, whichever of them began.
func (m *model) checkAlone(j *job, ancestors []*job) {
	warned := slices.ContainsFunc(ancestors, func(a *job) bool { return strings.Contains(a.log, "warning") })
	if !m.spec.OwnCopy() || warned || m.exposed[j.run.ID] {
		return
	}
	for _, first := range ancestors {
		want := maps.Clone(m.facts[first.ID].found)
		maps.Copy(want, m.changesOf(ancestors))
		maps.DeleteFunc(want, func(_, content string) bool { return content == "" })
		if !maps.Equal(m.facts[j.ID].found, want) {
			m.fail(j, "it has %v, but the start of %s leads to %v", m.facts[j.ID].found, first.ID, want)
		}
	}
}

// checkWriters looks for files that the step must not get.
func (m *model) checkWriters(j *job, got map[string]string, ancestors []*job) {
	for name, content := range got {
		writer := m.jobs[ci.AttemptID(content)]
		known := m.facts[writer.ID]
		passed := known.ending == caches.Passed && !known.warned
		switch {
		case len(writer.req.Removals) < len(m.removals):
			m.fail(j, "%s of %s has survived a removal", name, content)
		case slices.Contains(ancestors, writer):
		case m.spec.OwnCopy() && !passed:
			m.fail(j, "it has %s of %s, which has not passed", name, content)
		case known.ending == caches.Killed && len(ancestors) == 0:
			m.fail(j, "it has %s of %s, which was killed", name, content)
		}
	}
}

func (m *model) endStep(j *job) {
	known := m.facts[j.ID]
	got := filesIn(m.t, j.dir)
	for name, content := range known.left {
		if got[name] != content {
			m.fail(j, "its file %s has changed to %q while it ran", name, got[name])
		}
	}
	known.ending = pick(m.Rand, []caches.Ending{caches.Passed, caches.Passed, caches.Passed, caches.Passed, caches.Failed, caches.Killed})
	if m.IntN(8) == 0 {
		m.note("%s crashes after the commit", j.host)
		m.hosts[j.host].Commit(m.t.Context(), j.ID, known.ending, j.say)
		m.restart(j.host)
	}
	m.end(j, known.ending)
	m.note("%s ends as %d: %+v", j.ID, known.ending, j.Caches)
	m.running = slices.DeleteFunc(m.running, func(other *job) bool { return other == j })
	if known.ending != caches.Passed && m.IntN(2) == 0 {
		j.run.Step(j.req.Step).State = ci.StepPending
	}
	if !slices.ContainsFunc(j.run.Steps, func(s *ci.StepRun) bool { return !s.State.Terminal() }) {
		j.run.State = ci.RunPassed
		m.active = slices.DeleteFunc(m.active, func(r *ci.Run) bool { return r == j.run })
	}
}

func (m *model) disturb(host string) {
	event := pick(m.Rand, []string{"restart", "restart", "trim", "trim", "drain", "drain", "drain", "evict", "remove", "outage"})
	m.note("%s on %s", event, host)
	loses := event == "evict" || event == "remove"
	switch event {
	case "restart":
		m.restart(host)
	case "trim", "evict":
		for _, v := range m.hosts[host].volumes() {
			must(m.t, m.hosts[host].Trim(filepath.Base(v.dir)))
			if loses && !m.hosts[host].inUse(v.dir) {
				must(m.t, m.hosts[host].Evict(filepath.Base(v.dir)))
			}
		}
	case "drain":
		if !m.busy(host) {
			must(m.t, m.hosts[host].Settle(m.t.Context(), true))
			m.replace(host)
			loses = !m.spec.OwnCopy()
		}
	case "remove": // the other hosts miss the order
		m.removals = append(slices.Clone(m.removals), ci.CacheRemoval{Key: "k-", Prefix: true, Generation: int64(len(m.removals) + 1)})
		must(m.t, m.hosts[host].Remove("a", m.removals))
	case "outage":
		m.down = true
	}
	for _, r := range m.active {
		m.exposed[r.ID] = m.exposed[r.ID] || loses
	}
}

// checkDisks ends all runs, after which hosts must keep only what a new run can start from.
func (m *model) checkDisks() {
	for len(m.running) > 0 {
		m.endStep(pick(m.Rand, m.running))
	}
	for _, r := range m.active {
		r.State = ci.RunFailed
	}
	for name, host := range m.hosts {
		must(m.t, host.Settle(m.t.Context(), false))
		<-time.After(caches.RetryWindow)
		must(m.t, host.Settle(m.t.Context(), false), host.Sweep())
		for _, v := range host.volumes() {
			stored, _ := filepath.Glob(filepath.Join(v.dir, storeName, "*.manifest"))
			stored = slices.DeleteFunc(stored, func(path string) bool {
				id := strings.TrimSuffix(filepath.Base(path), ".manifest")
				return id == v.Newest || id == v.Shared.Version
			})
			if len(stored)+len(v.Holds)+len(v.Uses) > 0 || host.Busy() {
				m.t.Errorf("host %s keeps %v: %+v", name, stored, v.record)
			}
		}
	}
}
