package state

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/slipway-ci/slipway/shared/ci"
)

// The index must return what a scan returns, through any sequence of changes.
func TestMatchingRunsEqualsScan(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		pick := func(values ...string) string { return rapid.SampledFrom(values).Draw(t, "value") }
		runID := func() ci.RunID { return ci.RunID(fmt.Sprint("r", rapid.IntRange(0, 40).Draw(t, "id"))) }
		v, visible := &View{t: newTables()}, map[ci.TenantID]bool{}
		for _, id := range []ci.TenantID{"a", "ab", "b"} {
			v.t.tenants.put(id, &ci.Tenant{ID: id})
			visible[id] = pick("yes", "yes", "yes", "no") == "yes"
		}
		for range rapid.IntRange(0, 120).Draw(t, "changes") {
			if id := runID(); pick("put", "put", "put", "delete") == "delete" {
				v.t.runs.delete(id)
			} else {
				v.t.runs.put(id, &ci.Run{
					ID: id, Tenant: ci.TenantID(pick("a", "ab", "b")), State: ci.RunState(pick("passed", "failed")),
					Workflow: &ci.Workflow{Name: pick("ci", "ci2")}, CreatedBy: ci.Actor{Name: pick("ada", "bob")},
					Source: ci.Source{Branch: pick("", "main", "main\x00r2"), SHA: pick("", "abcd11", "abcd22", "abff33")},
				})
			}
		}
		for range 20 {
			f := RunFilter{
				State: ci.RunState(pick("", "failed")), Workflow: pick("", "", "ci", "none"), Branch: pick("", "main"),
				CreatedBy: pick("", "", "ada"), SHA: pick("", "", "ab", "abcd", "abcd1"),
			}
			before := ci.RunID(pick("", string(runID())))
			var got, want []ci.RunID
			v.RunsDesc(before, func(r *ci.Run) bool {
				if visible[r.Tenant] && f.Matches(r) {
					want = append(want, r.ID)
				}
				return true
			})
			v.MatchingRuns(func(id ci.TenantID) bool { return visible[id] }, f, before, func(r *ci.Run) bool {
				got = append(got, r.ID)
				return true
			})
			if !slices.Equal(got, want) {
				t.Fatalf("%+v before %q: got %v, want %v", f, before, got, want)
			}
		}
	})
}

func TestMatchingRunsDoesNotScan(t *testing.T) {
	t.Parallel()
	v := &View{t: newTables()}
	v.t.tenants.put("a", &ci.Tenant{ID: "a"})
	for i := range 1000 {
		r := &ci.Run{ID: ci.RunID(fmt.Sprintf("r%04d", i)), Tenant: "a", State: ci.RunPassed, Source: ci.Source{Branch: fmt.Sprint("b", i%500)}}
		v.t.runs.put(r.ID, r)
	}
	checked, found := 0, 0
	v.MatchingRuns(func(ci.TenantID) bool { checked++; return true }, RunFilter{State: ci.RunPassed, Branch: "b7"}, "", func(*ci.Run) bool {
		found++
		return true
	})
	if found != 2 || checked != 3 { // the tenant, and each run that was read
		t.Errorf("found %d runs with %d checks of a tenant", found, checked)
	}
}
