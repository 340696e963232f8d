package state

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

// The index is updated from the steps that changed, and must equal a scan of all runs.
func TestLinkedRunsMatchAScan(t *testing.T) {
	t.Parallel()
	random, runs := rand.New(rand.NewPCG(1, 2)), newTable(cmp.Less[ci.RunID], linkKeys)
	step := func(i int) *ci.StepRun {
		states := []ci.StepState{ci.StepRunning, ci.StepBlocked, ci.StepPassed}
		return &ci.StepRun{ID: fmt.Sprint("s", i), State: states[random.IntN(3)], Opened: ci.ClusterTime(random.IntN(2))}
	}
	for turn := range 2000 {
		id := ci.RunID(fmt.Sprint("r", random.IntN(6)))
		r := ci.Run{ID: id, Steps: []*ci.StepRun{step(0), step(1)}}
		if old, ok := runs.get(id); ok {
			r = *old
			r.Steps = slices.Clone(old.Steps)
		} else if random.IntN(2) == 0 {
			r.Trigger = &ci.Trigger{Event: ci.OnStep}
		}
		i := random.IntN(2)
		r.Steps[i], r.State = step(i), []ci.RunState{ci.RunRunning, ci.RunPassed}[random.IntN(2)]
		runs.put(id, &r)
		if random.IntN(10) == 0 {
			runs.delete(id)
		}
		var want []ci.RunID
		runs.scan(func(id ci.RunID, r *ci.Run) bool {
			waits := slices.ContainsFunc(r.Steps, func(s *ci.StepRun) bool { return s.Opened != 0 && s.State == ci.StepRunning })
			if waits || r.Trigger != nil && !r.State.Terminal() {
				want = append(want, id)
			}
			return true
		})
		if got := runsIn(runs.indexes[0], 0); !slices.Equal(got, want) {
			t.Fatalf("turn %d: the index has %v, and a scan finds %v", turn, got, want)
		}
	}
}

// indexContents returns the keys in each index of the table.
func (s *tableSpec[K, V]) indexContents(t *tables) (all [][]string) {
	for _, x := range (*s.field(t)).indexes {
		all = append(all, keysOf(x))
	}
	return all
}

// Restore builds indexes in bulk, while Apply updates them row by row.
func TestRestoredIndexesEqualAppliedOnes(t *testing.T) {
	t.Parallel()
	type contents interface{ indexContents(*tables) [][]string }
	applied := New()
	for i, line := range goldenLines(t) {
		applyGolden(t, applied, i, line)
		if i%10 != 0 {
			continue
		}
		restored := New()
		if err := restored.Restore(saved(t, applied)); err != nil {
			t.Fatal(err)
		}
		for _, r := range tableSpecs {
			got := r.(contents).indexContents(&restored.t)
			want := r.(contents).indexContents(&applied.t)
			if !slices.EqualFunc(got, want, slices.Equal) {
				t.Fatalf("after entry %d, table %s has the indexes %q, want %q", i, r.snapshotName(), got, want)
			}
		}
	}
}
